//! Counts the publishes of clients by protocol, and decides which failures are the server's.
//!
//! The listeners report the outcomes, because only they know when a client has stopped waiting. A client's mistake is
//! not counted at all, so that no client can raise or hide an alert with bad messages.

use std::sync::LazyLock;
use std::time::Duration;

use liftbridge_broker::{Classified, ErrorKind, PublishError, PublishOutcome};
use liftbridge_transactions::TransactionError;
use metrics::{Counter, counter};
use tokio::time::Instant;

use crate::connection_info::Protocol;
use crate::metrics::PUBLISHES;

/// A client that gives up sooner has not given the server a fair chance.
const FAIR_WAIT: Duration = Duration::from_secs(1);

pub(crate) static BY_PROTOCOL: LazyLock<[PublishCounters; 5]> =
    LazyLock::new(|| ["grpc", "http", "nats", "kafka", "mqtt"].map(PublishCounters::new));

/// The counters for the publishes of one protocol.
#[derive(Debug)]
pub struct PublishCounters {
    ok: Counter,
    failed: Counter,
}

/// A client's wait for an outcome. If it is dropped, the client has given up, and the publish counts as failed.
#[derive(Debug)]
#[must_use = "dropping it ends the wait"]
pub struct OutcomeWait<'a> {
    counters: &'a PublishCounters,
    /// `None` once the outcome has come.
    since: Option<Instant>,
}

impl Protocol {
    /// The counters for the publishes of this protocol.
    pub fn publishes(self) -> &'static PublishCounters {
        let [grpc, http, nats, kafka, mqtt] = &*BY_PROTOCOL;
        match self {
            Self::Grpc => grpc,
            Self::Http => http,
            Self::Nats => nats,
            Self::Kafka => kafka,
            Self::Mqtt => mqtt,
        }
    }
}

impl PublishCounters {
    fn new(protocol: &'static str) -> Self {
        let of = |outcome: &'static str| counter!(PUBLISHES, "protocol" => protocol, "outcome" => outcome);
        Self { ok: of("ok"), failed: of("failed") }
    }

    /// Counts publishes that have succeeded.
    pub fn count_ok(&self, count: u64) {
        self.ok.increment(count);
    }

    /// Counts publishes that the server has dropped, or has not answered in time.
    pub fn count_failed(&self, count: u64) {
        self.failed.increment(count);
    }

    /// Counts the outcome of one message.
    pub fn count(&self, outcome: &PublishOutcome) {
        match outcome {
            Ok(_) => self.count_ok(1),
            Err(error) => self.count_refused(error, 1),
        }
    }

    /// Counts messages with this error, if it is the server's fault.
    pub fn count_refused(&self, error: &PublishError, count: u64) {
        if is_servers_fault(error) {
            self.count_failed(count);
        }
    }

    /// The same for one batch. Batches are not forwarded, so it is routine to send their client to another server.
    pub fn count_refused_batch(&self, error: &PublishError) {
        if !matches!(error, PublishError::NotLeader | PublishError::LeadershipMoved | PublishError::ShuttingDown) {
            self.count_refused(error, 1);
        }
    }

    /// Begins a wait that the client can end with its own deadline.
    pub fn begin_wait(&self) -> OutcomeWait<'_> {
        OutcomeWait { counters: self, since: Some(Instant::now()) }
    }
}

impl OutcomeWait<'_> {
    /// Ends the wait because the outcome has come. The caller counts that outcome.
    pub fn end(mut self) {
        self.since = None;
    }
}

impl Drop for OutcomeWait<'_> {
    fn drop(&mut self) {
        if self.since.is_some_and(|since| since.elapsed() >= FAIR_WAIT) {
            self.counters.count_failed(1);
        }
    }
}

fn is_servers_fault(error: &PublishError) -> bool {
    match error {
        // The first repeats an earlier refusal, which may have been a mistake. A client can claim any epoch.
        PublishError::AfterRefused | PublishError::EpochAhead => false,
        // A producer meets these whenever it begins a transaction right after the last one.
        PublishError::Transaction(TransactionError::Ending | TransactionError::NotJoined) => false,
        _ => {
            let kind = error.class().kind;
            kind.passes() || matches!(kind, ErrorKind::Full | ErrorKind::Damaged | ErrorKind::Internal)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// The counters, and a function that takes their number of failures.
    fn counters() -> (PublishCounters, impl Fn() -> u64) {
        let failed = Arc::new(AtomicU64::new(0));
        let counters =
            PublishCounters { ok: Counter::noop(), failed: Counter::from_arc(Arc::<AtomicU64>::clone(&failed)) };
        (counters, move || failed.swap(0, Ordering::Relaxed))
    }

    #[test]
    fn only_faults_of_the_server_count_and_a_redirected_batch_is_none() {
        let (counters, take_failed) = counters();
        for (error, of_message, of_batch) in [
            (PublishError::DiskFull, 1, 1),
            (PublishError::NotCommitted, 1, 1),
            (PublishError::Transaction(TransactionError::Unavailable), 1, 1),
            (PublishError::NotLeader, 1, 0),
            (PublishError::ShuttingDown, 1, 0),
            (PublishError::AfterRefused, 0, 0),
            (PublishError::Fenced, 0, 0),
            (PublishError::TooLarge { bytes: 2, limit: 1 }, 0, 0),
            (PublishError::PartitionNotFound { partition: 7 }, 0, 0),
            (PublishError::Transaction(TransactionError::Ending), 0, 0),
        ] {
            counters.count_refused(&error, 1);
            assert_eq!(take_failed(), of_message, "a message: {error}");
            counters.count_refused_batch(&error);
            assert_eq!(take_failed(), of_batch, "a batch: {error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_gives_up_counts_only_after_a_fair_wait() {
        let (counters, take_failed) = counters();
        let [hasty, answered, patient] = [(); 3].map(|()| counters.begin_wait());
        drop(hasty);
        tokio::time::advance(FAIR_WAIT).await;
        answered.end();
        assert_eq!(take_failed(), 0);
        drop(patient);
        assert_eq!(take_failed(), 1);
    }
}
