//! What a stream accepts. Every check of a message or a batch is here, and no listener can miss one: a partition checks
//! single messages itself, and takes only batches that its policy has made a [`CheckedBatch`].
//!
//! `content` has the rules for all messages. The other rules belong to one encoding. Schemas are the broker's matter,
//! because their check may have to wait for a registry. The broker also applies the rules of `delays` to single
//! messages.

mod content;
mod delays;
mod kafka;
mod switches;
#[cfg(test)]
mod tests;

use std::time::Duration;

use liftbridge_commitlog::{Batch, Content, EncodedBatch, EncodedBatchError, EncodedBatchRules};
use liftbridge_types::{
    ATOMIC_BYTES_MAX, AckPolicy, HEADER_COUNT_MAX, Message, Offset, PartitionId, REPLY_HEADER, SUBJECT_HEADER, Stamp,
    StreamSettings, message_id, time_to_live,
};
use thiserror::Error;

use crate::errors::PublishError;
use crate::requests::Publish;
use content::ContentRules;
pub use content::RefusedMessage;
pub use delays::{DelayRules, IfBadDelay};
use kafka::KafkaLimits;
pub use kafka::{KafkaRefusal, topic_config};
pub use switches::SwitchPhase;

/// Who writes a batch. A stream has one kind of writer at a time: another message would take the offset of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// A publisher of new messages.
    Client,
    /// A client that copies another cluster's topic with its offsets.
    Mirror,
    /// The servers, while they restore, import, mount or mirror the stream.
    Inflow,
    /// The servers, with the messages of another cluster. They write beside the clients.
    Merge(MergeTerms),
}

/// When a merged batch may be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeTerms {
    /// The offset in the other cluster of the last message that was merged before it.
    pub after: Option<Offset>,
    /// Its keys were compared with the log up to here, and no later record may have one. `None` = keys do not count.
    pub compared_end: Option<Offset>,
}

/// A batch that a stream accepts.
#[derive(Debug)]
pub struct CheckedBatch {
    pub(super) encoded: EncodedBatch,
    pub(super) writer: Writer,
    /// The offset that its first message must get, if the stream [expects offsets](StreamPolicy::expects_offsets).
    pub(super) expected_offset: Option<Offset>,
    pub(super) ignored_delay_count: u64,
}

impl CheckedBatch {
    /// A batch that another cluster has accepted, for a mirror that ends at `offset`.
    pub fn mirrored(encoded: EncodedBatch, offset: Offset) -> Self {
        Self { encoded, writer: Writer::Inflow, expected_offset: Some(offset), ignored_delay_count: 0 }
    }

    /// The same for a merge.
    pub fn merged(encoded: EncodedBatch, terms: MergeTerms) -> Self {
        Self { encoded, writer: Writer::Merge(terms), expected_offset: None, ignored_delay_count: 0 }
    }

    /// Its bytes.
    pub fn encoded(&self) -> &EncodedBatch {
        &self.encoded
    }

    /// The number of its messages whose bad delays are [ignored](IfBadDelay::Ignore).
    pub fn ignored_delay_count(&self) -> u64 {
        self.ignored_delay_count
    }

    /// Who writes it.
    pub fn writer(&self) -> Writer {
        self.writer
    }
}

/// Why a stream does not take a batch in the log's own format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchRefusal {
    /// The log cannot hold it.
    #[error(transparent)]
    Batch(EncodedBatchError),
    /// The stream does not take one of its messages.
    #[error(transparent)]
    Message(#[from] RefusedMessage),
}

crate::classes!(BatchRefusal {
    Self::Batch(_) => Invalid.because("invalid"),
    Self::Message(message) => message.refusal.class(),
});

/// The rules of one stream, made from its settings whenever they change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPolicy {
    writer: Writer,
    switch_phase: Option<SwitchPhase>,
    has_concurrency_control: bool,
    is_jetstream: bool,
    retention: Option<Duration>,
    content: ContentRules,
    kafka: KafkaLimits,
}

impl StreamPolicy {
    /// The policy of a stream on a server that accepts messages of at most this size.
    pub fn new(settings: &StreamSettings, message_bytes_max: usize) -> Self {
        let writer = match &settings.topic_configs {
            configs if configs.has_inflow() => Writer::Inflow,
            configs if configs.is_mirror() => Writer::Mirror,
            _ => Writer::Client,
        };
        let has_concurrency_control = settings.optimistic_concurrency_control;
        let content = ContentRules { bytes_max: message_bytes_max };
        Self {
            writer,
            switch_phase: SwitchPhase::of(&settings.topic_configs),
            has_concurrency_control,
            is_jetstream: liftbridge_types::JetStreamSettings::are_in(&settings.topic_configs),
            retention: settings.retention_max_age,
            content,
            kafka: KafkaLimits::of(settings),
        }
    }

    /// The policy after a change of the settings.
    #[must_use]
    pub fn with_settings(&self, settings: &StreamSettings) -> Self {
        Self::new(settings, self.content.bytes_max)
    }

    /// Whether a message is stored only at the offset that its writer names.
    pub fn expects_offsets(&self) -> bool {
        self.has_concurrency_control || self.writer != Writer::Client
    }

    /// Whether a marker may take an offset. The writers of other streams count on offsets, or on sequences.
    pub fn takes_transactions(&self) -> bool {
        !self.expects_offsets() && !self.is_jetstream
    }

    /// How long the stream keeps messages; `None` = no limit.
    pub fn retention(&self) -> Option<Duration> {
        self.retention
    }

    /// Whether only the servers write to the stream.
    pub fn has_inflow(&self) -> bool {
        self.writer == Writer::Inflow
    }

    /// Checks who writes, and how. This is cheap, so a server also asks before it hands a message to other streams.
    ///
    /// # Errors
    /// When the partition takes nothing from this writer, or nothing without an acknowledgement.
    pub fn admits(&self, writer: Writer, ack_policy: AckPolicy, partition: PartitionId) -> Result<(), PublishError> {
        self.admits_writer(writer, partition)?;
        if self.expects_offsets() && ack_policy == AckPolicy::None {
            return Err(PublishError::AckPolicyRequired);
        }
        Ok(())
    }

    /// The partition asks this in the turn that stores a message, because the writer may have changed meanwhile.
    pub(crate) fn admits_writer(&self, writer: Writer, partition: PartitionId) -> Result<(), PublishError> {
        let writer = if matches!(writer, Writer::Merge(_)) { Writer::Client } else { writer };
        if writer == self.writer { Ok(()) } else { Err(PublishError::Readonly { partition }) }
    }

    /// Checks messages that were published one by one. `payload_bytes` is the size of them all.
    pub(super) fn check_publish(&self, request: &Publish, payload_bytes: usize) -> Result<(), PublishError> {
        check_stamp(request.stamp, request.ack_policy)?;
        match &request.rest {
            _ if request.is_from_server => request.messages().try_for_each(check_headers),
            None => self.check_message(&request.message),
            Some(_) if payload_bytes > ATOMIC_BYTES_MAX => {
                Err(PublishError::TooLarge { bytes: payload_bytes, limit: ATOMIC_BYTES_MAX })
            }
            Some(_) => request.messages().try_for_each(|message| self.check_message(message)),
        }
    }

    /// Checks the size and the headers of a client's message.
    ///
    /// # Errors
    /// What the partition would answer.
    pub fn check_message(&self, message: &Message) -> Result<(), PublishError> {
        self.content.check(message.into())?;
        check_headers(message)
    }

    /// Checks a batch that a client has encoded in the log's own format. `look` gets each message.
    ///
    /// # Errors
    /// See [`BatchRefusal`].
    pub fn check_batch(
        &self,
        batch: Vec<u8>,
        expected_offset: Option<Offset>,
        delays: DelayRules,
        look: impl FnMut(u32, Content<'_>),
    ) -> Result<CheckedBatch, BatchRefusal> {
        let rules = EncodedBatchRules {
            message_bytes_max: self.content.bytes_max,
            headers_max: HEADER_COUNT_MAX,
            reserved_headers: &[SUBJECT_HEADER, REPLY_HEADER],
        };
        let encoded = self.content.check_each(Some(delays), look, |inspect| {
            EncodedBatch::check_and_inspect(batch, &rules, inspect).map_err(BatchRefusal::Batch)
        })?;
        Ok(CheckedBatch { encoded, writer: Writer::Client, expected_offset, ignored_delay_count: 0 })
    }

    /// Checks a batch from a backup or an import. Its source has accepted it, whatever the rules of this stream are.
    ///
    /// # Errors
    /// When the batch is malformed.
    pub fn check_inflow(batch: &Batch) -> Result<CheckedBatch, EncodedBatchError> {
        let expected_offset = Some(batch.header().base_offset);
        Ok(CheckedBatch {
            encoded: EncodedBatch::copy_of(batch.bytes())?,
            writer: Writer::Inflow,
            expected_offset,
            ignored_delay_count: 0,
        })
    }
}

/// The log checks these headers for a batch, and Kafka's records do not use them.
fn check_headers(message: &Message) -> Result<(), PublishError> {
    let headers = message.headers.len();
    if headers > HEADER_COUNT_MAX {
        return Err(PublishError::TooManyHeaders { headers, limit: HEADER_COUNT_MAX });
    }
    time_to_live(message.header_pairs())?;
    message_id(message.header_pairs())?;
    Ok(())
}

pub(super) fn check_stamp(stamp: Option<Stamp>, ack_policy: AckPolicy) -> Result<(), PublishError> {
    if stamp.is_some() && ack_policy != AckPolicy::All { Err(PublishError::StampNeedsAll) } else { Ok(()) }
}
