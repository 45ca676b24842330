//! Translates a nats-server configuration into settings of the embedded NATS endpoint. It also explains why names
//! are refused or have no effect.

mod permissions;
mod setting;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_listener::{ClientAuthorities, TlsFiles};
use liftbridge_nats::{
    AdvertisedAddress, Authorization, EndpointLimits, EndpointSecret, EndpointUser, HandshakeFirst, Permissions,
};
use thiserror::Error;

use super::addresses::HostPort;
use super::nats_syntax::{SyntaxError, parse};
use permissions::permissions;
use setting::{Scope, Setting};

/// The upper limit for the maximum message size of clients. Servers forward messages to each other over shared
/// connections, which a larger message would block for too long.
const PAYLOAD_BYTES_LIMIT: usize = 64 * 1024 * 1024;

/// Names that are accepted but have no effect.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("debug", "see `logging.level`"),
    ("trace", "messages are never logged"),
    ("logtime", "the log always tells the time"),
];

/// The settings in such a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NatsFile {
    /// The host on which the endpoint listens. `None` if the file only gives a port.
    pub(crate) host: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) server_name: Option<String>,
    pub(crate) authorization: Authorization,
    pub(crate) authorization_time_max: Option<Duration>,
    pub(crate) tls: Option<NatsTls>,
    pub(crate) limits: EndpointLimits,
    pub(crate) ping_interval: Option<Duration>,
    pub(crate) unanswered_pings_max: Option<u32>,
    pub(crate) write_time_max: Option<Duration>,
    /// The address that other servers of the cluster tell their clients for this server. `None` = the address that
    /// the endpoint listens on.
    pub(crate) advertised: Option<AdvertisedAddress>,
    /// Whether other servers must not tell their clients about this one.
    pub(crate) is_hidden: bool,
    /// Whether the endpoint goes without JetStream's API.
    pub(crate) disables_jetstream: bool,
    /// Whether the file contains no settings.
    pub(crate) is_empty: bool,
    /// Warnings for the operator.
    pub(crate) warnings: Vec<String>,
}

/// The endpoint's own certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NatsTls {
    pub(crate) files: TlsFiles,
    pub(crate) handshake_time_max: Option<Duration>,
    pub(crate) handshake_first: HandshakeFirst,
}

/// An invalid file. Every error text is one line that tells the user what to do, and none contains a value that may
/// be secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NatsFileError {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("line {line}: `{name}`: {advice}")]
    Elsewhere { line: usize, name: String, advice: &'static str },
    #[error("line {line}: `{name}` is not a supported nats-server setting: remove it")]
    Unknown { line: usize, name: String },
    #[error("line {line}: `{name}` must be {kind}")]
    Invalid { line: usize, name: String, kind: &'static str },
    #[error("line {line}: `{name}` is `${variable}`, which is neither set above nor in the environment")]
    NoVariable { line: usize, name: String, variable: String },
    #[error(
        "line {line}: `{name}` is a hash, and only passwords themselves are checked: write it, or `$NAME` to have it from the environment"
    )]
    Hashed { line: usize, name: String },
    #[error("line {line}: `authorization` has a token and users, keep one of them")]
    TokenAndUsers { line: usize },
    #[error("line {line}: a user needs `user` and `password`")]
    HalfUser { line: usize },
    #[error("line {line}: permissions need users, and none are defined: name them in `users`")]
    PermissionsWithoutUsers { line: usize },
    #[error("line {line}: there is a user `{name}` already, keep one of them")]
    SameUser { line: usize, name: String },
    #[error("line {line}: `tls` needs `cert_file` and `key_file`")]
    HalfTls { line: usize },
}

type Result<T> = std::result::Result<T, NatsFileError>;

impl NatsFile {
    /// Whether both files are equal except for the users and the certificates.
    pub(crate) fn differs_only_in_who_is_let_in(&self, other: &Self) -> bool {
        let (authorization, tls) = (other.authorization.clone(), other.tls.clone());
        let (is_empty, warnings) = (other.is_empty, other.warnings.clone());
        Self { authorization, tls, is_empty, warnings, ..self.clone() } == *other
    }

    /// Reads the configuration in `text`. `variable` looks up environment variables.
    pub(crate) fn read(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let entries = parse(text)?;
        let scope = Scope { entries: &entries, outer: None, variable };
        let mut file = Self { is_empty: entries.is_empty(), ..Self::default() };
        if file.is_empty {
            file.warnings.push("the NATS configuration says nothing: every client is let in".to_owned());
        }
        scope.each(&mut |setting| file.set(setting))?;
        Ok(file)
    }

    fn set(&mut self, setting: &Setting<'_>) -> Result<()> {
        let limits = &mut self.limits;
        match setting.entry.name.as_str() {
            "listen" => {
                let HostPort { host, port } = setting.address()?;
                (self.host, self.port) = (Some(host).filter(|host| !host.is_empty()), Some(port));
            }
            "host" | "net" => self.host = Some(setting.text()?),
            // Any free port.
            "port" if setting.text()? == "-1" => self.port = Some(0),
            "port" => self.port = Some(setting.whole(1)?),
            "server_name" => self.server_name = Some(setting.text()?),
            "authorization" => self.set_authorization(setting)?,
            "tls" => self.tls = Some(tls(setting)?),
            "max_payload" => {
                limits.payload_bytes_max = setting.whole(1)?;
                if limits.payload_bytes_max > PAYLOAD_BYTES_LIMIT {
                    return Err(setting.invalid("at most `64MB`"));
                }
            }
            "max_control_line" => limits.line_bytes_max = setting.whole(1)?,
            "max_pending" => limits.pending_bytes_max = setting.whole(1)?,
            "max_connections" | "max_conn" => limits.connections_max = setting.whole(1)?,
            "max_subscriptions" | "max_subs" => {
                let most = setting.whole(0)?;
                limits.subscriptions_max = if most == 0 { EndpointLimits::default().subscriptions_max } else { most };
            }
            "ping_interval" => self.ping_interval = Some(setting.duration()?),
            "ping_max" => self.unanswered_pings_max = Some(setting.whole(1)?),
            "client_advertise" => self.advertised = Some(setting.destination()?),
            "cluster" => setting.each(&mut |inner| match inner.entry.name.as_str() {
                "no_advertise" => inner.flag().map(|flag| self.is_hidden = flag),
                _ => Err(setting.refusal()),
            })?,
            "jetstream" => {
                self.disables_jetstream = match setting.text().as_deref() {
                    Ok("enabled" | "enable" | "true" | "on") => false,
                    Ok("disabled" | "disable" | "false" | "off") => true,
                    _ => return Err(setting.invalid("`enabled` or `disabled`: streams are kept in the data directory")),
                };
            }
            "write_deadline" => self.write_time_max = Some(setting.duration()?),
            name => match WITHOUT_EFFECT.iter().find(|(without_effect, _)| *without_effect == name) {
                Some((_, instead)) => {
                    self.warnings.push(format!("`{name}` in the NATS configuration has no effect: {instead}"))
                }
                None => return Err(setting.refusal()),
            },
        }
        Ok(())
    }

    fn set_authorization(&mut self, authorization: &Setting<'_>) -> Result<()> {
        if let Ok(word) = authorization.text() {
            self.authorization = Authorization::Cluster;
            return if word == "cluster" {
                Ok(())
            } else {
                Err(authorization.invalid("`cluster`, or a block in `{ }`"))
            };
        }
        let line = authorization.entry.line;
        let (mut user, mut token, mut users, mut unsaid) = (User::default(), None, BTreeMap::new(), None);
        let mut add = |(name, user): (String, WholeUser), line| match users.entry(name) {
            Entry::Vacant(place) => {
                place.insert(user);
                Ok(())
            }
            Entry::Occupied(known) => Err(NatsFileError::SameUser { line, name: known.key().clone() }),
        };
        authorization.each_or_variable(&mut |setting| {
            match setting.entry.name.as_str() {
                "token" => token = Some(setting.secret()?),
                "default_permissions" | "default_permission" | "permissions" => unsaid = Some(permissions(setting)?),
                "timeout" => self.authorization_time_max = Some(setting.duration()?),
                "users" => setting.each_block(&mut |block| {
                    let mut user = User::default();
                    block.each(&mut |setting| if user.set(setting)? { Ok(()) } else { Err(setting.refusal()) })?;
                    let line = block.entry.line;
                    add(user.whole(line)?.ok_or(NatsFileError::HalfUser { line })?, line)
                })?,
                _ if user.set(setting)? => {}
                _ => return Err(setting.refusal()),
            }
            Ok(())
        })?;
        user.whole(line)?.map_or(Ok(()), |user| add(user, line))?;
        self.authorization = match (token, users.is_empty()) {
            (Some(_), false) => return Err(NatsFileError::TokenAndUsers { line }),
            (_, true) if unsaid.is_some() => return Err(NatsFileError::PermissionsWithoutUsers { line }),
            (Some(token), true) => Authorization::Token(token),
            (None, true) => Authorization::Open,
            (None, false) => {
                let unsaid = unsaid.unwrap_or_default();
                let user = |(password, permissions): WholeUser| {
                    let permissions = permissions.unwrap_or_else(|| Arc::clone(&unsaid));
                    EndpointUser { password, permissions }
                };
                Authorization::Users(users.into_iter().map(|(name, known)| (name, user(known))).collect())
            }
        };
        Ok(())
    }
}

/// The settings of one user that were read so far.
#[derive(Default)]
struct User {
    name: Option<String>,
    password: Option<EndpointSecret>,
    permissions: Option<Arc<Permissions>>,
}

/// A user's password, and the permissions if the file has any.
type WholeUser = (EndpointSecret, Option<Arc<Permissions>>);

impl User {
    /// Stores a setting if it is one of a user's settings. Returns whether it is.
    fn set(&mut self, setting: &Setting<'_>) -> Result<bool> {
        match setting.entry.name.as_str() {
            "user" | "username" => self.name = Some(setting.text()?),
            "pass" | "password" => self.password = Some(setting.secret()?),
            "permissions" | "permission" => self.permissions = Some(permissions(setting)?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn whole(self, line: usize) -> Result<Option<(String, WholeUser)>> {
        match (self.name, self.password) {
            (None, None) => Ok(None),
            (Some(name), Some(password)) if !name.is_empty() => Ok(Some((name, (password, self.permissions)))),
            (Some(_), _) | (None, Some(_)) => Err(NatsFileError::HalfUser { line }),
        }
    }
}

fn tls(setting: &Setting<'_>) -> Result<NatsTls> {
    let (mut certificate, mut key, mut authorities) = (None, None, None);
    let (mut asks_clients, mut handshake_time_max, mut handshake_first) = (false, None, HandshakeFirst::No);
    setting.each(&mut |setting| {
        let path = || setting.text().map(PathBuf::from).map(Some);
        match setting.entry.name.as_str() {
            "cert_file" => certificate = path()?,
            "key_file" => key = path()?,
            "ca_file" => authorities = path()?,
            "verify" => asks_clients = setting.flag()?,
            "timeout" => handshake_time_max = Some(setting.duration()?),
            "handshake_first" | "first" | "immediate" => handshake_first = setting.handshake_first()?,
            _ => return Err(setting.refusal()),
        }
        Ok(())
    })?;
    let (Some(certificate), Some(key)) = (certificate, key) else {
        return Err(NatsFileError::HalfTls { line: setting.entry.line });
    };
    let authorities = authorities.map_or(ClientAuthorities::System, ClientAuthorities::File);
    let files = TlsFiles { certificate, key, client_authorities: asks_clients.then_some(authorities) };
    Ok(NatsTls { files, handshake_time_max, handshake_first })
}

#[cfg(test)]
mod tests;
