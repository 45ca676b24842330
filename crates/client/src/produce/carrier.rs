//! The task that carries the batches of one partition to its leader, over one call after the other. It decides which
//! batches are sent again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::AckPolicy;
use tokio::time::{Instant, timeout};
use tonic::Code;
use tracing::debug;

use crate::cluster::{Address, Read};
use crate::error::{CallError, PublishError, RouteError};
use crate::idempotence::{Objection, Repair, Sequencer};
use crate::produce::append_call::{AppendCall, Appended, Unanswered};
use crate::produce::encoded::Encoded;
use crate::produce::line::{Due, Line};
use crate::produce::sender::{BatchSource, BatchTry, Broken, Sender};
use crate::retry::Pauses;

/// How many batches of one call a server reads before it has answered the first.
const UNDER_WAY_MAX: usize = 64;
/// With so many batches under way, only full ones follow. Many small batches would slow a busy server down further.
const UNDER_WAY_SMALL_MAX: usize = 5;
/// With so many batches of all partitions without an outcome, only a full batch follows another one of its partition.
const UNSETTLED_SMALL_MAX: usize = 256;
/// After so many calls in a row without a stored batch, an objection is followed by a pause.
const OBJECTIONS_WITHOUT_PAUSE: u32 = 2;
/// Longer timeouts count as this one.
const ACK_TIMEOUT_MAX: Duration = Duration::from_hours(24);
/// How long a line waits for another one that asks for the leaders, before it asks itself.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);

/// How a call ended.
enum CallEnd {
    /// Every batch is stored, and the line is idle or has ended.
    Finished,
    /// The batches without an answer were certainly not stored. They can be sent again.
    NotStored(CallError),
    /// The first batch without an answer was refused for good. The others were not stored.
    Refused(PublishError),
    /// The first batch without an answer was refused for its stamp. The call has not stored the others.
    Objected(Objection),
    /// Some messages of the first batch without an answer are duplicates. The call has not stored any of the batches.
    PartlyStored(PublishError),
    /// It is unknown whether the batches without an answer were stored.
    Unknown(PublishError),
}

/// The batches that have no answer yet, in their order, and what a line remembers between its calls.
#[derive(Default)]
struct Batches {
    /// Left over by the last call.
    under_way: VecDeque<Encoded>,
    /// To be sent again, before any later one.
    again: VecDeque<Encoded>,
    /// Stamps the batches, if the producer is idempotent.
    sequencer: Option<Sequencer>,
    /// Whether a leader has stored a batch of this line. Then the cluster has the stream, and knows batches.
    has_stored: bool,
    /// How many calls in a row brought nothing.
    failures: u32,
}

/// Runs until the line has ended and its last batch has an outcome.
pub(super) async fn run(line: Arc<Line>) {
    let router = &line.shared.router;
    let mut batches = Batches::default();
    let mut pauses = router.limits().retries.pauses();
    loop {
        if batches.again.is_empty() {
            // Without a batch there is no need for a call.
            let Some(batch) = line.next_batch(Due::AtOnce).await else { return };
            batches.again.push_back(Encoded::new(batch));
        }
        if let Some(failure) = line.shared.transaction_failure.get() {
            batches.again.drain(..).for_each(|batch| line.fail(batch, failure));
            continue;
        }
        let address = line.leader().await;
        let end = match &address {
            Ok(address) => line.call(address, &mut batches, &mut pauses).await,
            Err(error) => end_without_leader(error, batches.failures),
        };
        if line.after(end, &mut batches) {
            // The leader may have changed, or the stream may be a new one of the same name.
            router.cache().forget_stream(&line.stream);
            if let Ok(address) = &address {
                router.turn_away_from(address);
            }
            batches.failures += 1;
            pauses.pause().await;
        }
    }
}

impl Line {
    /// The address of the leader. Lines ask one after the other, because one answer has the leaders of all of them.
    async fn leader(&self) -> Result<Address, RouteError> {
        let _turn = timeout(LOOKUP_WAIT_MAX, self.shared.lookup.lock()).await;
        self.shared.router.read_address(&self.stream, self.partition, Read::Leader).await
    }

    /// Makes one call. It lasts until no batch has come for a while, or until one of them is not stored.
    async fn call(&self, address: &Address, batches: &mut Batches, pauses: &mut Pauses) -> CallEnd {
        let router = &self.shared.router;
        let ack_policy = match self.shared.options.ack_policy {
            AckPolicy::All => wire::AckPolicy::All,
            AckPolicy::Leader | AckPolicy::None => wire::AckPolicy::Leader,
        };
        let is_transactional = batches.again.front().is_some_and(|batch| batch.is_transactional);
        if ack_policy == wire::AckPolicy::All && batches.sequencer.is_none() && !is_transactional {
            match self.shared.identity.sequencer(&self.stream, self.partition).await {
                Ok(sequencer) => batches.sequencer = sequencer,
                Err(cause) => return CallEnd::NotStored(cause),
            }
        }
        batches.sequencer.iter().for_each(Sequencer::rewind);
        // The first time may not be enough for the first connection to a broker that is far away.
        let time = router.limits().append_begin_timeout.saturating_mul(batches.failures.saturating_add(1));
        let time = time.min(router.limits().connect_timeout);
        let call = match AppendCall::begin(router, address, (&self.stream, self.partition), ack_policy, time).await {
            Ok(call) => call,
            Err(cause) => return end_before_begin(cause, batches.has_stored),
        };
        let bytes_max = self.shared.options.in_flight_bytes;
        // An open transaction holds readers back, so it does not wait for the ack timeout.
        let sender = Sender { router, batches_max: UNDER_WAY_MAX, bytes_max, leaves_silent_leader: is_transactional };
        let carried = sender.carry(call, LineSource { line: self, batches, pauses }).await;
        let Err(Broken { why, batches: unanswered }) = carried else { return CallEnd::Finished };
        batches.under_way = unanswered;
        why.into()
    }

    /// Decides about the batches without an answer. Returns whether to pause before the next call.
    fn after(&self, end: CallEnd, batches: &mut Batches) -> bool {
        let Batches { under_way, again, sequencer, failures, .. } = batches;
        let (error, needs_pause) = match end {
            CallEnd::Finished => return false,
            CallEnd::PartlyStored(_)
                if under_way.front().is_some_and(|batch| batch.count > 1 && !batch.is_transactional) =>
            {
                let parts = under_way.pop_front().map(Encoded::split).unwrap_or_default();
                put_back(under_way, again);
                put_back(&mut parts.into(), again);
                return false;
            }
            CallEnd::Refused(error) | CallEnd::PartlyStored(error) => {
                put_back(under_way, again);
                again.pop_front().into_iter().for_each(|batch| self.fail(batch, &error));
                return false;
            }
            CallEnd::Objected(objection) => {
                put_back(under_way, again);
                self.repair(objection, sequencer.as_ref(), again);
                // One objection is news, and the next try succeeds. A leader that goes on objecting gets pauses.
                *failures += 1;
                (PublishError::behind_refused(), *failures > OBJECTIONS_WITHOUT_PAUSE)
            }
            CallEnd::NotStored(cause) => (PublishError::NotSent { cause }, true),
            CallEnd::Unknown(error) => {
                for batch in under_way.iter_mut().filter(|batch| batch.doubt.is_none()) {
                    batch.doubt = Some(error.clone());
                }
                // Batches get their outcomes in their order, so those before a lost one are lost with it.
                let is_lost = |batch: &Encoded| batch.stamp.is_none() && !self.shared.options.repeats;
                let lost_count = under_way.iter().rposition(is_lost).map_or(0, |at| at + 1);
                under_way.drain(..lost_count).for_each(|batch| self.fail(batch, &error));
                (error, true)
            }
        };
        debug!(stream = %self.stream, partition = %self.partition, %error, count = under_way.len(), "an append call is over");
        put_back(under_way, again);
        let is_given_up = |batch: &mut Encoded| batch.began_at.elapsed() >= self.shared.options.give_up_after;
        while needs_pause && let Some(batch) = again.pop_front_if(is_given_up) {
            self.fail(batch, &error);
        }
        needs_pause
    }

    /// Acts on the leader's objection to the first of `batches`. Those that stay are sent again.
    fn repair(&self, objection: Objection, sequencer: Option<&Sequencer>, batches: &mut VecDeque<Encoded>) {
        let Some(first) = batches.front_mut() else { return };
        let repair = match sequencer.zip(first.stamp) {
            Some((sequencer, stamp)) => sequencer.on_objection(stamp, objection),
            // A repair would go on behind lost messages, and the transaction would commit without them.
            None if first.is_transactional => Repair::Fail(PublishError::behind_refused()),
            None => Repair::Fail(objection.without_stamp()),
        };
        let error = match repair {
            Repair::SendAgain => return,
            Repair::SendAgainUnlessInDoubt => {
                while let Some(batch) = batches.pop_front_if(|batch| batch.doubt.is_some()) {
                    self.fail(batch, &PublishError::behind_refused());
                }
                return;
            }
            Repair::Passed { last } => {
                first.doubt = None;
                if first.has_ids() {
                    // The leader has passed it over as a duplicate by ids, and that answer was lost. Without the stamp
                    // the batch gets that answer again.
                    return first.remove_stamp();
                }
                PublishError::OutOfSequence { last }
            }
            Repair::Fail(error) => error,
        };
        batches.pop_front().into_iter().for_each(|batch| self.fail(batch, &error));
    }

    /// Gives a batch up. If it may be stored since an earlier try, its publishers hear that.
    fn fail(&self, batch: Encoded, error: &PublishError) {
        if batch.is_transactional {
            self.shared.transaction_failure.get_or_init(|| error.clone());
        }
        self.settle(&batch.fate, batch.held_bytes, Err(error.clone().or_doubt(batch.doubt)));
    }
}

/// A line during one call.
struct LineSource<'a> {
    line: &'a Line,
    batches: &'a mut Batches,
    pauses: &'a mut Pauses,
}

impl BatchSource for LineSource<'_> {
    type Kept = Encoded;

    async fn next(&mut self, under_way_count: usize) -> Option<BatchTry<Encoded>> {
        let shared = &self.line.shared;
        let due = match under_way_count {
            0 => Due::AtOnce,
            1..UNDER_WAY_SMALL_MAX if shared.unsettled.load(Ordering::Relaxed) < UNSETTLED_SMALL_MAX => {
                Due::AfterLinger
            }
            _ => Due::WhenFull,
        };
        let batch = match self.batches.again.pop_front() {
            Some(batch) => batch,
            None => Encoded::new(self.line.next_batch(due).await?),
        };
        Some(batch.next_try(self.batches.sequencer.as_ref(), shared.options.compression))
    }

    fn deadline(&self, _: &Encoded, heard_at: Instant) -> Instant {
        heard_at + self.line.shared.router.limits().ack_timeout.min(ACK_TIMEOUT_MAX)
    }

    fn acknowledge(&mut self, batch: Encoded, appended: Appended) {
        if let Some((sequencer, stamp)) = self.batches.sequencer.as_ref().zip(batch.stamp) {
            sequencer.settle(stamp.sequence, batch.count, !appended.is_duplicate_id);
        }
        self.line.settle(&batch.fate, batch.held_bytes, Ok(appended.first));
        self.pauses.reset();
        (self.batches.has_stored, self.batches.failures) = (true, 0);
    }
}

/// Puts the batches of the last call in front of those that wait to be sent again.
fn put_back(under_way: &mut VecDeque<Encoded>, again: &mut VecDeque<Encoded>) {
    under_way.append(again);
    std::mem::swap(under_way, again);
}

/// What it means that a server has not begun a call. It has got no batch.
fn end_before_begin(cause: CallError, has_stored: bool) -> CallEnd {
    // This leader does not know batches yet, but an earlier one did: the cluster is being updated.
    let is_updated = cause.code == Code::Unimplemented && has_stored;
    if cause.is_denied() || (cause.is_callers_fault() && !cause.never_sent && !is_updated) {
        // The server does not know the call, or has not let it in.
        return CallEnd::Refused(PublishError::Refused(cause));
    }
    CallEnd::NotStored(cause)
}

impl From<Unanswered> for CallEnd {
    fn from(unanswered: Unanswered) -> Self {
        match unanswered {
            Unanswered::NotStored(cause) => Self::NotStored(cause),
            Unanswered::Refused(cause) => Self::Refused(refusal(cause)),
            Unanswered::Objected(objection) => Self::Objected(objection),
            Unanswered::PartlyStored(cause) => Self::PartlyStored(PublishError::Refused(cause)),
            Unanswered::Late(after) => Self::Unknown(PublishError::AckTimeout { after }),
            Unanswered::MayBeStored(cause) => Self::Unknown(PublishError::OutcomeUnknown { cause }),
        }
    }
}

fn refusal(cause: CallError) -> PublishError {
    let message = cause.message.clone();
    match cause.code {
        Code::NotFound => PublishError::NotFound { message },
        Code::InvalidArgument => PublishError::BadRequest { message },
        Code::PermissionDenied => PublishError::PermissionDenied { message },
        Code::FailedPrecondition => PublishError::Readonly { message },
        _ => PublishError::Refused(cause),
    }
}

/// What it means that the client knows no leader. `failures` is how many calls before this one brought nothing.
fn end_without_leader(error: &RouteError, failures: u32) -> CallEnd {
    match error {
        RouteError::Call(cause) if cause.is_denied() => CallEnd::Refused(refusal(cause.clone())),
        RouteError::Call(cause) => CallEnd::NotStored(cause.clone()),
        // A server that has just started may not know the stream yet. So ask again once.
        RouteError::UnknownStream { .. } | RouteError::UnknownPartition(_) if failures > 0 => {
            CallEnd::Refused(PublishError::NotFound { message: error.to_string() })
        }
        error => CallEnd::NotStored(CallError {
            address: "any".to_owned(),
            code: Code::Unavailable,
            message: error.to_string(),
            never_sent: true,
            not_in_group: false,
        }),
    }
}
