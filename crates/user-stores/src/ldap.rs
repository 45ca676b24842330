//! Users in an LDAP directory. The server searches the user's entry, and then binds as that entry.

mod account_end;
mod entry;
mod filters;
mod password_version;

use std::fmt;
use std::sync::{Arc, Once};
use std::time::SystemTime;

use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, SearchOptions};
use liftbridge_auth::{Found, Identity, Password, Source, StoreAnswer, StoreError, UserStore};
use liftbridge_types::is_loopback;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::config::LdapConfig;
use crate::remote::{self, GROUPS_MAX};
use entry::{Entry, group_name, is_within};
use filters::{Filters, Groups};

/// The logins that ask the directory at the same time.
const LOGINS_MAX: usize = 4;
const RECHECKS_MAX: usize = 2;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
/// Directories answer a wrong password or a locked account with one of these: constraint violation, inappropriate
/// authentication, invalid credentials, insufficient access, unwilling to perform.
const REFUSALS: [u32; 5] = [19, 48, 49, 50, 53];

pub(crate) struct LdapStore(Arc<Directory>);

struct Directory {
    url: String,
    settings: LdapConnSettings,
    base: Base,
    groups_base: Option<Base>,
    account: Option<(String, Password)>,
    filters: Filters,
    logins: Semaphore,
    /// Their own places, so that a flood of logins does not keep a removed user in.
    rechecks: Semaphore,
    lacks_versions: Once,
}

/// Why the directory is asked for a user.
enum Purpose {
    /// With SCRAM there is no password.
    Login(Option<Password>),
    Recheck,
}

/// An entry under which a search begins.
struct Base {
    dn: String,
    /// The setting that names it.
    setting: &'static str,
}

/// What a search asks for.
struct Search<'a> {
    base: &'a Base,
    scope: Scope,
    filter: &'a str,
    attributes: Vec<&'a str>,
    count_max: usize,
}

impl<'a> Search<'a> {
    /// Asks for the names of entries. `1.1` stands for no attributes.
    fn names(base: &'a Base, filter: &'a str, count_max: usize) -> Self {
        Self { base, scope: Scope::Subtree, filter, attributes: vec!["1.1"], count_max }
    }
}

/// A connection. It is closed when it is dropped.
struct Connection {
    ldap: Ldap,
    _driver: JoinSet<Result<(), LdapError>>,
}

impl LdapStore {
    pub(crate) fn open(config: &LdapConfig) -> Result<Self, StoreError> {
        let url = remote::url(&config.url)
            .filter(|url| matches!(url.scheme_str(), Some("ldap" | "ldaps")) && url.path() == "/");
        let expected = "`auth.ldap.url` must be `ldaps://HOST` or `ldap://HOST`, with at most a port after it";
        let url = url.ok_or_else(|| StoreError(expected.to_owned()))?;
        let needs_tls = !url.host().is_some_and(is_loopback) || config.authorities.is_some();
        let tls = remote::tls("auth.ldap.ca", config.authorities.as_deref())?;
        let account = config.account.as_ref().map(|account| {
            let password = Password::new(&account.password.read("auth.ldap.bind.password")?);
            let password = password.map_err(|error| StoreError(format!("`auth.ldap.bind.password`: {error}")))?;
            Ok((account.dn.clone(), password))
        });
        Ok(Self(Arc::new(Directory {
            url: config.url.clone(),
            // `ldaps` ignores the choice of StartTLS.
            settings: LdapConnSettings::new().set_config(tls).set_starttls(needs_tls),
            base: Base { dn: config.base.clone(), setting: "auth.ldap.base" },
            groups_base: config.groups_base.clone().map(|dn| Base { dn, setting: "auth.ldap.groups.base" }),
            account: account.transpose()?,
            filters: Filters::new(config)?,
            logins: Semaphore::new(LOGINS_MAX),
            rechecks: Semaphore::new(RECHECKS_MAX),
            lacks_versions: Once::new(),
        })))
    }

    async fn ask(&self, name: &str, purpose: Purpose) -> Result<Found, StoreError> {
        let Ok(name) = Identity::check_user_name(name) else { return Ok(Found::Unknown) };
        let directory = Arc::clone(&self.0);
        // `ldap3` panics on some malformed answers. In a task of its own, that fails only this login.
        let mut task = JoinSet::new();
        task.spawn(async move { directory.find(&name, purpose).await });
        let answer = async {
            let ended = task.join_next().await.and_then(Result::ok);
            ended.unwrap_or_else(|| Err("its answer is not LDAP".to_owned()))
        };
        remote::in_time(&format!("the directory `{}`", self.0.url), answer).await
    }
}

impl UserStore for LdapStore {
    fn source(&self) -> Source {
        Source::Ldap
    }

    fn find<'a>(&'a self, name: &'a str, password: Option<&'a Password>) -> StoreAnswer<'a, Found> {
        Box::pin(self.ask(name, Purpose::Login(password.cloned())))
    }

    fn find_again<'a>(&'a self, name: &'a str) -> StoreAnswer<'a, Found> {
        Box::pin(self.ask(name, Purpose::Recheck))
    }
}

impl fmt::Debug for LdapStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LdapStore").field(&self.0.url).finish()
    }
}

impl Directory {
    async fn find(&self, name: &str, purpose: Purpose) -> Result<Found, String> {
        let _permit = if matches!(purpose, Purpose::Recheck) { &self.rechecks } else { &self.logins }.acquire().await;
        let mut service = self.connect().await?;
        if let Some((dn, password)) = &self.account {
            let refused = |error| format!("{error}: check `auth.ldap.bind.dn` and its password");
            service.bind(dn, password).await?.success().map_err(refused)?;
        }
        let attribute = &self.filters.name_attribute;
        let filter = self.filters.user(name);
        let attributes = self.filters.attributes().into_iter().chain(password_version::attributes()).collect();
        let search = Search { attributes, ..Search::names(&self.base, &filter, 1) };
        let user = match service.search(search).await? {
            Some(mut entries) => entries.pop(),
            None => return Ok(refused(name, "`auth.ldap.filter` finds several entries")),
        };
        let Some(user) = user else { return Ok(Found::Unknown) };
        // A directory finds `ada` also as `ADA` or `ada `, and under each of her names. Rules compare names exactly,
        // so any second spelling would escape a deny rule.
        match user.values(attribute) {
            [stored] if stored == name => {}
            [_] => return Ok(refused(name, "the directory spells the name differently")),
            [] => return Ok(refused(name, &format!("the search cannot read `{attribute}` of the entry"))),
            _ => return Ok(refused(name, &format!("the entry has several values of `{attribute}`"))),
        }
        if let Purpose::Login(password) = purpose {
            // An empty password or DN could bind as anonymous. A `Password` is never empty.
            let Some(password) = password.filter(|_| !user.dn.is_empty()) else { return Ok(Found::Refused) };
            let bound = self.connect().await?.bind(&user.dn, &password).await?;
            if REFUSALS.contains(&bound.rc) {
                return Ok(Found::Refused);
            }
            bound.success().map_err(|error| error.to_string())?;
        }
        if !password_version::shows_password(&user) {
            self.lacks_versions.call_once(|| {
                tracing::warn!(
                    "a new password of LDAP user {name:?} will not end its running calls: let `auth.ldap.bind.dn` read \
                     `pwdChangedTime` or `pwdLastSet`; further users are not logged"
                );
            });
        }
        Ok(match self.groups(&mut service, name, &user).await? {
            Some(mut groups) if groups.len() <= GROUPS_MAX => {
                // A directory lists groups in any order, and another order is no change.
                groups.sort_unstable();
                Found::Accepted { groups, version: password_version::of(&user, SystemTime::now().into()) }
            }
            _ => refused(name, &format!("the user has more than {GROUPS_MAX} groups")),
        })
    }

    /// `None` if there are too many.
    async fn groups(&self, service: &mut Connection, name: &str, user: &Entry) -> Result<Option<Vec<String>>, String> {
        Ok(match &self.filters.groups {
            Groups::None => Some(Vec::new()),
            Groups::Attribute(attribute) => {
                let base = match &self.groups_base {
                    Some(base) => Some(service.spelling_of(base).await?),
                    None => None,
                };
                let counts = |dn: &&String| base.as_ref().is_none_or(|base| is_within(dn, base));
                Some(user.values(attribute).iter().filter(counts).map(|dn| group_name(dn)).collect())
            }
            Groups::Filter(filter) => {
                let (base, filter) =
                    (self.groups_base.as_ref().unwrap_or(&self.base), filters::filled(filter, name, &user.dn));
                let groups = service.search(Search::names(base, &filter, GROUPS_MAX)).await?;
                groups.map(|groups| groups.iter().map(|group| group_name(&group.dn)).collect())
            }
        })
    }

    async fn connect(&self) -> Result<Connection, String> {
        let connected = LdapConnAsync::with_settings(self.settings.clone(), &self.url).await;
        let (connection, ldap) = connected.map_err(|error| match error {
            LdapError::LdapResult { result } => format!("it refuses StartTLS, {result}: turn on its TLS"),
            error => format!("cannot connect: {}", remote::cause(&error)),
        })?;
        let mut driver = JoinSet::new();
        driver.spawn(connection.drive());
        Ok(Connection { ldap, _driver: driver })
    }
}

impl Connection {
    /// The name of a base as the directory writes it. A base with a mistake would match no group, and so no deny rule.
    async fn spelling_of(&mut self, base: &Base) -> Result<String, String> {
        let found = self.search(Search { scope: Scope::Base, ..Search::names(base, "(objectClass=*)", 1) }).await?;
        let entry = found.and_then(|mut entries| entries.pop());
        entry.map(|entry| entry.dn).ok_or_else(|| format!("the search cannot read the entry in `{}`", base.setting))
    }

    /// The entries that match, or `None` if there are more than `count_max`. Referrals are not followed.
    async fn search(&mut self, search: Search<'_>) -> Result<Option<Vec<Entry>>, String> {
        let Search { base: Base { dn, setting }, scope, filter, attributes, count_max } = search;
        let failed = |error: LdapError| {
            format!("the search failed: {}: check `{setting}` and `auth.ldap.bind.dn`", remote::cause(&error))
        };
        let options = SearchOptions::new().sizelimit(i32::try_from(count_max + 1).unwrap_or(i32::MAX));
        let ldap = self.ldap.with_search_options(options);
        let mut search = ldap.streaming_search(dn, scope, filter, attributes).await.map_err(failed)?;
        let mut entries = Vec::new();
        while let Some(found) = search.next().await.map_err(failed)? {
            if !found.is_ref() && !found.is_intermediate() {
                entries.push(Entry::parse(found.0).ok_or("an entry is malformed")?);
            }
            if entries.len() > count_max {
                return Ok(None);
            }
        }
        match search.finish().await {
            result if result.rc == SIZE_LIMIT_EXCEEDED => Ok(None),
            result => result.success().map(|_| Some(entries)).map_err(failed),
        }
    }

    async fn bind(&mut self, dn: &str, password: &Password) -> Result<LdapResult, String> {
        let bound = self.ldap.simple_bind(dn, password.expose()).await;
        bound.map_err(|error| format!("the connection broke during a bind: {}", remote::cause(&error)))
    }
}

/// The client gets the answer for a wrong password, so only the log tells that the user exists.
fn refused(name: &str, reason: &str) -> Found {
    tracing::warn!("LDAP user {name:?} cannot log in: {reason}");
    Found::Refused
}

#[cfg(test)]
mod tests;
