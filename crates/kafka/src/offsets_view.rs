//! The topic `__consumer_offsets`, which lag monitors read. It is a view: it has the partitions, leaders and offsets of
//! `__kafka_groups`, and each fetch translates the records. So it stores nothing, and costs nothing without a reader.
//!
//! Every client may read it, and gets the records of the groups that it could also ask for.

use std::sync::Arc;

use liftbridge_auth::Action;
use liftbridge_broker::AgreedStream;
use liftbridge_commitlog::BATCH_BYTES_MAX;
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaBatchError, KafkaHead, KafkaWriter};
use liftbridge_gate::Need;
use liftbridge_groups::kafka::{Committed, OffsetsReader, OffsetsRecord};
use liftbridge_types::{KAFKA_GROUPS, StreamName};

use crate::failure::Failure;
use crate::session::Client;
use crate::topics::{OFFSETS_TOPIC, Source, is_view_id, view_id_of};

impl Client {
    /// A real stream of that name comes first, and a rule can deny the view.
    pub(crate) fn is_offsets_view(&self, topic: &str) -> bool {
        topic == OFFSETS_TOPIC
            && self.broker().kafka().stream(topic).is_none()
            && !self.caller.is_denied(Need::on(Action::Subscribe, topic))
    }

    /// The stream or the view with this name. The caller decides what the client may learn of it.
    pub(crate) fn stream_or_view(&self, name: &str) -> Option<Arc<AgreedStream>> {
        if !self.is_offsets_view(name) {
            return self.broker().kafka().stream(name);
        }
        let groups = self.broker().kafka().groups_stream()?;
        let id = view_id_of(groups.id);
        Some(Arc::new(AgreedStream { id, name: StreamName::new(name).ok()?, ..AgreedStream::clone(&groups) }))
    }

    /// The stream that has the records of a topic. A group that reads the view has its offsets in that stream.
    pub(crate) fn stream_behind(&self, topic: Arc<AgreedStream>) -> Arc<AgreedStream> {
        is_view_id(topic.id).then(|| self.broker().kafka().groups_stream()).flatten().unwrap_or(topic)
    }

    /// Lets the client do `action` with a topic that it wants to read.
    pub(crate) fn source_of(&self, action: Action, topic: &str) -> Result<Source, Failure> {
        // Without this check, the view would show a user's stream that has taken the name.
        let is_view = self.is_offsets_view(topic) && self.broker().kafka().groups_stream().is_some();
        let admitted = if is_view { self.ask_as_any_client()? } else { self.ask(action, topic)? };
        Ok(Source { admitted, stream: if is_view { KAFKA_GROUPS } else { topic }.to_owned(), is_view })
    }

    /// A batch of `__kafka_groups` as the client gets it. It covers the same offsets, even if it has no record left.
    pub(crate) fn translated_offsets(&self, stored: &KafkaBatch) -> Result<KafkaBatch, KafkaBatchError> {
        let mut writer = KafkaWriter::default();
        if !stored.head().is_control {
            stored.records(BATCH_BYTES_MAX as usize)?.visit(|_, record| {
                if let Some(OffsetsRecord { key, value }) = OffsetsRecord::of(&record, self) {
                    writer.push((record.offset_delta, record.time), (Some(&key), value.as_deref()), std::iter::empty());
                }
                Ok(())
            })?;
        }
        let head = KafkaHead { last_offset_delta: stored.head().last_offset_delta, ..KafkaHead::default() };
        Ok(writer.finish(stored.base_offset, stored.leader_epoch, head))
    }
}

impl OffsetsReader for Client {
    fn sees_group(&self, id: &str) -> bool {
        self.caller.may(self.need_for_question(id))
    }

    fn sees_topic(&self, name: &str) -> bool {
        self.sees(name)
    }

    fn is_current(&self, topic: &str, committed: &Committed) -> bool {
        committed.counts_for(self.broker().kafka().stream(topic).as_deref())
    }
}
