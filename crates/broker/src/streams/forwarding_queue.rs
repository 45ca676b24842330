//! The queue of messages for one partition that another broker leads. [`forwarding`](super::forwarding) describes the
//! rules and hands the messages over.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_partition::{AdmissionPermit, Publish, PublishError, PublishOutcome, PublishReply};
use liftbridge_types::{BrokerId, LeaderEpoch};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How many messages may wait for a leader of one partition.
const WAITING_MAX: usize = 8192;
/// The pause before the next attempt if the partition has no leader, or if the broker that was asked does not lead
/// it.
pub(crate) const RETRY: Duration = Duration::from_millis(20);

/// The queue of messages for one partition.
#[derive(Default)]
pub(crate) struct Forwarding {
    line: Mutex<Line>,
    /// Whether messages wait or are under way, or the queue is held. Publishers read it for every message.
    is_busy: AtomicBool,
}

#[derive(Default)]
struct Line {
    next_ticket: u64,
    /// By ticket. Tickets are in the order in which the messages came.
    waiting: BTreeMap<u64, QueuedMessage>,
    /// The messages that were handed over and are not answered yet, by ticket.
    under_way: BTreeMap<u64, QueuedMessage>,
    /// The leadership that has got them.
    epoch: LeaderEpoch,
    /// Every message before this ticket was handed over at least once.
    taken_end: u64,
    /// Whether a task is handing over the messages it took.
    is_moving: bool,
    /// How many callers hold the queue.
    holders: usize,
    /// Whether another broker may already lead while the queue is held.
    is_given_away: bool,
    /// Messages before this ticket are refused: a message behind them was stored, or may have been.
    overtaken_end: u64,
    not_before: Option<Instant>,
    is_retry_planned: bool,
}

/// Where a message comes from. This decides which leader may store it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Any leader may store it.
    Publisher,
    /// It came through the subscription that this broker has while it leads under this epoch. The next leader gets its
    /// own copy, unless the message came before that leader was asked for.
    Subscription(LeaderEpoch),
    /// A coordinator wrote it while this broker led under this epoch. It never goes to the next leader: that one's
    /// coordinator has read the log without it, and may have decided otherwise since.
    Coordinator(LeaderEpoch),
}

impl Origin {
    /// The only leadership under which the message may be stored; `None` = any.
    pub(crate) fn leadership(self) -> Option<LeaderEpoch> {
        match self {
            Self::Publisher => None,
            Self::Subscription(epoch) | Self::Coordinator(epoch) => Some(epoch),
        }
    }
}

/// A message that waits.
pub(crate) struct QueuedMessage {
    pub(crate) request: Publish,
    pub(crate) reply: PublishReply,
    /// Its admission permit. Messages of one burst share one, so a message must never wait for a second permit while it
    /// holds this one: the first would not be released, and nothing would be admitted again.
    pub(crate) permit: AdmissionPermit,
    pub(crate) origin: Origin,
    pub(crate) end: Instant,
}

/// A copy of a message for its leader. The queue keeps the reply, so it can answer if that leader never does.
pub(crate) struct Attempt {
    pub(crate) ticket: u64,
    pub(crate) request: Publish,
    pub(crate) permit: AdmissionPermit,
    pub(crate) end: Instant,
}

/// A leader, and the messages that it gets.
pub(crate) type Taken = (BrokerId, Vec<Attempt>);

impl Forwarding {
    /// Whether the queue is empty, not held, and every message of it answered. Then a new message need not queue.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_busy.load(Ordering::SeqCst)
    }

    /// Whether the queue is held, so that every new message waits in it.
    pub(crate) fn is_held(&self) -> bool {
        !self.is_idle() && self.line.lock().holders > 0
    }

    /// Makes every message wait in the queue until [`release`](Self::release).
    pub(crate) fn hold(&self) {
        let mut line = self.line.lock();
        line.holders += 1;
        // `SeqCst` orders this store with `LocalPartition::enter`. So a publisher either sees the hold, or the
        // holder sees the publisher.
        self.is_busy.store(true, Ordering::SeqCst);
    }

    /// Notes that from now on another broker may lead and get published messages itself.
    pub(crate) fn give_away(&self) {
        self.line.lock().is_given_away = true;
    }

    /// Ends a hold. The caller has to call `PublishCalls::move_line` afterwards.
    pub(crate) fn release(&self) {
        let mut line = self.line.lock();
        line.holders = line.holders.saturating_sub(1);
        line.is_given_away &= line.holders > 0;
        self.is_busy.store(line.is_busy(), Ordering::Release);
    }

    /// Puts a message into the queue. `is_leading` = this broker leads the partition, as far as it knows; once it
    /// has given the leadership away, another one may lead already. A message that came through a subscription may
    /// go on to the next leader only if no other leader has been asked for yet.
    pub(crate) fn enter(&self, mut held: QueuedMessage, is_leading: bool) -> Result<(), PublishReply> {
        let mut line = self.line.lock();
        let is_only_copy = is_leading && line.holders > 0 && !line.is_given_away;
        if is_only_copy && matches!(held.origin, Origin::Subscription(_)) {
            held.origin = Origin::Publisher;
        }
        // The limit does not count during a hold: a hold is short, and admission bounds the messages.
        if line.waiting.len() >= WAITING_MAX && line.holders == 0 {
            return Err(held.reply);
        }
        let ticket = line.next_ticket;
        line.next_ticket += 1;
        line.waiting.insert(ticket, held);
        self.is_busy.store(true, Ordering::Release);
        Ok(())
    }

    /// Takes the outcome of a message that was handed over. A message that was not stored returns to the queue,
    /// unless its time is over. Any other outcome goes to the publisher. Returns whether no message is under way
    /// any more.
    pub(crate) fn settle(&self, ticket: u64, outcome: PublishOutcome) -> bool {
        let mut line = self.line.lock();
        // An abandoned message has its answer already.
        let Some(held) = line.under_way.remove(&ticket) else { return false };
        let is_settled = line.under_way.is_empty();
        let was_not_stored = matches!(outcome, Err(PublishError::NotLeader));
        if !was_not_stored {
            line.overtaken_end = line.overtaken_end.max(ticket);
        }
        if was_not_stored && Instant::now() < held.end {
            line.not_before = Some(Instant::now() + RETRY);
            line.waiting.insert(ticket, held);
        } else {
            self.is_busy.store(line.is_busy(), Ordering::Release);
            drop(line);
            held.reply.answer(outcome);
        }
        is_settled
    }

    /// Stops waiting for a leader from before this epoch. It may have stored its messages, so none is sent again. The
    /// caller has to call `PublishCalls::move_line` afterwards.
    pub(crate) fn abandon_before(&self, epoch: LeaderEpoch) {
        let mut line = self.line.lock();
        let Some(&last) = line.under_way.keys().next_back().filter(|_| line.epoch < epoch) else { return };
        let abandoned = std::mem::take(&mut line.under_way);
        line.overtaken_end = line.overtaken_end.max(last);
        self.is_busy.store(line.is_busy(), Ordering::Release);
        drop(line);
        abandoned.into_values().for_each(|held| held.reply.answer(Err(PublishError::LeaderLost)));
    }

    /// Takes the messages that can be handed over now, with the leader that gets them. If there are none, `Err`
    /// says whether the caller has to plan another attempt.
    pub(crate) fn take(&self, (leader, epoch): (Option<BrokerId>, LeaderEpoch)) -> Result<Taken, bool> {
        let now = Instant::now();
        let mut line = self.line.lock();
        if line.is_moving || line.holders > 0 {
            return Err(false);
        }
        let given_up = line.give_up(epoch, now);
        self.is_busy.store(line.is_busy(), Ordering::Release);
        let taken = line.take(leader, epoch, now);
        // The reply of a refused message may call this queue again, so unlock it first.
        drop(line);
        given_up.into_iter().for_each(|held| held.reply.answer(Err(PublishError::NotLeader)));
        taken
    }

    /// Notes that the messages taken were handed over, so that more can be taken.
    pub(crate) fn moved(&self) {
        self.line.lock().is_moving = false;
    }

    pub(crate) fn begin_retry(&self) {
        self.line.lock().is_retry_planned = false;
    }
}

impl Line {
    /// Whether a new message has to wait in the queue.
    fn is_busy(&self) -> bool {
        self.holders > 0 || !self.under_way.is_empty() || !self.waiting.is_empty()
    }

    /// Removes the messages to refuse: their leadership is over, their time is over, or a message behind them may
    /// have been stored.
    fn give_up(&mut self, epoch: LeaderEpoch, now: Instant) -> Vec<QueuedMessage> {
        let overtaken_end = self.overtaken_end;
        let is_late = |ticket: &u64, held: &mut QueuedMessage| {
            held.origin.leadership().is_some_and(|only| only != epoch) || held.end <= now || *ticket < overtaken_end
        };
        self.waiting.extract_if(.., is_late).map(|(_, held)| held).collect()
    }

    /// See [`Forwarding::take`].
    fn take(&mut self, leader: Option<BrokerId>, epoch: LeaderEpoch, now: Instant) -> Result<Taken, bool> {
        let Some(first) = self.waiting.first_key_value().map(|(ticket, _)| *ticket) else { return Err(false) };
        // A message that returned to the queue waits until those behind it are answered: one of them may have been
        // stored.
        if !self.under_way.is_empty() && (self.epoch != epoch || first < self.taken_end) {
            return Err(false);
        }
        let is_early = self.not_before.is_some_and(|not_before| now < not_before);
        let Some(leader) = leader.filter(|_| !is_early) else {
            return Err(!std::mem::replace(&mut self.is_retry_planned, true));
        };
        self.not_before = None;
        let mut taken = Vec::with_capacity(self.waiting.len());
        for (ticket, mut held) in std::mem::take(&mut self.waiting) {
            held.request.forwarded_to = Some(epoch);
            taken.push(Attempt { ticket, request: held.request.clone(), permit: held.permit.clone(), end: held.end });
            self.under_way.insert(ticket, held);
        }
        self.taken_end = self.next_ticket;
        self.epoch = epoch;
        self.is_moving = true;
        Ok((leader, taken))
    }
}

impl fmt::Debug for Forwarding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.line.lock();
        let waiting = line.waiting.len();
        let under_way = line.under_way.len();
        f.debug_struct("Forwarding").field("waiting", &waiting).field("under_way", &under_way).finish()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use liftbridge_types::{AckPolicy, Message};
    use tokio::sync::oneshot;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn leader() -> (Option<BrokerId>, LeaderEpoch) {
        (Some(BrokerId::new("a").unwrap()), LeaderEpoch::new(1))
    }

    /// A message, and the receiver of its outcome.
    pub(crate) fn held() -> (QueuedMessage, oneshot::Receiver<PublishOutcome>) {
        let (reply, outcome) = PublishReply::one();
        let (message, ack_policy) = (Message::default(), AckPolicy::All);
        let request = Publish::new("foo".into(), 0, message, ack_policy);
        (
            QueuedMessage {
                request,
                reply,
                permit: AdmissionPermit::none(),
                origin: Origin::Publisher,
                end: Instant::now() + TIMEOUT,
            },
            outcome,
        )
    }

    /// Puts a message into the queue. Returns the receiver of its outcome.
    fn enter(forwarding: &Forwarding) -> oneshot::Receiver<PublishOutcome> {
        let (held, outcome) = held();
        assert!(forwarding.enter(held, true).is_ok());
        outcome
    }

    fn tickets(taken: &Result<Taken, bool>) -> Result<Vec<u64>, bool> {
        let taken = taken.as_ref().map_err(|is_retry_due| *is_retry_due);
        taken.map(|(_, taken)| taken.iter().map(|attempt| attempt.ticket).collect())
    }

    #[test]
    fn no_messages_are_taken_while_the_ones_taken_before_are_being_handed_over() {
        let forwarding = Forwarding::default();
        let _first = enter(&forwarding);
        assert_eq!(tickets(&forwarding.take(leader())), Ok(vec![0]));
        let _second = enter(&forwarding);
        assert_eq!(tickets(&forwarding.take(leader())), Err(false));
        forwarding.moved();
        assert_eq!(tickets(&forwarding.take(leader())), Ok(vec![1]));
    }

    #[test]
    fn a_replaced_leader_that_never_answers_does_not_hold_up_the_next_one() {
        let forwarding = Forwarding::default();
        let next_leader = || (Some(BrokerId::new("b").unwrap()), LeaderEpoch::new(2));
        let mut first = enter(&forwarding);
        assert_eq!(tickets(&forwarding.take(leader())), Ok(vec![0]));
        forwarding.moved();
        let mut second = enter(&forwarding);
        assert_eq!(tickets(&forwarding.take(next_leader())), Err(false));

        forwarding.abandon_before(LeaderEpoch::new(2));
        assert_eq!(first.try_recv().unwrap().unwrap_err(), PublishError::LeaderLost);
        assert!(!forwarding.settle(0, Err(PublishError::NotLeader)), "a late answer changes nothing");
        assert_eq!(tickets(&forwarding.take(next_leader())), Ok(vec![1]));
        forwarding.abandon_before(LeaderEpoch::new(2));
        assert!(second.try_recv().is_err(), "the present leader may take its time");
    }

    #[test]
    fn a_message_that_was_not_stored_is_refused_if_a_later_one_is_abandoned() {
        let forwarding = Forwarding::default();
        let mut first = enter(&forwarding);
        let _second = enter(&forwarding);
        assert_eq!(tickets(&forwarding.take(leader())), Ok(vec![0, 1]));
        forwarding.moved();
        forwarding.settle(0, Err(PublishError::NotLeader));
        forwarding.abandon_before(LeaderEpoch::new(2));
        assert_eq!(tickets(&forwarding.take((leader().0, LeaderEpoch::new(2)))), Err(false));
        assert_eq!(first.try_recv().unwrap().unwrap_err(), PublishError::NotLeader);
    }

    /// The next leader has the message from its own subscription, unless the message came before that leader was
    /// asked for.
    #[test]
    fn a_subscribed_message_is_forwarded_only_if_it_came_before_the_next_leader_was_asked_for() {
        for (is_leading, is_given_away, goes_on) in [(true, false, true), (true, true, false), (false, false, false)] {
            let forwarding = Forwarding::default();
            let (held, mut outcome) = held();
            forwarding.hold();
            if is_given_away {
                forwarding.give_away();
            }
            let (_, epoch) = leader();
            assert!(
                forwarding.enter(QueuedMessage { origin: Origin::Subscription(epoch), ..held }, is_leading).is_ok()
            );
            forwarding.release();
            let taken = tickets(&forwarding.take((leader().0, LeaderEpoch::new(2))));
            assert_eq!(taken, if goes_on { Ok(vec![0]) } else { Err(false) });
            let refused = outcome.try_recv().is_ok_and(|outcome| matches!(outcome, Err(PublishError::NotLeader)));
            assert_eq!(refused, !goes_on);
        }
    }

    #[test]
    fn a_write_of_a_coordinator_waits_out_a_hold_but_never_goes_to_the_next_leader() {
        let (broker, epoch) = leader();
        for (epoch_after_hold, expected) in [(epoch, Ok(vec![0])), (LeaderEpoch::new(2), Err(false))] {
            let forwarding = Forwarding::default();
            let (held, mut outcome) = held();
            forwarding.hold();
            assert!(forwarding.enter(QueuedMessage { origin: Origin::Coordinator(epoch), ..held }, true).is_ok());
            forwarding.release();
            assert_eq!(tickets(&forwarding.take((broker.clone(), epoch_after_hold))), expected);
            let is_refused = matches!(outcome.try_recv(), Ok(Err(PublishError::NotLeader)));
            assert_eq!(is_refused, expected.is_err());
        }
    }

    #[test]
    fn a_message_that_was_not_stored_waits_until_the_outcome_of_those_behind_it_is_known() {
        let forwarding = Forwarding::default();
        let (mut first, _second) = (enter(&forwarding), enter(&forwarding));
        assert_eq!(tickets(&forwarding.take(leader())), Ok(vec![0, 1]));
        forwarding.moved();
        assert!(!forwarding.settle(0, Err(PublishError::NotLeader)));
        forwarding.line.lock().not_before = None;
        assert_eq!(tickets(&forwarding.take(leader())), Err(false));
        assert!(forwarding.settle(1, Err(PublishError::Closed)), "it may have been stored");
        assert_eq!(tickets(&forwarding.take(leader())), Err(false));
        assert_eq!(first.try_recv().unwrap().unwrap_err(), PublishError::NotLeader, "it was overtaken");
    }

    #[test]
    fn a_message_that_was_not_stored_goes_back_to_its_place_unless_a_later_one_may_be_stored() {
        for behind_it in [PublishError::NotLeader, PublishError::Closed] {
            let forwarding = Forwarding::default();
            let (mut first, _second) = (enter(&forwarding), enter(&forwarding));
            let Ok((_, taken)) = forwarding.take(leader()) else { panic!("there are two to be taken") };
            forwarding.moved();
            let is_overtaken = behind_it != PublishError::NotLeader;
            let outcomes = [PublishError::NotLeader, behind_it];
            for (attempt, outcome) in taken.into_iter().zip(outcomes) {
                forwarding.settle(attempt.ticket, Err(outcome));
            }
            assert_eq!(
                tickets(&forwarding.take((None, LeaderEpoch::new(2)))),
                Err(!is_overtaken),
                "a retry is due for what waits"
            );
            assert_eq!(first.try_recv().is_ok(), is_overtaken);
            assert_eq!(forwarding.is_idle(), is_overtaken);
        }
    }
}
