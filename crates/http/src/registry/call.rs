//! One request to the registry: its client, its parameters and its body.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use liftbridge_broker::Broker;
use liftbridge_gate::Caller;
use liftbridge_schemas::confluent::{SchemaJson, guid_text, parse_guid};
use liftbridge_schemas::{
    Code, Deleted, Entry, Imported, Registration, RegistryError, Schema, Stored, TEXT_BYTES_MAX, View,
};
use liftbridge_types::SchemaType;
use serde::de::DeserializeOwned;

use super::{Answered, Failure};
use crate::context::Api;
use crate::login::Requester;
use crate::publish::{RequestBody, SmallBody};

/// In JSON, the text of a schema can be several times as long.
const BODY_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;

/// A request whose client has logged in.
pub(super) struct Call {
    pub(super) broker: Broker,
    pub(super) caller: Caller,
    parameters: HashMap<String, String>,
    body: SmallBody,
}

impl Call {
    pub(super) async fn new(api: &Api, head: &Parts, body: Body) -> Answered<Self> {
        let requester = Requester::of(head);
        let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
        let read = async {
            Ok((api.caller(&requester).await?, body.read_small(requester.gate_session()?, BODY_BYTES_MAX).await?))
        };
        let read: Result<_, crate::refusal::Refusal> = read.await;
        let (client, body) = match read {
            Ok(read) => read,
            Err(refusal) => {
                body.discard().await;
                let is_too_large = refusal.code == crate::refusal::Code::TooLarge;
                return Err(if is_too_large { Code::BadSchema.because(refusal.error).into() } else { refusal.into() });
            }
        };
        let parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        Ok(Self { broker: client.broker, caller: client.gate, parameters, body })
    }

    /// A parameter. Empty if it is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    /// Whether a parameter is `true`, in any case: Python's client writes `True`.
    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name).eq_ignore_ascii_case("true")
    }

    /// Whether the request means deleted versions too, by the parameter with this name.
    pub(super) fn deleted_by(&self, name: &str) -> Deleted {
        if self.flag(name) { Deleted::Included } else { Deleted::Excluded }
    }

    /// The part of a list that `offset` and `limit` name. A negative limit is none.
    pub(super) fn page<T>(&self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.offset()).take(self.limit())
    }

    pub(super) fn offset(&self) -> usize {
        self.text("offset").parse().unwrap_or(0)
    }

    pub(super) fn limit(&self) -> usize {
        self.text("limit").parse().unwrap_or(usize::MAX)
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Answered<T> {
        serde_json::from_slice(self.body.text()).map_err(|error| {
            let text = format!("the body is not the JSON of this call: {:.300}", error.to_string());
            Failure::plain(StatusCode::BAD_REQUEST, text)
        })
    }

    /// The schema in the body. Clients send 0 or -1 for an id or a version that they do not choose.
    pub(super) fn registration(&self, subject: &str) -> Answered<Registration> {
        let mut json: SchemaJson = self.body()?;
        let imported = json.id.filter(|id| *id > 0).map(|id| Imported {
            id,
            version: json.version.and_then(|version| version.try_into().ok()).filter(|version| *version > 0),
            guid: json.guid.as_deref().and_then(parse_guid),
            needs_mode: true,
        });
        let definition = json.take_definition()?;
        Ok(Registration { subject: subject.to_owned(), definition, normalizes: self.flag("normalize"), imported })
    }

    /// Runs one job for the client in the compute pool.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, RegistryError> + Send + 'static,
    ) -> Answered<T> {
        Ok(self.broker.schemas().compute(Some(self.caller.owner()), job).await?)
    }

    pub(super) async fn view(&self, subject: Option<&str>) -> Answered<View> {
        Ok(self.caller.registry(&self.broker, subject).await?)
    }

    /// A schema in the form that the parameter `format` names.
    pub(super) async fn formatted(
        &self,
        view: &View,
        stored: &Arc<Stored>,
        mut json: SchemaJson,
    ) -> Answered<SchemaJson> {
        if stored.definition.schema_type == SchemaType::Protobuf && self.text("format") == "serialized" {
            let view = view.clone();
            let stored = Arc::clone(stored);
            json.schema =
                self.compute(move || Ok(Schema::compile(&view.bundle(&stored.definition)?)?.serialized())).await?;
        }
        Ok(json)
    }
}

pub(super) fn json_of_schema(stored: &Stored) -> SchemaJson {
    SchemaJson { id: Some(stored.id), guid: Some(guid_text(stored.guid)), ..SchemaJson::of(&stored.definition) }
}

pub(super) fn json_of_version(Entry { at, is_deleted, schema }: &Entry) -> SchemaJson {
    let subject = Some(at.subject.clone());
    let version = Some(at.version.into());
    SchemaJson { subject, version, deleted: is_deleted.then_some(true), ..json_of_schema(schema) }
}

/// `None` is the latest one.
pub(super) fn version_named(text: &str) -> Answered<Option<u32>> {
    match text.parse::<i32>() {
        Ok(version @ 1..) => Ok(Some(version.unsigned_abs())),
        _ if matches!(text, "latest" | "-1") => Ok(None),
        _ => Err(Code::BadVersion.because("a version is a number from 1, or `latest`").into()),
    }
}
