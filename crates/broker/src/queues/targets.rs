//! The streams to which a queue copies messages, and the way of a copy into one. It passes what a publish passes.

mod replicas;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Action;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::{Publish, PublishError, PublishOutcome, PublishReply, Writer};
use liftbridge_queues::{failed_stream, retry_stream};
use liftbridge_types::internal_streams::has_reserved_prefix;
use liftbridge_types::{AckPolicy, Message, PartitionId, REPLY_HEADER, SUBJECT_HEADER, Subject, message_id};
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::owners::OnBehalf;
use crate::broker::QueueCalls;
use crate::publish::Burst;
use crate::schemas::SchemaChecker;
use crate::streams::forwarding_queue::Origin;

/// How long a copy may take.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);

/// The streams to which a queue copies messages: that of the dead letters, and then that of the retries.
pub fn targets_of(queue: &Queue) -> Vec<String> {
    let retries = queue.settings().reports.then(|| retry_stream(queue.name.as_str()));
    queue.settings().dead_letter.iter().map(ToString::to_string).chain(retries).collect()
}

/// The streams for the failed messages of a queue: its targets, and then that of the reports.
pub fn own_streams_of(queue: &Queue) -> Vec<String> {
    let mut names = targets_of(queue);
    if queue.settings().reports {
        names.push(failed_stream(queue.name.as_str()));
    }
    names
}

/// The dead letter stream that a new queue gets.
pub(super) fn own_dead_letter_stream(queue: &Queue) -> String {
    format!("{}.dead", queue.name)
}

/// Where a copy goes.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) stream: &'a str,
    /// `None` = it follows from the id of the copy.
    pub(super) partition: Option<PartitionId>,
    pub(super) schemas: SchemaValidation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SchemaValidation {
    Checked,
    Ignored,
}

/// Why a copy is not stored.
#[derive(Debug, Error)]
pub(super) enum CopyError {
    /// It does not fit the schema of its stream. Other copies may.
    #[error("{0}")]
    SchemaMismatch(String),
    /// The stream takes no copy now.
    #[error("{0}")]
    Refused(String),
}

impl CopyError {
    fn of(stream: &str, error: &PublishError) -> Self {
        let text = format!("`{stream}` refuses a copy: {error}");
        if matches!(error, PublishError::Schema { .. }) { Self::SchemaMismatch(text) } else { Self::Refused(text) }
    }
}

/// A copy that its partition has got.
#[must_use]
pub(super) struct PendingCopy {
    stream: String,
    outcome: oneshot::Receiver<PublishOutcome>,
    deadline: Instant,
}

impl PendingCopy {
    pub(super) async fn committed(self) -> Result<(), CopyError> {
        let Self { stream, outcome, deadline } = self;
        let silent = |_| CopyError::Refused(format!("`{stream}` does not answer"));
        let outcome = timeout_at(deadline, outcome).await.map_err(silent)?.unwrap_or(Err(PublishError::Closed));
        outcome.map(drop).map_err(|error| CopyError::of(&stream, &error))
    }
}

impl QueueCalls<'_> {
    /// Checks that a stream can take the copies of a queue. One that does not exist passes.
    pub(super) fn check_target(self, queue: &Queue, name: &str) -> Result<(), String> {
        let streams = &self.node.replicas.streams;
        let mut encrypted = queue
            .streams
            .keys()
            .filter(|source| streams.get(source.as_str()).is_some_and(|stream| stream.settings.encryption));
        let why = if has_reserved_prefix(name) {
            "its name begins with `__`".to_owned()
        } else if queue.streams.contains_key(name) {
            // Each dead letter would be delivered, fail, and get a dead letter of its own.
            "the queue reads it".to_owned()
        } else {
            let Some(target) = streams.get(name) else { return Ok(()) };
            if target.jetstream.is_some() {
                "it is a JetStream stream, so create one with `streams create`".to_owned()
            } else if target.settings.compact_enabled {
                "it is compacted, so one copy could replace another".to_owned()
            } else if target.settings.optimistic_concurrency_control {
                "it has concurrency control".to_owned()
            } else if !target.settings.encryption
                && let Some(source) = encrypted.next()
            {
                // The copy would put an encrypted message on disk as plain text.
                format!("it is not encrypted, and `{source}` is")
            } else {
                return Ok(());
            }
        };
        Err(format!("`{name}` cannot take the failed messages of the queue: {why}"))
    }

    /// Checks that a change opens no way on which other queues bring this queue's copies back to it. A message that
    /// always fails would go round for ever. A cycle that exists already does not stop other changes.
    pub(super) fn check_no_new_cycle(self, before: Option<&Queue>, after: &Queue, target: &str) -> Result<(), String> {
        let queues = self.all();
        let mut readers = BTreeMap::<&str, Vec<&Queue>>::new();
        for other in queues.iter().filter(|other| other.name != after.name) {
            for stream in other.streams.keys() {
                readers.entry(stream.as_str()).or_default().push(other);
            }
        }
        let mut reached = BTreeSet::new();
        let mut unvisited = vec![target.to_owned()];
        while let Some(stream) = unvisited.pop() {
            unvisited.extend(readers.remove(stream.as_str()).into_iter().flatten().flat_map(targets_of));
            reached.insert(stream);
        }

        let had_target = before.is_some_and(|before| targets_of(before).iter().any(|old| old == target));
        for (source, queued) in &after.streams {
            let is_new_way = !had_target || queued.generation == 0;
            if is_new_way && reached.contains(source.as_str()) {
                return Err(format!(
                    "`{target}` cannot take the failed messages of the queue: other queues would copy them back to \
                     `{source}`, in a cycle without end"
                ));
            }
        }
        Ok(())
    }

    /// Hands a dead letter or a retry to a target of its queue.
    pub(super) async fn copy_to(
        self,
        on_behalf: &OnBehalf,
        queue: &Queue,
        stream: &str,
        copy: Message,
    ) -> Result<PendingCopy, CopyError> {
        // The right comes first, because the other refusals tell about the stream.
        on_behalf.check(Action::Publish, stream).map_err(CopyError::Refused)?;
        self.make_missing_target(queue, stream).await.map_err(|error| CopyError::Refused(error.to_string()))?;
        self.check_target(queue, stream).map_err(CopyError::Refused)?;
        // A message often fails because it is malformed, so the queue's own dead letter stream takes it unchecked.
        let schemas =
            if stream == own_dead_letter_stream(queue) { SchemaValidation::Ignored } else { SchemaValidation::Checked };
        self.publish_copy(on_behalf, Destination { stream, partition: None, schemas }, copy).await
    }

    /// Hands a copy to its partition. The caller has checked the right. Other receivers on the subject get nothing: a
    /// stream could take in its own dead letters.
    pub(super) async fn publish_copy(
        self,
        OnBehalf(user): &OnBehalf,
        Destination { stream, partition, schemas }: Destination<'_>,
        copy: Message,
    ) -> Result<PendingCopy, CopyError> {
        let header = |name: &[u8]| copy.headers.iter().find(|it| it.name == name).map(|it| it.value.clone());
        let arrived_on = header(SUBJECT_HEADER).and_then(|text| Subject::new(str::from_utf8(&text).ok()?).ok());
        let reply_subject = header(REPLY_HEADER).unwrap_or_default();

        // Duplicates are recognised within a partition, so a repeated copy has to go to the same one.
        let count = self.node.replicas.streams.get(stream).and_then(|it| u32::try_from(it.partitions.len()).ok());
        let spread = crc32fast::hash(message_id(copy.header_pairs()).ok().flatten().unwrap_or_default());
        let partition =
            partition.or_else(|| PartitionId::new(spread.checked_rem(count?)?)).unwrap_or_default().to_wire();
        let refused = |error| CopyError::of(stream, &error);
        let target = self.broker.publishing().asked_target(stream, partition).map_err(refused)?;
        target.admits(Writer::Client, AckPolicy::All).map_err(refused)?;
        let request = Publish::new(Arc::from(stream), partition, copy, AckPolicy::All);
        let request = Publish { arrived_on, reply_subject, is_from_server: true, ..request };
        let owner = user.as_ref().map(|user| user.owner());
        let mut checker = match schemas {
            SchemaValidation::Checked => SchemaChecker::of(self.broker, &target.stream, owner),
            SchemaValidation::Ignored => None,
        };
        let checked = SchemaChecker::check(checker.as_mut(), request, None).await.map_err(refused)?;
        if let Some(user) = user {
            user.count_copy(stream, checked.get().payload_bytes());
        }

        let (reply, outcome) = PublishReply::one();
        // A burst that is dropped answers its messages with an error.
        let _ = timeout(
            COPY_TIMEOUT,
            Burst::of(owner, checked, reply).hand_over(self.broker, &target.partition, Origin::Publisher),
        )
        .await;
        Ok(PendingCopy { stream: stream.to_owned(), outcome, deadline: Instant::now() + COPY_TIMEOUT })
    }
}
