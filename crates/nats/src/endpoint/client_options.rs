//! The options that a client sends with CONNECT, and their defaults.

use std::net::IpAddr;

use liftbridge_auth::check_name;
use liftbridge_gate::Credentials;
use serde::Deserialize;

use crate::endpoint::authorization::ClientCredentials;
use crate::endpoint::dismissals::ClientKey;
use crate::endpoint::refusal::Refusal;

/// The newest version of the client protocol.
const PROTOCOL_MAX: i64 = 1;
/// The first version in which a server may send further INFO lines.
const PROTOCOL_WITH_NEWS: i64 = 1;

/// The options of a client. The defaults suit a person who types the protocol by hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientOptions {
    /// The client wants a confirmation of each operation.
    pub(crate) verbose: bool,
    /// The client wants strict checks of subjects.
    pub(crate) pedantic: bool,
    /// The client gets its own messages if it subscribes to them.
    pub(crate) echo: bool,
    /// The client understands headers.
    pub(crate) headers: bool,
    /// The client wants to be told when a request has no responder.
    pub(crate) no_responders: bool,
    /// The client wants a new INFO line when the server's information changes.
    pub(crate) takes_news: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self { verbose: true, pedantic: true, echo: true, headers: false, no_responders: false, takes_news: false }
    }
}

/// The options as they are sent. Missing ones are `None`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Connect {
    verbose: Option<bool>,
    pedantic: Option<bool>,
    echo: Option<bool>,
    headers: Option<bool>,
    no_responders: Option<bool>,
    protocol: Option<i64>,
    name: Option<String>,
    /// The language and the version of the client library. They only tell clients apart, so any value is accepted.
    lang: serde_json::Value,
    version: serde_json::Value,
    user: Option<String>,
    pass: Option<String>,
    auth_token: Option<String>,
}

impl Connect {
    /// Parses the options.
    pub(crate) fn read(options: &[u8]) -> Result<Self, Refusal> {
        serde_json::from_str(&String::from_utf8_lossy(options)).map_err(|_| Refusal::Options)
    }

    /// The credentials that the client shows.
    pub(crate) fn shown(&self) -> ClientCredentials {
        let [user, token] = [&self.user, &self.auth_token].map(|text| text.as_deref().filter(|text| !text.is_empty()));
        ClientCredentials::new(user, self.pass.as_deref(), token)
    }

    /// The same for the gate. Some clients can only send a token in the field for the user.
    pub(crate) fn credentials(&self) -> Option<Credentials> {
        match [&self.user, &self.pass, &self.auth_token].map(|text| text.as_deref().filter(|text| !text.is_empty())) {
            [Some(user), Some(password), _] => Some(Credentials::password(user, password)),
            [_, _, Some(token)] | [Some(token), None, None] => Some(Credentials::token(token)),
            [None, Some(_), None] => Some(Credentials::Malformed("a password needs a user")),
            [None, None, None] => None,
        }
    }

    /// The client's name for quotas. NATS allows any name, so one that no quota can have counts as none.
    pub(crate) fn client_id(&self) -> Option<&str> {
        self.name.as_deref().filter(|name| check_name(name).is_ok())
    }

    /// The client's library, such as `go 1.37.0`.
    pub(crate) fn library(&self) -> String {
        Vec::from_iter([&self.lang, &self.version].into_iter().filter_map(|text| text.as_str())).join(" ")
    }

    /// What recognises this client when it connects again. It leaves out secrets, which may change meanwhile.
    pub(crate) fn key(&self, address: IpAddr) -> ClientKey {
        ClientKey::new(address, (&self.name, &self.user, self.lang.as_str()))
    }

    /// The options with their defaults filled in. Fails if the server does not support the combination.
    pub(crate) fn options(&self) -> Result<ClientOptions, Refusal> {
        let (unsaid, protocol) = (ClientOptions::default(), self.protocol.unwrap_or(0));
        let options = ClientOptions {
            verbose: self.verbose.unwrap_or(unsaid.verbose),
            pedantic: self.pedantic.unwrap_or(unsaid.pedantic),
            echo: self.echo.unwrap_or(unsaid.echo),
            headers: self.headers.unwrap_or(unsaid.headers),
            no_responders: self.no_responders.unwrap_or(unsaid.no_responders),
            takes_news: protocol >= PROTOCOL_WITH_NEWS,
        };
        if !(0..=PROTOCOL_MAX).contains(&protocol) {
            return Err(Refusal::Protocol);
        }
        if options.no_responders && !options.headers {
            return Err(Refusal::NoRespondersWithoutHeaders);
        }
        Ok(options)
    }
}
