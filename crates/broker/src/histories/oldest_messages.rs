//! The times of the oldest messages that wait for groups and queues, as the leader of their partition finds them.
//!
//! A reader at the end of its partition costs nothing, and one that stands still is answered from memory. A question
//! starts searches only until its deadline. Those that have begun go on, so the next question gets further.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_partition::{ReadFailure, SubscribeError};
use liftbridge_types::{ArchiveId, PartitionId, Place, StreamId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use super::oldest_search::{OldestSearch, archive_trouble};
use crate::peers::calls::{OldestMessage, OldestTimes, ReadPosition};
use crate::queue_state::Unreadable;
use crate::reports::CommittedOffsets;
use crate::streams::LocalReplicas;

/// For how long a result is used. Compaction or a time to live may remove its message meanwhile.
const FRESH_FOR: Duration = Duration::from_secs(30);
/// The same for an archived message, whose download costs money.
const ARCHIVED_FRESH_FOR: Duration = Duration::from_hours(1);
/// The same for a failed search.
const FAILURE_FRESH_FOR: Duration = Duration::from_secs(1);
/// How often an object store is asked whether it still answers, while its messages wait for a reader.
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The most searches at once on the disk, and again in the archive.
const SEARCHES_MAX: usize = 4;
/// A generation of results ends at this size or age.
const GENERATION_RESULTS_MAX: usize = 50_000;
const GENERATION_TIME: Duration = Duration::from_mins(5);
/// The most bytes of troubles in one answer, which has to fit into a message between servers.
const TROUBLE_BYTES_MAX: usize = 256 * 1024;
const SILENT_STORE: &str = "the object store does not answer";

#[derive(Debug)]
pub(crate) struct OldestMessages {
    results: Mutex<Results>,
    store_checks: Mutex<BTreeMap<ArchiveId, StoreCheck>>,
    disk_turns: Arc<Semaphore>,
    /// Apart from those of the disk, so that a silent store hides no other ages.
    archive_turns: Arc<Semaphore>,
}

/// The results of searches, by their start. One that is not used for a whole generation is forgotten.
#[derive(Debug, Default)]
struct Results {
    current: BTreeMap<ReadPosition, SearchResult>,
    previous: BTreeMap<ReadPosition, SearchResult>,
    generation_end: Option<Instant>,
}

#[derive(Clone, Debug)]
struct SearchResult {
    times: OldestTimes,
    trouble: Option<String>,
    fresh_until: Instant,
    /// If set, the result holds only while the log has these ends.
    only_for: Option<CommittedOffsets>,
}

#[derive(Debug)]
struct StoreCheck {
    next_at: Instant,
    trouble: Option<String>,
}

/// A position with messages behind it.
#[derive(Clone, Debug)]
struct Wanted {
    asked: ReadPosition,
    search: OldestSearch,
    /// The manifest of its partition, if only the archive has its message.
    manifest: Option<Place>,
}

impl Wanted {
    fn of(replicas: &LocalReplicas, log: CommittedOffsets, asked: ReadPosition) -> Option<Self> {
        let stream = replicas.streams.get_by_id(asked.stream)?;
        let replica = Arc::clone(stream.partition(asked.partition)?.leading_replica()?);
        let search = OldestSearch { replica, log, start: asked.offset.max(log.start) };
        let manifest = search.archive_with(search.start).and_then(|pointer| pointer.manifest);
        Some(Self { asked, search, manifest })
    }

    fn start(&self) -> ReadPosition {
        ReadPosition { offset: self.search.start, ..self.asked }
    }
}

impl Results {
    fn get(&mut self, start: ReadPosition) -> Option<&SearchResult> {
        if let Some(result) = self.previous.remove(&start) {
            self.insert(start, result);
        }
        self.current.get(&start)
    }

    fn insert(&mut self, start: ReadPosition, result: SearchResult) {
        let now = Instant::now();
        if self.current.len() >= GENERATION_RESULTS_MAX || self.generation_end.is_none_or(|end| end <= now) {
            self.previous = std::mem::take(&mut self.current);
            self.generation_end = Some(now + GENERATION_TIME);
        }
        self.previous.remove(&start);
        self.current.insert(start, result);
    }
}

impl Default for OldestMessages {
    fn default() -> Self {
        Self {
            results: Mutex::default(),
            store_checks: Mutex::default(),
            disk_turns: Arc::new(Semaphore::new(SEARCHES_MAX)),
            archive_turns: Arc::new(Semaphore::new(SEARCHES_MAX)),
        }
    }
}

impl OldestMessages {
    /// What is known by `deadline` about each position that lies before the end of one of these logs.
    pub(crate) async fn find(
        self: &Arc<Self>,
        replicas: &Arc<LocalReplicas>,
        logs: &BTreeMap<(StreamId, PartitionId), CommittedOffsets>,
        positions: Vec<ReadPosition>,
        deadline: Instant,
    ) -> Vec<OldestMessage> {
        let mut all = Vec::new();
        for position in positions {
            if let Some(log) = logs.get(&position.key()).filter(|log| !log.is_end(position.offset)) {
                all.extend(Wanted::of(replicas, *log, position));
            }
        }
        // Unknown times come first, then the oldest results. So each position gets its turn.
        all.sort_by_cached_key(|wanted| self.result_for(wanted).map(|result| result.fresh_until));
        let (archived, on_disk): (Vec<_>, Vec<_>) = all.into_iter().partition(|wanted| wanted.manifest.is_some());
        let searches = async {
            tokio::join!(
                self.search_all(replicas, &on_disk, &self.disk_turns),
                self.search_all(replicas, &archived, &self.archive_turns),
                self.check_stores(replicas, &archived),
            )
        };
        let _ = timeout_at(deadline, searches).await;

        let mut answers = Vec::new();
        let mut trouble_bytes = 0;
        for wanted in on_disk.iter().chain(&archived) {
            let result = self.result_for(wanted);
            let times = result.as_ref().map_or(OldestTimes::Unknown, |result| result.times);
            let trouble = result.and_then(|result| result.trouble).or_else(|| self.store_trouble(wanted));
            trouble_bytes += trouble.as_ref().map_or(0, String::len);
            let trouble = trouble.filter(|_| trouble_bytes <= TROUBLE_BYTES_MAX);
            answers.push(OldestMessage { position: wanted.asked, times, trouble });
        }
        answers
    }

    /// The last result, even if it is no longer fresh, unless the log has grown beyond it.
    fn result_for(&self, wanted: &Wanted) -> Option<SearchResult> {
        let result = self.results.lock().get(wanted.start())?.clone();
        let is_outdated = result.only_for.is_some_and(|log| log.high_watermark < wanted.search.log.high_watermark);
        (!is_outdated).then_some(result)
    }

    async fn search_all(self: &Arc<Self>, replicas: &Arc<LocalReplicas>, all: &[Wanted], turns: &Arc<Semaphore>) {
        let mut searches = Vec::new();
        for wanted in all {
            if self.result_for(wanted).is_some_and(|result| Instant::now() < result.fresh_until) {
                continue;
            }
            let Ok(turn) = Arc::clone(turns).acquire_owned().await else { break };
            let search = Arc::clone(self).search(Arc::clone(replicas), wanted.clone());
            searches.push(tokio::spawn(async move {
                search.await;
                drop(turn);
            }));
        }
        join_all(searches).await;
    }

    async fn search(self: Arc<Self>, replicas: Arc<LocalReplicas>, wanted: Wanted) {
        let is_archived = wanted.manifest.is_some();
        let found = match timeout(READ_TIMEOUT, wanted.search.run(&replicas.archive, replicas.clock.now())).await {
            Ok(found) => found,
            Err(_) if is_archived => Err(ReadFailure::Archive(archive_trouble(&SILENT_STORE))),
            Err(_) => Err(ReadFailure::Storage("a read of its oldest messages takes too long".to_owned())),
        };
        let result = match found {
            Ok(found) => SearchResult {
                times: found.times,
                trouble: None,
                fresh_until: Instant::now() + if is_archived { ARCHIVED_FRESH_FOR } else { FRESH_FOR },
                only_for: found.depends_on_end.then_some(wanted.search.log),
            },
            Err(failure) => {
                let route = wanted.search.replica.route();
                // The next reader resumes such a partition.
                let is_idle = matches!(failure, ReadFailure::Closed(SubscribeError::Paused))
                    && replicas.has_paused_itself(route.stream.as_str(), route.partition);
                let earlier = self.result_for(&wanted);
                SearchResult {
                    times: earlier.as_ref().map_or(OldestTimes::Unknown, |earlier| earlier.times),
                    trouble: if is_idle { None } else { Unreadable::from(failure).trouble },
                    fresh_until: Instant::now() + FAILURE_FRESH_FOR,
                    only_for: earlier.and_then(|earlier| earlier.only_for),
                }
            }
        };
        self.results.lock().insert(wanted.start(), result);
    }

    /// Times in memory must not hide that their store has gone. One small read for each store finds that out.
    async fn check_stores(self: &Arc<Self>, replicas: &Arc<LocalReplicas>, archived: &[Wanted]) {
        let now = Instant::now();
        let mut checks = Vec::new();
        for wanted in archived {
            let Some(manifest) = wanted.manifest else { continue };
            let mut stores = self.store_checks.lock();
            let check = stores.entry(manifest.object.archive).or_insert(StoreCheck { next_at: now, trouble: None });
            if check.next_at <= now {
                check.next_at = now + STORE_CHECK_INTERVAL;
                checks.push(tokio::spawn(Arc::clone(self).check_store(Arc::clone(replicas), manifest)));
            }
        }
        join_all(checks).await;
    }

    async fn check_store(self: Arc<Self>, replicas: Arc<LocalReplicas>, manifest: Place) {
        let trouble = match timeout(READ_TIMEOUT, replicas.archive.archives().check_store(manifest)).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(archive_trouble(&error)),
            Err(_) => Some(archive_trouble(&SILENT_STORE)),
        };
        if let Some(check) = self.store_checks.lock().get_mut(&manifest.object.archive) {
            check.trouble = trouble;
        }
    }

    fn store_trouble(&self, wanted: &Wanted) -> Option<String> {
        self.store_checks.lock().get(&wanted.manifest?.object.archive)?.trouble.clone()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Offset;

    use super::*;

    #[test]
    fn results_are_bounded_and_those_in_use_stay() {
        let at = |offset| ReadPosition {
            stream: StreamId::new(1),
            partition: PartitionId::default(),
            offset: Offset::new(offset),
        };
        let result =
            SearchResult { times: OldestTimes::NoMessage, trouble: None, fresh_until: Instant::now(), only_for: None };
        let mut results = Results::default();
        for offset in 0..3 * GENERATION_RESULTS_MAX as u64 {
            results.insert(at(offset), result.clone());
            assert!(results.get(at(0)).is_some());
        }
        assert!(results.get(at(1)).is_none());
        assert!(results.current.len() + results.previous.len() <= 2 * GENERATION_RESULTS_MAX);
    }
}
