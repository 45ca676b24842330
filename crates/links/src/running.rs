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
use crate::board::{FeedKey, Gauge};
use crate::feed::{Assignment, Feed, Job};
use crate::rules::conflicts::Conflicts;
use crate::steward::Steward;
use crate::stored::{Link, Stream};

/// A burst of changes is looked at once.
const LOOK_PAUSE: Duration = Duration::from_millis(20);
/// A server can stop being the controller without a change of the metadata.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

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
        let (mut feeds, mut stewards, mut seen) = (Tasks(HashMap::new()), Tasks(HashMap::new()), None);
        loop {
            let (version, is_controller) = (self.here().version(), self.here().is_controller());
            if seen.replace((version, is_controller)) != Some((version, is_controller)) {
                let links = Vec::from_iter(self.links().into_iter().map(Arc::new));
                self.remotes.lock().retain(|name, _| links.iter().any(|link| link.name == *name));
                feeds.set(self.feeds(&links));
                let tended = if is_controller { &links[..] } else { &[] };
                self.board.lock().findings.retain(|name, _| tended.iter().any(|link| link.name == *name));
                let steward = |link: &Arc<Link>| (link.name.clone(), link.version, Steward::new(&self, link).run());
                stewards.set(tended.iter().map(steward).collect());
            }
            if is_controller {
                self.finish_takeovers().await;
            }
            if timeout(LOOK_INTERVAL, self.here().version_after(version)).await == Ok(None) {
                return;
            }
            sleep(LOOK_PAUSE).await;
        }
    }

    fn feeds(self: &Arc<Self>, links: &[Arc<Link>]) -> Vec<(FeedKey, Assignment, impl Future<Output = ()> + use<>)> {
        let (streams, now) = (self.linked_streams(), self.here().now());
        let (mut wanted, mut board) = (Vec::new(), self.board.lock());
        let mut gauges = std::mem::take(&mut board.feeds);
        for stream in streams.into_iter().map(Arc::new) {
            for assigned in self.assignments(&stream, links) {
                let Assignment { source, source_partition, .. } = &assigned;
                let key = FeedKey {
                    stream: stream.agreed.id,
                    identity: source.identity,
                    source_partition: *source_partition,
                };
                let gauge = gauges.remove(&key).unwrap_or_else(|| Arc::new(Mutex::new(Gauge::new(now))));
                board.feeds.insert(key, Arc::clone(&gauge));
                let feed =
                    Feed { links: Arc::clone(self), stream: Arc::clone(&stream), assigned: assigned.clone(), gauge };
                // Most of these are never started, so the large future is made only by the task.
                wanted.push((key, assigned, async move { Box::pin(feed.run()).await }));
            }
        }
        wanted
    }

    /// The feeds of a stream whose partitions are led here.
    fn assignments(&self, stream: &Stream, links: &[Arc<Link>]) -> Vec<Assignment> {
        let (generation, mut all) = (stream.stored.generation, Vec::new());
        let mut add = |source: &StoredSource, job, targets: &mut dyn Iterator<Item = u32>| {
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
                    job,
                    source_changes: stream.stored.source_changes,
                })
            }));
        };
        if let Some(source) = &stream.stored.mirrored {
            let job = match stream.stored.handover {
                Some(Handover::TakesOver(skipped)) => Job::Takeover { generation, skipped },
                Some(Handover::SwitchesUntil(_)) => Job::Switch { generation },
                Some(Handover::GivesUp(_)) | None => Job::Mirror,
            };
            add(source, job, &mut stream.agreed.numbered_partitions().map(|(id, _)| id.get()));
        }
        let conflicts = Conflicts::named(&stream.stored.conflicts).unwrap_or(Conflicts::Latest);
        for source in &stream.stored.merged {
            add(source, Job::Merge(conflicts), &mut source.targets.iter().copied());
        }
        all
    }
}
