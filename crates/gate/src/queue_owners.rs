//! The owners of queues: who becomes one, and what an owner may do while it has no connection.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use liftbridge_audit::Actor;
use liftbridge_auth::{AccessMode, Action, Found, Identity, Limit, Owner, Source, check_name};
use liftbridge_boxed::boxed;
use liftbridge_broker::{AbsentOwner, Broker, GiveQueue, Principal, PutQueueMode, Queue, QueueOwner, QueuePlan};
use liftbridge_queues::QueueError;

use crate::caller::Caller;
use crate::connection_info::{LOCAL_NAME, Protocol};
use crate::gate::{Gate, Shared};
use crate::logins::Login;
use crate::needs::{Change, Need, NeedsRights, to_read};
use crate::queues::QueueRefusal;
use crate::refusal::Refusal;

/// Choosing an owner lends that user's rights to the queue. So it takes the right that could grant them anyway.
const TO_GIVE: Need<'_> = Need::on_cluster(Action::ManageAccess);

/// The audit log has this in place of a protocol.
const PROTOCOL_NAME: &str = "queue";

impl NeedsRights for GiveQueue {
    fn need(&self) -> Need<'_> {
        Need::on(Action::JoinConsumerGroup, self.queue.name.as_str())
    }

    fn call(&self) -> &'static str {
        "GiveQueue"
    }

    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        std::iter::once(TO_GIVE)
    }
}

impl Change for GiveQueue {
    fn details(&self) -> String {
        let former = self.queue.owner().map(|owner| format!(" former_owner={}", owner.name()));
        format!("owner={}{}", self.owner.name(), former.unwrap_or_default())
    }
}

impl Caller {
    /// Gives a queue to a user with a password, or to `cert:NAME`, `oidc:NAME` or `link:NAME`.
    ///
    /// # Errors
    /// Also when there is no such user, or it lacks a right for the copies of the queue.
    #[boxed]
    pub async fn give_queue(&self, broker: &Broker, queue: &str, user: &str) -> Result<Arc<Queue>, QueueRefusal> {
        self.check_first(TO_GIVE)?;
        let queue = broker.queues().find(queue).await?;
        let name = check_name(user).map_err(|error| QueueError::Invalid(error.to_string()))?;
        let owner = if let Some(name) = name.strip_prefix("cert:") {
            QueueOwner::Client(Identity::new(Source::Certificate, name))
        } else if name.starts_with(Identity::OIDC_PREFIX) || name.starts_with(Identity::LINK_PREFIX) {
            QueueOwner::Name(name)
        } else {
            let unknown = || format!("there is no user `{name}`. For the name of a certificate, write `cert:{name}`");
            let login = self.gate().find_in_stores(&name).await?.ok_or_else(|| QueueError::Invalid(unknown()))?;
            QueueOwner::Client(login.identity)
        };
        Ok(self.change(GiveQueue { queue, owner }, |request| broker.queues().give(request)).await??)
    }

    /// Makes the client the owner if its plan has the server copy more than before. Otherwise those copies would go on
    /// with another user's rights after the client has lost its own.
    pub(crate) async fn choose_owner(&self, broker: &Broker, plan: &mut QueuePlan, mode: PutQueueMode) {
        let Some(owner) = self.as_owner() else { return };
        if let Some(before) = &plan.before {
            // A share consumer that adds its topic may lack the right to those of the other workers.
            if mode == PutQueueMode::ShareGroup || plan.targets.is_empty() || !plan.copies_more() {
                return;
            }
            // An administrator who helps a team must not lend it all rights by accident.
            if self.may(TO_GIVE) && before.owner().is_some() && broker.queues().check_owner(&plan.after).await.is_ok() {
                return;
            }
        }

        plan.after.assigned_owner = Some(owner);
    }

    /// The client as the owner of a queue or a table.
    pub(crate) fn as_owner(&self) -> Option<QueueOwner> {
        // Without rules no right is asked for, so none can be taken away.
        if self.identity().is_anonymous() && self.0.gate.mode() != AccessMode::Enforce {
            return None;
        }
        let mut client = self.identity().clone();
        // Only the groups of a token cannot be looked up later.
        if client.source != Source::Oidc {
            client.groups = Arc::default();
        }
        Some(QueueOwner::Client(client))
    }
}

impl Gate {
    /// The owner of a queue as a client, if it could still log in.
    pub(crate) async fn caller_for(self, owner: &QueueOwner) -> Result<Caller, AbsentOwner> {
        let found = match owner {
            QueueOwner::Client(client) => self.0.find_user(client).await,
            QueueOwner::Name(name) => {
                let stored = self.0.find_in_stores(name).await;
                stored.map(|login| login.or_else(|| self.0.without_store(name).map(Login::of)))
            }
        };
        let login = match found {
            Ok(Some(login)) => login,
            // A client without a name could make the same copies.
            _ if self.mode() != AccessMode::Enforce => Login::of(Identity::anonymous()),
            Ok(None) => return Err(AbsentOwner::Removed),
            Err(refusal) => return Err(AbsentOwner::Unknown(refusal.to_string())),
        };
        let actor = Actor { identity: login.identity.clone(), from: None, protocol: PROTOCOL_NAME, tls: false };
        // The rules apply as they do to a client of the API.
        Ok(Caller::new(self, Protocol::Grpc, actor, login, None, None))
    }
}

impl Shared {
    /// The client with a name that no store has. `None` if it can only be a user that was removed.
    fn without_store(&self, name: &str) -> Option<Identity> {
        let source = match name {
            LOCAL_NAME => Source::Local,
            _ if name.starts_with(Identity::OIDC_PREFIX) => Source::Oidc,
            _ if name.starts_with(Identity::LINK_PREFIX) || self.config.accepts_certificates => Source::Certificate,
            _ => return None,
        };
        Some(Identity::new(source, name))
    }

    /// The user that a login with this name and a password would find.
    async fn find_in_stores(&self, name: &str) -> Result<Option<Login>, Refusal> {
        if Identity::check_user_name(name).is_err() {
            return Ok(None);
        }
        for source in self.config.store_order.iter().filter(|source| **source != Source::Oidc) {
            if let Some(login) = self.find_user(&Identity::new(*source, name)).await? {
                return Ok(Some(login));
            }
        }
        Ok(None)
    }

    /// A login with the user's present password, so a new password stops no queue. `None` if its store has lost it.
    async fn find_user(&self, user: &Identity) -> Result<Option<Login>, Refusal> {
        let with_version = |user_version| Login { user_version, ..Login::of(user.clone()) };
        Ok(match (user.source, self.store(user.source)) {
            (Source::Agreed, _) => self.view().state.users.get(&user.name).map(|found| with_version(found.version)),
            (Source::File, Some(store)) => match store.find_again(&user.name).await {
                Ok(Found::Verifiers(verifiers)) => Some(with_version(verifiers.version())),
                _ => None,
            },
            (Source::Ldap | Source::Sql, Some(_)) => self.follow_absent_user(user).await?,
            (Source::File | Source::Ldap | Source::Sql, None) => None,
            (Source::Anonymous | Source::Certificate | Source::Oidc | Source::Nats | Source::Local, _) => {
                Some(with_version(0))
            }
        })
    }
}

impl Principal for Caller {
    fn owner(&self) -> &Owner {
        self.owner()
    }

    fn may(&self, action: Action, stream: &str) -> bool {
        self.is_logged_in() && self.may(Need::on(action, stream))
    }

    fn wait_for_quotas(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            OptionFuture::from(self.pass().first_delay()).await;
        })
    }

    fn count_copy(&self, stream: &str, bytes: usize) {
        // The right was checked a moment ago. This records the copy, and in the mode `observe` a right that is lacking.
        let _ = self.ask(Need::on(Action::Publish, stream));
        self.meter(Limit::Produce).owe(bytes as u64);
        self.meter(Limit::Requests).owe(1);
    }

    fn may_read_subject(&self, subject: &str) -> bool {
        self.may(to_read(subject))
    }

    fn count_read(&self, bytes: usize) -> Duration {
        let mut meter = self.meter(Limit::Fetch);
        meter.owe(bytes as u64);
        meter.settle().map_or(Duration::ZERO, |delay| delay.expected())
    }
}
