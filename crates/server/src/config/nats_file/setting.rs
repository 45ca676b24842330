//! Reads the value of one name in a nats-server configuration as the type that the caller needs.

use std::borrow::Cow;
use std::time::Duration;

use liftbridge_nats::{AdvertisedAddress, EndpointSecret, HandshakeFirst};
use liftbridge_types::{Subject, parse_go_duration};

use super::{NatsFileError, Result};
use crate::config::addresses::{HostPort, bind_address, is_wildcard, reachable_address, read_host};
use crate::config::embedded_nats::PORT_DEFAULT;
use crate::config::nats_syntax::{Entry, Value, parse_variable};

/// Names for which another part of this server is responsible, with advice for the user.
const ELSEWHERE: &[(&[&str], &str)] = &[
    (&["store_dir", "storedir"], "streams are kept by this server itself: remove it"),
    (
        &["cluster", "gateway", "leaf", "leafnodes"],
        "servers find each other by `clustering.join`, and share their NATS clients' subjects then: remove it",
    ),
    (
        &["http", "https", "http_port", "https_port", "monitor_port"],
        "health and metrics are served at `http.listen`: remove it",
    ),
    (&["logfile", "log_file", "syslog", "remote_syslog"], "the log goes to standard error: remove it"),
    (&["include"], "files are not read from within this one: put their lines here"),
    (
        &["allow_responses", "publish_allow_responses"],
        "who responds needs a permission to publish to where answers go: remove it, and allow `_INBOX.>` in `publish`",
    ),
    (&["allowed_connection_types"], "users connect as NATS clients only: remove it"),
    (
        &["accounts", "account", "operator", "resolver", "nkey"],
        "only passwords and tokens are checked: use `authorization`",
    ),
];

/// The expected value for the subjects of a permission.
const SUBJECTS: &str = "at least one subject, such as `orders.>`, without a queue group";
/// With `auto`, how long clients have to begin a TLS handshake. The same as in nats-server.
const HANDSHAKE_FIRST_AUTO: Duration = Duration::from_millis(50);
/// The prefixes of hashed passwords.
const HASHES: [&str; 3] = ["$2a$", "$2b$", "$2y$"];
/// The units that may follow a number, in lower case, with their factors.
const UNITS: &[(&str, u64)] = &[
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("kb", 1 << 10),
    ("mb", 1 << 20),
    ("gb", 1 << 30),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("k", 1_000),
    ("m", 1_000_000),
    ("g", 1_000_000_000),
];

/// The place where a `$NAME` is looked up: first in its own block, then in the surrounding blocks, then in the
/// environment.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) entries: &'a [Entry],
    pub(super) outer: Option<&'a Scope<'a>>,
    pub(super) variable: &'a dyn Fn(&str) -> Option<String>,
}

impl Scope<'_> {
    /// Calls `take` for every name in the block. An unknown name is no error if a variable refers to it. Otherwise
    /// it is reported after all other errors. The user may have misspelt a variable that should refer to it, and the
    /// error about that variable is more helpful.
    pub(super) fn each(&self, take: &mut dyn FnMut(&Setting<'_>) -> Result<()>) -> Result<()> {
        let mut unknown = None;
        for entry in self.entries {
            match take(&Setting { entry, scope: self }) {
                Err(NatsFileError::Unknown { name, .. }) if name == entry.name && self.is_referred_to(&name) => {}
                Err(error @ NatsFileError::Unknown { .. }) => unknown = unknown.or(Some(error)),
                taken => taken?,
            }
        }
        unknown.map_or(Ok(()), Err)
    }

    fn is_referred_to(&self, name: &str) -> bool {
        fn refers(value: &Value, name: &str) -> bool {
            match value {
                Value::Text(_) => false,
                Value::Variable(variable) => variable.eq_ignore_ascii_case(name),
                Value::List(values) => values.iter().any(|value| refers(value, name)),
                Value::Block(entries) => entries.iter().any(|entry| refers(&entry.value, name)),
            }
        }
        self.entries.iter().any(|entry| refers(&entry.value, name))
    }

    fn look_up(&self, name: &str) -> Option<Value> {
        let here = self.entries.iter().rev().find(|entry| entry.name.eq_ignore_ascii_case(name));
        match here.map(|entry| &entry.value) {
            // If the value is itself a variable, it is not followed. This also prevents endless loops.
            Some(Value::Variable(_)) | None => match self.outer {
                Some(outer) => outer.look_up(name),
                None => (self.variable)(name).map(|text| parse_variable(&text)),
            },
            Some(value) => Some(value.clone()),
        }
    }
}

/// A name with its value.
#[derive(Clone, Copy)]
pub(super) struct Setting<'a> {
    pub(super) entry: &'a Entry,
    pub(super) scope: &'a Scope<'a>,
}

impl Setting<'_> {
    /// The error for a name that is not allowed here.
    pub(super) fn refusal(&self) -> NatsFileError {
        let (line, name) = (self.entry.line, self.entry.name.clone());
        match ELSEWHERE.iter().find(|(names, _)| names.contains(&name.as_str())) {
            Some((_, advice)) => NatsFileError::Elsewhere { line, name, advice },
            None => NatsFileError::Unknown { line, name },
        }
    }

    pub(super) fn invalid(&self, kind: &'static str) -> NatsFileError {
        NatsFileError::Invalid { line: self.entry.line, name: self.entry.name.clone(), kind }
    }

    /// The value. If it is a variable, the value of that variable.
    pub(super) fn value(&self) -> Result<Cow<'_, Value>> {
        let Value::Variable(variable) = &self.entry.value else { return Ok(Cow::Borrowed(&self.entry.value)) };
        self.scope.look_up(variable).map(Cow::Owned).ok_or_else(|| {
            let (line, name) = (self.entry.line, self.entry.name.clone());
            NatsFileError::NoVariable { line, name, variable: variable.clone() }
        })
    }

    pub(super) fn text(&self) -> Result<String> {
        match self.value()?.into_owned() {
            Value::Text(text) => Ok(text),
            Value::Variable(_) | Value::List(_) | Value::Block(_) => Err(self.invalid("a single value")),
        }
    }

    /// Reads one subject or a list of subjects.
    pub(super) fn subjects(&self) -> Result<Vec<Subject>> {
        let value = self.value()?;
        let values = match &*value {
            Value::List(values) => values.as_slice(),
            value => std::slice::from_ref(value),
        };
        let subject = |value: &Value| {
            let entry = Entry { value: value.clone(), ..self.entry.clone() };
            let text = Setting { entry: &entry, scope: self.scope }.text()?;
            Subject::new(&text).ok().filter(Subject::is_reachable).ok_or_else(|| self.invalid(SUBJECTS))
        };
        // An empty list means every subject to nats-server, but most people would read it as none.
        if values.is_empty() { Err(self.invalid(SUBJECTS)) } else { values.iter().map(subject).collect() }
    }

    pub(super) fn secret(&self) -> Result<EndpointSecret> {
        let text = self.text()?;
        match HASHES.iter().any(|begin| text.starts_with(begin)) {
            true => Err(NatsFileError::Hashed { line: self.entry.line, name: self.entry.name.clone() }),
            false => Ok(EndpointSecret::new(&text)),
        }
    }

    pub(super) fn flag(&self) -> Result<bool> {
        match self.text()?.to_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(true),
            "false" | "no" | "off" => Ok(false),
            _ => Err(self.invalid("`true` or `false`")),
        }
    }

    /// Reads a whole number of at least `min`, such as `65536`, `64KB` or `1M`.
    pub(super) fn whole<T: TryFrom<u64>>(&self, min: u64) -> Result<T> {
        let text = self.text()?.to_lowercase();
        let unit = UNITS.iter().find_map(|(unit, size)| Some((text.strip_suffix(unit)?, *size)));
        let (digits, size) = unit.unwrap_or((&text, 1));
        let number = digits.trim().parse::<u64>().ok().and_then(|number| number.checked_mul(size));
        let number = number.filter(|number| *number >= min).and_then(|number| T::try_from(number).ok());
        number.ok_or_else(|| {
            self.invalid("a whole number that is neither too small nor too large, such as `65536`, `64KB` or `1M`")
        })
    }

    /// Reads a duration in Go's syntax, or a number of seconds.
    pub(super) fn duration(&self) -> Result<Duration> {
        let text = self.text()?;
        let duration = match text.parse::<f64>() {
            Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
            Err(_) => parse_go_duration(&text),
        };
        let duration = duration.filter(|duration| !duration.is_zero());
        duration.ok_or_else(|| {
            self.invalid("a duration such as `2m`, `500ms` or a number of seconds, and more than nothing")
        })
    }

    /// Reads whether the TLS handshake comes before the first message of the protocol: a truth value, `auto`, or how
    /// long a client has to begin the handshake.
    pub(super) fn handshake_first(&self) -> Result<HandshakeFirst> {
        match self.text()?.to_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(HandshakeFirst::Yes),
            "false" | "no" | "off" => Ok(HandshakeFirst::No),
            "auto" | "auto_fallback" => Ok(HandshakeFirst::Within(HANDSHAKE_FIRST_AUTO)),
            text => {
                let time = parse_go_duration(text).filter(|time| !time.is_zero());
                time.map(HandshakeFirst::Within)
                    .ok_or_else(|| self.invalid("`true`, `false`, `auto` or a duration such as `300ms`"))
            }
        }
    }

    /// Reads `host:port` or a port. With a port alone, the host is empty.
    pub(super) fn address(&self) -> Result<HostPort> {
        let text = self.text()?;
        // nats-server uses -1 for any free port.
        let text = text.strip_suffix(":-1").map(|host| format!("{host}:0")).unwrap_or(text);
        bind_address(&text, HostPort::new("", PORT_DEFAULT))
            .map_err(|_| self.invalid("an address such as `127.0.0.1:4222`"))
    }

    /// Reads an address that is sent to clients: a host, with or without a port.
    pub(super) fn destination(&self) -> Result<AdvertisedAddress> {
        let text = self.text()?;
        let address = match read_host(&text) {
            Ok(host) => Some(AdvertisedAddress { host: host.to_owned(), port: None }),
            Err(_) => reachable_address(&text, PORT_DEFAULT)
                .ok()
                .map(|HostPort { host, port }| AdvertisedAddress { host, port: Some(port) }),
        };
        let address = address.filter(|address| !is_wildcard(&address.host));
        address.ok_or_else(|| self.invalid("where clients can be sent, such as `nats.example` or `nats.example:4222`"))
    }

    /// Calls `take` for every name in a block.
    pub(super) fn each(&self, take: &mut dyn FnMut(&Setting<'_>) -> Result<()>) -> Result<()> {
        self.within(|scope| scope.entries.iter().try_for_each(|entry| take(&Setting { entry, scope })))
    }

    /// Calls `take` for every name in a block, with the rules of [`Scope::each`] for unknown names.
    pub(super) fn each_or_variable(&self, take: &mut dyn FnMut(&Setting<'_>) -> Result<()>) -> Result<()> {
        self.within(|scope| scope.each(take))
    }

    fn within(&self, read: impl FnOnce(&Scope<'_>) -> Result<()>) -> Result<()> {
        let value = self.value()?;
        let Value::Block(entries) = &*value else { return Err(self.invalid("a block in `{` and `}`")) };
        read(&Scope { entries, outer: Some(self.scope), variable: self.scope.variable })
    }

    /// Calls `take` for every name in each block of a list.
    pub(super) fn each_block(&self, take: &mut dyn FnMut(&Setting<'_>) -> Result<()>) -> Result<()> {
        let value = self.value()?;
        let Value::List(values) = &*value else { return Err(self.invalid("a list in `[` and `]`")) };
        values.iter().try_for_each(|value| {
            let entry = Entry { value: value.clone(), ..self.entry.clone() };
            take(&Setting { entry: &entry, scope: self.scope })
        })
    }
}
