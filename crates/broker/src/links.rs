//! What the links to other clusters need of a broker. They are the servers' own work, so no call here checks a right.

mod positions;
mod queue_states;
mod replays;
mod subjects;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_coordinator::WARNING_PREFIX;
use liftbridge_metadata_raft::{
    ClusterState, Command, FAILOVER_LEVEL, LINK_VERSIONS_LEVEL, LINKS_LEVEL, LogIndex, Part, QueueOwner, Stream,
};
use liftbridge_partition::{Publish, SwitchPhase};
use liftbridge_schemas::{Change, Deleted, View};
use liftbridge_types::{
    AckPolicy, BrokerId, LinkedStream, Message, Offset, PartitionId, SettingOverrides, StreamId, StreamName,
    StreamSettings, Timestamp,
};

pub use liftbridge_groups::PositionCopy;

pub use self::positions::{FoundPositions, Outputs, PositionKind, Positions, QueueDefinition};
pub use self::queue_states::CopiedState;
pub use self::replays::{QueueReplays, ReplaysCopy, ReplaysOutcome, SharedLetters};
pub use self::subjects::RegistrySubjects;
use crate::broker::LinkCalls;
use crate::errors::{LinkError, LinkRefusal};
use crate::housekeeping::{CopyStart, CopyingLink, TrackLinkError};
use crate::housekeeping_state::LinkProgress;
use crate::inflows::{Copier, set_inflow_text};
use crate::link_service::LinkService;
use crate::node::Node;
use crate::peers::calls::AskLinks;
use crate::read::{LedPartition, NotLed};
use crate::reports::CommittedOffsets;
use crate::requests::{Fetch, FetchError, Fetched};
use crate::schemas::{ChangeSchemas, SchemaChecker};
use crate::streams::Inflow;

/// The start of a server's trouble with links.
pub(crate) const LINKS_NEED_ATTENTION: &str = "links need attention, see `links status`";

/// How long this server may need to carry out a change that another one has committed.
const CATCHING_UP_TIMEOUT: Duration = Duration::from_secs(5);

impl LinkCalls<'_> {
    /// Connects the links on this server. Only the first call counts.
    pub fn serve(self, service: Weak<dyn LinkService>) {
        let _ = self.node.links.set(service);
    }

    /// Looks at what the cluster has agreed on. `look` must not call the broker.
    pub fn state<T>(self, look: impl FnOnce(&ClusterState) -> T) -> T {
        look(&self.node.member.metadata.state())
    }

    /// The index up to which this server and its partitions follow the agreed state.
    pub fn version(self) -> u64 {
        self.node.member.agreement.carried_out().get()
    }

    /// Waits for a higher [version](Self::version). `None` if the server is stopping.
    #[boxed]
    pub async fn version_after(self, version: u64) -> Option<u64> {
        self.node.member.agreement.carried_out_after(LogIndex::new(version)).await.map(LogIndex::get)
    }

    /// Whether this server is the controller.
    pub fn is_controller(self) -> bool {
        self.node.member.raft_status.borrow().part == Part::Controller
    }

    /// The time of this server.
    pub fn now(self) -> Timestamp {
        self.node.replicas.clock.now()
    }

    /// The settings that these overrides give on this server.
    pub fn effective_settings(self, overrides: &SettingOverrides) -> StreamSettings {
        self.node.replicas.defaults.applied().streams.with_overrides(overrides)
    }

    /// The same for a stream that exists, with the rules of the limits that it gets from the defaults.
    pub fn settings_of(self, stream: &Stream) -> StreamSettings {
        self.node.replicas.defaults.applied().settings_of(stream.id, &stream.overrides)
    }

    /// Keeps the tombstones of a partition led here until this link has copied them. The caller reports
    /// how far the link has come. A mirror may never have got the tombstones before `inherited_end`.
    ///
    /// # Errors
    /// See [`TrackLinkError`].
    #[boxed]
    pub async fn track_link(
        self,
        partition: (StreamId, PartitionId),
        link: CopyingLink<'_>,
        start: CopyStart,
        inherited_end: Offset,
    ) -> Result<LinkProgress, TrackLinkError> {
        self.node.track_link(partition, link, start, inherited_end).await
    }

    /// Whether streams can be encrypted here.
    pub fn has_master_key(self) -> bool {
        !self.node.replicas.host.keys().is_empty()
    }

    /// The setting `schemas.registry`.
    pub fn schema_registry(self) -> String {
        self.node.schemas.config.source.name().to_owned()
    }

    /// Checks that all servers know links.
    ///
    /// # Errors
    /// When one is too old.
    pub fn check_level(self) -> Result<(), LinkError> {
        Ok(self.broker.check_level(LINKS_LEVEL)?)
    }

    /// Checks that all servers know what [`FAILOVER_LEVEL`] adds to links.
    ///
    /// # Errors
    /// When one is too old.
    pub fn check_failover_level(self) -> Result<(), LinkError> {
        Ok(self.broker.check_level(FAILOVER_LEVEL)?)
    }

    /// Whether all servers know the commands of [`LINK_VERSIONS_LEVEL`].
    pub fn has_link_versions_level(self) -> bool {
        self.broker.check_level(LINK_VERSIONS_LEVEL).is_ok()
    }

    /// Commits a command, and waits until this server has carried it out.
    ///
    /// # Errors
    /// See [`LinkError`]. After `Stale`, this server has usually heard of the other change.
    pub async fn commit(self, command: impl Into<Command>) -> Result<(), LinkError> {
        self.check_level()?;
        let agreement = &self.node.member.agreement;
        let before = self.version();
        let outcome = agreement.reach(command.into()).await.map_err(LinkError::from);
        if outcome == Err(LinkError::Stale) {
            agreement.catch_up_to(LogIndex::new(before + 1), CATCHING_UP_TIMEOUT).await;
        }
        outcome
    }

    /// Changes settings so that only a link writes to their stream, or so that publishers do again. A publisher who is
    /// refused is told the `source`.
    pub fn set_mirror(self, settings: &mut SettingOverrides, source: Option<&str>, phase: Option<SwitchPhase>) {
        let text = source.map(|source| Inflow::text_of_mirror(source, phase));
        set_inflow_text(&mut settings.topic_configs, &text.unwrap_or_default());
    }

    /// A partition that is led here.
    ///
    /// # Errors
    /// See [`NotLed`].
    pub fn led(self, stream: &StreamName, id: StreamId, partition: PartitionId) -> Result<LedPartition, NotLed> {
        let led = self.broker.reading().led(&Authorized::internal(()), stream.as_str(), partition.to_wire())?;
        // A stream that was created again under this name must not be taken for the linked one.
        if led.id().0 != id {
            return Err(NotLed::NotFound);
        }
        Ok(led)
    }

    /// The way into such a partition.
    ///
    /// # Errors
    /// When it is gone.
    #[boxed]
    pub async fn copier(self, stream: &StreamName, id: StreamId, partition: PartitionId) -> Result<Copier, LinkError> {
        let copier = Copier::of(self.broker, stream, partition).await.map_err(LinkError::unavailable)?;
        // The copier finds its stream by name. One that was created again must not get the old stream's batches.
        if self.broker.agreed(stream.as_str()).is_none_or(|agreed| agreed.id != id) {
            return Err(LinkError::Stale);
        }
        Ok(copier)
    }

    /// Where the committed messages of partitions begin and end. Those whose leaders do not answer are left out.
    #[boxed]
    pub async fn committed(
        self,
        partitions: BTreeSet<(StreamId, PartitionId)>,
    ) -> BTreeMap<(StreamId, PartitionId), CommittedOffsets> {
        self.node.ask_committed(partitions).await.into_iter().collect()
    }

    /// Reads a partition once, at whichever server leads it.
    ///
    /// # Errors
    /// See [`FetchError`].
    #[boxed]
    pub async fn fetch(self, fetch: Fetch) -> Result<Fetched, FetchError> {
        self.broker.reading().fetch(Authorized::internal(fetch)).await
    }

    /// Publishes the server's own messages in their order, and waits until they are committed.
    ///
    /// # Errors
    /// When one is not.
    #[boxed]
    pub async fn publish(self, stream: &str, partition: PartitionId, messages: Vec<Message>) -> Result<(), LinkError> {
        self.publish_for(stream, partition, messages, |request| Ok(Authorized::internal(request))).await.map(drop)
    }

    /// The same for a client's messages. `authorize` decides about each of them. Returns their offsets. For a
    /// duplicate, that is the offset of the first message with its id.
    ///
    /// # Errors
    /// When one is refused, or not committed.
    pub async fn publish_for(
        self,
        stream: &str,
        partition: PartitionId,
        messages: Vec<Message>,
        authorize: impl Fn(Publish) -> Result<Authorized<Publish>, LinkError>,
    ) -> Result<Vec<Offset>, LinkError> {
        let mut outcomes = Vec::new();
        for message in messages {
            let (reply, outcome) = liftbridge_partition::PublishReply::one();
            let request = Publish::new(stream.into(), partition.to_wire(), message, AckPolicy::All);
            let request = Publish { is_from_server: true, ..request };
            self.broker.publishing().publish(authorize(request)?, reply).await;
            outcomes.push(outcome);
            tokio::task::consume_budget().await;
        }
        let mut offsets = Vec::new();
        for outcome in outcomes {
            offsets.push(outcome.await.map_err(LinkError::unavailable)?.map_err(LinkError::unavailable)?.offset);
        }
        Ok(offsets)
    }

    /// The schema check of a stream, for messages of another cluster. `None` if the stream has none.
    pub fn schema_check(self, link: &str, stream: StreamId) -> Option<SchemaChecker> {
        // Each link has its own turns in the compute pool. An operator has chosen the merge, so it needs no right.
        let owner = Owner::user(QueueOwner::of_link(link).name());
        SchemaChecker::of(self.broker, &*self.node.replicas.streams.get_by_id(stream)?, Some(&owner))
    }

    /// Whether one of these streams has a schema check, or a subject that is named after it in the cluster's registry.
    #[boxed]
    pub async fn uses_schemas(self, streams: &BTreeSet<String>) -> bool {
        // If the registry cannot be read now, it is better taken along than left behind.
        let Ok(registry) = self.broker.schemas().registry(&Authorized::internal(())).await else { return true };
        let view = View::new(registry, |_| true);
        let has_subject = |subject: String| view.version(&subject, None, Deleted::Excluded).is_ok();
        streams.iter().any(|name| {
            self.node.replicas.streams.get(name).is_some_and(|stream| stream.schemas.is_some())
                || has_subject(format!("{name}-value"))
                || has_subject(format!("{name}-key"))
        })
    }

    /// The stream `__schemas`. It is created if necessary.
    ///
    /// # Errors
    /// When the cluster's own registry is not in use.
    #[boxed]
    pub async fn schemas_stream(self) -> Result<Arc<Stream>, LinkError> {
        self.broker.schemas().check_internal().map_err(|error| LinkRefusal::OtherRegistry.because(error.text))?;
        self.broker.schemas().make_stream().await.map_err(LinkError::Unavailable)
    }

    /// Skips the ids that the source of the registry may have given out last.
    ///
    /// # Errors
    /// When the registry does not answer.
    #[boxed]
    pub async fn skip_schema_ids(self) -> Result<(), LinkError> {
        let request = ChangeSchemas { change: Change::SkipIds, only_managers_register: false };
        self.broker.schemas().change(Authorized::internal(request)).await.map(drop).map_err(LinkError::unavailable)
    }

    /// Asks the links on these servers. An answer is `None` if its server gives none.
    #[boxed]
    pub async fn ask(self, servers: &BTreeSet<BrokerId>, question: Bytes) -> Vec<Option<Bytes>> {
        let ask = async |id| self.node.member.ask(id, AskLinks(question.clone())).await.ok().flatten();
        join_all(Vec::from_iter(servers.iter().map(ask))).await
    }

    pub(crate) async fn answer_here(self, question: Bytes) -> Option<Bytes> {
        Some(self.node.link_service()?.answer(question).await)
    }

    /// How the linked streams of the cluster are doing.
    #[boxed]
    pub async fn status(self, _request: &Authorized<()>) -> Vec<LinkedStream> {
        let Some(service) = self.node.link_service() else { return Vec::new() };
        service.status().await
    }
}

impl Node {
    pub(crate) fn link_service(&self) -> Option<Arc<dyn LinkService>> {
        self.links.get()?.upgrade()
    }

    /// See [`LinkService::has_to_skip_schema_ids`].
    pub(crate) fn has_to_skip_schema_ids(&self) -> bool {
        self.link_service().is_some_and(|service| service.has_to_skip_schema_ids())
    }

    /// The linked streams as far as this server knows them.
    pub(crate) fn linked_streams(&self) -> Vec<LinkedStream> {
        self.link_service().map(|service| service.local_status()).unwrap_or_default()
    }

    /// What operators should know about links. It names no stream, because they may not see all.
    pub(crate) fn link_trouble(&self) -> Option<String> {
        let degraded = self.link_service()?.degraded_links();
        if degraded.is_empty() {
            return None;
        }

        let (faults, warnings): (Vec<_>, Vec<_>) = degraded.iter().partition(|row| row.is_fault);
        let prefix = if faults.is_empty() { WARNING_PREFIX } else { "" };
        let named = if faults.is_empty() { warnings } else { faults };
        let states = BTreeSet::from_iter(named.iter().map(|row| match row.link.as_str() {
            "" => "a stream has no link to its source".to_owned(),
            link => format!("`{link}` is {}", row.state),
        }));
        let states = Vec::from_iter(states.into_iter().take(8)).join(", ");
        Some(format!("{prefix}{LINKS_NEED_ATTENTION}: {states}"))
    }
}
