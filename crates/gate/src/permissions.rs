//! What one client may do under one view of the rules.

use std::sync::Arc;

use liftbridge_auth::{AccessMode, Action, Explanation, Identity, Kind, Resource, Rights, Rule};
use liftbridge_policy_file::PolicyFile;
use liftbridge_types::internal_streams::{self, Keeps};

use crate::accounts::Allowances;
use crate::gate::{Shared, View};
use crate::needs::Need;
use crate::refusal::Refusal;

/// The actions that the Go server checks against its Casbin files.
const CHECKED_BY_GO: [Action; 11] = [
    Action::CreateStream,
    Action::DeleteStream,
    Action::PauseStream,
    Action::SetStreamReadonly,
    Action::Subscribe,
    Action::FetchMetadata,
    Action::FetchPartitionMetadata,
    Action::Publish,
    Action::PublishToSubject,
    Action::SetCursor,
    Action::FetchCursor,
];
/// What the Go server allows without a check. Files that were written for it must go on allowing that.
const FREE_IN_GO: [Action; 6] = [
    Action::JoinConsumerGroup,
    Action::LeaveConsumerGroup,
    Action::FetchConsumerGroupAssignments,
    Action::ReportConsumerGroupCoordinator,
    Action::AttachSubject,
    Action::ViewMetrics,
];

/// What one client may do under one view.
#[derive(Debug)]
pub(crate) struct Permissions {
    pub(crate) view: Arc<View>,
    pub(crate) identity: Identity,
    pub(crate) rights: Rights,
    pub(crate) is_superuser: bool,
    /// Why the client's login has ended, if it has.
    pub(crate) ended: Option<Refusal>,
    pub(crate) allowances: Allowances,
}

impl Permissions {
    /// The permissions of a client that is logged in and has no quotas.
    pub(crate) fn new(gate: &Shared, view: Arc<View>, identity: Identity) -> Self {
        Self::of_client(gate, view, identity, None)
    }

    /// The same with the rules for an MQTT client id.
    pub(crate) fn of_client(gate: &Shared, view: Arc<View>, identity: Identity, mqtt_client_id: Option<&str>) -> Self {
        let rights = view.policy.rights_of_client(&identity, mqtt_client_id);
        let is_superuser = gate.is_superuser(&identity);
        Self { view, identity, rights, is_superuser, ended: None, allowances: Allowances::default() }
    }

    /// What `enforce` would answer.
    pub(crate) fn allows(&self, Need { action, resource }: Need<'_>) -> bool {
        let is_never_free = || internal_streams::named(resource.name).is_some_and(|stream| !stream.was_free);
        match &self.view.file {
            _ if action == Action::Publish && is_never_free() => false,
            _ if self.is_superuser => true,
            Some(file) => self.file_allows(file, action, resource),
            // Clients ask this first. The answer has only what they may see.
            None if action == Action::FetchMetadata && resource.kind == Kind::Cluster => self.is_welcome(),
            None if action == Action::DescribeConsumerGroups && resource.kind == Kind::Cluster => self.is_welcome(),
            None => self.rights.allows(action, resource),
        }
    }

    fn is_welcome(&self) -> bool {
        !self.identity.is_anonymous() || self.rights.rules().any(|rule| !rule.denies)
    }

    fn file_allows(&self, file: &PolicyFile, action: Action, resource: Resource<'_>) -> bool {
        let has_name = !self.identity.is_anonymous();
        if CHECKED_BY_GO.contains(&action) || file.names(action) {
            return has_name && file.allows(&self.identity.name, resource.name, action);
        }
        FREE_IN_GO.contains(&action) && (has_name || action == Action::ViewMetrics)
    }

    /// Whether an agreed rule denies this.
    pub(crate) fn denies(&self, Need { action, resource }: Need<'_>) -> bool {
        self.view.file.is_none() && !self.is_superuser && self.rights.denies(action, resource)
    }

    /// That rule.
    pub(crate) fn denying_rule(&self, need: Need<'_>) -> Option<Rule> {
        match self.denies(need).then(|| self.rights.explain(need.action, need.resource)) {
            Some(Explanation::Denied(rule)) => Some(rule),
            _ => None,
        }
    }

    /// Whether the client may learn that the resource exists.
    pub(crate) fn sees(&self, resource: Resource<'_>) -> bool {
        // Clients count the partitions of a table to find the server that keeps a key.
        let is_table = || internal_streams::named(resource.name).is_some_and(|stream| stream.keeps == Keeps::Table);
        self.sees_figures(resource) || resource.kind == Kind::Stream && is_table()
    }

    /// Whether the client may also learn how much the resource holds.
    pub(crate) fn sees_figures(&self, resource: Resource<'_>) -> bool {
        let sees_all = self.view.mode != AccessMode::Enforce || self.is_superuser || self.view.file.is_some();
        sees_all || self.rights.sees(resource)
    }
}

/// Whether the request would forge records of the servers, such as audit records. That is refused in every mode.
pub(crate) fn forges_records(gate: &Shared, need: Need<'_>) -> bool {
    let stream = need.resource.name;
    internal_streams::was_free(stream)
        && need == Need::on(Action::Publish, stream)
        && gate.broker().is_ok_and(|broker| broker.is_servers_stream(stream))
}
