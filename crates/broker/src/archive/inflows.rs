//! Fills restored streams from the archive, and lets mounts follow their clusters.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{
    ARCHIVE_ITEMS_MAX, AddPartitions, ArchiveCommand, ArchiveLocation, AttachArchive, Catalogue, Command, CreateStream,
    Part, PartitionName, Stream,
};
use liftbridge_tiered_storage::ArchiveError;
use liftbridge_types::JetStreamSettings;
use liftbridge_types::{ArchivePointer, PartitionId, StreamId, StreamName, Timestamp, duration_text};
use tokio::time::Instant;

use crate::archive_access::Task;
use crate::broker::Broker;
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::streams::Inflow;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time between two looks at the catalogues of mounted clusters.
const MOUNT_INTERVAL: Duration = Duration::from_mins(1);
const BLOCKS_AHEAD: usize = 4;
/// A stream in use has messages that are slightly past its retention, because whole blocks are removed. They may be
/// older by this fraction of the limit.
const RETENTION_SLACK_DIVISOR: u32 = 10;

impl Node {
    /// Lifts the age limit of a stream if it would remove the messages that the stream is about to get. Returns the
    /// line that tells the operator.
    pub(super) fn spare_old_messages(&self, stream: &mut CreateStream, oldest: Option<Timestamp>) -> Option<String> {
        let age = self.replicas.defaults.applied().streams.with_overrides(&stream.overrides).retention_max_age?;
        oldest.filter(|oldest| {
            self.replicas.clock.now().since(*oldest) > age.saturating_add(age / RETENTION_SLACK_DIVISOR)
        })?;
        stream.overrides.retention_max_age = Some(Duration::ZERO);
        let mut command = "streams alter --retention-max-age";
        let configs = &mut stream.overrides.topic_configs;
        if let Some(mut jetstream) = JetStreamSettings::of(configs) {
            jetstream.age_max = None;
            let json = configs.get::<String>(JetStreamSettings::CONFIG).unwrap_or_default();
            jetstream.to_configs(&json).iter().for_each(|(name, text)| configs.set(name, text));
            command = "nats stream edit --max-age";
        }
        let (name, age) = (&stream.name, duration_text(age));
        Some(format!(
            "`{name}` gets no age limit, because {age} would remove its old messages. Set one with `{command}`"
        ))
    }

    /// Gives the partitions of a stream these messages.
    pub(super) async fn attach(
        &self,
        (stream, stream_id): (&StreamName, StreamId),
        pointers: &[ArchivePointer],
        locations: &[ArchiveLocation],
        is_copied: bool,
    ) -> Result<(), ArchiveCallError> {
        let firsts = (0..).step_by(ARCHIVE_ITEMS_MAX).filter_map(PartitionId::new);
        for (some, first_partition) in pointers.chunks(ARCHIVE_ITEMS_MAX).zip(firsts) {
            let (locations, stream, pointers) = (locations.to_vec(), stream.clone(), some.to_vec());
            let command = AttachArchive { locations, stream, stream_id, first_partition, pointers, is_copied };
            self.member.agreement.reach(Command::Archive(ArchiveCommand::Attach(command))).await?;
        }
        Ok(())
    }

    /// The streams with an inflow. A cluster without any archive has none to look after.
    fn inflows(&self) -> Vec<(Arc<Stream>, Inflow)> {
        let state = self.member.metadata.state();
        let streams = state.streams().iter().take_while(|_| !state.archive().locations.is_empty());
        streams.filter_map(|stream| Some((Arc::clone(stream), Inflow::of(&stream.overrides.topic_configs)?))).collect()
    }

    /// Copies the rest of the restored messages into a partition that is led here.
    async fn copy(self: &Arc<Self>, name: PartitionName, source: &ArchivePointer) -> Result<(), ArchiveCallError> {
        let Some(replica) = self.replicas.streams.replica(name.stream_id, name.partition) else { return Ok(()) };
        while let next = replica.status().log_end
            && source.offsets().contains(&next)
            && self.member.lifecycle.is_running()
        {
            let block = self.replicas.archive.archives().block(source, next, BLOCKS_AHEAD).await?;
            if !block.is_whole() {
                let (start, last) = (block.offsets.start, block.offsets.end.get().saturating_sub(1));
                return Err(ArchiveCallError::Refused(format!(
                    "archived messages between offsets {start} and {last} are lost, so they cannot be copied. Delete the \
                     stream, and read the rest with `streams mount --pin`"
                )));
            }
            let parts = block.batches.iter().filter_map(|batch| batch.part(&(next..block.offsets.end)).transpose());
            let parts =
                parts.collect::<Result<_, _>>().map_err(|error| ArchiveCallError::Refused(error.to_string()))?;
            self.append_copies((&name.stream, name.partition), parts).await?;
        }
        if replica.status().high_watermark >= source.end {
            self.member.agreement.reach(Command::Archive(ArchiveCommand::FinishCopy(name))).await?;
        }
        Ok(())
    }

    /// Gives mounted streams the pointers of their clusters' newest catalogues.
    async fn follow_mounts(self: &Arc<Self>) -> Result<(), ArchiveCallError> {
        let archives = self.replicas.archive.archives();
        let mut newest = BTreeMap::new();
        for (stream, inflow) in self.inflows() {
            let Inflow::Mount(archive, source) = inflow else { continue };
            if let std::collections::btree_map::Entry::Vacant(unread) = newest.entry(archive) {
                let folder = archives.folder(archive)?;
                let none = || ArchiveError::Other(format!("{} has no catalogue any more", folder.location().url));
                let name = folder.catalogues().await?.pop().ok_or_else(none)?;
                unread.insert(archives.catalogue(&folder, name).await?.ok_or_else(none)?);
            }
            let Some(catalogue): Option<&Catalogue> = newest.get(&archive) else { continue };
            let Some(archived) = catalogue.streams.iter().find(|it| it.id == source) else { continue };
            let pointers = &archived.pointers;
            if pointers.len() > stream.partitions.len() {
                let partitions = u32::try_from(pointers.len()).unwrap_or(u32::MAX);
                self.member
                    .agreement
                    .reach(Command::AddPartitions(AddPartitions { name: stream.name.clone(), partitions }))
                    .await?;
            }
            Broker::of(Arc::clone(self)).copy_gaps(&stream.name, stream.id, archived, BTreeMap::new()).await?;
            if !stream.partitions.iter().map(|it| it.archive.pointer.as_deref()).eq(pointers.iter().map(Some)) {
                // The mounted archive stays where the mount has found it.
                let others = Vec::from_iter(catalogue.locations.iter().filter(|it| it.id() != archive).cloned());
                self.attach((&stream.name, stream.id), pointers, &others, false).await?;
            }
        }
        Ok(())
    }
}

/// Copies restored messages into the partitions led here, until the node stops.
pub(super) async fn copy_restored(weak: Weak<Node>) {
    while let Some(node) = Node::after(&weak, LOOK_INTERVAL).await {
        let mut trouble = None;
        for (stream, _) in node.inflows() {
            for (partition, agreed) in stream.numbered_partitions() {
                let is_led = agreed.leader.as_ref() == Some(&node.member.id);
                let Some(source) = agreed.archive.source.as_ref().filter(|_| is_led) else { continue };
                let name = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition };
                trouble = node.copy(name, source).await.err().or(trouble);
            }
        }
        node.replicas
            .archive
            .note(Task::Copy, trouble.map(|error| format!("a restored stream is not complete: {error}")));
    }
}

/// While this server is the controller: opens streams whose copy is complete, and lets mounts follow their clusters.
pub(super) async fn follow_inflows(weak: Weak<Node>) {
    let mut next_mounts = Instant::now();
    while let Some(node) = Node::after(&weak, LOOK_INTERVAL).await {
        let access = &node.replicas.archive;
        if node.member.raft_status.borrow().part != Part::Controller {
            access.note(Task::Mount, None);
            continue;
        }
        for (stream, inflow) in node.inflows() {
            if inflow == Inflow::Copy && stream.partitions.iter().all(|partition| partition.archive.source.is_none()) {
                // The next look tries again.
                drop(node.change_inflow(&stream.name, None).await);
            }
        }
        if Instant::now() >= next_mounts {
            let followed = node.follow_mounts().await;
            access.note(Task::Mount, followed.err().map(|error| format!("a mounted stream is behind: {error}")));
            next_mounts = Instant::now() + access.config.interval.min(MOUNT_INTERVAL);
        }
    }
}
