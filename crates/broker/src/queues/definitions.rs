//! Creates, changes and deletes queues. A request becomes a plan first, because the rights that it needs depend on the
//! queue as it is.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_coordinator::SharedTable;
use liftbridge_metadata_raft::{Command, DELAYS_LEVEL, Queue, QueuedStream, Rejection};
use liftbridge_queues::{QueueError, failed_stream, retry_stream};
use liftbridge_types::internal_streams::has_reserved_prefix;
use liftbridge_types::{
    GroupId, Offset, QueueOrder, QueueSettings, QueueStart, SettingOverrides, StreamName, Subject, SyncPolicy,
    TopicConfigs,
};

use super::replaying::{LetterEnds, Redelivered};
use super::targets::{own_dead_letter_stream, targets_of};
use crate::broker::QueueCalls;
use crate::errors::{CreateStreamError, NotAgreed};
use crate::queue_state::topic_filter::{MQTT_ENDED, is_shared_subscription};
use crate::requests::CreateStream;
use crate::streams::QUEUES;

pub(super) const QUEUE_NAMES: SharedTable = SharedTable {
    label: "queues",
    name: "the table of queues",
    unit: "queues",
    remedy: "delete queues that are not used with `queues delete`",
};

/// Servers below [`DELAYS_LEVEL`] refuse these names, so they are stored only with another value than the default.
const NEWER_SETTINGS: [&str; 2] = ["order", "paused"];
/// The most streams of a queue.
const STREAMS_MAX: usize = 100;
/// How long the streams that a queue makes keep their messages, and for how long they recognise a repeated copy.
const RETENTION: Duration = Duration::from_hours(30 * 24);
const DUPLICATE_WINDOW: Duration = Duration::from_hours(1);

/// Create or change a queue.
#[derive(Clone, Debug)]
pub struct PutQueue {
    /// Its name.
    pub name: String,
    /// Whether it may exist, and whether it must.
    pub mode: PutQueueMode,
    /// Settings by name. `None` = the default.
    pub settings: BTreeMap<String, Option<String>>,
    /// What becomes of its streams.
    pub streams: StreamsChange,
}

/// Which queues a [`PutQueue`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutQueueMode {
    /// A new one. It gets its dead letter stream.
    New,
    /// One that exists. A dead letter stream that the request names is made if it is missing.
    Existing,
    /// Any. A new one has Kafka's defaults, and no stream is made: Kafka's users create the topic themselves.
    GroupConfigs,
    /// The same, and it is a share group from now on.
    ShareGroup,
}

/// What becomes of the streams of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsChange {
    /// It gets these, too.
    Add(Vec<String>),
    /// It has only these. One that it has already keeps its state.
    Replace(Vec<String>),
    /// It loses these, with their states.
    Remove(Vec<String>),
}

impl StreamsChange {
    /// The streams that the request names for the queue.
    pub fn added(&self) -> &[String] {
        match self {
            Self::Add(names) | Self::Replace(names) => names,
            Self::Remove(_) => &[],
        }
    }
}

/// A checked change of a queue.
#[derive(Clone, Debug)]
pub struct QueuePlan {
    /// The queue as it is.
    pub before: Option<Arc<Queue>>,
    /// The queue as it will be. An added stream without its starts gets them from the setting `start`.
    pub after: Queue,
    /// The streams to which it will copy messages: that of the dead letters, and then that of the retries.
    pub targets: Vec<String>,
    /// The streams that have to be made first.
    pub missing: Vec<CreateStream>,
}

/// Delete a queue.
#[derive(Clone, Debug)]
pub struct RemoveQueue(pub Arc<Queue>);

impl QueuePlan {
    /// The streams that the queue does not have yet.
    pub fn added(&self) -> impl Iterator<Item = &StreamName> {
        self.after.streams.iter().filter(|(_, stream)| stream.generation == 0).map(|(name, _)| name)
    }

    /// Whether the queue stays as it is.
    pub fn is_empty(&self) -> bool {
        self.before.as_deref() == Some(&self.after) && self.missing.is_empty()
    }

    /// Whether it changes a setting, or takes a stream out.
    pub fn alters(&self) -> bool {
        self.before.as_ref().is_some_and(|before| {
            before.texts() != self.after.texts() || before.streams.keys().any(|it| !self.after.streams.contains_key(it))
        })
    }

    /// Whether the server will copy messages, or parts of them, that it has not copied to this queue's targets so far.
    pub fn copies_more(&self) -> bool {
        let before = self.before.as_ref().map(|before| before.settings());
        let after = self.after.settings();
        let copies = |settings: &QueueSettings| (settings.dead_letter.clone(), settings.dead_letter_body);
        self.added().next().is_some() || before.map(copies) != Some(copies(after))
    }
}

fn invalid(text: impl ToString) -> QueueError {
    QueueError::Invalid(text.to_string())
}

fn stream_name(text: &str) -> Result<StreamName, QueueError> {
    let shown = text[..text.floor_char_boundary(300)].escape_debug();
    StreamName::new(text).map_err(|error| invalid(format_args!("`{shown}` cannot be the name of a stream: {error}")))
}

impl QueueCalls<'_> {
    /// Checks a request against the queue as it is. `owner` is the client.
    ///
    /// # Errors
    /// See [`QueueError`].
    #[boxed]
    pub async fn plan(self, request: &PutQueue, owner: &Owner) -> Result<QueuePlan, QueueError> {
        self.check_running()?;
        self.check_level()?;
        let name =
            GroupId::new(&request.name).map_err(|error| invalid(format_args!("the name of a queue: {error}")))?;
        let before = match (request.mode, self.known(&request.name)) {
            (PutQueueMode::New, Some(_)) => return Err(QueueError::Exists(request.name.clone())),
            (PutQueueMode::Existing, None) => Some(self.find(&request.name).await?),
            (_, known) => known,
        };
        let new = || Queue::new(name, Some(owner.clone()), request.mode != PutQueueMode::New);
        let mut after = before.as_deref().cloned().unwrap_or_else(new);
        if request.mode == PutQueueMode::ShareGroup {
            super::worker::check_accepts_workers(&after)?;
            after.is_share_group = true;
        }
        check_not_of_jetstream(&after, request)?;
        change_settings(&mut after, request)?;
        // The commit checks this too, but a refused request must make no stream.
        self.check_level_of_settings(after.settings())?;
        self.change_streams(&mut after, &request.streams).await?;
        let mut plan = QueuePlan { before, targets: targets_of(&after), after, missing: Vec::new() };
        if plan.after.streams.is_empty() && request.mode == PutQueueMode::New {
            return Err(invalid("a queue needs a stream"));
        }
        if request.mode == PutQueueMode::New
            || request.mode == PutQueueMode::Existing && request.settings.contains_key("dead-letter")
        {
            self.plan_streams(&mut plan)?;
        }
        Ok(plan)
    }

    /// Checks that the targets of a plan can take its copies. A refusal tells about their settings, so call this only
    /// for a client that may write to them.
    ///
    /// # Errors
    /// When one cannot.
    pub fn check_targets(self, plan: &QueuePlan) -> Result<(), QueueError> {
        if plan.copies_more() {
            for target in &plan.targets {
                self.check_target(&plan.after, target).map_err(QueueError::Invalid)?;
                self.check_no_new_cycle(plan.before.as_deref(), &plan.after, target).map_err(QueueError::Invalid)?;
            }
        }
        Ok(())
    }

    fn check_level_of_settings(self, settings: &QueueSettings) -> Result<(), QueueError> {
        let feature = if settings.order != QueueOrder::None {
            "`order`"
        } else if settings.is_paused {
            "`paused`"
        } else {
            return Ok(());
        };
        self.broker.check_level(DELAYS_LEVEL).map_err(|error| invalid(format_args!("{feature} cannot be set: {error}")))
    }

    async fn change_streams(self, queue: &mut Queue, change: &StreamsChange) -> Result<(), QueueError> {
        let (StreamsChange::Add(names) | StreamsChange::Replace(names) | StreamsChange::Remove(names)) = change;
        let too_many = || invalid(format_args!("a queue has at most {STREAMS_MAX} streams"));
        let names: BTreeSet<_> = names.iter().map(|name| stream_name(name)).collect::<Result<_, _>>()?;
        let reports = queue.settings().reports.then(|| failed_stream(queue.name.as_str()));
        let is_for_reports = |name: &StreamName| Some(name.as_str()) == reports.as_deref();
        if names.iter().any(is_for_reports) {
            return Err(invalid("the stream for reports belongs to the queue"));
        }

        match change {
            StreamsChange::Remove(_) => {
                queue.streams.retain(|name, _| !names.contains(name));
                return Ok(());
            }
            _ if names.len() > STREAMS_MAX => return Err(too_many()),
            StreamsChange::Replace(_) => queue.streams.retain(|name, _| names.contains(name) || is_for_reports(name)),
            StreamsChange::Add(_) => {}
        }

        for name in names {
            if let Entry::Vacant(entry) = queue.streams.entry(name) {
                let name = entry.key().as_str();
                self.node.replicas.hear_of_stream(name).await;
                let stream = self.broker.agreed(name).ok_or_else(|| QueueError::NoStream(name.to_owned()))?;
                entry.insert(QueuedStream { generation: 0, stream_id: stream.id, starts: Vec::new() });
            }
        }
        if queue.streams.contains_key(QUEUES.name) && self.broker.is_servers_stream(QUEUES.name) {
            return Err(invalid("a queue cannot read `__queues`, because each ack is a message there"));
        }

        // A share group keeps the topics that its workers have left behind.
        if queue.streams.len() > STREAMS_MAX {
            queue.streams.retain(|name, _| self.broker.agreed(name.as_str()).is_some());
        }
        if queue.streams.len() > STREAMS_MAX + usize::from(reports.is_some()) { Err(too_many()) } else { Ok(()) }
    }

    /// Adds the queue's own streams that do not exist.
    fn plan_streams(self, plan: &mut QueuePlan) -> Result<(), QueueError> {
        let reports = plan.after.settings().reports.then(|| failed_stream(plan.after.name.as_str()));
        for text in plan.targets.iter().chain(&reports) {
            let name = stream_name(text)?;
            let is_for_reports = Some(text) == reports.as_ref();
            if is_for_reports {
                let stream =
                    QueuedStream { generation: 0, stream_id: liftbridge_types::StreamId::new(0), starts: Vec::new() };
                plan.after.streams.entry(name).or_insert(stream);
            }
            if self.broker.agreed(text).is_some() || has_reserved_prefix(text) && !is_for_reports {
                continue;
            }
            plan.missing.push(self.own_stream_request(&plan.after, text)?);
        }
        Ok(())
    }

    /// The request that creates one of the queue's own streams.
    pub(super) fn own_stream_request(self, queue: &Queue, text: &str) -> Result<CreateStream, QueueError> {
        let name = stream_name(text)?;
        let names = queue.streams.keys().map(StreamName::as_str);
        let is_encrypted = names.filter_map(|it| self.node.replicas.streams.get(it)).any(|it| it.settings.encryption);
        let is_for_reports = queue.settings().reports && queue.streams.contains_key(text);
        let mut overrides = SettingOverrides {
            retention_max_age: Some(RETENTION),
            // A new leader repeats the copies that were under way. The window drops those duplicates.
            duplicate_window: Some(DUPLICATE_WINDOW),
            // Without a sync, a power cut could lose a copy whose message is already saved as done.
            sync: Some(SyncPolicy::Commit),
            // Compaction would let a copy replace an earlier one with the same key.
            compact_enabled: Some(false),
            optimistic_concurrency_control: Some(false),
            encryption: is_encrypted.then_some(true),
            ..SettingOverrides::default()
        };
        // Publishers on NATS send reports, too. Only the server writes to the other streams.
        if !is_for_reports {
            overrides.topic_configs.set(TopicConfigs::LISTENS, "false");
        }
        let subject = Subject::new(text).map_err(|error| invalid(format_args!("`{text}` is no subject: {error}")))?;
        let replication_factor = self.replication_factor_for(queue);
        Ok(CreateStream { name, subject, group: None, partitions: 1, replication_factor, overrides })
    }

    /// Makes a missing stream of a plan. Another client may have been faster.
    ///
    /// # Errors
    /// When the stream cannot be made.
    #[boxed]
    pub async fn make_stream(self, request: Authorized<CreateStream>) -> Result<(), QueueError> {
        let name = request.request().name.clone();
        match self.broker.streams().create_stream(request).await {
            Ok(()) | Err(CreateStreamError::Exists) => Ok(()),
            Err(CreateStreamError::Metadata(cause)) => Err(QueueError::Metadata(cause)),
            Err(error) => Err(invalid(format_args!("the stream `{name}` cannot be made: {error}"))),
        }
    }

    /// Commits a plan whose missing streams are made. `None` if the queue has changed since the plan.
    ///
    /// # Errors
    /// See [`QueueError`].
    #[boxed]
    pub async fn put(self, request: Authorized<QueuePlan>) -> Result<Option<Arc<Queue>>, QueueError> {
        let mut queue = request.into_request().after;
        self.make_store().await?;
        let start = queue.settings().start;
        let reports = queue.settings().reports;
        let sources = Vec::from_iter(super::sources(&queue).map(|(name, _)| name.to_owned()));
        for (name, added) in &mut queue.streams {
            let is_new = added.generation == 0;
            if !is_new || !sources.iter().any(|source| source == name.as_str()) {
                continue;
            }
            let stream =
                self.node.replicas.streams.get(name.as_str()).ok_or_else(|| QueueError::NoStream(name.to_string()))?;
            // Older reports were for another queue of this name.
            if added.starts.is_empty() {
                added.starts = self.start_offsets(&stream, if reports { QueueStart::New } else { start }).await?;
            }
            added.starts.truncate(added.starts.iter().rposition(|it| *it > Offset::ZERO).map_or(0, |last| last + 1));
            added.stream_id = stream.id;
        }
        if queue.id == 0 {
            queue.set_created_at(Some(self.node.replicas.clock.now()));
            return self.commit(queue).await;
        }

        // The queue may have had an added stream before, and have letters from it.
        let mut starts = BTreeMap::new();
        for input in self.partitions_of(&queue) {
            if input.id.generation == 0 {
                starts.insert(input.id.stream_partition, input.start);
            }
        }
        let ends = if starts.is_empty() { LetterEnds::default() } else { self.letter_ends(&queue).await };
        let committed = self.commit(queue).await?;
        if let Some(queue) = &committed {
            self.supersede_letters(queue, ends, Redelivered::From(starts)).await;
        }
        Ok(committed)
    }

    pub(crate) async fn commit(self, mut queue: Queue) -> Result<Option<Arc<Queue>>, QueueError> {
        self.check_level_of_settings(queue.settings())?;
        // A server of an earlier release would lose the owner, and then have another state than the others.
        if !self.checks_owners() {
            queue.assigned_owner = None;
        }

        let name = queue.name.clone();
        let creator = queue.creator.clone();
        match self.broker.reach(Command::PutQueue(Box::new(queue))).await {
            Ok(()) => self.find(name.as_str()).await.map(Some),
            Err(NotAgreed::Rejected(Rejection::Stale)) => {
                // The change that came first may not be known here yet.
                let known = self.known(name.as_str());
                self.node.replicas.hear_until(|| self.known(name.as_str()) != known).await;
                Ok(None)
            }
            Err(error) => Err(error.translate(QueueError::Metadata, |rejection| {
                if *rejection != Rejection::TooManyQueues {
                    return None;
                }
                self.node.shared_tables.refused(&QUEUE_NAMES, creator.as_ref());
                let text = format!("this client has its share of the cluster's queues: {}", QUEUE_NAMES.remedy);
                Some(QueueError::Full(text))
            })),
        }
    }

    /// Deletes a queue. Its workers end, its states are deleted soon, and its streams stay.
    ///
    /// # Errors
    /// When it belongs to a shared subscription of MQTT, or the cluster cannot commit the change.
    #[boxed]
    pub async fn remove(self, request: Authorized<RemoveQueue>) -> Result<(), QueueError> {
        let RemoveQueue(queue) = request.request();
        // Its absent members would miss all messages until one of them returns, and never learn of it. A restore can
        // bring such a queue into a cluster without MQTT, where only an operator can delete it.
        if is_shared_subscription(queue) && self.broker.mqtt().has_tables() && !queue.texts().contains_key(MQTT_ENDED) {
            return Err(invalid(
                "the queue belongs to a shared subscription of MQTT, and is deleted when no session has that: \
                 end its sessions with `mqtt kick`, or skip its backlog with `queues seek`",
            ));
        }
        // Its successor must get only the messages that it has not finished. Those would come twice otherwise, which is
        // no reason to keep a consumer whose stream is in trouble.
        if let Some(service) = self.node.jetstream_service().filter(|_| queue.settings().keeps_exhausted)
            && let Err(reason) = service.remove_finished(queue).await
        {
            tracing::warn!(queue = ?queue.name.as_str(), reason, "acknowledged messages may stay in the stream");
        }
        let removed = self.broker.reach(Command::RemoveQueue(queue.id)).await;
        removed.map_err(|error| error.translate(QueueError::Metadata, |_| None))
    }
}

/// The configuration of a JetStream consumer is the only source of the settings that it covers.
fn check_not_of_jetstream(queue: &Queue, request: &PutQueue) -> Result<(), QueueError> {
    if !queue.is_jetstream_consumer() {
        let is_reserved = request.settings.contains_key("api") || queue.id == 0 && request.name.starts_with("$JS/");
        return if is_reserved { Err(invalid("only JetStream's API creates its consumers")) } else { Ok(()) };
    }
    let is_open = |name: &String| ["dead-letter", "dead-letter-body", "paused"].contains(&name.as_str());
    let keeps_stream = matches!(&request.streams, StreamsChange::Add(names) if names.is_empty());
    if request.mode == PutQueueMode::Existing && keeps_stream && request.settings.keys().all(is_open) {
        return Ok(());
    }
    Err(invalid(
        "the queue is a JetStream consumer: only its dead letters and `paused` can be changed here, and the rest with \
         `nats consumer edit`",
    ))
}

fn change_settings(queue: &mut Queue, request: &PutQueue) -> Result<(), QueueError> {
    let mut texts = queue.texts().clone();
    let had_reports = queue.settings().reports;
    if request.mode == PutQueueMode::New && !request.settings.contains_key("dead-letter") {
        let own = stream_name(&own_dead_letter_stream(queue));
        let own = own.map_err(|error| invalid(format_args!("{error}. Name another stream with `dead-letter`")))?;
        texts.insert("dead-letter".to_owned(), own.to_string());
    }

    for (name, text) in &request.settings {
        let Some(text) = text else {
            texts.remove(name);
            continue;
        };
        let is_kafka_config = request.mode == PutQueueMode::GroupConfigs && name.contains('.');
        if is_kafka_config {
            texts.insert(name.clone(), text.clone());
            continue;
        }
        // The metadata keeps the printed form of the value, because the client's text can have any length.
        let mut settings = queue.settings().clone();
        settings.set(name, text)?;
        let stored = settings.texts().into_iter().find(|(setting, _)| setting == name);
        match stored {
            Some((_, printed)) => texts.insert(name.clone(), printed),
            None if NEWER_SETTINGS.contains(&name.as_str()) => texts.remove(name),
            None => texts.insert(name.clone(), text.clone()),
        };
    }
    // It is among the texts, but no request may change it.
    let created_at = queue.created_at();
    queue.set_texts(texts)?;
    queue.set_created_at(created_at);

    let settings = queue.settings();
    if settings.reports != had_reports && request.mode != PutQueueMode::New {
        return Err(invalid("`reports` cannot be changed"));
    }
    if settings.reports && settings.order != QueueOrder::None {
        return Err(invalid(
            "a queue with `reports` cannot have an `order`: its subscribers read the streams themselves",
        ));
    }
    // A replay in such a queue copies the letter itself to the retry stream, so the letter must have the message.
    if settings.reports && !settings.dead_letter_body {
        return Err(invalid("a queue with `reports` needs `dead-letter-body`"));
    }

    let retries = retry_stream(queue.name.as_str());
    if settings.reports && settings.dead_letter.as_ref().is_some_and(|stream| stream.as_str() == retries) {
        return Err(invalid("the retry stream cannot be the `dead-letter` stream, too"));
    }
    Ok(())
}
