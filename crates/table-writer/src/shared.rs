//! What the writers of one server share: their settings, their turns and the upload rate.

use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_broker::Broker;
use liftbridge_pool::{Claim, Pool, Purpose};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// These three bound the memory of all writers together. A writer waits for its turn, and is never refused.
const CONVERSIONS_MAX: usize = 1;
const COMMITS_MAX: usize = 3;
const SWEEPS_MAX: usize = 1;
const TURNS: Purpose = Purpose { label: "table_writers", refusal: "the writers of other tables are at work" };

/// The sizes and times that the simulator makes smaller.
#[derive(Clone, Copy, Debug)]
pub struct WriterConfig {
    /// The time between two sweeps of a table, and the time for which an unneeded object stays.
    pub sweep_interval: Duration,
    /// A file ends at about this size. A store takes whole objects from memory.
    pub file_bytes_max: usize,
}

impl Default for WriterConfig {
    fn default() -> Self {
        Self { sweep_interval: Duration::from_hours(1), file_bytes_max: 32 * 1024 * 1024 }
    }
}

/// What all writers of a server use.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) broker: Broker,
    pub(crate) config: WriterConfig,
    started: Instant,
    conversions: Pool,
    commits: Pool,
    sweeps: Pool,
    /// When the uploads so far are paid for, at the server's upload rate.
    next_upload: Mutex<Instant>,
}

impl Shared {
    pub(crate) fn new(broker: Broker, config: WriterConfig) -> Self {
        let places = |count| Pool::new(TURNS, count, 0);
        Self {
            broker,
            config,
            started: Instant::now(),
            conversions: places(CONVERSIONS_MAX),
            commits: places(COMMITS_MAX),
            sweeps: places(SWEEPS_MAX),
            next_upload: Mutex::new(Instant::now()),
        }
    }

    /// The time since the server's writers were started.
    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The turn to have a Parquet file in memory. Owners take turns.
    pub(crate) async fn conversion_turn(&self, owner: Option<&Owner>) -> Claim {
        turn_in(&self.conversions, owner).await
    }

    /// The turn to have a table's metadata and manifests in memory. Take it before that for a conversion.
    pub(crate) async fn commit_turn(&self, owner: Option<&Owner>) -> Claim {
        turn_in(&self.commits, owner).await
    }

    /// The turn to have the names of all objects of a table in memory.
    pub(crate) async fn sweep_turn(&self, owner: Option<&Owner>) -> Claim {
        turn_in(&self.sweeps, owner).await
    }

    /// Waits until an upload of this size may begin.
    pub(crate) async fn pace_upload(&self, bytes: usize) {
        let Some(nanos) = (bytes as u64).saturating_mul(1_000_000_000).checked_div(self.broker.tables().upload_rate())
        else {
            return;
        };
        let start = {
            let mut next = self.next_upload.lock();
            let start = Instant::now().max(*next);
            *next = start + Duration::from_nanos(nanos);
            start
        };
        sleep_until(start).await;
    }
}

async fn turn_in(pool: &Pool, owner: Option<&Owner>) -> Claim {
    let mut claim = pool.claim(owner);
    claim.resize(1).await;
    claim
}
