//! Starts and ends feeds and stewards as the metadata changes.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1::StoredSource;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Links;
use crate::controller::LinkController;
use crate::fetcher::{Assignment, Fetcher, FetcherMode};
use crate::local_status::{FetcherKey, FetcherStats};
use crate::rules::conflicts::ConflictPolicy;
use crate::stored::{Link, Stream};

/// A burst of changes is looked at once.
const RECONCILE_DEBOUNCE: Duration = Duration::from_millis(20);
/// A server can stop being the controller without a change of the metadata.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);

/// Tasks by key, each with what it was made from.
struct Tasks<K, V>(HashMap<K, (V, AbortOnDropHandle<()>)>);

impl<K: Eq + Hash, V: PartialEq> Tasks<K, V> {
    /// Keeps the tasks that are still wanted as they are, and starts the others.
    fn set<F: Future<Output = ()> + Send + 'static>(&mut self, wanted: Vec<(K, V, F)>) {
        let mut before = std::mem::take(&mut self.0);
        for (key, value, task) in wanted {
            let kept = before.remove(&key).filter(|(known, _)| *known == value);
            self.0.insert(key, kept.unwrap_or_else(|| (value, AbortOnDropHandle::new(tokio::spawn(task)))));
        }
    }
}

impl Links {
    /// Copies until it is dropped, or the broker stops.
    pub async fn run(self: Arc<Self>) {
        let (mut fetchers, mut controllers, mut seen) = (Tasks(HashMap::new()), Tasks(HashMap::new()), None);
        loop {
            let (version, is_controller) = (self.local().version(), self.local().is_controller());
            if seen.replace((version, is_controller)) != Some((version, is_controller)) {
                let links = Vec::from_iter(self.links().into_iter().map(Arc::new));
                self.remotes.lock().retain(|name, _| links.iter().any(|link| link.name == *name));
                fetchers.set(self.fetchers(&links));
                let tended = if is_controller { &links[..] } else { &[] };
                self.local_status.lock().entries.retain(|name, _| tended.iter().any(|link| link.name == *name));
                let controller =
                    |link: &Arc<Link>| (link.name.clone(), link.version, LinkController::new(&self, link).run());
                controllers.set(tended.iter().map(controller).collect());
            }
            if is_controller {
                self.finish_takeovers().await;
            }
            if timeout(RECONCILE_INTERVAL, self.local().version_after(version)).await == Ok(None) {
                return;
            }
            sleep(RECONCILE_DEBOUNCE).await;
        }
    }

    fn fetchers(
        self: &Arc<Self>,
        links: &[Arc<Link>],
    ) -> Vec<(FetcherKey, Assignment, impl Future<Output = ()> + use<>)> {
        let (streams, now) = (self.linked_streams(), self.local().now());
        let (mut wanted, mut local_status) = (Vec::new(), self.local_status.lock());
        let mut gauges = std::mem::take(&mut local_status.fetchers);
        for stream in streams.into_iter().map(Arc::new) {
            for assignment in self.assignments(&stream, links) {
                let Assignment { source, source_partition, .. } = &assignment;
                let key = FetcherKey {
                    stream: stream.agreed.id,
                    identity: source.identity,
                    source_partition: *source_partition,
                };
                let stats = gauges.remove(&key).unwrap_or_else(|| Arc::new(Mutex::new(FetcherStats::new(now))));
                local_status.fetchers.insert(key, Arc::clone(&stats));
                let fetcher = Fetcher {
                    links: Arc::clone(self),
                    stream: Arc::clone(&stream),
                    assignment: assignment.clone(),
                    stats,
                };
                // Most of these are never started, so the large future is made only by the task.
                wanted.push((key, assignment, async move { Box::pin(fetcher.run()).await }));
            }
        }
        wanted
    }

    /// The feeds of a stream whose partitions are led here.
    fn assignments(&self, stream: &Stream, links: &[Arc<Link>]) -> Vec<Assignment> {
        let (generation, mut all) = (stream.stored.generation, Vec::new());
        let mut add = |source: &StoredSource, mode, targets: &mut dyn Iterator<Item = u32>| {
            let link = links.iter().find(|link| link.stored.cluster_id == source.cluster_id);
            let source = Arc::new(StoredSource { targets: Vec::new(), ..source.clone() });
            all.extend(targets.zip(0..).filter_map(|(target, source_partition)| {
                let partition = PartitionId::new(target)?;
                let agreed =
                    stream.agreed.partition(partition).filter(|it| it.leader.as_ref() == Some(self.broker.id()))?;
                let (link, source) = (link.cloned(), Arc::clone(&source));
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
