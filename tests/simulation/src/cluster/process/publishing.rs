//! Publishes parcels through any server.

use bytes::Bytes;
use liftbridge_broker::{AppendBatches, Publish, PublishOutcome, PublishReply, Publisher};
use liftbridge_commitlog::BatchBuilder;
use liftbridge_types::{Header, MESSAGE_ID_HEADER, Message, Stamp};

use super::Client;
use crate::cluster::parcel::{Delay, Encoding, Parcel};
use crate::cluster::words::{Said, Target, key_of};

impl Client {
    /// Publishes parcels that arrive together. Each comes with the number of its request.
    pub(in crate::cluster) async fn publish(self, target: Target, parcels: Vec<(u64, Parcel)>) {
        let mut publisher = Publisher::new(self.broker.clone());
        for (request, parcel) in parcels {
            let batch = encoded(&parcel, false);
            if (batch.is_some() || parcel.encoding == Encoding::Kafka)
                && let Some(waiting) = publisher.hand_over()
            {
                waiting.await;
            }
            let report = self.reporter(request, &parcel);
            if parcel.encoding == Encoding::Kafka {
                tokio::spawn(self.clone().produce(target.clone(), request, parcel));
            } else if let Some(batch) = batch {
                self.append(&target, &parcel, batch, report).await;
            } else if let Some(waiting) =
                publisher.publish(self.admit(request_of(&target, &parcel)), PublishReply::calling(report))
            {
                waiting.await;
            }
        }
        if let Some(waiting) = publisher.hand_over() {
            waiting.await;
        }
    }

    async fn append(
        &self,
        target: &Target,
        parcel: &Parcel,
        batch: Vec<u8>,
        report: impl FnOnce(PublishOutcome) + Send + 'static,
    ) {
        let (stream, partition) = (target.name.to_string(), target.key.partition.to_wire());
        let request = self.admit(AppendBatches { stream, partition, ack_policy: parcel.ack_policy });
        let appending = async {
            let publisher = self.broker.publishing().append_batches(request).await?;
            let checked = publisher.check(batch.into(), parcel.expected_offset).await.expect("the batch is valid");
            publisher.publish(checked, parcel.stamp).await
        };
        match appending.await {
            Ok(published) => drop(tokio::spawn(async { published.outcome.await.map(report) })),
            Err(refusal) => report(Err(refusal)),
        }
    }

    fn reporter(&self, request: u64, parcel: &Parcel) -> impl FnOnce(PublishOutcome) + Send + use<> {
        let Self { peers, witness, outbox, .. } = self.clone();
        let (number, count, ack_policy) = (parcel.number(), parcel.count().into(), parcel.ack_policy);
        let unanswered = self.unanswered.upgrade();
        move |outcome| {
            drop(unanswered);
            let origin = outcome.as_ref().ok().and_then(|acked| {
                peers.take_origin(number).unwrap_or_else(|| witness.on_acked(acked.into(), count, ack_policy))
            });
            let receipt = outcome.map(|acked| (acked.offset, acked.duplicate));
            outbox.say(Said::Answered { request, origin, receipt });
        }
    }
}

fn messages_of(parcel: &Parcel) -> impl Iterator<Item = Message> {
    let header = |id: u64| Header { name: MESSAGE_ID_HEADER.into(), value: id.to_string().into() };
    parcel.messages.iter().map(move |(value, id)| Message {
        key: Some(Bytes::copy_from_slice(&[key_of(value)])),
        value: Bytes::from(value.clone()),
        headers: id.map(header).into_iter().chain(parcel.delay.map(Delay::header)).collect(),
    })
}

pub(super) fn request_of(target: &Target, parcel: &Parcel) -> Publish {
    let mut messages = messages_of(parcel);
    let first = messages.next().expect("a parcel has a message");
    Publish {
        stamp: parcel.stamp,
        rest: (parcel.count() > 1).then(|| messages.collect()),
        expected_offset: parcel.expected_offset.map_or(-1, |offset| offset.get().cast_signed()),
        ..Publish::new(target.name.as_str().into(), target.key.partition.to_wire(), first, parcel.ack_policy)
    }
}

/// The parcel as a batch, if its client encodes it. The header of a batch cannot name the message before it.
pub(super) fn encoded(parcel: &Parcel, is_transactional: bool) -> Option<Vec<u8>> {
    let fits = parcel.stamp.is_none_or(|stamp| stamp == Stamp::new(stamp.producer, stamp.epoch, stamp.sequence));
    let (Encoding::Batch(compression), true) = (parcel.encoding, fits) else { return None };
    let mut builder = BatchBuilder::new();
    builder.compress_with(compression);
    for Message { key, value, headers } in messages_of(parcel) {
        builder.push(key.as_deref(), &value, &headers).expect("it is small");
    }
    builder.stamp_with(parcel.stamp.map(Into::into));
    builder.set_transactional(is_transactional);
    Some(builder.encode().expect("it has a message").to_vec())
}
