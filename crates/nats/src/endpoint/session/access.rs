//! A session at the gate: its login, and what follows when users or rules change while it is connected.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use liftbridge_auth::{Action, Identity, Source};
use liftbridge_gate::{Caller, Need};
use tracing::debug;

use super::{Resume, Session, Step};
use crate::Sender;
use crate::endpoint::authorization::{Admission, Authorization};
use crate::endpoint::client_options::{ClientOptions, Connect};
use crate::endpoint::refusal::Refusal;
use crate::endpoint::terms::Terms;
use crate::endpoint::violation::Violation;

/// How long the gate may take to check credentials. The client's own time for logging in ends with its CONNECT.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(30);

/// A client that has logged in.
pub(super) struct Admitted {
    pub(super) sender: Sender,
    admission: Admission,
    /// Resolves when the rules change or the login ends. `None` = it has resolved.
    change: Option<BoxFuture<'static, ()>>,
}

impl Session {
    /// Refuses a connection that is beyond the quota of its address. Returns `false` then.
    pub(crate) fn on_start(&mut self) -> bool {
        let Some(refusal) = self.gate_session.refusal().cloned() else { return true };
        self.refuse(translated(refusal));
        false
    }

    /// Whether the client may send other operations than CONNECT.
    pub(crate) fn is_admitted(&self) -> bool {
        self.admitted.is_some() || !self.terms.authorization.is_required()
    }

    /// Applies changed users, TLS settings or server information. Returns `false` when this client has to
    /// disconnect, because it is no longer admitted or its permissions have changed.
    pub(crate) fn on_terms(&mut self, terms: Arc<Terms>) -> bool {
        let was_admitted = self.is_admitted() && !self.is_logging_in;
        let former = std::mem::replace(&mut self.terms, terms);
        let identity = self.admitted.as_ref().map_or(self.gate_session.identity(), |it| it.sender.caller().identity());
        match (self.admission_of(identity), &self.admitted) {
            (None, _) if was_admitted => {
                self.refuse(Refusal::Unauthorized);
                return false;
            }
            // Client libraries reconnect if the connection closes without an error. They then subscribe again,
            // under the new permissions.
            (Some(admission), Some(admitted)) if admission != admitted.admission => return false,
            _ => {}
        }
        self.has_old_info |= former.info != self.terms.info;
        self.tell_news();
        let _ = self.flush();
        true
    }

    /// Returns when [`Self::on_rules`] has to be called. Cancel safe.
    pub(crate) async fn until_rules_change(&mut self) {
        let Some(Admitted { change, .. }) = &mut self.admitted else { return std::future::pending().await };
        if let Some(waiting) = change {
            waiting.await;
        }
        *change = None;
    }

    /// Ends the subscriptions that have lost their right. Returns `false` when the login has ended.
    pub(crate) fn on_rules(&mut self) -> bool {
        let Some(admitted) = &mut self.admitted else { return true };
        let caller = admitted.sender.caller().clone();
        admitted.change = Some(next_change(&self.config.gate, &caller));
        admitted.sender.forget_rules();
        if !caller.is_logged_in() {
            self.refuse(Refusal::Unauthorized);
            return false;
        }
        // `may` comes first, so that only a lost right is recorded.
        let is_lost = |need: Need<'_>| !caller.may(need) && caller.ask(need).is_err();
        for sid in self.subscriptions.sids_on(|subject| is_lost(Need::on(Action::SubscribeToSubject, subject))) {
            if let Some(lost) = self.subscriptions.end(&sid, None) {
                self.shared.unsubscribe(&lost);
                self.forbid(Violation::Subscribe { subject: lost.subject.as_bytes(), queue: lost.queue.as_deref() });
            }
        }
        let _ = self.flush();
        true
    }

    /// Finishes a login, if that is what the session has waited for. Returns `false` when the client is refused.
    pub(crate) fn on_resume(&mut self, resume: Resume) -> bool {
        let (caller, options) = match (resume, &mut self.admitted) {
            (Resume::LoggedIn(caller, options), _) => (caller, options),
            (Resume::Delayed(delay), Some(admitted)) => {
                admitted.sender.delay = Some(delay);
                return true;
            }
            (Resume::Delayed(_) | Resume::Input, _) => return true,
        };
        self.is_logging_in = false;
        // The configuration may have been read again during the login.
        let caller =
            caller.and_then(|it| self.terms.authorization.is_left_to_gate().then_some(it).ok_or(Refusal::Unauthorized));
        match caller.and_then(|caller| self.admit(&caller)) {
            Ok(()) => self.connected(options),
            Err(refusal) => {
                self.refuse(refusal);
                return false;
            }
        }
        true
    }

    pub(super) fn on_connect(&mut self, options: &[u8]) -> Result<Option<Step>, Refusal> {
        let connect = Connect::read(options)?;
        self.gate_session.activity().note_library(&connect.library());
        self.shown = connect.shown();
        self.key = connect.key(self.client.address.ip());
        let authorization = &self.terms.authorization;
        let Some(admission) = authorization.admit(&self.shown) else {
            let reason = "the configuration of the NATS endpoint has no such password or token";
            self.gate_session.record_failed_login(authorization.known_name(&self.shown), reason);
            return Err(Refusal::Unauthorized);
        };
        let options = connect.options()?;
        if let Some(credentials) = connect.credentials().filter(|_| authorization.is_left_to_gate()) {
            let gate_session = self.gate_session.clone();
            let login = async move {
                let login =
                    tokio::time::timeout(LOGIN_TIME_MAX, gate_session.caller(Some(&credentials), connect.client_id()));
                let caller = login.await.map_or(Err(Refusal::AuthorizationTimeout), |it| it.map_err(translated));
                Resume::LoggedIn(caller, options)
            };
            self.is_logging_in = true;
            return Ok(Some(Step::Suspend(login.boxed())));
        }
        let own = admission.user.map(|name| Identity::new(Source::Nats, &name));
        let identity = own.unwrap_or_else(|| self.gate_session.identity().clone());
        self.admit(&self.gate_session.caller_as(identity, connect.client_id()).map_err(translated)?)?;
        self.connected(options);
        Ok(None)
    }

    /// The client with its rights. Without a CONNECT it is what its connection shows, if the endpoint is open.
    #[inline]
    pub(super) fn sender(&mut self) -> Result<&mut Sender, Refusal> {
        if self.admitted.is_none() && self.is_admitted() {
            self.admit(&self.gate_session.caller_as(self.gate_session.identity().clone(), None).map_err(translated)?)?;
        }
        self.admitted.as_mut().map(|admitted| &mut admitted.sender).ok_or(Refusal::Unauthorized)
    }

    fn admit(&mut self, caller: &Caller) -> Result<(), Refusal> {
        let Some(admission) = self.admission_of(caller.identity()) else {
            self.gate_session.record_failed_login(None, "the NATS endpoint admits no anonymous clients");
            return Err(Refusal::Unauthorized);
        };
        if let Some(admitted) = &self.admitted {
            // The existing subscriptions were allowed for the former identity.
            let is_same = admitted.sender.caller().identity() == caller.identity();
            return is_same.then_some(()).ok_or(Refusal::Unauthorized);
        }
        // A client is admitted only once, so the key is not set yet.
        let _ = self.client.key.set(self.key);
        self.client.outbox.belongs_to(caller.owner());
        self.subscriptions.share.belongs_to(caller.owner());
        let mut sender = Sender::new(caller, Arc::clone(&admission.permissions));
        sender.turns = self.gate_session.turns();
        self.admitted = Some(Admitted { sender, admission, change: Some(next_change(&self.config.gate, caller)) });
        Ok(())
    }

    fn admission_of(&self, identity: &Identity) -> Option<Admission> {
        let authorization = &self.terms.authorization;
        authorization
            .admit(&self.shown)
            .filter(|_| *authorization != Authorization::Cluster || !identity.is_anonymous())
    }

    fn connected(&mut self, options: ClientOptions) {
        self.options = options;
        self.confirm();
    }
}

/// Resolves at the next change of the rules from now on, or when the login ends.
fn next_change(gate: &liftbridge_gate::Gate, caller: &Caller) -> BoxFuture<'static, ()> {
    let (gate, generation, logged_out) = (gate.clone(), gate.generation(), caller.until_logged_out());
    Box::pin(async move {
        tokio::select! {
            () = gate.until_newer_than(generation) => {}
            _ = logged_out => {}
        }
    })
}

/// Clients compare the texts of errors, so only the log gets the gate's reason.
fn translated(refusal: liftbridge_gate::Refusal) -> Refusal {
    debug!(%refusal, "the gate refuses a NATS client");
    refusal.into()
}

#[cfg(test)]
mod tests;
