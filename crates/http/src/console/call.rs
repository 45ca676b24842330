//! One call of a page: its client, its parameters and its body.

use std::collections::HashMap;
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::Broker;
use liftbridge_gate::{Caller, Need};
use liftbridge_pool::Claim;
use serde::de::DeserializeOwned;

use super::Console;
use crate::context;
use crate::login::Requester;
use crate::refusal::{Code, Refusal};

/// The most rows of a list in one answer.
pub(super) const ROWS_MAX: usize = 100;
/// How long a page may take to send a body.
const BODY_TIME_MAX: Duration = Duration::from_secs(30);

/// A call whose client has logged in.
pub(super) struct Call<'a> {
    pub(super) console: &'a Console,
    pub(super) head: &'a Parts,
    pub(super) broker: Broker,
    pub(super) caller: Caller,
    parameters: HashMap<String, String>,
}

impl<'a> Call<'a> {
    pub(super) async fn new(console: &'a Console, head: &'a Parts) -> Result<Self, Refusal> {
        let client = console.api.caller(&Requester::of(head)).await?;
        if !console.api.is_on_loopback && client.gate.identity().is_anonymous() {
            let error =
                "the console is not on loopback, so it needs a login: add a user with `liftbridge-admin users add`";
            return Err(Refusal::new(Code::Unauthorized, error));
        }
        let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        Ok(Self { console, head, broker: client.broker, caller: client.gate, parameters })
    }

    /// A parameter. Empty if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u32>, Refusal> {
        let parsed = Some(self.text(name)).filter(|text| !text.is_empty()).map(str::parse).transpose();
        parsed.map_err(|_| Refusal::bad_parameter(format!("`{name}` must be a whole number")))
    }

    /// The rows after the first `skip`.
    pub(super) fn page<T>(&self, rows: impl IntoIterator<Item = T>) -> Result<impl Iterator<Item = T>, Refusal> {
        Ok(rows.into_iter().skip(self.number("skip")?.unwrap_or_default() as usize).take(ROWS_MAX))
    }

    pub(super) fn ask(&self, action: Action) -> Result<Authorized<()>, Refusal> {
        Ok(self.caller.ask(Need::on_cluster(action))?)
    }

    /// A place among the searches of the server.
    pub(super) fn search_place(&self) -> Result<Claim, Refusal> {
        let owner = Some(self.caller.owner());
        Ok(self.console.searches.try_take(owner, 1).ok_or_else(|| self.console.searches.refuse(owner))?)
    }

    /// The client, as the routes of the API take it.
    pub(super) fn client(&self) -> context::Caller {
        context::Caller { broker: self.broker.clone(), gate: self.caller.clone() }
    }
}

/// Reads a body of JSON.
pub(super) async fn read<T: DeserializeOwned>(body: Body, bytes_max: usize) -> Result<T, Refusal> {
    let read = tokio::time::timeout(BODY_TIME_MAX, axum::body::to_bytes(body, bytes_max)).await;
    let bytes = read.map_err(|_| Refusal::new(Code::Timeout, "the request has not arrived in time"))?;
    let bytes =
        bytes.map_err(|_| Refusal::new(Code::TooLarge, format!("the request has more than {bytes_max} bytes")))?;
    // The parser's text may quote a password.
    serde_json::from_slice(&bytes).map_err(|_| Refusal::new(Code::BadBody, "a field is missing or has a wrong value"))
}

pub(super) fn unknown() -> Refusal {
    Refusal::new(Code::NotFound, "the console has no such path")
}

/// A refusal with the text of an error. A page only shows it.
pub(super) fn failed(error: impl ToString) -> Refusal {
    Refusal::bad_parameter(error.to_string())
}
