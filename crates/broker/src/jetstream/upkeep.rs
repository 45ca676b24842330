//! Looks after the JetStream streams on this server. It rebuilds their indexes after a start, takes away the messages
//! that expire or are finished, and frees their disk space. A server without such a stream has no timer for this.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::{FutureExt, future};
use liftbridge_metadata_raft::{LogIndex, Stream};
use liftbridge_partition::Partition;
use liftbridge_subject_index::{Erasure, OffsetSet, SubjectIndex};
use liftbridge_types::{PartitionId, StreamId};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::JetStreamUnavailable;
use super::retention::{SweepCause, answer_room_requests};
use crate::broker::Broker;
use crate::node::Node;

/// Readers of other protocols see a message beyond the age limit for this long at most.
const INTERVAL: Duration = Duration::from_millis(200);
/// The disk space of so many bytes is freed at once. Each trim is an entry of the metadata, and each removal record
/// makes the sequences skip a number.
const FREED_BYTES_MIN: u64 = 16 * 1024 * 1024;
/// How often trims are considered, and the entries of idle indexes are freed.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);
/// In one of this many rounds a stream is trimmed however little it hides. That also makes up for a failed trim.
const ROUNDS_PER_FULL_TRIM: u64 = 30;
/// In that round, replaced messages are recorded from this size on.
const RECORDED_BYTES_MIN: u64 = 64 * 1024;
/// After a removal for acks or times to live, the next one waits for this long. So does the attempt after a failure.
const REMOVAL_PAUSE: Duration = Duration::from_millis(800);

/// What a look at a stream includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    Usual,
    Trim,
    FullTrim,
}

/// The bytes that an index has counted so far.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    hidden: u64,
    recorded: u64,
    unrecorded: u64,
}

impl Totals {
    fn of(index: &SubjectIndex) -> Self {
        Self { hidden: index.hidden_bytes(), recorded: index.recorded_bytes(), unrecorded: index.unrecorded_bytes() }
    }
}

#[derive(Debug, Default)]
struct StreamUpkeep {
    /// Whether only the servers write to it.
    has_inflow: bool,
    /// The bytes that were hidden at its last trim.
    trimmed_bytes: u64,
    /// The bytes that removal records had named at the last cleaning that was asked for.
    cleaned_bytes: u64,
    /// The task that writes its removal records.
    removing: Option<JoinHandle<()>>,
}

/// Runs until the node is gone.
pub(crate) async fn look_after_streams(node: Weak<Node>) {
    future::select(pin!(keep_indexes(&node)), pin!(answer_room_requests(&node))).await;
}

async fn keep_indexes(node: &Weak<Node>) {
    let Some(progress) = node.upgrade().map(|node| node.member.agreement.progress().clone()) else { return };
    let mut seen = LogIndex::default();
    let mut streams = BTreeMap::<StreamId, StreamUpkeep>::new();
    let mut trimmed_at = Instant::now();
    let mut trim_count = 0;
    loop {
        if streams.is_empty() && progress.beyond(seen).await.is_none() {
            return;
        }
        let Some(broker) = Node::after(node, INTERVAL).await.map(Broker::of) else { return };
        let index = broker.jetstream().metadata_index();
        if std::mem::replace(&mut seen, index) != index {
            let mut known = |stream: &Arc<Stream>| StreamUpkeep {
                has_inflow: stream.overrides.topic_configs.has_inflow(),
                ..streams.remove(&stream.id).unwrap_or_default()
            };
            streams = broker.jetstream().streams().iter().map(|stream| (stream.id, known(stream))).collect();
            broker.node.sweeps.keep_only(|id| streams.contains_key(&id));
        }
        let is_trim_due = trimmed_at.elapsed() >= TRIM_INTERVAL;
        if is_trim_due {
            trimmed_at = Instant::now();
            trim_count += 1;
        }
        for (id, upkeep) in &mut streams {
            // The streams take turns, so that their trims do not reach the metadata together.
            let round = match is_trim_due {
                true if trim_count % ROUNDS_PER_FULL_TRIM == id.get() % ROUNDS_PER_FULL_TRIM => Round::FullTrim,
                true => Round::Trim,
                false => Round::Usual,
            };
            if let Some(replica) = broker.node.replicas.streams.replica(*id, PartitionId::default()) {
                upkeep.look_after(&broker, *id, &replica, round);
            }
            tokio::task::consume_budget().await;
        }
    }
}

impl StreamUpkeep {
    fn look_after(&mut self, broker: &Broker, id: StreamId, replica: &Arc<Partition>, round: Round) {
        refresh(replica);
        if round != Round::Usual {
            let tidied = Arc::clone(replica);
            tokio::spawn(async move { tidied.tidy_index().await });
        }
        let now = broker.jetstream().now();
        // A long search of one stream must not hold up the others.
        let looking = replica.with_index(|index| (Totals::of(index), index.has_expired(now)));
        let Some((totals, has_expired)) = tokio::task::unconstrained(looking).now_or_never().flatten() else { return };
        // An index that was rebuilt counts from 0 again.
        self.trimmed_bytes = self.trimmed_bytes.min(totals.hidden);
        self.cleaned_bytes = self.cleaned_bytes.min(totals.recorded);
        if totals.recorded - self.cleaned_bytes >= FREED_BYTES_MIN {
            self.cleaned_bytes = totals.recorded;
            replica.clean_soon();
        }
        if !replica.published_state().seen().leads {
            return;
        }
        let trim_bytes_min = if round == Round::FullTrim { 0 } else { FREED_BYTES_MIN };
        if round != Round::Usual
            && totals.hidden - self.trimmed_bytes >= trim_bytes_min
            && replica.has_hidden_messages()
        {
            self.trimmed_bytes = totals.hidden;
            tokio::spawn(trim(Broker::of(Arc::clone(&broker.node)), id));
        }
        let record_bytes_min = if round == Round::FullTrim { RECORDED_BYTES_MIN } else { FREED_BYTES_MIN };
        let removals = Removals {
            of_replaced: totals.unrecorded >= record_bytes_min,
            of_expired: has_expired,
            of_finished: replica.jetstream_settings().is_some_and(|it| it.removes_finished()),
        };
        if removals != Removals::default()
            && !self.has_inflow
            && self.removing.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.removing = Some(tokio::spawn(removals.write(Broker::of(Arc::clone(&broker.node)), id)));
        }
    }
}

fn refresh(replica: &Arc<Partition>) {
    if replica.is_index_behind() {
        let replica = Arc::clone(replica);
        tokio::spawn(async move {
            if let Err(failure) = replica.refresh_index().await {
                tracing::debug!(stream = %replica.route().stream, %failure, "the index of subjects stays behind");
            }
        });
    }
}

async fn trim(broker: Broker, id: StreamId) {
    if let Err(reason) = broker.jetstream().store_start(id).await {
        tracing::debug!(stream = id.get(), %reason, "hidden messages stay on the disk");
    }
}

/// Which kinds of messages may be due for a removal record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Removals {
    of_replaced: bool,
    of_expired: bool,
    of_finished: bool,
}

impl Removals {
    async fn write(self, broker: Broker, id: StreamId) {
        let outcome = self.try_to_write(&broker, id).await;
        // The pause must not keep a server alive that is stopping.
        drop(broker);
        if let Err(reason) = &outcome {
            tracing::debug!(stream = id.get(), %reason, "messages are not removed yet");
        }
        if outcome != Ok(false) {
            sleep(REMOVAL_PAUSE).await;
        }
    }

    /// Returns whether it has removed expired or finished messages.
    async fn try_to_write(self, broker: &Broker, id: StreamId) -> Result<bool, JetStreamUnavailable> {
        let streams = broker.jetstream();
        let had_expired = self.of_expired && streams.remove_expired(id).await?;
        let had_finished = self.of_finished && streams.remove_finished(id, SweepCause::Routine).await?;
        // Any record names the replaced messages too.
        if self.of_replaced && !had_expired && !had_finished {
            streams.remove(id, &OffsetSet::default(), Erasure::WhenWorthwhile).await?;
        }
        Ok(had_expired || had_finished)
    }
}
