//! Passes parcels to the broker's partitions, and asks the partitions what they know of producers.

use bytes::Bytes;
use liftbridge_broker::{ProducersQuery, ProducersReport, Publish, PublishOutcome};
use liftbridge_commitlog::BatchBuilder;
use liftbridge_types::{AckPolicy, Header, MESSAGE_ID_HEADER, Message, Offset, Stamp};

use super::Process;
use crate::simulation::cluster::parcel::Parcel;
use crate::simulation::cluster::replica::Replica;
use crate::simulation::cluster::words::{Leadership, PartitionKey, Said, Vouching, key_of};

impl Process {
    /// Publishes parcels that arrive together, if this server takes itself for the leader. Each comes with the number
    /// of its request.
    pub(in crate::simulation::cluster) fn publish_parcels(&self, partition: PartitionKey, parcels: &[(u64, Parcel)]) {
        let Some(leadership) = self.replicas.get(&partition).and_then(Replica::leadership) else { return };
        let (key, mut together) = ((partition.stream, partition.partition), Vec::new());
        for (request, parcel) in parcels {
            let report = self.receipt_giver(partition, leadership, *request, parcel);
            if let Some(batch) = encoded(parcel) {
                self.partitions.publish_together(key, std::mem::take(&mut together));
                let is_taken = self.partitions.publish_batch(key, (batch, parcel.ack_policy, None), report);
                assert!(is_taken, "the server refuses a valid batch");
            } else {
                together.push((request_of(parcel), report));
            }
        }
        self.partitions.publish_together(key, together);
    }

    fn receipt_giver(
        &self,
        partition: PartitionKey,
        leadership: Leadership,
        request: u64,
        parcel: &Parcel,
    ) -> impl FnOnce(PublishOutcome) + Send + use<> {
        let (outbox, witness) = (self.outbox.clone(), self.witness.clone());
        let (count, ack_policy) = (parcel.count(), parcel.ack_policy);
        move |outcome| {
            let receipt = outcome.map(|acked| (acked.offset, acked.duplicate));
            if let (Ok((offset, duplicate)), AckPolicy::All) = (&receipt, ack_policy) {
                let vouching = if duplicate.is_some() { Vouching::Recognising } else { Vouching::Acknowledging };
                witness.on_vouched(partition, vouching, offset.plus(count.into()));
            }
            outbox.say(Said::Answered { request, leadership, receipt });
        }
    }

    /// The high watermark of a partition at this moment, if its log is open.
    pub(in crate::simulation::cluster) fn committed_end(&self, key: PartitionKey) -> Option<Offset> {
        let sight = self.partitions.look((key.stream, key.partition))?;
        sight.is_open.then_some(sight.high_watermark)
    }

    /// All that a partition knows of producers, at the end of its log as `replicas` shows it afterwards.
    pub(in crate::simulation::cluster) fn producers(&mut self, key: PartitionKey) -> Option<ProducersReport> {
        self.work();
        let log_end = |process: &Self| process.replicas.get(&key).map(Replica::log_end);
        let before = log_end(self);
        let report = self.partitions.producers((key.stream, key.partition), ProducersQuery::Latest(usize::MAX));
        self.work();
        report.filter(|_| log_end(self) == before)
    }

    /// Gives the partitions the newest epochs of producers.
    pub(super) fn follow_producers(&self) {
        if let Some(metadata) = &self.metadata {
            self.partitions.follow_producers(&metadata.state());
        }
    }
}

fn messages_of(parcel: &Parcel) -> impl Iterator<Item = Message> {
    let header = |id: u64| Header { name: MESSAGE_ID_HEADER.into(), value: id.to_string().into() };
    parcel.messages.iter().map(move |(value, id)| Message {
        key: Some(Bytes::copy_from_slice(&[key_of(value)])),
        value: Bytes::from(value.clone()),
        headers: Vec::from_iter(id.map(header)),
    })
}

fn request_of(parcel: &Parcel) -> Publish {
    let mut messages = messages_of(parcel);
    let first = messages.next().expect("a parcel has a message");
    let rest = (parcel.count() > 1).then(|| messages.collect());
    // The partition is known already, so its name is not needed.
    Publish { stamp: parcel.stamp, rest, ..Publish::new("".into(), 0, first, parcel.ack_policy) }
}

/// The parcel as a batch, if its client encodes it. The header of a batch cannot name the message before it.
fn encoded(parcel: &Parcel) -> Option<Vec<u8>> {
    let fits = parcel.stamp.is_none_or(|stamp| stamp == Stamp::new(stamp.producer, stamp.epoch, stamp.sequence));
    let mut builder = BatchBuilder::new();
    builder.compress_with(parcel.encoded.filter(|_| fits)?);
    for Message { key, value, headers } in messages_of(parcel) {
        builder.push(key.as_deref(), &value, &headers).expect("it is small");
    }
    builder.stamp_with(parcel.stamp.map(Into::into));
    Some(builder.encode().expect("it has a message").to_vec())
}
