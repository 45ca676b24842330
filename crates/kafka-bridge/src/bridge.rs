//! Runs a bridge: finds the topics, starts the copying of each partition, and copies configs and the offsets of groups.

mod finish;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::metadata::MetadataResponseTopic;
use liftbridge_types::BRIDGE_GROUP_PREFIX;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::client::Cluster;
use crate::copying::{Copying, Log, Route, Shared};
use crate::group_offsets::{Offset, copy_group, list_groups};
use crate::lease::{Lease, checkpoints, group_name};
use crate::options::{BridgeOptions, Event, Until, matches};
use crate::topics;
use crate::trouble::{Postponed, Trouble};

/// The most partitions of one process. Each has a fetch in memory, and up to three connections.
const PARTITIONS_MAX: usize = 1000;

/// A topic that is being copied.
#[derive(Clone)]
struct Topic {
    route: Arc<Route>,
    partitions: Vec<Arc<Copying>>,
}

impl Topic {
    /// The offset of the source before which a partition is copied.
    fn reached(&self, partition: i32) -> Option<i64> {
        self.partitions.get(usize::try_from(partition).ok()?)?.progress.lock().next
    }
}

struct Bridge {
    shared: Arc<Shared>,
    /// By their names in the source.
    topics: Mutex<BTreeMap<String, Topic>>,
    tasks: Mutex<JoinSet<Result<(), Trouble>>>,
}

/// Copies until `options` say that it is done. Returns the number of records that it has copied.
///
/// # Errors
/// When a cluster cannot be reached at the start, or something cannot be copied. Another run goes on from there.
pub async fn run(
    (source, target): (Cluster, Cluster),
    options: BridgeOptions,
    tell: impl Fn(Event) + Send + Sync + 'static,
) -> Result<u64, Trouble> {
    source.metadata(Some(&[])).await.map_err(|trouble| trouble.about("the source"))?;
    target.metadata(Some(&[])).await.map_err(|trouble| trouble.about("the target"))?;
    let shared = Arc::new(Shared { source, target, options, tell: Box::new(tell) });
    let bridge = Bridge { shared: Arc::clone(&shared), topics: Mutex::default(), tasks: Mutex::default() };
    shared.persist(|| bridge.follow_topics(true), || None).await?;
    tokio::select! {
        copied = bridge.until_copied() => copied?,
        Err(trouble) = bridge.repeat(|| bridge.follow_topics(false)) => return Err(trouble),
        Err(trouble) = bridge.repeat(|| bridge.copy_groups()) => return Err(trouble),
    }
    for group in shared.persist(|| bridge.copy_groups(), || None).await? {
        shared.warn(format!("the group `{group}` has members in the target, so its offsets there were not changed"));
    }
    let topics = bridge.topics.lock().clone();
    if shared.options.until == Until::Finished {
        finish::finish(&shared, &topics).await?;
    }
    Ok(topics.values().flat_map(|topic| &topic.partitions).map(|it| it.progress.lock().copied_count).sum())
}

impl Bridge {
    /// Waits until all partitions have reached their goals, or one cannot be copied.
    async fn until_copied(&self) -> Result<(), Trouble> {
        loop {
            match std::future::poll_fn(|context| self.tasks.lock().poll_join_next(context)).await {
                Some(ended) => ended.map_err(Trouble::lasting)??,
                // Topics that match may be created later.
                None if self.shared.options.until == Until::Stopped => {
                    tokio::time::sleep(self.shared.options.interval).await
                }
                None => return Ok(()),
            }
        }
    }

    /// Runs a step after each interval, if the bridge does not end by itself.
    async fn repeat<T, F: Future<Output = Result<T, Trouble>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<Infallible, Trouble> {
        if self.shared.options.until != Until::Stopped {
            return std::future::pending().await;
        }
        loop {
            tokio::time::sleep(self.shared.options.interval).await;
            self.shared.persist(&step, || None).await?;
        }
    }

    /// Begins to copy the topics and partitions that are new, and brings the configs of mirrors up to date.
    async fn follow_topics(&self, is_first: bool) -> Result<(), Trouble> {
        let Shared { source, options, .. } = &*self.shared;
        let all = source.metadata(None).await?;
        let is_there = |name: &str| all.topics.iter().any(|topic| topic.name.as_deref() == Some(name));
        if let Some(missing) = options.topics.iter().find(|name| is_first && !name.ends_with('*') && !is_there(name)) {
            return Err(Trouble::lasting(format!("the source has no topic `{missing}` that this client may see")));
        }
        let named = all.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, topic)));
        let wanted = Vec::from_iter(named.filter(|(name, _)| matches(&options.topics, name)));
        if wanted.iter().map(|(_, topic)| topic.partitions.len()).sum::<usize>() > PARTITIONS_MAX {
            return Err(Trouble::lasting(format!(
                "one bridge copies {PARTITIONS_MAX} partitions: run several, with different --topics"
            )));
        }
        let mut postponed = Postponed::default();
        for (name, topic) in wanted {
            // A bridge that goes on finds such a topic later. One that ends must not leave it out.
            if topic.error_code == ErrorCode::NONE {
                postponed.take(self.follow_topic(name, topic, all.cluster_id.as_deref().unwrap_or_default()).await)?;
            } else if options.until != Until::Stopped {
                postponed.take(Trouble::check(&format!("find the topic `{name}`"), topic.error_code, None))?;
            }
        }
        postponed.check()
    }

    async fn follow_topic(
        &self,
        name: &str,
        of_source: &MetadataResponseTopic,
        source_cluster: &str,
    ) -> Result<(), Trouble> {
        let Shared { source, target, tell, .. } = &*self.shared;
        let known = self.topics.lock().get(name).cloned();
        let mut topic = match known {
            Some(known) => known,
            None => match self.open_route(name, of_source, source_cluster).await? {
                Some(route) => Topic { route: Arc::new(route), partitions: Vec::new() },
                None => return Ok(()),
            },
        };
        let (route, count) = (Arc::clone(&topic.route), of_source.partitions.len());
        route.check_source(of_source.topic_id)?;
        if route.is_mirror {
            topics::follow_configs(target, &route.target, &topics::configs(source, name).await?).await?;
        }
        if topic.partitions.len() < count {
            topics::grow(target, &route.target, count).await?;
            for partition in (0..).take(count).skip(topic.partitions.len()) {
                let (shared, route, (progress, goal)) =
                    (Arc::clone(&self.shared), Arc::clone(&route), Default::default());
                let copying = Arc::new(Copying { shared, route, partition, progress, goal });
                self.tasks.lock().spawn(Arc::clone(&copying).run());
                topic.partitions.push(copying);
            }
            tell(Event::Copying {
                source: name.to_owned(),
                target: route.target.clone(),
                partitions: count,
                is_mirror: route.is_mirror,
            });
            self.topics.lock().insert(name.to_owned(), topic);
        }
        Ok(())
    }

    /// Creates the topic in the target, or checks that the bridge may write to it. `None` if it was a mirror, and an
    /// earlier run has already finished it.
    async fn open_route(
        &self,
        name: &str,
        of_source: &MetadataResponseTopic,
        source_cluster: &str,
    ) -> Result<Option<Route>, Trouble> {
        let Shared { source, target, options, .. } = &*self.shared;
        let copy = format!("{}{name}", options.prefix);
        let found = target.metadata(Some(&[&copy])).await?;
        let target_cluster = found.cluster_id.unwrap_or_default();
        if target_cluster == source_cluster && matches(&options.topics, &copy) {
            return Err(Trouble::lasting(format!(
                "the source and the target are one cluster, and `{copy}` would be copied again"
            )));
        }
        if Trouble::only(found.topics)?.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
            let configs = topics::configs(source, name).await?;
            topics::create(target, (&copy, of_source.partitions.len()), &configs, !options.appends).await?;
            if let Some(warning) = topics::follow_key_hash(target, &copy, &configs).await? {
                self.shared.warn(warning);
            }
        }
        let (of_target, configs) = (target.topic(&copy).await?, topics::configs(target, &copy).await?);
        let is_mirror = topics::is_mirror(&configs);
        let group = group_name(&copy, (!is_mirror).then_some(source_cluster));
        let stored = checkpoints(target, &group, &copy).await?;
        if stored.iter().all(|(_, checkpoint)| checkpoint.is_finished) {
            self.check_no_loop(name, &of_target, &target_cluster).await?;
        }
        if stored.is_empty() && !is_mirror && !(options.appends && options.skips_existing) {
            let as_mirror = checkpoints(target, &group_name(&copy, None), &copy).await?;
            if as_mirror.iter().any(|(_, checkpoint)| checkpoint.topic_id == of_source.topic_id) {
                let text =
                    format!("`{copy}` is no mirror any more: to add later records, use --append --skip-existing");
                if options.until != Until::Finished {
                    return Err(Trouble::lasting(text));
                }
                return finish::check_finished(&self.shared, name, &copy, &as_mirror).await.map(|()| None);
            }
            if !options.appends {
                self.check_empty(&copy, &of_target).await?;
            }
        }
        if !is_mirror && topics::stamps_records(&configs) {
            self.shared
                .warn(format!("`{copy}` has `message.timestamp.type=LogAppendTime`, so copied records get new times"));
        }
        let batch_bytes_max =
            configs.get("max.message.bytes").and_then(|bytes| bytes.parse().ok()).unwrap_or(usize::MAX);
        let lease = Lease::new(group, copy.clone());
        Ok(Some(Route {
            source: name.to_owned(),
            topic_id: of_source.topic_id,
            target: copy,
            is_mirror,
            was_finished: stored.iter().any(|(_, checkpoint)| checkpoint.is_finished),
            batch_bytes_max,
            lease,
        }))
    }

    /// Two bridges between the same two topics would copy each record for ever.
    async fn check_no_loop(
        &self,
        name: &str,
        of_target: &MetadataResponseTopic,
        target_cluster: &str,
    ) -> Result<(), Trouble> {
        let (source, mut postponed) = (&self.shared.source, Postponed::default());
        let groups = list_groups(source, &mut postponed).await?;
        postponed.check()?;
        for group in [None, Some(target_cluster)]
            .map(|cluster| group_name(name, cluster))
            .iter()
            .filter(|it| groups.contains(*it))
        {
            if checkpoints(source, group, name)
                .await?
                .iter()
                .any(|(_, checkpoint)| checkpoint.topic_id == of_target.topic_id && !checkpoint.is_finished)
            {
                return Err(Trouble::lasting(format!(
                    "another bridge copies the target back into `{name}`: end that one with --finish, or choose a --prefix"
                )));
            }
        }
        Ok(())
    }

    async fn check_empty(&self, copy: &str, of_target: &MetadataResponseTopic) -> Result<(), Trouble> {
        for partition in &of_target.partitions {
            if Log::find(&self.shared.target, copy, partition.partition_index).await?.end().await? > 0 {
                return Err(Trouble::lasting(format!(
                    "`{copy}` has records in the target that this bridge does not know: use --append to add to them, or choose a --prefix"
                )));
            }
        }
        Ok(())
    }

    /// Returns the groups that are in use in the target, and were left alone.
    async fn copy_groups(&self) -> Result<Vec<String>, Trouble> {
        let Shared { source, target, options, .. } = &*self.shared;
        let (topics, mut in_use) = (self.topics.lock().clone(), Vec::new());
        let translate = |offset: Offset| {
            let Topic { route, partitions } = topics.get(&offset.topic)?;
            let copying = partitions.get(usize::try_from(offset.partition).ok()?)?;
            let translated = copying.progress.lock().translate(offset.offset, route.is_mirror)?;
            Some(Offset { topic: route.target.clone(), offset: translated, ..offset })
        };
        if options.groups.is_empty() {
            return Ok(in_use);
        }
        let mut postponed = Postponed::default();
        for group in list_groups(source, &mut postponed).await? {
            if matches(&options.groups, &group)
                && !group.starts_with(BRIDGE_GROUP_PREFIX)
                && postponed.take(copy_group((source, target), &group, translate).await)? == Some(false)
            {
                in_use.push(group);
            }
        }
        postponed.check().map(|()| in_use)
    }
}
