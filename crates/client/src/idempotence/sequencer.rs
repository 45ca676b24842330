//! The sequences of one partition, shared by the calls that carry its messages. It reports losses and fencing.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_types::{PartitionId, ProducerEpoch, ProducerId, Sequence, Stamp, Timestamp};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::error::PublishError;
use crate::idempotence::Lost;
use crate::idempotence::identity::Reports;
use crate::idempotence::sequences::Sequences;

/// Servers do not forget a producer that has stored a message within this time, unless `producers.expire.after` is set
/// far below its default. When their memory is full, they keep a producer for 15 minutes.
const REMEMBERED_TIME_MIN: Duration = Duration::from_mins(10);

/// Why a leader has refused a message for its stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The message does not follow `last`, which is the producer's last one in the partition.
    OutOfSequence {
        last: Sequence,
        /// Whether the message is older than all that the leader remembers.
        may_be_stored: bool,
    },
    UnknownProducer,
    Fenced,
}

impl Objection {
    /// The error for a message that had no stamp. A correct server does not object to it.
    pub(crate) fn without_stamp(self) -> PublishError {
        PublishError::Internal { message: format!("the server answered a message without a stamp with `{self:?}`") }
    }
}

/// What to do with a message after an [`Objection`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Repair {
    /// Send it again with a new stamp, and the messages behind it, too.
    SendAgain,
    /// The same, except for messages that an earlier try may have stored. The partition has forgotten the producer, so
    /// it would not recognise them. They fail.
    SendAgainUnlessInDoubt,
    /// No try has stored it, and none can, because a later message is stored.
    Passed { last: Sequence },
    /// It fails. The error concerns only this try.
    Fail(PublishError),
}

/// Stamps the messages of one producer for one partition. Cheap to clone. See [`Sequences`] for the methods.
#[derive(Clone, Debug)]
pub(crate) struct Sequencer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    stream: String,
    partition: PartitionId,
    /// Tells the stream from a later one of the same name.
    stream_created_at: Option<Timestamp>,
    reports: Arc<Reports>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    sequences: Sequences,
    acked_at: Instant,
}

impl Sequencer {
    pub(super) fn new(
        producer: (ProducerId, ProducerEpoch),
        (stream, partition): (&str, PartitionId),
        stream_created_at: Option<Timestamp>,
        reports: Arc<Reports>,
    ) -> Self {
        let state = Mutex::new(State { sequences: Sequences::new(producer), acked_at: Instant::now() });
        Self(Arc::new(Shared { stream: stream.to_owned(), partition, stream_created_at, reports, state }))
    }

    /// Whether a message or a call has a clone of this.
    pub(super) fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(crate) fn continue_after(&self, last: Sequence) {
        self.0.state.lock().sequences.continue_after(last);
    }

    pub(crate) fn stamp(&self, sequence: Option<Sequence>, count: u32) -> Stamp {
        self.0.state.lock().sequences.stamp(sequence, count)
    }

    pub(crate) fn stamp_behind(&self, previous: Option<Sequence>, sequence: Sequence) -> Stamp {
        self.0.state.lock().sequences.stamp_behind(previous, sequence)
    }

    pub(crate) fn rewind(&self) {
        self.0.state.lock().sequences.rewind();
    }

    /// Notes the outcome of `count` messages from `first` on. The sequence of a duplicate by id is not stored.
    pub(crate) fn settle(&self, first: Sequence, count: u32, is_sequence_stored: bool) {
        let mut state = self.0.state.lock();
        if is_sequence_stored {
            state.sequences.on_stored(first, count);
            state.acked_at = Instant::now();
        } else {
            state.sequences.on_settled(count);
        }
    }

    /// Learns from the leader's objection to the try with this stamp.
    pub(crate) fn on_objection(&self, tried: Stamp, objection: Objection) -> Repair {
        let mut state = self.0.state.lock();
        match objection {
            Objection::Fenced => {
                self.0.reports.is_fenced.store(true, Ordering::Relaxed);
                Repair::Fail(PublishError::Fenced)
            }
            _ if !state.sequences.expected_success(tried) => Repair::SendAgain,
            Objection::UnknownProducer => {
                let count = state.sequences.on_last_stored(None);
                if count > 0 && state.acked_at.elapsed() < REMEMBERED_TIME_MIN {
                    tokio::spawn(self.clone().report_unless_stream_is_new(count));
                } else if count > 0 {
                    let Shared { stream, partition, .. } = &*self.0;
                    warn!(stream, %partition, "the partition has forgotten the producer: it may have been idle too long");
                }
                Repair::SendAgainUnlessInDoubt
            }
            Objection::OutOfSequence { last, may_be_stored } => {
                let last = Some(last).filter(|last| !state.sequences.is_foreign(*last));
                let count = state.sequences.on_last_stored(last);
                if count > 0 {
                    self.report(count);
                }
                match last.filter(|last| !tried.sequence.is_after(*last)) {
                    None => Repair::SendAgain,
                    Some(_) if may_be_stored => Repair::Fail(PublishError::too_old_to_recognise()),
                    Some(last) => Repair::Passed { last },
                }
            }
        }
    }

    fn report(&self, count: u64) {
        let Shared { stream, partition, reports, .. } = &*self.0;
        reports.losses.report(Lost { stream: stream.clone(), partition: *partition, count });
    }

    /// A partition has forgotten a producer that was not idle. It has lost all its messages, or it is a new partition.
    async fn report_unless_stream_is_new(self, count: u64) {
        let Shared { stream, partition, stream_created_at, reports, .. } = &*self.0;
        let created_at = reports.router.refresh(stream).await.ok().flatten().and_then(|known| known.created_at);
        if created_at.is_some() && created_at == *stream_created_at {
            self.report(count);
        } else {
            warn!(stream, %partition, "the partition has forgotten the producer: the stream may have been made again");
        }
    }
}
