//! The queues of the cluster: names with settings and streams. What they have done is in the stream `__queues`.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use liftbridge_auth::{Identity, Owner, Share};
use liftbridge_types::{
    GroupId, InvalidQueueSetting, Offset, PartitionId, QueueSettings, StreamId, StreamName, Timestamp,
};

use crate::command::QUEUES_MAX;

/// So many first offsets take about as much memory as a queue without any.
const STARTS_PER_PERMIT: usize = 1000;

/// The same for the groups of its owner.
const GROUPS_PER_PERMIT: usize = 32;

/// The same for the configuration of a JetStream consumer.
const BYTES_PER_PERMIT: usize = 2048;

/// The text with [`Queue::created_at`]. Backups and links copy the texts, and earlier releases keep one with a dot.
const CREATED_AT: &str = "liftbridge.created.at";

/// The user with whose rights and quotas the servers copy the failed messages of a queue, or read the stream of a
/// table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueOwner {
    /// A client, as it has logged in.
    Client(Identity),
    /// A name without its source: that of a link, or of a user who has made the queue below feature level 16.
    Name(Arc<str>),
}

impl QueueOwner {
    /// The owner of the queues that a link copies.
    pub fn of_link(link: &str) -> Self {
        Self::Name(format!("{}{link}", Identity::LINK_PREFIX).into())
    }

    /// Its name in rules and quotas.
    pub fn name(&self) -> &str {
        match self {
            Self::Client(Identity { name, .. }) | Self::Name(name) => name,
        }
    }
}

/// One queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The index of its creation. So a new queue of the same name inherits nothing. 0 before it is applied.
    pub id: u64,
    /// The index of its last change.
    pub version: u64,
    /// Its name. It shares its rules with a consumer group of that name.
    pub name: GroupId,
    /// Whose share of the queues and of their memory it uses.
    pub creator: Option<Owner>,
    /// See [`Self::owner`].
    pub assigned_owner: Option<QueueOwner>,
    /// Its streams by name. They need not exist.
    pub streams: BTreeMap<StreamName, QueuedStream>,
    /// Whether Kafka's clients have used it as a share group. Then no other kind of Kafka's groups gets its name.
    pub is_share_group: bool,
    has_kafka_defaults: bool,
    texts: BTreeMap<String, String>,
    /// Follows from the two fields before.
    settings: QueueSettings,
}

/// A stream of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedStream {
    /// The index at which the stream was added. So it begins anew if it is taken out and added again. 0 before it is
    /// applied.
    pub generation: u64,
    /// The stream that had the name then.
    pub stream_id: StreamId,
    /// The first offset for the queue in each partition of that stream. Zeros at the end are left out.
    pub starts: Vec<Offset>,
}

impl QueuedStream {
    /// Added partitions, and a stream that was made again, begin at their first message.
    pub fn start_in(&self, stream: StreamId, partition: PartitionId) -> Offset {
        self.starts.get(partition.get() as usize).filter(|_| stream == self.stream_id).copied().unwrap_or_default()
    }
}

impl Queue {
    /// A queue without streams, with our defaults or with those of Kafka's share groups.
    pub fn new(name: GroupId, creator: Option<Owner>, has_kafka_defaults: bool) -> Self {
        let (streams, texts) = Default::default();
        let settings = defaults(has_kafka_defaults);
        Self {
            id: 0,
            version: 0,
            name,
            creator,
            assigned_owner: None,
            streams,
            is_share_group: false,
            has_kafka_defaults,
            texts,
            settings,
        }
    }

    /// The assigned owner, or else the user who has created it. The copies of a queue without an owner need no right.
    pub fn owner(&self) -> Option<QueueOwner> {
        let creator = || Some(QueueOwner::Name(self.creator.as_ref()?.user_name()?.into()));
        self.assigned_owner.clone().or_else(creator)
    }

    /// Replaces all that was set. A name with a dot is a group config of Kafka that only Kafka's listener reads.
    ///
    /// # Errors
    /// When a setting is not valid. Then nothing has changed.
    pub fn set_texts(&mut self, texts: BTreeMap<String, String>) -> Result<(), InvalidQueueSetting> {
        let mut settings = defaults(self.has_kafka_defaults);
        texts.iter().filter(|(name, _)| !name.contains('.')).try_for_each(|(name, text)| settings.set(name, text))?;
        (self.texts, self.settings) = (texts, settings);
        Ok(())
    }

    /// When a client has created it. This tells its dead letters from those of other queues of its name, also after a
    /// restore or a failover, which change its id. `None` if an earlier release has created it.
    pub fn created_at(&self) -> Option<Timestamp> {
        self.texts.get(CREATED_AT)?.parse().ok().map(Timestamp::from_nanos)
    }

    /// See [`Self::created_at`].
    pub fn set_created_at(&mut self, time: Option<Timestamp>) {
        match time {
            Some(time) => self.texts.insert(CREATED_AT.to_owned(), time.as_nanos().to_string()),
            None => self.texts.remove(CREATED_AT),
        };
    }

    /// The texts that clients have set, by name.
    pub fn texts_of_clients(&self) -> impl Iterator<Item = (&String, &String)> {
        self.texts.iter().filter(|(name, _)| *name != CREATED_AT)
    }

    /// What was set, by name, and the time of its creation.
    pub fn texts(&self) -> &BTreeMap<String, String> {
        &self.texts
    }

    /// The settings that apply.
    pub fn settings(&self) -> &QueueSettings {
        &self.settings
    }

    /// Whether JetStream's API has created it. Such a queue has one stream, and is deleted with it.
    pub fn is_jetstream_consumer(&self) -> bool {
        self.settings.api == liftbridge_types::QueueApi::JetStream
    }

    /// Whether some subject matches both its filters and these. Without any filter, all subjects match.
    pub fn shares_subjects_with(&self, filters: &[liftbridge_types::Subject]) -> bool {
        let own = &self.settings.subjects;
        own.is_empty() || filters.is_empty() || own.iter().any(|own| filters.iter().any(|other| own.overlaps(other)))
    }

    /// Whether a Kafka client has made it.
    pub fn has_kafka_defaults(&self) -> bool {
        self.has_kafka_defaults
    }

    /// How many of the cluster's [`QUEUES_MAX`] places it takes.
    pub(crate) fn permits(&self) -> u64 {
        let start_count: usize = self.streams.values().map(|stream| stream.starts.len()).sum();
        let group_count =
            if let Some(QueueOwner::Client(client)) = &self.assigned_owner { client.groups.len() } else { 0 };
        let config_bytes = if self.is_jetstream_consumer() { self.texts.values().map(String::len).sum() } else { 0 };
        (1 + start_count / STARTS_PER_PERMIT + group_count / GROUPS_PER_PERMIT + config_bytes / BYTES_PER_PERMIT) as u64
    }
}

fn defaults(are_of_kafka: bool) -> QueueSettings {
    if are_of_kafka { QueueSettings::of_share_group() } else { QueueSettings::default() }
}

/// All queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Queues {
    by_name: BTreeMap<GroupId, Arc<Queue>>,
    /// Follows from `by_name`.
    by_id: BTreeMap<u64, Arc<Queue>>,
    /// Follows from `by_name`: the places of each owner.
    permits: BTreeMap<Option<Owner>, u64>,
}

impl Queues {
    /// The queue with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Queue>> {
        self.by_name.get(name)
    }

    /// The queue with this id.
    pub fn with_id(&self, id: u64) -> Option<&Arc<Queue>> {
        self.by_id.get(&id)
    }

    /// All of them, by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Queue>> {
        self.by_name.values()
    }

    /// Those whose names begin with this text, by name.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Queue>> {
        let later = self.by_name.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        later.take_while(move |(name, _)| name.as_str().starts_with(prefix)).map(|(_, queue)| queue)
    }

    /// The owner that takes the most places.
    pub fn largest_owner(&self) -> Option<&Owner> {
        self.permits.iter().filter(|(owner, _)| owner.is_some()).max_by_key(|(_, permits)| **permits)?.0.as_ref()
    }

    /// An owner's part of the places.
    pub fn share(&self, owner: Option<&Owner>) -> Share {
        let held = owner.and_then(|owner| self.permits.get(&Some(owner.clone()))).copied().unwrap_or(0);
        Share { size: QUEUES_MAX.into(), used: self.permits.values().sum(), held }
    }

    pub(crate) fn insert(&mut self, queue: Queue) {
        self.remove(queue.id);
        *self.permits.entry(queue.creator.clone()).or_default() += queue.permits();
        let queue = Arc::new(queue);
        self.by_id.insert(queue.id, Arc::clone(&queue));
        self.by_name.insert(queue.name.clone(), queue);
    }

    pub(crate) fn remove(&mut self, id: u64) {
        let Some(removed) = self.by_id.remove(&id) else { return };
        self.by_name.remove(&removed.name);
        match self.permits.get_mut(&removed.creator) {
            Some(permits) if *permits > removed.permits() => *permits -= removed.permits(),
            _ => drop(self.permits.remove(&removed.creator)),
        }
    }
}
