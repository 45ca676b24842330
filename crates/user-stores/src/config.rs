//! The settings of the stores.

use std::fmt;
use std::path::PathBuf;

use liftbridge_auth::StoreError;

use crate::file::read_text;

const SECRET_BYTES_MAX: u64 = 64 * 1024;

/// The stores to open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoresConfig {
    /// A file with a line `name:verifiers` for each user.
    pub file: Option<PathBuf>,
    /// An LDAP directory.
    pub ldap: Option<LdapConfig>,
    /// A PostgreSQL database.
    pub sql: Option<SqlConfig>,
    /// An OpenID Connect issuer.
    pub oidc: Option<OidcConfig>,
}

/// An LDAP directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapConfig {
    /// `ldaps://host` or `ldap://host`, each with an optional port.
    pub url: String,
    /// The entry under which users and groups are searched.
    pub base: String,
    /// Finds a user, such as `(uid={name})`.
    pub filter: String,
    /// The account that searches. `None` = anonymous.
    pub account: Option<LdapAccount>,
    /// An attribute of the user such as `memberOf`, or a filter that finds the groups such as `(member={dn})`.
    pub groups: Option<String>,
    /// The entry under which the groups that count are. `None` = any.
    pub groups_base: Option<String>,
    /// The trusted certificates. `None` = those of the system.
    pub authorities: Option<PathBuf>,
}

/// The server's own account in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapAccount {
    /// Its distinguished name.
    pub dn: String,
    /// Its password.
    pub password: Secret,
}

/// A PostgreSQL database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlConfig {
    /// `postgres://user:password@host/database`.
    pub url: Secret,
    /// Returns the verifiers of the user `$1`, and optionally the user's name.
    pub query: String,
    /// The trusted certificates. `None` = those of the system.
    pub authorities: Option<PathBuf>,
}

/// An OpenID Connect issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcConfig {
    /// The issuer's URL, exactly as in the claim `iss`.
    pub issuer: String,
    /// The claim `aud` must contain this.
    pub audience: String,
    /// The claim with the user's name.
    pub claim: String,
    /// The claim with the user's groups.
    pub groups: Option<String>,
    /// The trusted certificates. `None` = those of the system.
    pub authorities: Option<PathBuf>,
}

/// A text that no log shows.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The text itself.
    Given(String),
    /// A file with the text. A line end after it does not count.
    File(PathBuf),
}

impl Secret {
    /// The text. `setting` is its name in errors.
    pub(crate) fn read(&self, setting: &str) -> Result<String, StoreError> {
        let (text, suffix) = match self {
            Self::Given(text) => (Ok(text.clone()), ""),
            Self::File(path) => (read_text(path, SECRET_BYTES_MAX), ".file"),
        };
        let text = text.map_err(|reason| StoreError(format!("`{setting}{suffix}`: {reason}")))?;
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(StoreError(format!("`{setting}{suffix}` is empty: write the secret into it"))),
            text => Ok(text.to_owned()),
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Given(_) => f.write_str("***"),
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
        }
    }
}
