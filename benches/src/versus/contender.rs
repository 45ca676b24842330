//! What a server has to do in each round.

use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::Failure;
use crate::versus::load::Load;
use crate::versus::request_costs::RequestCosts;

/// Work that takes longer has failed: a server waits for messages that it never got, or it is too slow for the number
/// of messages.
const WORK_TIME_MAX: Duration = Duration::from_mins(10);

/// One server, with one way to publish.
pub(super) trait Contender {
    /// The name of the server, and how messages are published.
    fn publishing(&self) -> String;

    /// The name of the server, and how messages are read. Contenders that read in the same way share a row. `None` if
    /// they are not read.
    fn reading(&self) -> Option<String>;

    /// What it publishes.
    fn load(&self) -> &Load;

    /// Creates an empty stream with this name.
    fn create(&mut self, stream: &str) -> Result<Offer, Failure>;

    /// Publishes all messages and waits for every ack. Returns how long this took.
    fn publish(&mut self) -> Result<Duration, Failure>;

    /// How long the messages of the last [`Self::publish`] have waited for their acks, if that was measured.
    fn ack_waits(&self) -> Option<AckWaits> {
        None
    }

    /// What a request of the last [`Self::publish`] or [`Self::read`] has cost the servers, if that was counted.
    fn request_costs(&self) -> Option<RequestCosts> {
        None
    }

    /// Reads all messages back. Fails if any is missing. Returns how long this took.
    fn read(&mut self) -> Result<Duration, Failure>;

    /// Deletes the stream.
    fn delete(&mut self) -> Result<(), Failure>;
}

/// In seconds.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct AckWaits {
    pub(super) median: f64,
    pub(super) percentile_99: f64,
}

/// Whether a server can publish in the way that is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Offer {
    NotOffered,
    Ready(Durability),
}

/// Where messages are when their publisher gets the ack, by the server's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Durability {
    /// In the memory of the operating system. They survive a crash of the server, and not one of the machine.
    Written,
    /// On the disk.
    Synced,
}

impl Durability {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Written => "written",
            Self::Synced => "synced",
        }
    }
}

/// Runs the work on a worker thread, as the tasks of clients do. Returns how long it took.
pub(super) fn timed(
    runtime: &Handle,
    work: impl Future<Output = Result<(), Failure>> + Send + 'static,
) -> Result<Duration, Failure> {
    let begun = Instant::now();
    // The timer has to begin on a thread of the runtime.
    let outcome = runtime.block_on(runtime.spawn(async { timeout(WORK_TIME_MAX, work).await }))?;
    outcome.map_err(|_| format!("not done after {WORK_TIME_MAX:?}"))??;
    Ok(begun.elapsed())
}
