//! A login, and what all logins of one server share: caches, failures, places in queues, and keys.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use liftbridge_auth::{DecoyKey, FailedLogins, Identity, Network, SigningKey};
use liftbridge_types::Timestamp;
use parking_lot::Mutex;
use ring::hmac;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::credentials::Credentials;
use crate::refusal::Refusal;
use crate::remote_users::{RemoteUser, RemoteUsers};

/// How long a login waits for its turn. After that the client gets `Unavailable`.
const QUEUE_TIME_MAX: Duration = Duration::from_secs(5);
/// Addresses with the same hash share their places.
const ADDRESS_GROUPS: usize = 64;

/// Stands for credentials in a cache. It is keyed, so a dump of the cache does not help to guess a password.
pub(crate) type Fingerprint = [u8; 32];

/// A client that has proved its name.
#[derive(Clone, Debug)]
pub struct Login {
    pub(crate) identity: Identity,
    /// The version of its password in its store.
    pub(crate) user_version: u64,
    /// The digest of its verifiers in a file. Their version misses a new password that has the old salt.
    pub(crate) password_digest: Option<u64>,
    /// The end of its token. Running calls end then, too.
    pub(crate) expires_at: Option<Timestamp>,
    /// The uptime from which a new request has its password checked again.
    pub(crate) fresh_until: Option<Duration>,
    pub(crate) token_id: Option<String>,
    /// What LDAP or SQL has last said about its user.
    pub(crate) remote_user: Option<Arc<RemoteUser>>,
}

impl Login {
    pub(crate) fn of(identity: Identity) -> Self {
        Self {
            identity,
            user_version: 0,
            password_digest: None,
            expires_at: None,
            fresh_until: None,
            token_id: None,
            remote_user: None,
        }
    }

    /// Whether a new request may use it without a new check of its credentials.
    pub(crate) fn is_fresh(&self, uptime: Duration) -> bool {
        self.fresh_until.is_none_or(|end| uptime < end) && self.groups().is_none_or(|now| now == self.identity.groups)
    }

    /// The groups that its store has last named. `None` if they are those of the login for good.
    pub(crate) fn groups(&self) -> Option<Arc<[String]>> {
        self.remote_user.as_ref()?.groups()
    }
}

/// What the logins of one server share.
#[derive(Debug)]
pub(crate) struct Logins {
    pub(crate) fingerprint_key: hmac::Key,
    pub(crate) successes: Mutex<HashMap<Fingerprint, Login>>,
    /// Wrong credentials, with the generation of the view and the uptime at their last check.
    pub(crate) mistakes: Mutex<HashMap<Fingerprint, (u64, Duration)>>,
    pub(crate) failures: Mutex<FailedLogins>,
    pub(crate) remote_users: RemoteUsers,
    /// Derivations take half of the processors at most, so that an attack on logins does not stop traffic.
    pub(crate) derivations: Arc<Semaphore>,
    pub(crate) checks: AddressPermits,
    pub(crate) exchanges: AddressPermits,
    pub(crate) signing_key: SigningKey,
    /// Used until the cluster has agreed on one.
    pub(crate) decoy_key: DecoyKey,
    /// The second of uptime in which a store's failure was last logged.
    pub(crate) warned_at: AtomicU64,
}

impl Logins {
    pub(crate) fn new() -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            fingerprint_key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            successes: Mutex::default(),
            mistakes: Mutex::default(),
            failures: Mutex::default(),
            remote_users: RemoteUsers::default(),
            derivations: Arc::new(Semaphore::new((processors / 2).max(1))),
            checks: AddressPermits::new(4),
            exchanges: AddressPermits::new(8),
            signing_key: SigningKey::new(&rand::random()),
            decoy_key: DecoyKey(rand::random()),
            warned_at: AtomicU64::new(u64::MAX),
        }
    }

    pub(crate) fn fingerprint(&self, credentials: &Credentials) -> Fingerprint {
        let mut context = hmac::Context::with_key(&self.fingerprint_key);
        for part in credentials.parts() {
            context.update(&part.len().to_le_bytes());
            context.update(part.as_bytes());
        }
        context.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }
}

/// Limits how many logins of one address run at a time. So one address cannot fill the queue for all.
#[derive(Debug)]
pub(crate) struct AddressPermits(RandomState, [Arc<Semaphore>; ADDRESS_GROUPS]);

impl AddressPermits {
    fn new(count: usize) -> Self {
        Self(RandomState::new(), std::array::from_fn(|_| Arc::new(Semaphore::new(count))))
    }

    pub(crate) async fn take(&self, address: Network) -> Result<OwnedSemaphorePermit, Refusal> {
        let group = usize::try_from(self.0.hash_one(address) % ADDRESS_GROUPS as u64).unwrap_or_default();
        queue_for(&self.1[group]).await
    }
}

pub(crate) async fn queue_for(places: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Refusal> {
    let place = tokio::time::timeout(QUEUE_TIME_MAX, Arc::clone(places).acquire_owned()).await;
    place.ok().and_then(Result::ok).ok_or_else(|| Refusal::Unavailable("too many logins at a time".to_owned()))
}
