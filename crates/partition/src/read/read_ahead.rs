//! Reads the files of many partitions in one blocking job, before their client asks for the batches.
//!
//! It is only a shortcut. After any failure or change of a partition, the batches are dropped, and the ordinary read
//! deals with the cause. What the client may see is decided when it takes them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, LogView};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::files::LogKey;
use crate::partition::Partition;
use crate::read::batch_reads::ReadBatches;
use crate::read::delivery::{Chunk, Form};
use crate::read::read_budget::{ReadBudget, ReadShare};
use crate::read::reader::Reader;
use crate::read::visibility::{readable_end, without_hidden};
use crate::requests::Isolation;
use crate::threads::spawn_blocking;

/// A client that takes longer for its next request gains little, and must not keep the memory.
const AGE_MAX: Duration = Duration::from_secs(1);
/// A job that takes longer delivers between its reads, because the client may not need the later ones.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(10);
/// A read begins at an entry of the index, and covers whole blocks.
const MARGIN_BYTES: u64 = 16 * 1024;

/// The reads that were begun for one client.
#[derive(Debug, Default)]
pub struct ReadAhead(Arc<Mutex<BegunReads>>);

#[derive(Debug, Default)]
struct BegunReads {
    reads: BTreeMap<LogKey, BegunRead>,
    has_timer: bool,
}

/// A read that has to go to the files. See [`Partition::plan_read`].
#[derive(Debug)]
pub struct PlannedRead {
    reader: Reader,
    /// Another leader may have replaced committed records.
    leadership: u64,
    file_read: FileRead,
}

#[derive(Clone, Debug)]
struct FileRead {
    view: LogView,
    start: Offset,
    end: Offset,
    bytes_max: usize,
    owner: Option<Owner>,
}

#[derive(Debug)]
struct BegunRead {
    planned: PlannedRead,
    expires_at: Instant,
    /// It gets one value, or none if the read is left out.
    outcome: mpsc::Receiver<Found>,
}

#[derive(Debug)]
struct Found {
    batches: Vec<Batch>,
    share: ReadShare,
}

impl Partition {
    /// The read of about `bytes_max` bytes from `start` on, if there are batches, and only the local files have them.
    pub fn plan_read(
        self: &Arc<Self>,
        start: Offset,
        bytes_max: usize,
        owner: Option<&Owner>,
        isolation: Isolation,
    ) -> Option<PlannedRead> {
        if start >= self.readable_end(isolation) || !self.knows_removals() {
            return None;
        }
        let (seen, view) = self.readable().ok()?;
        let seen = isolation.sees(seen);
        let end = readable_end(&seen);
        if start < view.log_start() || view.read_tail(start, end, 0).is_some() {
            return None;
        }
        let mut reader = Reader::new(Arc::clone(self), view.clone(), seen.generation, owner.cloned());
        reader.isolation = isolation;
        let file_read = FileRead { view, start, end, bytes_max, owner: owner.cloned() };
        Some(PlannedRead { reader, leadership: seen.leadership, file_read })
    }
}

impl ReadAhead {
    /// Begins those of the reads that are not begun yet. The job ends when it has read about `bytes_max` bytes.
    pub fn begin(&self, reads: impl Iterator<Item = PlannedRead>, mut bytes_max: usize) {
        let mut reads = reads.peekable();
        let Some(server) = reads.peek().map(|first| Arc::clone(&first.reader.partition.context.server)) else { return };
        let Some(permit) = server.try_admit_read() else { return };
        let mut begun = self.0.lock();
        let mut job = Vec::new();
        let expires_at = Instant::now() + AGE_MAX;
        for planned in reads {
            let key = planned.reader.partition.context.log_key();
            if begun.reads.get(&key).is_some_and(|earlier| earlier.serves(&planned)) {
                bytes_max = bytes_max.saturating_sub(planned.file_read.memory_bytes());
                continue;
            }
            if bytes_max == 0 {
                break;
            }
            let file_read =
                FileRead { bytes_max: planned.file_read.bytes_max.min(bytes_max), ..planned.file_read.clone() };
            bytes_max = bytes_max.saturating_sub(file_read.memory_bytes());
            let (sender, outcome) = mpsc::channel(1);
            job.push((file_read, sender));
            planned.reader.partition.touch();
            begun.reads.insert(key, BegunRead { planned, expires_at, outcome });
        }
        if job.is_empty() {
            return;
        }
        if !std::mem::replace(&mut begun.has_timer, true) {
            tokio::spawn(drop_expired(Arc::downgrade(&self.0)));
        }
        drop(spawn_blocking(move || {
            run_job(job, &server.read_budget);
            drop(permit);
        }));
    }

    /// What [`Partition::read_batches`] would return, if that read was begun and is still valid.
    pub async fn take(&self, partition: &Partition, start: Offset, isolation: Isolation) -> Option<ReadBatches> {
        let BegunRead { planned, mut outcome, .. } = self.0.lock().reads.remove(&partition.context.log_key())?;
        let PlannedRead { reader, leadership, file_read } = planned;
        if file_read.start != start || reader.isolation != isolation {
            return None;
        }
        let Found { batches, share } = outcome.recv().await?;
        let (seen, _) = reader.partition.readable().ok()?;
        let is_same_log = seen.generation == reader.generation && seen.leadership == leadership;
        let has_offsets = reader.view.log_start() <= start && file_read.end <= readable_end(&reader.seen());
        if !is_same_log || !has_offsets || !partition.knows_removals() {
            return None;
        }
        let batches = isolation.screen(&reader.view, batches).ok()?;
        let batches = without_hidden(batches, &partition.published_state().hidden()).ok()?;
        let chunk = Chunk::new(start..file_read.end, file_read.form(), batches, Some(share)).ok()?;
        let (batches, share) = chunk.into_stored(Some(&reader.visibility())).ok()?;
        Some(ReadBatches { batches, is_on_its_way: false, share })
    }
}

impl BegunRead {
    /// Not if its job has left it out, for example for lack of memory.
    fn serves(&self, wanted: &PlannedRead) -> bool {
        let is_left_out = self.outcome.is_closed() && self.outcome.is_empty();
        !is_left_out && self.planned.file_read.start == wanted.file_read.start
    }
}

impl FileRead {
    fn form(&self) -> Form {
        Form::Stored { bytes_max: self.bytes_max }
    }

    /// Batches that are read together share one piece of memory, which ends with their file. It may be larger than
    /// this estimate, if the later records are larger than the earlier ones.
    fn memory_bytes(&self) -> usize {
        let record_bytes = self.view.size_bytes().div_ceil(self.view.log_end().since(self.view.log_start()).max(1));
        let bytes = record_bytes.saturating_mul(self.view.log_end().since(self.start)).saturating_add(MARGIN_BYTES);
        usize::try_from(bytes).map_or(self.bytes_max, |bytes| bytes.min(self.bytes_max))
    }

    fn run(&self, budget: &ReadBudget) -> Option<Found> {
        let share = budget.share_if_roomy(self.owner.as_ref(), self.memory_bytes())?;
        let batches = self.view.reader(self.start).read(self.end, self.bytes_max).ok().filter(|it| !it.is_empty())?;
        Some(Found { share: share.grow_to(self.form().memory_for(&batches))?, batches })
    }
}

/// A client that waits takes the reads in their order. So in reverse, those of one delivery wake it only once.
fn run_job(job: Vec<(FileRead, mpsc::Sender<Found>)>, budget: &ReadBudget) {
    let mut reads = job.into_iter().filter(|(_, sender)| !sender.is_closed()).peekable();
    let mut ready = Vec::new();
    let mut delivered_at = Instant::now();
    while let Some((read, sender)) = reads.next() {
        ready.extend(read.run(budget).map(|found| (found, sender)));
        if reads.peek().is_none() || delivered_at.elapsed() >= DELIVERY_INTERVAL {
            ready.drain(..).rev().for_each(|(found, sender)| drop(sender.try_send(found)));
            delivered_at = Instant::now();
        }
    }
}

async fn drop_expired(begun: Weak<Mutex<BegunReads>>) {
    let next_expiry = || {
        let begun = begun.upgrade()?;
        let mut begun = begun.lock();
        let now = Instant::now();
        begun.reads.retain(|_, read| now < read.expires_at);
        begun.has_timer = !begun.reads.is_empty();
        begun.reads.values().map(|read| read.expires_at).min()
    };
    while let Some(next) = next_expiry() {
        tokio::time::sleep_until(next).await;
    }
}
