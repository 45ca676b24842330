//! The broker's partitions in one process: the calls to them, and the reports about their state.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_broker::{PartitionSight, PublishOutcome, partition_directory};
use liftbridge_commitlog::{BatchBuilder, LogView};
use liftbridge_metadata_raft::{Partition, Stream};
use liftbridge_types::{AckPolicy, Compression, Message, Offset, PartitionId};

use super::Process;
use crate::simulation::cluster::replica::Replica;
use crate::simulation::cluster::words::{Leadership, PartitionKey, Publish, Said, Vouching, key_of};

impl Process {
    /// Publishes a message to a partition, if this server takes itself for its leader.
    pub(in crate::simulation::cluster) fn publish(&mut self, partition: PartitionKey, publish: Publish) {
        let Some(replica) = self.replicas.get(&partition) else { return };
        let Some(leadership) = replica.leadership() else { return };
        let key = Some(Bytes::copy_from_slice(&[key_of(&publish.value)]));
        let request = liftbridge_broker::Publish {
            // The partition is known already, so its name is not needed.
            stream: "".into(),
            partition: 0,
            message: Message { key, value: Bytes::from(publish.value.clone()), ..Message::default() },
            arrived_on: None,
            reply_subject: Bytes::new(),
            compression: Compression::NONE,
            ack_policy: publish.ack_policy,
            expected_offset: publish.expected_offset.map_or(-1, |offset| offset.get().cast_signed()),
            stamp: None,
            owner: None,
            rest: None,
        };
        let report = self.reporter(partition, leadership, vec![publish]);
        self.partitions.publish((partition.stream, partition.partition), request, report);
    }

    /// The same for messages that a client has encoded as one batch. The first one decides the ack policy and the
    /// expected offset.
    pub(in crate::simulation::cluster) fn publish_batch(
        &mut self,
        partition: PartitionKey,
        mut publishes: Vec<Publish>,
        compression: Compression,
    ) {
        let Some(leadership) = self.replicas.get(&partition).and_then(Replica::leadership) else { return };
        let Some(&Publish { ack_policy, expected_offset, .. }) = publishes.first() else { return };
        let mut builder = BatchBuilder::new();
        builder.compress_with(compression);
        for (publish, index) in publishes.iter_mut().zip(0..) {
            (publish.ack_policy, publish.expected_offset) =
                (ack_policy, expected_offset.map(|first| first.plus(index)));
            builder.push(Some(&[key_of(&publish.value)]), &publish.value, &[]).expect("it is small");
        }
        let batch = (builder.encode().expect("it has a message").to_vec(), ack_policy, expected_offset);
        let report = self.reporter(partition, leadership, publishes);
        let is_taken = self.partitions.publish_batch((partition.stream, partition.partition), batch, report);
        assert!(is_taken, "the server refuses a valid batch");
    }

    /// Reports the outcome of messages that are stored one after the other.
    fn reporter(
        &self,
        partition: PartitionKey,
        leadership: Leadership,
        publishes: Vec<Publish>,
    ) -> impl FnOnce(PublishOutcome) + Send + 'static {
        let (outbox, witness) = (self.outbox.clone(), self.witness.clone());
        move |outcome| {
            let Ok(acked) = outcome else { return outbox.say(Said::Refused) };
            if publishes.iter().any(|publish| publish.ack_policy == AckPolicy::All) {
                witness.on_vouched(partition, Vouching::Acknowledging, acked.offset.plus(publishes.len() as u64));
            }
            for (publish, index) in publishes.into_iter().zip(0..) {
                outbox.say(Said::Acked { partition, leadership, publish, offset: acked.offset.plus(index) });
            }
        }
    }

    /// Reports a damaged range that a reader has found.
    pub(in crate::simulation::cluster) fn note_damage(&mut self, key: PartitionKey, offsets: Range<Offset>) {
        self.partitions.on_damage((key.stream, key.partition), offsets);
    }

    /// Opens a partition, unless it is open.
    pub(super) fn open(&mut self, stream: &Stream, id: PartitionId, agreed: &Partition) {
        let key = PartitionKey { stream: stream.id, partition: id };
        let (Some(metadata), Some(incarnation)) = (&self.metadata, self.incarnation) else { return };
        if self.replicas.contains_key(&key) {
            return;
        }
        let directory = partition_directory(stream, id);
        self.witness.watch(key, &directory);
        self.partitions.open(&metadata.state(), stream, id, agreed);
        let replica = Replica {
            directory,
            epoch: agreed.epoch,
            leader_epoch: agreed.leader_epoch,
            is_in_sync: agreed.isr.contains(&self.id),
            server: self.beginning.number,
            incarnation,
            sight: PartitionSight::default(),
            leadership_told: None,
            log_start: None,
            was_unassigned: false,
        };
        self.replicas.insert(key, replica);
    }

    /// Gives a partition its new assignment. Returns whether the partition is on this server.
    pub(super) fn assign(&mut self, key: PartitionKey, agreed: &Partition) -> bool {
        let (Some(metadata), Some(replica)) = (&self.metadata, self.replicas.get_mut(&key)) else { return false };
        if agreed.epoch >= replica.epoch {
            (replica.epoch, replica.leader_epoch) = (agreed.epoch, agreed.leader_epoch);
            replica.is_in_sync = agreed.isr.contains(&self.id);
            replica.was_unassigned |= !agreed.replicas.contains(&self.id);
            if agreed.leader.as_ref() != Some(&self.id) {
                self.groups.let_go(key);
            }
        }
        self.partitions.assign(&metadata.state(), (key.stream, key.partition), agreed)
    }

    /// Lets the partitions do their work, and reports the changes of their state.
    pub(in crate::simulation::cluster) fn work(&mut self) {
        self.partitions.work();
        let keys: Vec<PartitionKey> = self.replicas.keys().copied().collect();
        for key in keys {
            if let Some(sight) = self.partitions.look((key.stream, key.partition)) {
                self.watch(key, sight);
            }
        }
    }

    fn watch(&mut self, partition: PartitionKey, sight: PartitionSight) {
        let Some(replica) = self.replicas.get_mut(&partition) else { return };
        let mut before = std::mem::replace(&mut replica.sight, sight);
        if std::mem::take(&mut replica.was_unassigned) && !before.is_released {
            // If the partition returns to this server, its log begins anew.
            before = PartitionSight::default();
            (replica.log_start, replica.leadership_told) = (None, None);
            self.outbox.say(Said::Vacated { partition });
        }
        let log_start = replica.view().filter(|_| !replica.is_offline()).map(LogView::log_start);
        if let (Some(start), Some(end)) = (std::mem::replace(&mut replica.log_start, log_start), log_start)
            && start < end
        {
            // A follower whose log ends where its leader's log begins, or before, may start anew there.
            let may_be_reset = end >= before.log_end && !replica.sight.leads;
            self.outbox.say(Said::LetGo { partition, offsets: start..end, may_be_reset });
        }
        if replica.sight.is_released {
            (replica.sight.log_end, replica.sight.high_watermark) = (Offset::ZERO, Offset::ZERO);
            return;
        }
        let (end, log_end, leadership) = (replica.high_watermark(), replica.log_end(), replica.leadership());
        let leadership_told = std::mem::replace(&mut replica.leadership_told, leadership);
        if let Some(reason) = &replica.sight.offline
            && before.offline.is_none()
        {
            self.outbox.say(Said::Offline { partition, reason: reason.clone() });
        }
        if log_end < before.log_end {
            self.outbox.say(Said::Cut { partition, log: log_end..before.log_end });
        }
        if let Some(leadership) = leadership.filter(|_| leadership != leadership_told) {
            self.outbox.say(Said::Leads { partition, leadership });
        }
        // After a log was opened again, report its high watermark even if it is the same.
        let is_back = before.offline.is_some() && replica.sight.offline.is_none();
        if end != before.high_watermark || is_back {
            self.witness.on_vouched(partition, Vouching::Showing, end);
            self.outbox.say(Said::Committed { partition, end });
        }
    }
}
