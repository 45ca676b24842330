//! A client with its identity: decides its requests, and records each decision.

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use liftbridge_audit::{Actor, Class, Counter, Event};
use liftbridge_auth::{AccessMode, Action, Authorized, Identity, InvalidToken, Owner, Resource};
use metrics::counter;

use crate::activity::Activity;
use crate::clock::now;
use crate::connection_info::Protocol;
use crate::gate::{Gate, Shared, View};
use crate::logins::Login;
use crate::metrics::DENIED;
use crate::needs::{Need, NeedsRights, shortened};
use crate::partition_subjects::PartitionSubjects;
use crate::permissions::{Permissions, forges_records};
use crate::refusal::Refusal;

/// A client with its identity. Cheap to clone. It follows changes of the rules for as long as it is kept.
#[derive(Clone, Debug)]
pub struct Caller(pub(crate) Arc<Client>);

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) gate: Gate,
    pub(crate) protocol: Protocol,
    pub(crate) actor: Actor,
    pub(crate) login: Login,
    owner: Owner,
    pub(crate) client_id: Option<Arc<str>>,
    /// `None` if the server acts for a user that is not connected.
    activity: Option<Activity>,
    permissions: ArcSwap<Permissions>,
}

/// The counters of a request that has passed. A call keeps them for further requests of the same kind.
#[derive(Debug, Default)]
pub(crate) struct RequestCounters {
    passed: Option<Counter>,
    /// Set if the request has passed only because the mode is `observe`.
    observed: Option<(Arc<AtomicU64>, metrics::Counter)>,
}

impl RequestCounters {
    #[inline]
    pub(crate) fn count(&self) {
        self.passed.as_ref().inspect(|passed| passed.add(1));
        self.count_denial();
    }

    #[inline]
    pub(crate) fn count_denial(&self) {
        if let Some((listed, metric)) = &self.observed {
            listed.fetch_add(1, Ordering::Relaxed);
            metric.increment(1);
        }
    }
}

impl Caller {
    pub(crate) fn new(
        gate: Gate,
        protocol: Protocol,
        actor: Actor,
        login: Login,
        client_id: Option<Arc<str>>,
        activity: Option<Activity>,
    ) -> Self {
        let permissions =
            ArcSwap::from_pointee(permissions_of(&gate.0, protocol, &actor, &login, client_id.as_deref()));
        let mut owner = Owner::of(&actor.identity, actor.from.map_or(Ipv4Addr::LOCALHOST.into(), |from| from.ip()));
        if rules_apply_to(protocol, &permissions.load().view) {
            owner = owner.with_identity(actor.identity.clone());
        }
        Self(Arc::new(Client { gate, protocol, actor, login, owner, client_id, activity, permissions }))
    }

    /// Notes for the list of clients why a request was refused. The gate notes its own refusals.
    pub fn note_refusal(&self, reason: &dyn Display) {
        self.0.activity.as_ref().inspect(|activity| activity.note_refusal(reason));
    }

    /// Notes a refusal of the gate, and returns it.
    pub(crate) fn noted(&self, refusal: Refusal) -> Refusal {
        self.note_refusal(&refusal);
        refusal
    }

    /// Whether both are the same client, and not only the same user.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The client's name and its source.
    pub fn identity(&self) -> &Identity {
        &self.0.actor.identity
    }

    /// Whose share of pools and tables the client uses.
    pub fn owner(&self) -> &Owner {
        &self.0.owner
    }

    /// The address from which it has connected. `None` on the local socket.
    pub fn address(&self) -> Option<std::net::SocketAddr> {
        self.0.actor.from
    }

    /// The name that its program has given itself. It proves nothing.
    pub fn client_id(&self) -> Option<&str> {
        self.0.client_id.as_deref()
    }

    /// Whether the client passes every rule.
    pub fn is_superuser(&self) -> bool {
        self.permissions().is_superuser
    }

    /// The roles of the client.
    pub fn roles(&self) -> Vec<String> {
        let permissions = self.permissions();
        permissions.view.policy.roles_of(&permissions.identity).iter().map(ToString::to_string).collect()
    }

    /// Lets a request pass, and records the decision.
    ///
    /// # Errors
    /// When the login has ended, or the client lacks a right.
    pub fn admit<T: NeedsRights>(&self, request: T) -> Result<Authorized<T>, Refusal> {
        self.decide(&self.permissions(), &request)?.count();
        Ok(Authorized::by_gate(request, self.owner()))
    }

    /// Lets a question pass that needs one right.
    ///
    /// # Errors
    /// See [`Self::admit`].
    pub fn ask(&self, need: Need<'_>) -> Result<Authorized<()>, Refusal> {
        self.admit(need).map(|_| Authorized::by_gate((), self.owner()))
    }

    /// Checks a request again that has waited since it passed. A revocation must reach it, too.
    ///
    /// # Errors
    /// See [`Self::admit`].
    pub fn confirm(&self, request: &impl NeedsRights) -> Result<(), Refusal> {
        self.decide(&self.permissions(), request).map(drop)
    }

    /// Lets the server send an ack to a subject that the client has chosen. The ack has text from the client, so the
    /// client must be allowed to publish there, or to listen there and not be denied to publish.
    ///
    /// # Errors
    /// See [`Self::admit`].
    pub fn admit_inbox(&self, inbox: &str) -> Result<(), Refusal> {
        let [subscribe, publish] = [Action::SubscribeToSubject, Action::PublishToSubject].map(|it| Need::on(it, inbox));
        // The Go server does not check this, so its files have no line for it.
        let is_free = self.permissions().view.file.is_some() || (self.may(subscribe) && !self.is_denied(publish));
        if is_free { Ok(()) } else { self.ask(publish).map(drop) }
    }

    /// Whether [`Self::ask`] would succeed. Nothing is recorded, so this is for choosing what an answer contains.
    pub fn may(&self, need: Need<'_>) -> bool {
        let permissions = self.permissions();
        !self.is_checked(&permissions) || permissions.view.mode == AccessMode::Observe || permissions.allows(need)
    }

    /// Whether a rule that denies would refuse this. Nothing is recorded.
    pub fn is_denied(&self, need: Need<'_>) -> bool {
        let permissions = self.permissions();
        permissions.view.mode == AccessMode::Enforce && permissions.denies(need)
    }

    /// Whether the login still holds.
    pub fn is_logged_in(&self) -> bool {
        self.check_login(&self.permissions()).is_ok()
    }

    /// For how long the login's token is still valid. `None` if the login has no end.
    pub fn login_time_left(&self) -> Option<Duration> {
        self.0.login.expires_at.map(|end| end.since(now()))
    }

    /// Whether the client may learn that a resource exists.
    pub fn sees(&self, resource: Resource<'_>) -> bool {
        self.permissions().sees(resource)
    }

    /// Whether the client may learn how much a resource holds. Every client [sees](Self::sees) some internal streams,
    /// but their figures would tell it what other users do.
    pub fn sees_figures(&self, resource: Resource<'_>) -> bool {
        self.permissions().sees_figures(resource)
    }

    /// Resolves when the login has ended, or the client has lost a right of this request. A subscription then ends.
    pub fn until_refused<T: NeedsRights>(&self, request: &T) -> Pin<Box<dyn Future<Output = Refusal> + Send>> {
        let by_file = self.permissions().view.file.is_some();
        let owned = |need: Need<'_>| (need.action, need.resource.kind, Box::<str>::from(need.resource.name));
        let needs: Vec<_> = request.needs(by_file).map(owned).collect();
        Box::pin(self.clone().until(move |caller, permissions| {
            let mut needs = needs
                .iter()
                .map(|(action, kind, name)| Need { action: *action, resource: Resource { kind: *kind, name } });
            // Only a lost right is recorded. The right itself was recorded when the request passed.
            needs.find(|need| !caller.may(*need)).and_then(|need| caller.decide(permissions, &need).err())
        }))
    }

    /// Resolves when the login has ended.
    pub fn until_logged_out(&self) -> impl Future<Output = Refusal> + Send + use<> {
        self.clone().until(|_, _| None)
    }

    async fn until(self, refusal_of: impl Fn(&Self, &Permissions) -> Option<Refusal>) -> Refusal {
        let mut changes = self.gate().changes.subscribe();
        let mut expired = pin!(async {
            match self.0.login.expires_at {
                Some(end) => Box::pin(tokio::time::sleep(end.since(now()))).await,
                None => std::future::pending().await,
            }
        });
        loop {
            let permissions = self.permissions();
            if let Some(refusal) = permissions.ended.clone().or_else(|| refusal_of(&self, &permissions)) {
                return refusal;
            }
            // An idle subscription must not keep old rules in memory.
            drop(permissions);
            tokio::select! {
                () = &mut expired => return InvalidToken::EXPIRED.into(),
                _ = changes.changed() => {}
            }
        }
    }

    pub(crate) fn gate(&self) -> &Shared {
        &self.0.gate.0
    }

    /// The permissions under the present view.
    pub(crate) fn permissions(&self) -> Arc<Permissions> {
        let permissions = self.0.permissions.load_full();
        if permissions.view.generation >= self.gate().generation() {
            return permissions;
        }
        let Client { protocol, actor, login, client_id, .. } = &*self.0;
        let permissions = Arc::new(permissions_of(self.gate(), *protocol, actor, login, client_id.as_deref()));
        // Another thread may store an older one after this. The next request then sees that it is older.
        self.0.permissions.store(Arc::clone(&permissions));
        permissions
    }

    #[inline]
    pub(crate) fn check_login(&self, permissions: &Permissions) -> Result<(), Refusal> {
        if self.0.login.expires_at.is_some_and(|end| end <= now()) {
            return Err(InvalidToken::EXPIRED.into());
        }
        permissions.ended.clone().map_or(Ok(()), Err)
    }

    fn is_checked(&self, permissions: &Permissions) -> bool {
        permissions.view.mode != AccessMode::Open && rules_apply_to(self.0.protocol, &permissions.view)
    }

    /// Decides a request. Records it if it is denied. If it passes, the caller counts it.
    pub(crate) fn decide(
        &self,
        permissions: &Permissions,
        request: &impl NeedsRights,
    ) -> Result<RequestCounters, Refusal> {
        let need = request.need();
        self.check_in_every_mode(permissions, need)?;
        let mut observed = None;
        if self.is_checked(permissions) {
            let mut needs = request.needs(permissions.view.file.is_some());
            observed = self.check_rights(permissions, &mut needs, request.attaches())?;
        }
        Ok(RequestCounters { passed: self.audit_counter(request.call(), need.resource), observed })
    }

    fn check_in_every_mode(&self, permissions: &Permissions, need: Need<'_>) -> Result<(), Refusal> {
        self.check_login(permissions)?;
        if forges_records(self.gate(), need) { Err(self.refuse(permissions, need)) } else { Ok(()) }
    }

    /// `None` if the audit log does not count requests for data.
    fn audit_counter(&self, call: &'static str, on: Resource<'_>) -> Option<Counter> {
        let audit = self.gate().audit().filter(|audit| audit.records(Class::Data))?;
        Some(audit.counter(&self.0.actor, call, on))
    }

    fn check_rights(
        &self,
        permissions: &Permissions,
        needs: &mut dyn Iterator<Item = Need<'_>>,
        attaches: Option<PartitionSubjects<'_>>,
    ) -> Result<Option<(Arc<AtomicU64>, metrics::Counter)>, Refusal> {
        let lacking = needs.filter(|need| !permissions.allows(*need));
        let mut observed = None;
        // In `observe`, every right that is lacking is listed. Otherwise operators would find them one by one.
        for need in lacking {
            if permissions.view.mode == AccessMode::Enforce {
                return Err(self.refuse(permissions, need));
            }
            RequestCounters {
                passed: None,
                observed: observed.replace(self.record_denial(permissions, need, "observed")),
            }
            .count();
        }
        if let Some(lack) = attaches.and_then(|new| self.gate().lack_for(permissions, &new)) {
            if permissions.view.mode == AccessMode::Enforce {
                let refusal = self.refuse(permissions, lack.need());
                return Err(lack.explained(refusal));
            }
            let denial = self.record_denial(permissions, lack.need(), "observed");
            RequestCounters { passed: None, observed: observed.replace(denial) }.count();
        }
        Ok(observed)
    }

    fn refuse(&self, permissions: &Permissions, need: Need<'_>) -> Refusal {
        RequestCounters { passed: None, observed: Some(self.record_denial(permissions, need, "denied")) }.count();
        let name = need.resource.name;
        self.noted(match self.identity().is_anonymous() && permissions.view.mode == AccessMode::Enforce {
            true => Refusal::NoCredentials,
            false => Refusal::Denied { action: need.action, resource: shortened(name).to_owned() },
        })
    }

    fn record_denial(
        &self,
        permissions: &Permissions,
        need: Need<'_>,
        outcome: &'static str,
    ) -> (Arc<AtomicU64>, metrics::Counter) {
        let rule = permissions.denying_rule(need).map(|rule| rule.to_string());
        let call = need.action.name();
        let (actor, on) = (Some(&self.0.actor), Some(need.resource));
        self.gate().record(&Event { actor, on, outcome, rule: rule.as_deref(), ..Event::new(Class::Denied, call) });
        (self.gate().denials.counter(self.identity(), need, rule), counter!(DENIED, "action" => call))
    }
}

fn permissions_of(
    gate: &Shared,
    protocol: Protocol,
    actor: &Actor,
    login: &Login,
    client_id: Option<&str>,
) -> Permissions {
    let view = gate.view();
    let ended = gate.end_of(&view.state, login);
    let groups = login.groups().unwrap_or_else(|| Arc::clone(&actor.identity.groups));
    let allowances = gate.accounts.allowances(
        &view.state,
        &actor.identity,
        client_id,
        actor.from.map(|from| from.ip()),
        gate.uptime(),
    );
    let identity = Identity { groups, ..actor.identity.clone() };
    let mqtt_client_id = client_id.filter(|_| protocol == Protocol::Mqtt);
    Permissions { ended, allowances, ..Permissions::of_client(gate, view, identity, mqtt_client_id) }
}

/// Casbin files say nothing about the NATS endpoint, which has its own permissions.
fn rules_apply_to(protocol: Protocol, view: &View) -> bool {
    protocol != Protocol::Nats || view.file.is_none()
}
