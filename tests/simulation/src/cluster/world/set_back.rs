//! One server gets older files while all servers are down, in a cluster that works otherwise. This is like
//! restoring a backup of its partitions, or a disk that has lost data after confirming a sync. At the end, the
//! usual rules apply.

use std::io::IoSlice;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::partition_directory;
use liftbridge_commitlog::{FaultyVolume, Journal, JournalOptions, Storage, Volume};

use super::World;
use crate::cluster::medium::durable_files;
use crate::cluster::words::broker;

/// How long messages are published that the older files do not have.
const PUBLISHING: Duration = Duration::from_secs(1);
/// The longest time between the starts of two servers, in milliseconds.
const START_DISTANCE_MAX: u64 = 400;

impl World {
    /// Gives one server older files of the partitions that have other replicas. Returns `false` if this world does
    /// not allow the test.
    pub(super) fn try_set_back(&mut self) -> Result<bool, String> {
        // Another replica that lacks records may become the one that the others follow.
        if self.rotten.is_some() || self.is_lossy() || !self.given_up.is_empty() {
            return Ok(false);
        }
        self.count("servers with older files");
        let mut numbers = self.numbers(|_| true);
        let number = numbers[self.dice.index(numbers.len())];
        let copies = self.copies_of(number);
        let end = self.now + PUBLISHING;
        while self.now < end {
            self.short_beat()?;
            self.keep_clients_busy()?;
        }
        numbers.iter().for_each(|number| self.end(*number));
        self.trace.tell(format!("{:?} {} partitions of server {number} are set back", self.now, copies.len()));
        let volume = &self.servers[&number].power.volume;
        // The older files come without the journal's newer entries.
        Journal::open(Arc::new(volume.clone()), JournalOptions::default()).map_err(|error| error.to_string())?;
        for (path, copy) in &copies {
            put_back(volume, path, &**copy).map_err(|error| format!("{path} cannot be put back: {error}"))?;
        }
        self.set_back = Some(number);
        while !numbers.is_empty() {
            let next = numbers.swap_remove(self.dice.index(numbers.len()));
            self.start(next)?;
            let end = self.now + Duration::from_millis(self.dice.below(START_DISTANCE_MAX));
            while self.now < end {
                self.beat(Duration::from_millis(10))?;
                self.publish()?;
                self.keep_clients_busy()?;
            }
        }
        Ok(true)
    }

    /// The files of a server's partitions that also have other replicas. Leaves out streams that need only one
    /// in-sync replica: there, the others follow any leader, even one that lacks records.
    fn copies_of(&self, number: u64) -> Vec<(String, Arc<dyn Storage>)> {
        let Some(state) = self.furthest_state() else { return Vec::new() };
        let volume = &self.servers[&number].power.volume;
        let mut copies = Vec::new();
        for stream in state.streams().iter().filter(|stream| stream.overrides.min_isr != Some(1)) {
            for (partition, agreed) in stream.numbered_partitions() {
                if agreed.replicas.len() > 1 && agreed.replicas.contains(&broker(number)) {
                    let path = partition_directory(stream, partition);
                    let copy = durable_files(volume, &path);
                    copies.push((path, copy));
                }
            }
        }
        copies
    }
}

fn put_back(volume: &FaultyVolume, path: &str, then: &dyn Storage) -> std::io::Result<()> {
    let now = volume.directory(path);
    for file in now.list()? {
        now.remove(&file.name)?;
    }
    for file in then.list()? {
        let mut content = vec![0; usize::try_from(file.bytes).expect("it is small")];
        let read = then.open(&file.name)?.read_at(&mut content, 0)?;
        let created = now.create(&file.name)?;
        created.append(0, &mut [IoSlice::new(&content[..read])])?;
        created.sync()?;
    }
    now.sync_directory()
}
