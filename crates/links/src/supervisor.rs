//! Starts and ends fetchers and link controllers as the metadata changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_proto::v1::StoredSource;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Links;
use crate::controller::{LinkController, TakeoverWork};
use crate::fetcher::{Assignment, Fetcher, FetcherMode};
use crate::local_status::{FetcherKey, FetcherStats};
use crate::rules::conflicts::ConflictPolicy;
use crate::stored::{Link, Stream};

/// A burst of changes is looked at once.
const RECONCILE_DEBOUNCE: Duration = Duration::from_millis(20);
const PAUSE_FOR_EACH_STREAM: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A server can stop being the controller without a change of the metadata.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);

/// A running task, and what it was made from. Dropping it ends the task.
struct Task<V> {
    made_from: V,
    _handle: AbortOnDropHandle<()>,
}

impl<V: PartialEq> Task<V> {
    /// Keeps the running task if it was made from the same value, and starts a new one otherwise.
    fn keep_or_start<F>(running: Option<Self>, made_from: V, start: impl FnOnce(&V) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(task) = running.filter(|task| task.made_from == made_from) {
            return task;
        }
        let handle = AbortOnDropHandle::new(tokio::spawn(Box::pin(start(&made_from))));
        Self { made_from, _handle: handle }
    }
}

type Fetchers = HashMap<FetcherKey, Task<Assignment>>;
/// By the name of the link.
type Controllers = BTreeMap<String, Task<Arc<Link>>>;

impl Links {
    /// Copies until it is dropped, or the broker stops.
    #[boxed]
    pub async fn run(self: Arc<Self>) {
        let _checks = AbortOnDropHandle::new(tokio::spawn(Box::pin(Arc::clone(&self).watch_readiness())));
        let mut fetchers = Fetchers::new();
        let mut controllers = Controllers::new();
        let mut seen = None;
        let mut takeovers = TakeoverWork::Pending;
        loop {
            let version = self.local().version();
            let is_controller = self.local().is_controller();
            if seen != Some((version, is_controller)) {
                seen = Some((version, is_controller));
                let links = Vec::from_iter(self.links().into_iter().map(Arc::new));
                self.remotes.lock().retain(|name, _| links.iter().any(|link| link.name == *name));
                fetchers = self.reconcile_fetchers(fetchers, &links);
                let controlled = if is_controller { &links[..] } else { &[] };
                controllers = self.reconcile_controllers(controllers, controlled);
                takeovers = TakeoverWork::Pending;
            }
            if is_controller && takeovers == TakeoverWork::Pending {
                takeovers = self.finish_takeovers().await;
            }

            if timeout(RECONCILE_INTERVAL, self.local().version_after(version)).await == Ok(None) {
                return;
            }
            sleep(self.pause_between_passes().max(RECONCILE_DEBOUNCE)).await;
        }
    }

    /// Each pass looks at all linked streams. In a failover of many, passes without a pause would take the processor
    /// from the very changes that they wait for.
    pub(crate) fn pause_between_passes(&self) -> Duration {
        let count = self.local().state(|state| state.links().streams.len());
        PAUSE_FOR_EACH_STREAM.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX)).min(PAUSE_MAX)
    }

    /// Returns one link controller for each of `links`. The other running ones end, and their status is forgotten.
    fn reconcile_controllers(self: &Arc<Self>, mut running: Controllers, links: &[Arc<Link>]) -> Controllers {
        self.local_status.lock().entries.retain(|name, _| links.iter().any(|link| link.name == *name));
        let mut wanted = Controllers::new();
        for link in links {
            let start = |_: &Arc<Link>| LinkController::new(self, link).run();
            wanted.insert(link.name.clone(), Task::keep_or_start(running.remove(&link.name), Arc::clone(link), start));
        }
        wanted
    }

    /// Returns the fetchers that the metadata asks of this server. A running one stays only if its assignment is the
    /// same.
    fn reconcile_fetchers(self: &Arc<Self>, mut running: Fetchers, links: &[Arc<Link>]) -> Fetchers {
        let streams = self.linked_streams();
        let now = self.local().now();
        let mut wanted = Fetchers::new();
        let mut local_status = self.local_status.lock();
        // The statistics outlast a restart of their fetcher. A takeover reads the source's last known end from them.
        let mut known_stats = std::mem::take(&mut local_status.fetchers);
        for stream in streams.into_iter().map(Arc::new) {
            for assignment in self.assignments(&stream, links) {
                let key = FetcherKey {
                    stream: stream.agreed.id,
                    identity: assignment.source.identity,
                    source_partition: assignment.source_partition,
                };
                let stats = known_stats.remove(&key).unwrap_or_else(|| Arc::new(Mutex::new(FetcherStats::new(now))));
                local_status.fetchers.insert(key, Arc::clone(&stats));

                let start = |assignment: &Assignment| {
                    let assignment = assignment.clone();
                    Fetcher { links: Arc::clone(self), stream: Arc::clone(&stream), assignment, stats }.run()
                };
                wanted.insert(key, Task::keep_or_start(running.remove(&key), assignment, start));
            }
        }
        wanted
    }

    /// The fetchers of a stream whose partitions are led here.
    fn assignments(&self, stream: &Stream, links: &[Arc<Link>]) -> Vec<Assignment> {
        let generation = stream.stored.generation;
        let mut all = Vec::new();
        let mut add = |source: &StoredSource, mode, targets: &mut dyn Iterator<Item = u32>| {
            let link = links.iter().find(|link| link.stored.cluster_id == source.cluster_id);

            // Without the targets, a new partition of the source does not restart the fetchers of the others.
            let source = Arc::new(StoredSource { targets: Vec::new(), ..source.clone() });
            all.extend(targets.zip(0..).filter_map(|(target, source_partition)| {
                let partition = PartitionId::new(target)?;
                let agreed =
                    stream.agreed.partition(partition).filter(|it| it.leader.as_ref() == Some(self.broker.id()))?;
                let link = link.cloned();
                let source = Arc::clone(&source);
                Some(Assignment {
                    partition,
                    epoch: agreed.leader_epoch,
                    link,
                    source,
                    source_partition,
                    mode,
                    source_changes: stream.stored.source_changes,
                })
            }));
        };

        if let Some(source) = &stream.stored.mirrored {
            let mode = match stream.stored.handover {
                Some(Handover::TakesOver(skipped)) => FetcherMode::Takeover { generation, skipped },
                Some(Handover::SwitchesUntil(_)) => FetcherMode::Switch { generation },
                Some(Handover::GivesUp(_)) | None => FetcherMode::Mirror,
            };
            add(source, mode, &mut stream.agreed.numbered_partitions().map(|(id, _)| id.get()));
        }
        let conflicts = ConflictPolicy::from_name(&stream.stored.conflicts).unwrap_or(ConflictPolicy::Latest);
        for source in &stream.stored.merged {
            add(source, FetcherMode::Merge(conflicts), &mut source.targets.iter().copied());
        }
        all
    }
}
