//! The events that wait for a partition's worker. The mailbox keeps their order and decides when a turn is due;
//! `task` carries them out.
//!
//! A publish that comes in behind a pause is held until the partition is resumed. It keeps its place among the
//! publishes, because its publisher found the partition open a moment ago. The caller that hands it in learns that
//! it is held, and has the partition resumed.
//!
//! Publishes are also kept back for a moment while the leader writes a removal record: see `write/removing`.

use std::collections::VecDeque;

use crate::turn::event::{Command, Event};
use crate::write::Proposal;

/// What happens to publishes after the commands so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Publishes {
    /// They get their turn.
    Pass,
    /// They wait for the partition to be resumed.
    Held,
    /// They get their turn, for good: a deleted or stopped partition refuses them itself.
    Refused,
}

impl Publishes {
    fn after(self, event: &Event) -> Self {
        let Event::Command(command, _) = event else { return self };
        match (self, command) {
            (Self::Refused, _) | (_, Command::Delete | Command::Shutdown) => Self::Refused,
            (_, Command::Pause) => Self::Held,
            (_, Command::Resume) => Self::Pass,
            (
                unchanged,
                Command::CatchUp
                | Command::Chore(_)
                | Command::Clean
                | Command::Drain
                | Command::EndWaitForRoom(_)
                | Command::DiskFull
                | Command::ShedArchived(_)
                | Command::DiscardDiverged(_)
                | Command::View(_)
                | Command::SetReadonly(_)
                | Command::Settings(_)
                | Command::Assign(..)
                | Command::Explain(_)
                | Command::Producers { .. }
                | Command::Keys { .. },
            ) => unchanged,
        }
    }
}

/// Whether the partition's next turn is due, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextTurn {
    /// Nothing to do.
    None,
    /// A batch with this many messages waits for more. Its turn comes when it has waited long enough, or earlier if
    /// it is full.
    Lingering(usize),
    /// The turn is queued at the workers, or under way.
    Queued,
}

/// What the caller has to do after a push. After several pushes, the greatest of the values is enough: it covers
/// the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wake {
    /// Nothing: a turn comes anyway.
    Nothing,
    /// Call [`Mailbox::linger_over`] when the batch has waited long enough.
    Linger,
    /// The turn under way waits for more publishers, and they have come: wake it.
    Gathered,
    /// Queue a turn.
    Queue,
}

/// When a batch of publishes is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lingering {
    /// Whether the first publish of a batch waits for others at all.
    pub(crate) enabled: bool,
    /// The number of messages at which the batch stops waiting.
    pub(crate) messages_max: usize,
}

/// The events that wait for a partition's worker, in order. The limit on waiting bytes also bounds their number.
///
/// Invariant: at most one turn is queued or under way.
#[derive(Debug)]
pub(crate) struct Mailbox {
    events: VecDeque<Event>,
    /// What happens to publishes in front of the first event, after the commands already taken.
    at_front: Publishes,
    /// What happens to publishes behind the last event, and so to a publish that comes now.
    at_back: Publishes,
    next_turn: NextTurn,
    /// The number of events at which the turn under way stops waiting; 0 = it does not wait.
    batch_wait: usize,
    /// The publishes that wait for a removal record, while one is under way.
    kept_back: Option<Vec<Event>>,
}

impl Mailbox {
    /// Creates an empty mailbox, for a partition that begins paused or not.
    pub(crate) fn new(paused: bool) -> Self {
        let publishes = if paused { Publishes::Held } else { Publishes::Pass };
        Self {
            events: VecDeque::new(),
            at_front: publishes,
            at_back: publishes,
            next_turn: NextTurn::None,
            batch_wait: 0,
            kept_back: None,
        }
    }

    /// Whether a publish that comes now is held until the partition is resumed.
    pub(crate) fn holds_publishes(&self) -> bool {
        self.at_back == Publishes::Held
    }

    /// From now on, only removal records and other events get their turn.
    pub(crate) fn keep_publishes_back(&mut self) {
        self.kept_back.get_or_insert_default();
    }

    /// Ends that, and adds the publishes that have waited.
    pub(crate) fn let_publishes_pass(&mut self, lingering: Lingering) -> Wake {
        let waiting = self.kept_back.take().unwrap_or_default();
        waiting.into_iter().map(|event| self.push(event, lingering)).max().unwrap_or(Wake::Nothing)
    }

    /// Adds an event.
    pub(crate) fn push(&mut self, event: Event, lingering: Lingering) -> Wake {
        if let Some(kept_back) = &mut self.kept_back
            && matches!(&event, Event::Publish(proposal) if proposal.claims.subjects.removal_at.is_none())
        {
            kept_back.push(event);
            return Wake::Nothing;
        }
        let message_count = match &event {
            Event::Publish(proposal) => proposal.records.count() as usize,
            Event::Command(..) | Event::Peer(_) | Event::Synced(_) | Event::Duty(_) | Event::Compacted(..) => 0,
        };
        let is_publish = message_count > 0;
        let may_linger = |messages: usize| lingering.enabled && is_publish && messages < lingering.messages_max;
        self.at_back = self.at_back.after(&event);
        self.events.push_back(event);
        if is_publish && self.at_front == Publishes::Held {
            // The command that resumes the partition queues the turn.
            return Wake::Nothing;
        }
        match self.next_turn {
            NextTurn::Queued if self.batch_wait == 0 || (is_publish && self.events.len() < self.batch_wait) => {
                Wake::Nothing
            }
            NextTurn::Queued => {
                self.batch_wait = 0;
                Wake::Gathered
            }
            NextTurn::Lingering(before) if may_linger(before + message_count) => {
                self.next_turn = NextTurn::Lingering(before + message_count);
                Wake::Nothing
            }
            NextTurn::None if may_linger(message_count) => {
                self.next_turn = NextTurn::Lingering(message_count);
                Wake::Linger
            }
            NextTurn::None | NextTurn::Lingering(_) => {
                self.next_turn = NextTurn::Queued;
                Wake::Queue
            }
        }
    }

    /// The batch has waited long enough. If that batch has already gone, this only makes the next one go earlier.
    pub(crate) fn linger_over(&mut self) -> Wake {
        if !matches!(self.next_turn, NextTurn::Lingering(_)) {
            return Wake::Nothing;
        }
        self.next_turn = NextTurn::Queued;
        Wake::Queue
    }

    /// Moves the oldest events to `into`, at least one, until there are `events_max` events or about `bytes_max`
    /// bytes of messages. Held publishes stay, and all other events pass them.
    pub(crate) fn take(&mut self, into: &mut Vec<Event>, events_max: usize, bytes_max: usize) {
        let mut bytes = 0;
        while into.len() < events_max
            && bytes < bytes_max
            && let Some(event) = self.next()
        {
            bytes += match &event {
                Event::Publish(proposal) => proposal.records.bytes(),
                Event::Peer(peer) => peer.batch_bytes(),
                Event::Command(..) | Event::Synced(_) | Event::Duty(_) | Event::Compacted(..) => 0,
            };
            into.push(event);
        }
    }

    /// Takes the oldest event that is not held.
    fn next(&mut self) -> Option<Event> {
        let position = self.next_position()?;
        let event = self.events.remove(position)?;
        self.at_front = self.at_front.after(&event);
        Some(event)
    }

    /// The position of the oldest event that is not held.
    fn next_position(&self) -> Option<usize> {
        let is_held = |event: &Event| self.at_front == Publishes::Held && matches!(event, Event::Publish(_));
        self.events.iter().position(|event| !is_held(event))
    }

    /// Takes out the held publishes, unless a resume is queued already.
    pub(crate) fn take_held(&mut self) -> Vec<Proposal> {
        let mut held = Vec::new();
        if !self.holds_publishes() {
            return held;
        }
        let mut publishes = self.at_front;
        for event in std::mem::take(&mut self.events) {
            match event {
                Event::Publish(proposal) if publishes == Publishes::Held => held.push(proposal),
                event => {
                    publishes = publishes.after(&event);
                    self.events.push_back(event);
                }
            }
        }
        held
    }

    /// Whether nothing waits and no turn is due or under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.events.is_empty() && self.next_turn == NextTurn::None && self.kept_back.is_none()
    }

    /// How many events wait.
    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// Makes the turn under way wait for this many events, or for one that is not a publish.
    pub(crate) fn expect_more(&mut self, count: usize) {
        let is_there =
            self.events.len() >= count || self.events.iter().any(|event| !matches!(event, Event::Publish(_)));
        self.batch_wait = if is_there { 0 } else { count };
    }

    /// Whether the turn under way still waits for more publishers.
    pub(crate) fn expects_more(&self) -> bool {
        self.batch_wait > 0
    }

    /// Ends the wait. Returns whether the expected publishers have come.
    pub(crate) fn stop_expecting(&mut self) -> bool {
        std::mem::take(&mut self.batch_wait) == 0
    }

    /// Ends a turn. Returns whether another one is needed, which then counts as queued.
    pub(crate) fn end_turn(&mut self) -> bool {
        let again = self.next_position().is_some();
        self.next_turn = if again { NextTurn::Queued } else { NextTurn::None };
        again
    }

    /// Takes all events, without a turn.
    pub(crate) fn drain(&mut self) -> VecDeque<Event> {
        self.next_turn = NextTurn::None;
        self.at_front = self.at_back;
        self.events.extend(self.kept_back.take().unwrap_or_default());
        std::mem::take(&mut self.events)
    }

    /// Frees memory that a burst of events left behind.
    pub(crate) fn shrink(&mut self) {
        self.events.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::testing::request;
    use crate::turn::upkeep::Duty;
    use crate::write::{AdmissionPermit, PublishReply};

    const NO_LINGER: Lingering = Lingering { enabled: false, messages_max: 3 };
    const LINGER: Lingering = Lingering { enabled: true, messages_max: 3 };

    fn proposal() -> Proposal {
        let terms = crate::testing::terms(&Default::default(), 10);
        let message = (request(b"0123456789"), PublishReply::unheard());
        terms.propose(&mut [message], &AdmissionPermit::none()).remove(0).into()
    }

    fn publish() -> Event {
        Event::Publish(proposal())
    }

    #[test]
    fn the_first_event_queues_a_turn_and_the_others_share_it() {
        let mut mailbox = Mailbox::new(false);
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Queue);
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Nothing);
        mailbox.take(&mut Vec::new(), 10, 1000);
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Nothing, "the turn under way ends with another one");
        assert!(mailbox.end_turn());
        mailbox.take(&mut Vec::new(), 10, 1000);
        assert!(!mailbox.end_turn());
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Queue);
    }

    #[test]
    fn a_lingering_batch_goes_when_it_is_full_or_its_time_is_over() {
        let mut mailbox = Mailbox::new(false);
        assert_eq!(mailbox.push(publish(), LINGER), Wake::Linger);
        assert_eq!(mailbox.push(publish(), LINGER), Wake::Nothing);
        assert_eq!(mailbox.push(publish(), LINGER), Wake::Queue);
        assert_eq!(mailbox.linger_over(), Wake::Nothing, "it was full before");

        let mut mailbox = Mailbox::new(false);
        assert_eq!(mailbox.push(publish(), LINGER), Wake::Linger);
        assert_eq!(mailbox.linger_over(), Wake::Queue);
    }

    #[test]
    fn nothing_but_publishes_lingers() {
        let mut mailbox = Mailbox::new(false);
        assert_eq!(mailbox.push(publish(), LINGER), Wake::Linger);
        assert_eq!(mailbox.push(Event::Duty(Duty::Clean), LINGER), Wake::Queue);
    }

    #[test]
    fn a_turn_that_waits_for_publishers_is_woken_by_the_last_one_or_by_a_command() {
        let mut mailbox = Mailbox::new(false);
        mailbox.push(publish(), NO_LINGER);
        mailbox.expect_more(3);
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Nothing);
        assert!(mailbox.expects_more());
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Gathered);
        assert_eq!(mailbox.push(publish(), NO_LINGER), Wake::Nothing, "it was woken before");
        assert!(mailbox.stop_expecting());

        mailbox.expect_more(9);
        assert_eq!(mailbox.push(Event::Duty(Duty::Clean), NO_LINGER), Wake::Gathered);
        mailbox.expect_more(9);
        assert!(!mailbox.expects_more(), "a command does not wait for publishers");

        let mut mailbox = Mailbox::new(false);
        mailbox.push(publish(), NO_LINGER);
        mailbox.expect_more(2);
        assert!(!mailbox.stop_expecting(), "no publisher came");
    }

    #[test]
    fn one_turn_takes_a_bounded_part() {
        let mut mailbox = Mailbox::new(false);
        for _ in 0..5 {
            mailbox.push(publish(), NO_LINGER);
        }
        let mut taken = Vec::new();
        mailbox.take(&mut taken, 10, 100);
        assert_eq!(taken.len(), 2);
        mailbox.take(&mut taken, 3, 1000);
        assert_eq!(taken.len(), 3);
    }

    fn command(command: Command) -> Event {
        Event::Command(command, oneshot::channel().0)
    }

    /// The events that the next turn takes, in one word each.
    fn taken(mailbox: &mut Mailbox) -> String {
        let mut taken = Vec::new();
        mailbox.take(&mut taken, 100, 10_000);
        let word = |event: &Event| match event {
            Event::Publish(proposal) => name_of(proposal),
            Event::Command(command, _) => format!("{command:?}"),
            Event::Peer(peer) => format!("{peer:?}"),
            Event::Duty(duty) => format!("{duty:?}"),
            Event::Compacted(..) => "compacted".to_owned(),
            Event::Synced(_) => "synced".to_owned(),
        };
        taken.iter().map(word).collect::<Vec<String>>().join(" ")
    }

    /// Pushes the events and checks what the next turn takes. Nothing may be left to do after it.
    #[track_caller]
    fn check_order(mailbox: &mut Mailbox, events: Vec<Event>, expected: &str) {
        for event in events {
            mailbox.push(event, NO_LINGER);
        }
        assert_eq!(taken(mailbox), expected);
        assert!(!mailbox.end_turn());
    }

    /// A publish with a one-letter name, which is kept as the offset it expects.
    fn named(letter: char) -> Event {
        let mut publish = proposal();
        publish.expected_offset = i64::from(u32::from(letter));
        Event::Publish(publish)
    }

    fn name_of(publish: &Proposal) -> String {
        let letter = u32::try_from(publish.expected_offset).ok().and_then(char::from_u32);
        letter.unwrap().to_string()
    }

    #[test]
    fn publishes_behind_a_pause_wait_for_the_resumption_in_their_order() {
        let mut mailbox = Mailbox::new(false);
        let events = vec![named('a'), command(Command::Pause), named('b'), Event::Duty(Duty::Clean)];
        check_order(&mut mailbox, events, "a Pause Clean");
        assert!(mailbox.holds_publishes());
        assert_eq!(mailbox.push(named('c'), LINGER), Wake::Nothing);
        assert_eq!(mailbox.push(command(Command::Resume), LINGER), Wake::Queue);
        check_order(&mut mailbox, vec![named('d'), command(Command::Pause), named('e')], "Resume b c d Pause");
        check_order(&mut mailbox, vec![command(Command::Resume)], "Resume e");
    }

    #[test]
    fn a_partition_that_begins_paused_holds_publishes() {
        let mut mailbox = Mailbox::new(true);
        check_order(&mut mailbox, vec![named('a')], "");
        check_order(&mut mailbox, vec![command(Command::Resume)], "Resume a");
    }

    #[test]
    fn a_delete_or_a_shutdown_releases_the_publishes_that_the_mailbox_holds() {
        for (end, word) in [(Command::Delete, "Delete"), (Command::Shutdown, "Shutdown")] {
            let mut mailbox = Mailbox::new(true);
            check_order(&mut mailbox, vec![named('a'), command(end)], &format!("{word} a"));
            check_order(&mut mailbox, vec![command(Command::Pause), named('b')], "Pause b");
        }
    }

    #[test]
    fn only_publishes_that_are_held_are_taken_out_to_be_refused() {
        let mut mailbox = Mailbox::new(false);
        for event in [named('a'), command(Command::Pause), named('b'), named('c')] {
            mailbox.push(event, NO_LINGER);
        }
        let held: Vec<Proposal> = mailbox.take_held();
        assert_eq!(held.iter().map(name_of).collect::<String>(), "bc");
        mailbox.push(named('d'), NO_LINGER);
        mailbox.push(command(Command::Resume), NO_LINGER);
        assert!(mailbox.take_held().is_empty(), "it is being resumed");
        assert_eq!(taken(&mut mailbox), "a Pause Resume d");
    }
}
