//! Stores and reads retained messages. `liftbridge_mqtt_state::Retained` explains candidates and values.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::MQTT_PARTS_LEVEL;
use liftbridge_mqtt_state::{
    CandidateReport, ConnectionId, EpochOffset, Fate, MqttAnswer, MqttCall, MqttError, PartitionKey, ReadRetained,
    RetainedPage, RetainedRequest, RoutedMessage,
};
use liftbridge_partition::{Publish, PublishOutcome};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep};

use super::tables::{with_retries, wrong_answer};
use super::topics::TopicError;
use crate::broker::{Broker, MqttCalls};
use crate::mqtt_candidates::{CandidateOutbox, ProposedCandidate, ToldEnd};
use crate::node::Node;

/// For how long the end of a log is used again. An older one only makes a search after a crash longer.
const LOG_END_TIME: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs until the node stops. One call carries the messages of all clients, so they share a commit of the table.
pub(super) async fn report_candidates(node: Weak<Node>, outbox: Arc<CandidateOutbox>) {
    loop {
        let mut batch = outbox.next_batch().await;
        let Some(broker) = node.upgrade().map(Broker::of) else { return };
        let report = CandidateReport {
            server: broker.mqtt().this_server(),
            fates: batch.fates.clone(),
            candidates: std::mem::take(&mut batch.candidates),
        };
        let answer = match broker.mqtt().ask_retained(RetainedRequest::Report(report)).await {
            Ok(MqttAnswer::Refused(refused)) => Ok(refused),
            Ok(_) => Err(wrong_answer()),
            Err(error) => Err(error),
        };
        drop(broker);
        let has_failed = answer.is_err();
        outbox.on_answer(batch, answer);
        if has_failed {
            sleep(RETRY_PAUSE).await;
        }
    }
}

impl MqttCalls<'_> {
    /// Whether the cluster stores sessions in parts, and lets the streams decide the retained values.
    pub fn has_parts_level(self) -> bool {
        self.node.member.metadata.state().feature_level() >= MQTT_PARTS_LEVEL
    }

    /// Prepares a message with the retain flag. Append it afterwards, and tell the result what has become of it.
    ///
    /// Below feature level 25, the message becomes the value at once, and there is no result. Then a client's next
    /// message has to wait for this call.
    ///
    /// # Errors
    /// See [`TopicError`].
    #[boxed]
    pub async fn prepare_retained(
        self,
        request: &Authorized<Publish>,
        connection: &ConnectionId,
        routed: RoutedMessage,
    ) -> Result<Option<ProposedCandidate>, TopicError> {
        let publish = request.request();
        let target = self.broker.publishing().asked_target(&publish.stream, publish.partition)?;
        target.admits_message(publish)?;
        if !self.has_parts_level() {
            self.check_for_table(request).await?;
            let call = MqttCall::Retain(connection.clone(), Box::new(routed));
            with_retries(|| self.ask_once(call.clone())).await?;
            return Ok(None);
        }
        self.check_fits_tables(&target.stream, publish)?;
        let number = PartitionId::from_wire(publish.partition).unwrap_or_default();
        let partition = PartitionKey { stream: target.stream.id, partition: number };
        drop(target);
        let log_end = with_retries(|| self.recent_log_end(partition)).await?;
        Ok(Some(self.node.mqtt_connections.candidates.propose(routed, partition, log_end).await?))
    }

    /// Some retained messages. The caller checks the right to each.
    ///
    /// # Errors
    /// When the table has no leader, or does not know the fate of a message that the reader may need.
    #[boxed]
    pub async fn retained(self, _client: &Authorized<()>, read: ReadRetained) -> Result<RetainedPage, MqttError> {
        let request = match self.has_parts_level() {
            true => RetainedRequest::ReadAt(read),
            false => RetainedRequest::Read { filter: read.filter, after: read.after },
        };
        match self.ask_retained(request).await? {
            MqttAnswer::Retained(page) => Ok(page),
            _ => Err(wrong_answer()),
        }
    }

    async fn recent_log_end(self, partition: PartitionKey) -> Result<EpochOffset, MqttError> {
        let known = self.node.mqtt_connections.candidates.log_end_of(partition);
        // Only one of many messages asks the leader.
        let mut told = known.told.lock().await;
        let is_recent =
            |told: &ToldEnd| told.at.elapsed() < LOG_END_TIME && self.leader_epoch(partition) <= Some(told.end.epoch);
        let end = match told.filter(is_recent) {
            Some(recent) => recent.end,
            None => {
                // An unclean election may have moved the end back.
                *known.appended.lock() = Offset::ZERO;
                let end = self.log_ends(partition, None).await.map_err(MqttError::unavailable)?.committed_in_epoch();
                *told = Some(ToldEnd { at: Instant::now(), end });
                end
            }
        };
        Ok(EpochOffset { offset: end.offset.max(*known.appended.lock()), ..end })
    }
}

impl ProposedCandidate {
    /// Takes the outcome of the append.
    pub fn on_outcome(mut self, outcome: &PublishOutcome) {
        self.fate = match outcome {
            Ok(acked) if acked.duplicate.is_none() => self.on_stored(acked.offset),
            // The first copy had a candidate of its own.
            Ok(_) => Fate::NotStored,
            Err(error) if error.may_be_stored() => Fate::Unknown,
            Err(_) => Fate::NotStored,
        };
    }
}
