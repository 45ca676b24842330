//! The name of a client, and the source that vouches for it.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

use crate::rules::{InvalidRule, check_name};

/// What vouches for a client's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Source {
    /// Nothing: the client has shown no certificate and no credentials.
    #[default]
    Anonymous,
    /// A verified client certificate.
    Certificate,
    /// The users that the cluster has agreed on.
    Agreed,
    /// The server's file of users.
    File,
    /// An LDAP directory.
    Ldap,
    /// An SQL database.
    Sql,
    /// A token of an OpenID Connect issuer.
    Oidc,
    /// The users in the configuration of the NATS endpoint.
    Nats,
    /// The socket in the data directory.
    Local,
}

impl Source {
    const ALL: [Self; 9] = [
        Self::Anonymous,
        Self::Certificate,
        Self::Agreed,
        Self::File,
        Self::Ldap,
        Self::Sql,
        Self::Oidc,
        Self::Nats,
        Self::Local,
    ];

    /// Its name in settings, tokens and the audit log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Anonymous => "anonymous",
            Self::Certificate => "certificate",
            Self::Agreed => "agreed",
            Self::File => "file",
            Self::Ldap => "ldap",
            Self::Sql => "sql",
            Self::Oidc => "oidc",
            Self::Nats => "nats",
            Self::Local => "local",
        }
    }

    /// The source with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|source| source.name() == name)
    }
}

/// A client as the rules know it. Rules name it without its source: `ada` by password and by certificate are the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// What vouches for the name.
    pub source: Source,
    /// The name. Names from an issuer begin with [`Identity::OIDC_PREFIX`].
    pub name: Arc<str>,
    /// Its groups in a directory or a token. Roles can have them as members.
    pub groups: Arc<[String]>,
}

impl Identity {
    /// Begins every name from an issuer, so that the issuer cannot name a user of another source.
    pub const OIDC_PREFIX: &str = "oidc:";

    /// Begins the name of the user that owns the queues which a link has copied. No client can log in with it.
    pub const LINK_PREFIX: &str = "link:";

    /// A client without groups.
    pub fn new(source: Source, name: &str) -> Self {
        Self { source, name: name.into(), groups: Arc::default() }
    }

    /// A client without a name.
    pub fn anonymous() -> Self {
        Self::new(Source::Anonymous, "anonymous")
    }

    /// The name of a user with a password, if it is valid.
    ///
    /// # Errors
    /// When it is no name, or has a colon. `Basic` could not carry that, and it could pass for a name of an issuer.
    pub fn check_user_name(name: &str) -> Result<Arc<str>, InvalidRule> {
        if name.contains(':') { Err(InvalidRule::name(name, "a user's name has no colon")) } else { check_name(name) }
    }

    /// Whether the client has no name. A user that is called `anonymous` has one.
    pub fn is_anonymous(&self) -> bool {
        self.source == Source::Anonymous
    }
}

impl Default for Identity {
    fn default() -> Self {
        Self::anonymous()
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A name with its source, such as `cert:ops`. So a directory cannot make a superuser by choosing a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superuser {
    sources: &'static [Source],
    name: String,
}

/// The text names no superuser.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{0}` needs its source before the name: `user:`, `cert:`, `ldap:`, `sql:` or `oidc:`")]
pub struct InvalidSuperuser(String);

impl Superuser {
    /// Whether the client is this superuser.
    pub fn is(&self, identity: &Identity) -> bool {
        self.sources.contains(&identity.source) && *self.name == *identity.name
    }
}

impl FromStr for Superuser {
    type Err = InvalidSuperuser;

    fn from_str(text: &str) -> Result<Self, InvalidSuperuser> {
        let (sources, name): (&[Source], _) = match text.split_once(':').filter(|(_, name)| !name.is_empty()) {
            Some(("user", name)) => (&[Source::Agreed, Source::File], name),
            Some(("cert", name)) => (&[Source::Certificate], name),
            Some(("ldap", name)) => (&[Source::Ldap], name),
            Some(("sql", name)) => (&[Source::Sql], name),
            Some(("oidc", _)) => (&[Source::Oidc], text),
            _ => return Err(InvalidSuperuser(text.to_owned())),
        };
        Ok(Self { sources, name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_superuser_is_one_only_by_its_own_source() {
        let sources_of = |text: &str, name| {
            let superuser: Superuser = text.parse().unwrap();
            Vec::from_iter(Source::ALL.into_iter().filter(|source| superuser.is(&Identity::new(*source, name))))
        };
        assert_eq!(sources_of("user:root", "root"), [Source::Agreed, Source::File]);
        assert_eq!(sources_of("cert:ops", "ops"), [Source::Certificate]);
        assert_eq!(sources_of("oidc:ada", "oidc:ada"), [Source::Oidc]);
        assert_eq!(sources_of("cert:ops", "root"), []);
        assert!(["root", "user:", "nats:a"].iter().all(|text| text.parse::<Superuser>().is_err()));
    }
}
