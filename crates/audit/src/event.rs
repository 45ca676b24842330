//! What happened, and its fields as JSON of a bounded size.

use std::fmt::Write;
use std::net::SocketAddr;

use liftbridge_auth::{Identity, Kind, Resource};

use crate::config::Class;

/// The longest line, with its line end. The limits below add up to less.
pub(crate) const LINE_BYTES_MAX: usize = 8 * 1024;
/// A name is cut after this many of its own bytes.
const NAME_BYTES_MAX: usize = 200;
// These count bytes in the line, where one character may take six.
const WORD_BYTES_MAX: usize = 48;
const ESCAPED_NAME_BYTES_MAX: usize = 400;
const REASON_BYTES_MAX: usize = 700;
const STATE_BYTES_MAX: usize = 2200;
/// Ends a text that was cut.
const CUT: char = '…';

/// The client behind an event.
#[derive(Clone, Debug)]
pub struct Actor {
    /// Its name, and what vouches for it. For a failed login, the name that it tried.
    pub identity: Identity,
    /// Its address, if it has one.
    pub from: Option<SocketAddr>,
    /// The protocol that it uses, such as `grpc`.
    pub protocol: &'static str,
    /// Whether its connection has TLS.
    pub tls: bool,
}

/// Something to record. No field may hold a secret, or a part of a message.
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    /// Its kind.
    pub class: Class,
    /// The call or action, such as `CreateStream`.
    pub call: &'static str,
    /// The client; `None` = the server itself.
    pub actor: Option<&'a Actor>,
    /// What the call acts on.
    pub on: Option<Resource<'a>>,
    /// `ok`, `failed`, `denied`, `observed` or `unknown`.
    pub outcome: &'static str,
    /// The true reason, which the client may not be told.
    pub reason: Option<&'a str>,
    /// The rule that decided.
    pub rule: Option<&'a str>,
    /// The state before a change.
    pub before: Option<&'a str>,
    /// The state after a change.
    pub after: Option<&'a str>,
    /// The id of a token, never the token.
    pub token_id: Option<&'a str>,
}

impl Event<'_> {
    /// An event of the server itself, with the outcome `ok`.
    pub const fn new(class: Class, call: &'static str) -> Self {
        Self {
            class,
            call,
            actor: None,
            on: None,
            outcome: "ok",
            reason: None,
            rule: None,
            before: None,
            after: None,
            token_id: None,
        }
    }

    /// Its fields, each after a comma.
    pub(crate) fn fields(&self) -> String {
        self.fields_from(self.actor.and_then(|actor| actor.from).map(|from| from.to_string()))
    }

    /// Its fields without the client's port, which differs for each connection.
    pub(crate) fn fields_without_port(&self) -> String {
        self.fields_from(self.actor.and_then(|actor| actor.from).map(|from| from.ip().to_string()))
    }

    fn fields_from(&self, from: Option<String>) -> String {
        let mut fields = self.fields_without_tls(from.as_deref());
        if let Some(actor) = self.actor {
            fields.push_str(if actor.tls { r#","tls":true"# } else { r#","tls":false"# });
        }
        fields
    }

    /// Its fields without TLS, for a count over many connections.
    pub(crate) fn fields_without_tls(&self, from: Option<&str>) -> String {
        let mut fields = String::with_capacity(256);
        push_text(&mut fields, "class", self.class.name(), WORD_BYTES_MAX);
        push_text(&mut fields, "call", self.call, WORD_BYTES_MAX);
        push_text(&mut fields, "outcome", self.outcome, WORD_BYTES_MAX);
        if let Some(actor) = self.actor {
            push_name(&mut fields, "user", "", &actor.identity.name);
            push_text(&mut fields, "by", actor.identity.source.name(), WORD_BYTES_MAX);
            if let Some(from) = from {
                push_text(&mut fields, "from", from, ESCAPED_NAME_BYTES_MAX);
            }
            push_text(&mut fields, "door", actor.protocol, WORD_BYTES_MAX);
        }
        match self.on {
            Some(Resource { kind: Kind::Cluster, .. }) => push_name(&mut fields, "on", "", "cluster"),
            Some(Resource { kind, name }) => push_name(&mut fields, "on", &format!("{}:", kind.name()), name),
            None => {}
        }
        for (key, text, bytes_max) in [
            ("reason", self.reason, REASON_BYTES_MAX),
            ("rule", self.rule, REASON_BYTES_MAX),
            ("before", self.before, STATE_BYTES_MAX),
            ("after", self.after, STATE_BYTES_MAX),
            ("token_id", self.token_id, NAME_BYTES_MAX),
        ] {
            if let Some(text) = text {
                push_text(&mut fields, key, text, bytes_max);
            }
        }
        fields
    }
}

/// The part of a name that a record holds.
pub(crate) fn short_name(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

pub(crate) fn push_name(fields: &mut String, key: &str, prefix: &str, name: &str) {
    let short = short_name(name);
    let mut text = format!("{prefix}{short}");
    text.extend((short.len() < name.len()).then_some(CUT));
    push_text(fields, key, &text, ESCAPED_NAME_BYTES_MAX);
}

/// Escapes more than JSON demands, so that a line is safe on a terminal and is one line for every tool.
fn push_text(fields: &mut String, key: &str, text: &str, bytes_max: usize) {
    fields.extend([",\"", key, "\":\""]);
    let end = fields.len() + bytes_max;
    for character in text.chars() {
        let before = fields.len();
        match character {
            '"' | '\\' => fields.extend(['\\', character]),
            '\0'..='\x1f'
            | '\x7f'..='\u{9f}'
            | '\u{61c}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2066}'..='\u{2069}' => {
                // Writing to a `String` cannot fail.
                let _ = write!(fields, "\\u{:04x}", u32::from(character));
            }
            _ => fields.push(character),
        }
        if fields.len() > end {
            fields.truncate(before);
            fields.push(CUT);
            break;
        }
    }
    fields.push('"');
}
