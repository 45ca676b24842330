//! The settings of the places that know users. `Stores::open` checks URLs, filters and files.

use liftbridge_auth::Source;
use liftbridge_user_stores::{LdapAccount, LdapConfig, OidcConfig, Secret, SqlConfig, StoresConfig};
use thiserror::Error;

use super::keys::KEYS;
use super::settings::Settings;

const STORES: [Source; 5] = [Source::Agreed, Source::File, Source::Ldap, Source::Sql, Source::Oidc];

/// The list of stores and their settings do not fit.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum UserStoresError {
    #[error("`auth.stores` has `{}`, which is no store: use `agreed`, `file`, `ldap`, `sql` or `oidc`", .0.escape_debug())]
    Unknown(String),
    #[error("`auth.stores` has `{0}` twice: keep one of them")]
    Twice(&'static str),
    #[error("`auth.stores` has `{store}`, but `{key}` is missing: set it, or remove `{store}` from the list")]
    Missing { store: &'static str, key: &'static str },
    #[error(
        "`{key}` is set, but `auth.stores` does not have `{store}`: add `{store}` to the list, or remove the setting"
    )]
    NotListed { store: &'static str, key: &'static str },
    #[error("`{0}` and `{0}.file` are both set: keep one of them")]
    TwoSecrets(&'static str),
    #[error("set `auth.ldap.bind.dn` together with `auth.ldap.bind.password` or its `.file`, or neither")]
    HalfAccount,
}

/// The stores in the order in which they are asked, and their settings.
pub(crate) fn user_stores(settings: &Settings) -> Result<(Vec<Source>, StoresConfig), UserStoresError> {
    let mut order = Vec::new();
    for name in settings.list("auth.stores") {
        let store = STORES.into_iter().find(|store| store.name().eq_ignore_ascii_case(&name));
        let store = store.ok_or(UserStoresError::Unknown(name))?;
        if order.contains(&store) {
            return Err(UserStoresError::Twice(store.name()));
        }
        order.push(store);
    }
    let mut config = StoresConfig::default();
    for source in STORES {
        let store = source.name();
        if !order.contains(&source) {
            let is_its = |key: &&str| key.split('.').take(2).eq(["auth", store]) && settings.is_given(key);
            match KEYS.iter().map(|key| key.name).find(is_its) {
                Some(key) => return Err(UserStoresError::NotListed { store, key }),
                None => continue,
            }
        }
        let missing = |key| UserStoresError::Missing { store, key };
        let required = |key| settings.text(key).ok_or(missing(key));
        match source {
            Source::File => config.file = Some(required("auth.file")?.into()),
            Source::Ldap => {
                config.ldap = Some(LdapConfig {
                    url: required("auth.ldap.url")?,
                    base: required("auth.ldap.base")?,
                    filter: required("auth.ldap.filter")?,
                    account: ldap_account(settings)?,
                    groups: settings.text("auth.ldap.groups"),
                    groups_base: settings.text("auth.ldap.groups.base"),
                    authorities: settings.path("auth.ldap.ca"),
                });
            }
            Source::Sql => {
                config.sql = Some(SqlConfig {
                    url: secret(settings, "auth.sql.url")?.ok_or(missing("auth.sql.url"))?,
                    query: required("auth.sql.query")?,
                    authorities: settings.path("auth.sql.ca"),
                });
            }
            Source::Oidc => {
                config.oidc = Some(OidcConfig {
                    issuer: required("auth.oidc.issuer")?,
                    audience: required("auth.oidc.audience")?,
                    claim: required("auth.oidc.claim")?,
                    groups: settings.text("auth.oidc.groups"),
                    authorities: settings.path("auth.oidc.ca"),
                });
            }
            _ => {}
        }
    }
    Ok((order, config))
}

fn ldap_account(settings: &Settings) -> Result<Option<LdapAccount>, UserStoresError> {
    match (settings.text("auth.ldap.bind.dn"), secret(settings, "auth.ldap.bind.password")?) {
        (Some(dn), Some(password)) => Ok(Some(LdapAccount { dn, password })),
        (None, None) => Ok(None),
        _ => Err(UserStoresError::HalfAccount),
    }
}

fn secret(settings: &Settings, key: &'static str) -> Result<Option<Secret>, UserStoresError> {
    match (settings.text(key), settings.path(&format!("{key}.file"))) {
        (Some(_), Some(_)) => Err(UserStoresError::TwoSecrets(key)),
        (text, file) => Ok(text.map(Secret::Given).or(file.map(Secret::File))),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(text: &str) -> Result<(Vec<Source>, StoresConfig), UserStoresError> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        user_stores(&settings)
    }

    #[test]
    fn the_order_is_kept_and_secrets_are_not_shown() {
        assert_eq!(read(""), Ok((vec![Source::Agreed], StoresConfig::default())));
        let text = "auth:\n  stores: [sql, ldap, oidc, file]\n  file: users\n  oidc: {issuer: i, audience: a}\n  \
                    sql: {url: hunter2, query: q}\n  ldap: {url: u, base: b, bind: {dn: d, password: hunter2}}";
        let (order, config) = read(text).unwrap();
        assert_eq!(order, [Source::Sql, Source::Ldap, Source::Oidc, Source::File]);
        assert!(!format!("{config:?}").contains("hunter2"));
        assert_eq!((&*config.ldap.unwrap().filter, &*config.oidc.unwrap().claim), ("(uid={name})", "sub"));
    }

    #[test]
    fn a_list_and_settings_that_do_not_fit_are_refused() {
        for (text, part) in [
            ("stores: [certificate]", "is no store"),
            ("stores: [agreed, agreed]", "twice"),
            ("stores: [file]", "`auth.file` is missing"),
            ("stores: [oidc], oidc.issuer: i", "`auth.oidc.audience` is missing"),
            ("file: users", "add `file` to the list"),
            ("ldap.groups: memberOf", "add `ldap` to the list"),
            ("stores: [sql], sql: {url: a, url.file: b}", "both set"),
            ("stores: [ldap], ldap: {url: u, base: b, bind.dn: d}", "together"),
        ] {
            let error = read(&format!("auth: {{{text}}}")).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
