//! The agreed rules, users and quotas: the broker commits their changes and tells the gate about each new state.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::{AccessChange, AccessRejection, Authorized, RejectionKind};
use liftbridge_auth::{Placeholder, Rule};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ACCESS_LEVEL, Command, Rejection};
use liftbridge_metadata_raft::{MQTT_LEVEL, MQTT_PARTS_LEVEL};
use liftbridge_partition::{MetadataUnavailable, classes};
use liftbridge_types::BrokerId;
use thiserror::Error;

use crate::access_follower::{AccessFollower, AccessStatus};
use crate::broker::AccessCalls;
use crate::errors::{LevelNotReached, NotAgreed};
use crate::node::Node;
use crate::peers::calls::{ACCESS_TIMEOUT, AskAccessStatus};

/// How long a question about the servers waits for each of them.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The rules, users or quotas were not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ChangeAccessError {
    /// A precondition does not hold.
    #[error(transparent)]
    Rejected(AccessRejection),
    /// Some servers would not understand the change.
    #[error(
        "rules, users and quotas need feature level {ACCESS_LEVEL} on all servers: upgrade `{}`, if not done yet, \
         and run `liftbridge-admin cluster upgrade finalize`", .0.join("`, `")
    )]
    OldServers(Vec<String>),
    /// Some servers would not understand an action or a token that a rule has.
    #[error(transparent)]
    NewAction(LevelNotReached),
    /// A rule has `{user}` or `{client}` within a token.
    #[error("`{0}` must be a whole token of the subject, as in `sensors.{0}.>`")]
    PartialPlaceholder(&'static str),
    /// The cluster cannot decide at the moment.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(ChangeAccessError, metadata Metadata {
    Self::Rejected(AccessRejection { kind: RejectionKind::NotFound, .. }) => NotFound.because("not-found"),
    Self::Rejected(AccessRejection { kind: RejectionKind::Exists, .. }) => Exists.because("exists"),
    Self::Rejected(AccessRejection { kind: RejectionKind::Outdated, .. }) => Fenced.because("outdated"),
    Self::Rejected(AccessRejection { kind: RejectionKind::TooMany, .. }) => WrongState.because("too-many"),
    Self::PartialPlaceholder(_) => Invalid.because("bad-subject"),
    Self::OldServers(_) | Self::NewAction(_) => WrongState.because("feature-level"),
});

impl Node {
    /// Gives the follower the newest state, unless it has it.
    pub(crate) fn tell_of_access(&self) {
        let mut follower = self.access.follower.lock();
        let state = Arc::clone(self.member.metadata.state().access());
        let version = state.version;
        if let Some((follower, revision)) = follower.as_mut().filter(|(_, revision)| *revision != state.revision) {
            *revision = state.revision;
            follower.upgrade().inspect(|follower| follower.on_state(state));
        }
        self.access.version.send_if_modified(|told| std::mem::replace(told, version) != version);
    }

    /// What this server decides by, as soon as it uses this version, or after [`ACCESS_TIMEOUT`].
    pub(crate) async fn access_status(&self, version_min: u64) -> AccessStatus {
        let mut told = self.access.version.subscribe();
        // After the time, the answer shows the older version.
        let _ = tokio::time::timeout(ACCESS_TIMEOUT, told.wait_for(|version| *version >= version_min)).await;
        self.access.follower().map_or_else(
            || AccessStatus { version: *told.borrow(), ..AccessStatus::default() },
            |it| it.access_status(),
        )
    }
}

impl AccessCalls<'_> {
    /// Gives `follower` the present state, and from now on each new one.
    pub fn follow_access(self, follower: Weak<dyn AccessFollower>) {
        *self.node.access.follower.lock() = Some((follower, u64::MAX));
        self.node.tell_of_access();
    }

    /// Whether the cluster has registered this run of the server. Until then its rules may be outdated.
    pub fn is_registered(self) -> bool {
        self.node.member.is_registered()
    }

    /// Whether this run of the server has founded its cluster.
    pub fn has_founded(self) -> bool {
        self.node.has_founded
    }

    /// Commits a change, and waits until this server uses it. Returns its index in the metadata log.
    ///
    /// # Errors
    /// See [`ChangeAccessError`].
    #[boxed]
    pub async fn change_access(self, change: Authorized<AccessChange>) -> Result<u64, ChangeAccessError> {
        self.broker.check_level(ACCESS_LEVEL).map_err(|LevelNotReached { old_servers, .. }| {
            match old_servers.is_empty() {
                true => ChangeAccessError::Metadata(MetadataUnavailable::NoLeader { why: None }),
                false => ChangeAccessError::OldServers(old_servers),
            }
        })?;
        if let AccessChange::AddRules { rules, .. } = change.request() {
            rules.iter().try_for_each(|rule| self.check_placeholders(rule))?;
        }
        let command = Command::ChangeAccess(Box::new(change.into_request()));
        self.broker.check_level(command.feature_level()).map_err(ChangeAccessError::NewAction)?;
        let reached = self.broker.reach_at(command).await;
        reached.map(|index| index.get()).map_err(|error| match error {
            NotAgreed::Rejected(Rejection::Access(rejection)) => ChangeAccessError::Rejected(rejection),
            other => other.translate(ChangeAccessError::Metadata, |_| None),
        })
    }

    /// Only new rules are checked, because stored ones must stay valid.
    fn check_placeholders(self, rule: &Rule) -> Result<(), ChangeAccessError> {
        // The text of a prefix ends with `*`. So `{user}*` is refused, which would give `dev1` the subjects of `dev10`.
        let scope = rule.scope.to_string();
        for (placeholder, level) in [(Placeholder::User, MQTT_LEVEL), (Placeholder::Client, MQTT_PARTS_LEVEL)] {
            let text = placeholder.token();
            let mut tokens = scope.strip_prefix("subject:").unwrap_or_default().split('.');
            if tokens.any(|token| token != text && token.contains(text)) {
                return Err(ChangeAccessError::PartialPlaceholder(text));
            }
            // An older server would take the token literally, and so would not deny what such a rule denies.
            if rule.has_placeholder(placeholder) {
                self.broker.check_level(level).map_err(ChangeAccessError::NewAction)?;
            }
        }
        Ok(())
    }

    /// The servers that do not confirm within [`ACCESS_TIMEOUT`] that they use this version. Fenced servers are asked,
    /// too: they may still serve clients.
    #[boxed]
    pub async fn servers_behind(self, version: u64) -> Vec<BrokerId> {
        let statuses = self.ask_servers(version, ACCESS_TIMEOUT).await.into_iter();
        statuses.filter(|(_, it)| it.as_ref().is_none_or(|it| it.version < version)).map(|(id, _)| id).collect()
    }

    /// What each server decides by. `None` for a server that does not answer.
    #[boxed]
    pub async fn access_statuses(self, _request: &Authorized<()>) -> Vec<(BrokerId, Option<AccessStatus>)> {
        self.ask_servers(0, STATUS_TIMEOUT).await
    }

    async fn ask_servers(self, version_min: u64, timeout: Duration) -> Vec<(BrokerId, Option<AccessStatus>)> {
        let node = &self.node;
        let end = self.broker.end_of(timeout);
        let ids: Vec<BrokerId> = node.member.metadata.state().brokers().iter().map(|(id, _)| id.clone()).collect();
        let ask = async |id: BrokerId| {
            let answer = async { node.member.ask(&id, AskAccessStatus { version_min }).await.ok() };
            let answer = tokio::time::timeout_at(end, answer).await.ok().flatten();
            (id, answer)
        };
        join_all(ids.into_iter().map(ask)).await
    }
}
