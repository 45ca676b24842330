//! The gate of one server, and the view of the rules that it decides by.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use liftbridge_audit::{AuditLog, Class, Event};
use liftbridge_auth::{AccessMode, AccessState, Identity, Policy, Source};
use liftbridge_broker::{AccessFollower, AccessStatus, Broker, Principal, QueueOwner};
use liftbridge_policy_file::PolicyFile;
use metrics::gauge;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::accounts::Accounts;
use crate::config::GateConfig;
use crate::connections::Connections;
use crate::denials::Denials;
use crate::logins::Logins;
use crate::metrics::POLICY_VERSION;
use crate::needs::to_read;
use crate::permissions::Permissions;
use crate::refusal::Refusal;
use crate::resources::Pools;
use crate::schema_bypasses::may_choose_subject;

/// The gate of one server. Cheap to clone; all clones are the same gate.
#[derive(Clone, Debug)]
pub struct Gate(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: GateConfig,
    /// Both are unset while the broker opens its metadata. Until then the gate refuses every request.
    attached: OnceLock<(Broker, AuditLog)>,
    view: ArcSwap<View>,
    /// The generation of `view`. A pipelined message costs one load of this.
    generation: AtomicU64,
    /// Wakes the calls that wait. Its lock keeps changes of the view in order.
    pub(crate) changes: watch::Sender<()>,
    pub(crate) logins: Logins,
    pub(crate) accounts: Accounts,
    pub(crate) pools: Pools,
    pub(crate) denials: Denials,
    pub(crate) connections: Arc<Connections>,
    began: Instant,
}

/// Everything that decisions depend on. It never changes: a change is a new view.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) generation: u64,
    pub(crate) state: Arc<AccessState>,
    pub(crate) policy: Arc<Policy>,
    pub(crate) file: Option<Arc<PolicyFile>>,
    /// The mode on this server.
    pub(crate) mode: AccessMode,
}

impl Gate {
    /// A gate that lets nothing pass until it has a broker.
    pub fn new(config: GateConfig) -> Self {
        let (state, policy, file) = (Arc::default(), Arc::default(), config.policy_file.clone());
        Self(Arc::new(Shared {
            attached: OnceLock::new(),
            view: ArcSwap::from_pointee(View { generation: 0, state, policy, file, mode: AccessMode::Enforce }),
            generation: AtomicU64::new(0),
            changes: watch::Sender::new(()),
            logins: Logins::new(),
            accounts: Accounts::new(config.quota_burst),
            denials: Denials::default(),
            connections: Arc::new(Connections::new()),
            pools: Pools::new(config.limits),
            began: Instant::now(),
            config,
        }))
    }

    /// A gate with the default settings and without an audit log, in front of this broker.
    pub fn in_front_of(broker: &Broker) -> Self {
        let gate = Self::new(GateConfig::default());
        gate.attach(broker, AuditLog::off());
        gate
    }

    /// From now on the gate decides by the broker's agreed state, and records to `audit`.
    pub fn attach(&self, broker: &Broker, audit: AuditLog) {
        if self.0.attached.set((broker.clone(), audit.clone())).is_ok() {
            crate::audit_floods::show_floods(broker, audit);
            let follower: Weak<Shared> = Arc::downgrade(&self.0);
            broker.access().follow_access(follower);
            broker.admin().report_clients(Arc::<Connections>::clone(&self.0.connections));
        }
    }

    /// Whether the gate has its broker.
    pub fn is_attached(&self) -> bool {
        self.0.attached.get().is_some()
    }

    /// Waits until the agreed state has a user.
    pub async fn until_has_users(&self) {
        let mut changes = self.0.changes.subscribe();
        while self.state().users.is_empty() && changes.changed().await.is_ok() {}
    }

    /// The mode on this server. Its own settings can make it `enforce` while the cluster's is not.
    pub fn mode(&self) -> AccessMode {
        self.0.view().mode
    }

    /// Whether credentials are checked. If not, they are ignored.
    pub fn heeds_credentials(&self) -> bool {
        let view = self.0.view();
        view.mode != AccessMode::Open || self.0.knows_users(&view.state)
    }

    /// A number that grows with each change of what decisions depend on. It costs one load.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.0.generation()
    }

    /// Waits until [`Self::generation`] is larger than this one.
    pub async fn until_newer_than(&self, generation: u64) {
        let mut changes = self.0.changes.subscribe();
        while self.generation() <= generation && changes.changed().await.is_ok() {}
    }

    /// The agreed state that this server decides by.
    pub fn state(&self) -> Arc<AccessState> {
        Arc::clone(&self.0.view().state)
    }

    /// The iteration count that new verifiers should have.
    pub fn scram_iterations(&self) -> u32 {
        self.0.config.scram_iterations
    }

    /// Decides by newly loaded Casbin files from now on.
    pub fn replace_policy_file(&self, file: Arc<PolicyFile>) {
        let (before, after) = (self.0.view().file.as_ref().map(|file| file.hash().to_owned()), file.hash().to_owned());
        self.0.change_view(|view| view.file = Some(file));
        let (before, after) = (before.as_deref(), Some(after.as_str()));
        self.0.record(&Event { before, after, ..Event::new(Class::Change, "ReloadPolicyFile") });
    }

    /// A store has read its file again. Logins of users that it has lost end now.
    pub fn on_users_reloaded(&self) {
        self.0.renew_view();
        self.0.record(&Event::new(Class::Change, "ReloadUsersFile"));
    }
}

impl Shared {
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn broker(&self) -> Result<&Broker, Refusal> {
        self.attached.get().map(|(broker, _)| broker).ok_or_else(Refusal::starting)
    }

    pub(crate) fn audit(&self) -> Option<&AuditLog> {
        self.attached.get().map(|(_, audit)| audit)
    }

    pub(crate) fn record(&self, event: &Event<'_>) {
        self.audit().inspect(|audit| audit.record(event));
    }

    /// Refuses while the audit log loses records, if the settings say so.
    pub(crate) fn check_audit(&self) -> Result<(), Refusal> {
        let refused = |_| {
            Refusal::Unavailable(
                "the audit log cannot be written: see the server's log; `liftbridge-admin --local` still works"
                    .to_owned(),
            )
        };
        self.audit().and_then(AuditLog::refusal).map(refused).map_or(Ok(()), Err)
    }

    /// The time since the gate was made.
    pub(crate) fn uptime(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn is_superuser(&self, identity: &Identity) -> bool {
        identity.source == Source::Local || self.config.superusers.iter().any(|superuser| superuser.is(identity))
    }

    /// Whether any client could log in. If not, credentials are ignored: some programs send them unasked.
    pub(crate) fn knows_users(&self, state: &AccessState) -> bool {
        !state.users.is_empty() || !self.config.stores.is_empty() || self.config.issuer.is_some()
    }

    /// Computes every client's permissions again, because a store has other users than before.
    pub(crate) fn renew_view(&self) {
        self.change_view(|_| {});
    }

    fn change_view(&self, change: impl FnOnce(&mut View)) {
        self.changes.send_modify(|()| {
            let mut view = View::clone(&self.view());
            change(&mut view);
            view.generation += 1;
            view.mode =
                if self.config.is_required || view.file.is_some() { AccessMode::Enforce } else { view.state.mode };
            let is_guarded = view.mode != AccessMode::Open || view.state.version > 0 || self.knows_users(&view.state);
            self.audit().inspect(|audit| audit.set_guarded(is_guarded));
            let generation = view.generation;
            self.view.store(Arc::new(view));
            self.generation.store(generation, Ordering::Release);
        });
    }

    /// The present rights of a client. `None` in a mode that refuses nothing.
    fn enforced_permissions(&self, client: &Identity) -> Option<Permissions> {
        let view = self.view();
        (view.mode == AccessMode::Enforce)
            .then(|| Permissions::new(self, view, self.logins.remote_users.with_present_groups(client)))
    }
}

impl AccessFollower for Shared {
    fn on_state(&self, state: Arc<AccessState>) {
        gauge!(POLICY_VERSION).set(state.version as f64);
        self.change_view(|view| {
            if !Arc::ptr_eq(&view.state.rules, &state.rules) || !Arc::ptr_eq(&view.state.roles, &state.roles) {
                view.policy = Arc::new(Policy::new(&state));
            }
            if view.state.mode != state.mode {
                tracing::info!(mode = state.mode.name(), "access mode of the cluster");
            }
            view.state = state;
        });
    }

    fn record_decision(&self, liftbridge_broker::Decision { call, reason, outcome }: liftbridge_broker::Decision<'_>) {
        self.record(&Event { reason: Some(reason), after: Some(outcome), ..Event::new(Class::Change, call) });
    }

    fn may_read_subject(&self, client: &Identity, subject: &str) -> bool {
        self.enforced_permissions(client).is_none_or(|permissions| permissions.allows(to_read(subject)))
    }

    fn may_choose_subject(&self, client: &Identity, stream: &str) -> bool {
        self.enforced_permissions(client).is_none_or(|permissions| may_choose_subject(&permissions, stream))
    }

    fn principal_of(
        self: Arc<Self>,
        owner: QueueOwner,
    ) -> BoxFuture<'static, Result<Box<dyn Principal>, liftbridge_broker::AbsentOwner>> {
        Box::pin(async move { Ok(Box::new(Gate(self).caller_for(&owner).await?) as Box<dyn Principal>) })
    }

    fn access_status(&self) -> AccessStatus {
        let view = self.view();
        let policy_file = view.file.as_ref().map(|file| file.hash().to_owned());
        AccessStatus {
            version: view.state.version,
            policy_file,
            audit_trouble: self.audit().and_then(AuditLog::trouble),
        }
    }
}
