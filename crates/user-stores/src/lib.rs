//! Users outside the cluster: in a file, an LDAP directory or PostgreSQL, or at an OpenID Connect issuer.
//!
//! A bad setting or file is an error when the stores are opened. A machine that is away is an error of the logins that
//! need it, so it never stops a server's start.

mod config;
mod file;
mod ldap;
mod oidc;
mod remote;
mod sql;

use std::sync::Arc;

use liftbridge_auth::{StoreError, TokenIssuer, UserStore};

pub use config::{LdapAccount, LdapConfig, OidcConfig, Secret, SqlConfig, StoresConfig};

/// The stores of a server.
#[derive(Debug)]
pub struct Stores {
    /// The stores with passwords. [`UserStore::source`] tells them apart.
    pub users: Vec<Arc<dyn UserStore>>,
    /// The issuer of tokens.
    pub issuer: Option<Arc<dyn TokenIssuer>>,
}

impl Stores {
    /// Checks the settings and reads their files. Opens no connection and needs no runtime.
    ///
    /// # Errors
    /// When a setting or a file cannot be used.
    pub fn open(config: &StoresConfig) -> Result<Self, StoreError> {
        let mut stores = Self { users: Vec::new(), issuer: None };
        if let Some(path) = &config.file {
            stores.users.push(Arc::new(file::FileStore::open(path)?));
        }
        if let Some(config) = &config.ldap {
            stores.users.push(Arc::new(ldap::LdapStore::open(config)?));
        }
        if let Some(config) = &config.sql {
            stores.users.push(Arc::new(sql::SqlStore::open(config)?));
        }
        if let Some(config) = &config.oidc {
            stores.issuer = Some(Arc::new(oidc::Issuer::open(config)?));
        }
        Ok(stores)
    }
}
