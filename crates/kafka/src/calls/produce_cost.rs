//! What one `Produce` request may cost: its time, its decompression, and its client's quota.

use std::time::Duration;

use liftbridge_auth::{Action, Kind, Limit};
use liftbridge_broker::PublishError;
use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_gate::{Need, Protocol};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_types::Codec;
use tokio::time::{Instant, timeout_at};

use crate::failure::Failure;
use crate::session::Client;

/// From this many decompressed bytes on, the further compressed batches of a request are not checked.
const UNPACKED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The same for the bytes of its refused batches.
const REFUSED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long the batches of one request are checked before other connections get a turn.
const TURN: Duration = Duration::from_millis(1);
/// The longest wait of one request for the quota. It holds its memory meanwhile.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(30);
/// Every producer sends a batch again after this code, and knows that it is not stored.
const TRY_AGAIN: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;

/// The cost of one request so far.
#[derive(Debug)]
pub(super) struct ProduceCost {
    /// When the request times out.
    pub(super) end: Instant,
    /// The end of its waits for the quota. `None` with `acks=0`, because such a producer would not repeat a batch.
    waits_until: Option<Instant>,
    turn_began: Instant,
    unpacked_bytes: usize,
    refused_bytes: usize,
    has_begun: bool,
    /// Set once the quota has refused a batch.
    throttled: Option<String>,
}

impl ProduceCost {
    pub(super) fn new(timeout: Duration, wants_response: bool) -> Self {
        let now = Instant::now();
        Self {
            end: now + timeout,
            // The rest of the time is for storing the batch, so that its producer learns the outcome.
            waits_until: wants_response.then(|| now + QUOTA_WAIT_MAX.min(timeout / 4 * 3)),
            turn_began: now,
            unpacked_bytes: 0,
            refused_bytes: 0,
            has_begun: false,
            throttled: None,
        }
    }

    /// Waits for the client's debt before the first check. A refused batch would not wait otherwise.
    pub(super) async fn begin(&mut self, client: &Client, topic: &str) -> Result<(), Failure> {
        match std::mem::replace(&mut self.has_begun, true) {
            true => Ok(()),
            false => self.wait_for_quota(client, topic, 0).await,
        }
    }

    /// Refuses a batch unchecked if the request has cost too much. The first batch always passes.
    pub(super) fn allow(&self, client: &Client, first: &KafkaBatch) -> Result<(), Failure> {
        let limit = match &self.throttled {
            Some(text) => return Err(Failure::new(TRY_AGAIN, text)),
            None if first.head().codec == Codec::None => return Ok(()),
            None if self.refused_bytes >= REFUSED_BYTES_MAX => "16 MiB of refused batches",
            None if self.unpacked_bytes >= UNPACKED_BYTES_MAX => "256 MiB",
            None => return Ok(()),
        };
        client.context.metrics.count_unchecked(client.caller.owner(), limit);
        Err(Failure::new(TRY_AGAIN, format!("one request decompresses at most {limit}: send this batch again")))
    }

    /// Notes a batch that has passed its check. Returns its bytes for the quota. Empty records take room, too.
    pub(super) fn note_accepted(&mut self, batch: &KafkaBatch, payload_bytes: usize) -> usize {
        let bytes = payload_bytes.max(batch.wire_bytes()).max(batch.head().record_count as usize);
        if batch.head().codec != Codec::None {
            self.unpacked_bytes += bytes;
        }
        bytes
    }

    /// Counts a batch that has failed its check, by what the check has decompressed.
    pub(super) fn note_refused(&mut self, client: &mut Client, batch: &KafkaBatch, plain_bytes_max: usize) {
        let bytes = batch.unpacked_bytes(plain_bytes_max).max(batch.wire_bytes());
        self.refused_bytes += bytes;
        client.produced.owe(bytes as u64);
    }

    /// Waits until the quota lets these bytes pass. So requests on many connections pass one by one.
    pub(super) async fn wait_for_quota(&mut self, client: &Client, topic: &str, bytes: usize) -> Result<(), Failure> {
        let timeout = self.waits_until.map(|end| end.saturating_duration_since(Instant::now()));
        let turn = client.caller.wait_for_turn(Limit::Produce, bytes as u64, timeout);
        let waited = tokio::select! {
            biased;
            waited = turn => waited,
            // A stopping server stores what it has read.
            () = client.context.stopping.cancelled() => Ok(Duration::ZERO),
        };
        let waited = waited.map_err(|refusal| Failure::new(TRY_AGAIN, self.throttled.insert(refusal.to_string())))?;
        if waited.is_zero() {
            return Ok(());
        }
        self.end += waited;
        let confirmed = client.caller.confirm(&Need::on(Action::Publish, topic));
        confirmed.map_err(|refusal| Failure::refused(Kind::Stream, &refusal))
    }

    /// Lets other connections run from time to time. Returns whether it did, which is so after every longer wait.
    pub(super) async fn maybe_yield(&mut self) -> bool {
        let is_turn_over = self.turn_began.elapsed() > TURN;
        if is_turn_over {
            tokio::task::yield_now().await;
            self.turn_began = Instant::now();
        }
        is_turn_over
    }
}

/// Fails when a request's time is over. Pin a large future first, or each request copies it twice.
pub(super) async fn until<T>(end: Instant, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout_at(end, work).await.unwrap_or_else(|_| Err(timed_out()))
}

/// Counts a batch whose time is over, and returns its failure.
pub(super) fn timed_out() -> Failure {
    Protocol::Kafka.publishes().count_failed(1);
    ErrorCode::REQUEST_TIMED_OUT.into()
}

/// Counts a batch that the broker has refused.
pub(super) fn count_refused(error: &PublishError) {
    Protocol::Kafka.publishes().count_refused_batch(error);
}
