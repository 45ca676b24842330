//! One connection at the gate. It remembers the logins of its last requests.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_audit::Actor;
use liftbridge_auth::{AccessMode, Identity, Limit, Owner, Source};
use liftbridge_pool::ConnectionPermit;
use liftbridge_types::NAME_BYTES_MAX;
use parking_lot::Mutex;

use crate::accounts::Slot;
use crate::activity::Activity;
use crate::caller::Caller;
use crate::connection_info::{ConnectionInfo, LOCAL_NAME, Protocol, Transport};
use crate::credentials::Credentials;
use crate::gate::{Gate, Shared};
use crate::logins::{Fingerprint, Login};
use crate::refusal::Refusal;
use crate::resources::ConnectionResources;

/// How many logins a connection remembers. A proxy sends those of many users over one connection.
const CALLERS_MAX: usize = 8;

/// Whether the log already says that a certificate has no name.
static HAS_WARNED: AtomicBool = AtomicBool::new(false);

/// A caller, and the credentials that it has shown.
type Remembered = (Option<Fingerprint>, Caller);

/// One connection. Cheap to clone. It counts for quotas until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct GateSession(Arc<Connection>);

#[derive(Debug)]
struct Connection {
    gate: Gate,
    protocol: Protocol,
    /// The client as far as the connection shows it.
    actor: Actor,
    activity: Activity,
    resources: ConnectionResources,
    /// Its permit from the quota of its address.
    place: Result<Option<Slot>, Refusal>,
    /// Its permits from the quotas of its users.
    slots: Mutex<Vec<Slot>>,
    /// The latest last.
    callers: Mutex<Vec<Remembered>>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.gate.0.connections.remove(&self.activity);
    }
}

impl Gate {
    /// Begins to serve a connection that counts for no listener.
    pub fn visit(&self, arrival: ConnectionInfo<'_>) -> GateSession {
        self.visit_at(None, arrival)
    }

    /// Begins to serve a connection that has this permit from its listener.
    pub fn visit_at(
        &self,
        place: Option<ConnectionPermit>,
        ConnectionInfo { protocol, transport }: ConnectionInfo<'_>,
    ) -> GateSession {
        let (identity, from, tls) = match transport {
            Transport::Plain(from) => (Identity::anonymous(), Some(from), false),
            Transport::Tls(from, der) => {
                (der.map(|der| self.identity_in(der, from)).unwrap_or_default(), Some(from), true)
            }
            Transport::Local => (Identity::new(Source::Local, LOCAL_NAME), None, false),
        };
        let activity = self.0.connections.add(protocol, from);
        let owner = Owner::of(&identity, from.map_or(Ipv4Addr::LOCALHOST.into(), |from| from.ip()));
        activity.note_login(&owner, None);
        let resources = ConnectionResources::new(place, owner);
        let actor = Actor { identity, from, protocol: protocol.name(), tls };
        let (slots, callers) = Default::default();
        let place =
            from.map_or(Ok(None), |from| self.0.accounts.place_of_address(&self.state(), from.ip(), self.0.uptime()));
        GateSession(Arc::new(Connection {
            gate: self.clone(),
            protocol,
            actor,
            activity,
            resources,
            place,
            slots,
            callers,
        }))
    }

    fn identity_in(&self, certificate: &[u8], from: SocketAddr) -> Identity {
        Identity::of_certificate(certificate, &self.0.config.certificate_fields).unwrap_or_else(|reason| {
            if self.mode() != AccessMode::Open && !HAS_WARNED.swap(true, Ordering::Relaxed) {
                tracing::warn!(%from, %reason, "a client with a certificate is anonymous; further ones are not logged");
            }
            Identity::anonymous()
        })
    }
}

impl GateSession {
    /// What the list of clients shows of the connection.
    pub fn activity(&self) -> &Activity {
        &self.0.activity
    }

    /// Why the connection gets no answers but this one: its address has too many. The listener closes it soon.
    pub fn refusal(&self) -> Option<&Refusal> {
        self.0.place.as_ref().err()
    }

    /// Whether the connection has TLS.
    pub fn is_encrypted(&self) -> bool {
        self.0.actor.tls
    }

    /// The client by its connection alone: the name in its certificate, or anonymous.
    pub fn identity(&self) -> &Identity {
        &self.0.actor.identity
    }

    /// The client of a request. With credentials only these count, never the connection's certificate.
    ///
    /// # Errors
    /// When the credentials are wrong, or the client has too many connections.
    pub async fn caller(&self, credentials: Option<&Credentials>, client_id: Option<&str>) -> Result<Caller, Refusal> {
        let caller = self.identify(credentials, client_id).await?;
        self.count_connection(&caller).map(|()| caller)
    }

    /// Like [`Self::caller`], for a probe that a full server must still answer.
    ///
    /// # Errors
    /// When the credentials are wrong, or a quota of connections is reached.
    pub async fn probing_caller(
        &self,
        credentials: Option<&Credentials>,
        client_id: Option<&str>,
    ) -> Result<Caller, Refusal> {
        let caller = self.identify(credentials, client_id).await?;
        match self.count_connection(&caller) {
            Ok(()) | Err(Refusal::Full(_)) => Ok(caller),
            Err(refusal) => Err(refusal),
        }
    }

    async fn identify(&self, credentials: Option<&Credentials>, client_id: Option<&str>) -> Result<Caller, Refusal> {
        let gate = self.gate();
        gate.broker()?;
        let credentials =
            credentials.filter(|_| self.identity().source != Source::Local && self.0.gate.heeds_credentials());
        let fingerprint = credentials.map(|credentials| gate.logins.fingerprint(credentials));
        let client_id = client_id.filter(|id| is_name(id));
        let remembered = self.find(&self.0.callers.lock(), fingerprint.as_ref(), client_id);
        Ok(match remembered {
            Some(caller) => caller,
            None => {
                let login = match credentials {
                    Some(credentials) => self.check_credentials(credentials).await?,
                    None => Login::of(self.0.actor.identity.clone()),
                };
                self.remember(fingerprint, login, client_id)
            }
        })
    }

    /// The client of a connection whose listener has checked its password itself.
    ///
    /// # Errors
    /// When the client has too many connections.
    pub fn caller_as(&self, identity: Identity, client_id: Option<&str>) -> Result<Caller, Refusal> {
        self.gate().broker()?;
        let caller = self.caller_for(self.succeed(Login::of(identity)), client_id);
        self.count_connection(&caller).map(|()| caller)
    }

    /// The client of a login by SASL.
    pub fn caller_for(&self, login: Login, client_id: Option<&str>) -> Caller {
        let client_id = client_id.filter(|id| is_name(id)).map(Arc::from);
        let actor = Actor { identity: login.identity.clone(), ..self.0.actor.clone() };
        let activity = Some(self.activity().clone());
        let caller = Caller::new(self.0.gate.clone(), self.0.protocol, actor, login, client_id, activity);
        self.activity().note_login(caller.owner(), caller.0.client_id.as_ref());
        caller
    }

    /// Like [`Self::caller_for`], for a connection that stays with this login.
    ///
    /// # Errors
    /// When the client has too many connections.
    pub fn counted_caller_for(&self, login: Login, client_id: Option<&str>) -> Result<Caller, Refusal> {
        let caller = self.caller_for(login, client_id);
        self.count_connection(&caller).map(|()| caller)
    }

    pub(crate) fn gate(&self) -> &Shared {
        &self.0.gate.0
    }

    pub(crate) fn resources(&self) -> &ConnectionResources {
        &self.0.resources
    }

    pub(crate) fn actor(&self) -> &Actor {
        &self.0.actor
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.0.actor.from.map_or(Ipv4Addr::LOCALHOST.into(), |from| from.ip().to_canonical())
    }

    fn find(
        &self,
        callers: &[Remembered],
        fingerprint: Option<&Fingerprint>,
        client_id: Option<&str>,
    ) -> Option<Caller> {
        let is_same =
            |(known, caller): &&Remembered| known.as_ref() == fingerprint && caller.0.client_id.as_deref() == client_id;
        let caller = callers.iter().rev().find(is_same)?.1.clone();
        let is_valid =
            caller.0.login.is_fresh(self.gate().uptime()) && caller.check_login(&caller.permissions()).is_ok();
        is_valid.then_some(caller)
    }

    fn remember(&self, fingerprint: Option<Fingerprint>, login: Login, client_id: Option<&str>) -> Caller {
        let mut callers = self.0.callers.lock();
        // A client's first calls come together, and are one login.
        if let Some(caller) = self.find(&callers, fingerprint.as_ref(), client_id) {
            return caller;
        }
        let caller = self.caller_for(self.succeed(login), client_id);
        if callers.len() >= CALLERS_MAX {
            callers.remove(0);
        }
        callers.push((fingerprint, caller.clone()));
        caller
    }

    /// A connection counts for a user from that user's first request on it.
    fn count_connection(&self, caller: &Caller) -> Result<(), Refusal> {
        let place = self.0.place.as_ref().map_err(Clone::clone)?;
        let permissions = caller.permissions();
        for allowance in permissions.allowances.of(Limit::Connections) {
            let mut slots = self.0.slots.lock();
            if !slots.iter().chain(place).any(|slot| slot.is_of(allowance)) {
                let slot = allowance.open(&self.gate().accounts)?;
                // A caller has up to two quotas.
                if slots.len() >= 2 * CALLERS_MAX {
                    slots.remove(0);
                }
                slots.push(slot);
            }
        }
        // Any other client stays a stranger.
        if caller.is_welcome() {
            self.0.resources.admit(caller.owner())?;
        }
        Ok(())
    }
}

/// No quota can name another client id, so the gate need not keep it.
fn is_name(client_id: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&client_id.len())
}
