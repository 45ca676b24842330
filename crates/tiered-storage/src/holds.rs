//! Decides which blocks stay in the cache for readers that come back with every request.
//!
//! Such a reader keeps no block itself. So its block is *held* from before the download until the reader has passed
//! it. A block without room is not downloaded yet. A client with more partitions than the cache holds therefore reads
//! some of them at a time.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_types::{Offset, Place};
use tokio::time::Instant;

/// The most blocks of one client that it has not read from yet. The downloads of other clients queue behind them.
const UNREAD_MAX: usize = 32;
/// A block that is not asked for during this time gives way to a block that has no room.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The same for a block that was read from, if the other block would be the only one of its client.
const IDLE_MAX_READ: Duration = Duration::from_secs(2);
/// After this time a hold ends even if no block needs its room.
const IDLE_MAX_EVER: Duration = Duration::from_secs(60);
/// A longer time between two requests is a pause of the client.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// How often one client may search all holds for idle ones.
const SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// One client's read of one partition. The numbers only tell holders apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holder {
    /// Clients share the cache evenly.
    pub client: u64,
    /// The partition.
    pub partition: u64,
    /// Whether it may want only a few messages. Then no block is fetched ahead before it has moved on.
    pub may_browse: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The reader is still at an earlier block.
    Ahead,
    Unread,
    Read,
}

/// A request for a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Want {
    pub(crate) holder: Holder,
    pub(crate) place: Place,
    /// The offset after the block.
    pub(crate) end: Offset,
    pub(crate) bytes: usize,
    pub(crate) stage: Stage,
}

#[derive(Debug)]
struct Hold<T> {
    want: Want,
    asked: Instant,
    /// [`Client::busy`] at that time.
    asked_busy: Duration,
    value: T,
}

#[derive(Debug)]
struct Client {
    hold_count: usize,
    unread_count: usize,
    /// Without the blocks that were fetched ahead.
    bytes: usize,
    asked: Instant,
    searched: Option<Instant>,
    /// A clock that stands still while the client pauses. So a slow client does not evict its own blocks.
    busy: Duration,
}

/// The holds of all clients. Each has a value, which is dropped at its end.
#[derive(Debug)]
pub(crate) struct Holds<T> {
    bytes_max: usize,
    bytes: usize,
    holds: HashMap<Holder, Vec<Hold<T>>>,
    /// The clients that have a hold.
    clients: HashMap<u64, Client>,
    searched: Option<Instant>,
}

impl<T> Holds<T> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, bytes: 0, holds: HashMap::new(), clients: HashMap::new(), searched: None }
    }

    /// Renews the hold, or begins one with the value of `begin`. `None` = there is no room.
    pub(crate) fn ask(&mut self, want: Want, now: Instant, begin: impl FnOnce() -> T) -> Option<&T> {
        if !self.renew(want, now) {
            self.make_room(&want, now).then(|| self.insert(want, now, begin()))?;
        }
        self.holds.get(&want.holder)?.last().map(|hold| &hold.value)
    }

    /// Renews the hold, and makes it the last of its holder. Returns whether there is one.
    pub(crate) fn renew(&mut self, want: Want, now: Instant) -> bool {
        if let Some(client) = self.clients.get_mut(&want.holder.client) {
            client.busy += now.duration_since(client.asked).min(PAUSE_MIN);
            client.asked = now;
        }
        let holds = self.holds.get_mut(&want.holder);
        let known = holds.and_then(|holds| holds.extract_if(.., |hold| hold.want.place == want.place).next());
        let Some(hold) = known else { return false };
        self.count(&hold.want, false);
        self.insert(if want.stage > hold.want.stage { want } else { hold.want }, now, hold.value);
        true
    }

    fn insert(&mut self, want: Want, now: Instant, value: T) {
        let newcomer =
            Client { hold_count: 0, unread_count: 0, bytes: 0, asked: now, searched: None, busy: Duration::ZERO };
        let asked_busy = self.clients.entry(want.holder.client).or_insert(newcomer).busy;
        self.count(&want, true);
        self.holds.entry(want.holder).or_default().push(Hold { want, asked: now, asked_busy, value });
    }

    /// Ends the holds of `holder` that `is_over` chooses. Returns whether there was one.
    pub(crate) fn end(&mut self, holder: Holder, is_over: impl Fn(&Want) -> bool) -> bool {
        let Some(holds) = self.holds.get_mut(&holder) else { return false };
        let ended = Vec::from_iter(holds.extract_if(.., |hold| is_over(&hold.want)));
        if holds.is_empty() {
            self.holds.remove(&holder);
        }
        self.forget(&ended);
        !ended.is_empty()
    }

    /// Ends the holds of readers that have left.
    pub(crate) fn pass_time(&mut self, now: Instant) {
        if is_due(&mut self.searched, now, PAUSE_MIN) {
            self.end_idle(|hold| {
                now.duration_since(hold.asked) >= if hold.want.stage == Stage::Ahead { IDLE_MAX } else { IDLE_MAX_EVER }
            });
        }
    }

    fn make_room(&mut self, want: &Want, now: Instant) -> bool {
        if self.has_room(want) || want.stage == Stage::Ahead {
            return self.has_room(want);
        }
        let mut client = self.clients.get_mut(&want.holder.client);
        if client.as_mut().is_some_and(|client| !is_due(&mut client.searched, now, SEARCH_INTERVAL)) {
            return false;
        }
        let busy = client.map(|client| client.busy);
        self.end_idle(|hold| {
            let (idle, is_read) = (now.duration_since(hold.asked), hold.want.stage == Stage::Read);
            match busy {
                // The reader has moved to another place in its partition.
                _ if hold.want.holder == want.holder => is_read || idle >= PAUSE_MIN,
                Some(busy) if hold.want.holder.client == want.holder.client => {
                    busy.saturating_sub(hold.asked_busy) >= IDLE_MAX
                }
                None if is_read => idle >= IDLE_MAX_READ,
                _ => idle >= IDLE_MAX,
            }
        });
        self.has_room(want)
    }

    /// The last quarter of the cache is for the first block of each client. Blocks ahead get only the first half.
    fn has_room(&self, want: &Want) -> bool {
        let (bytes, shared_max) = (self.bytes + want.bytes, self.bytes_max / 4 * 3);
        match self.clients.get(&want.holder.client).filter(|client| client.bytes > 0) {
            _ if want.stage == Stage::Ahead => bytes <= self.bytes_max / 2,
            // A block may be larger than the cache.
            None => bytes <= self.bytes_max || self.bytes == 0,
            Some(client) => {
                bytes <= shared_max
                    && client.bytes + want.bytes <= shared_max / self.clients.len()
                    && client.unread_count < UNREAD_MAX
            }
        }
    }

    fn end_idle(&mut self, is_idle: impl Fn(&Hold<T>) -> bool) {
        let mut ended = Vec::new();
        self.holds.retain(|_, holds| {
            ended.extend(holds.extract_if(.., |hold| is_idle(hold)));
            !holds.is_empty()
        });
        self.forget(&ended);
    }

    fn forget(&mut self, ended: &[Hold<T>]) {
        for Hold { want, .. } in ended {
            self.count(want, false);
            if self.clients.get(&want.holder.client).is_some_and(|client| client.hold_count == 0) {
                self.clients.remove(&want.holder.client);
            }
        }
    }

    fn count(&mut self, want: &Want, is_added: bool) {
        let change = |sum: &mut usize, part: usize| *sum = if is_added { *sum + part } else { *sum - part };
        change(&mut self.bytes, want.bytes);
        if let Some(client) = self.clients.get_mut(&want.holder.client) {
            change(&mut client.hold_count, 1);
            change(&mut client.unread_count, usize::from(want.stage == Stage::Unread));
            change(&mut client.bytes, if want.stage == Stage::Ahead { 0 } else { want.bytes });
        }
    }
}

/// Whether `interval` has passed since `last`. If so, the next one begins.
fn is_due(last: &mut Option<Instant>, now: Instant, interval: Duration) -> bool {
    last.take_if(|last| now.duration_since(*last) >= interval);
    last.is_none() && last.replace(now).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cache for eight blocks.
    struct Case {
        holds: Holds<()>,
        now: Instant,
    }

    impl Case {
        fn new() -> Self {
            Self { holds: Holds::new(800), now: Instant::now() }
        }

        /// The partitions, of these, whose first block is held.
        fn ask(&mut self, client: u64, partitions: std::ops::Range<u32>, stage: Stage) -> Vec<u32> {
            let want = |position: u32| Want {
                holder: Holder { client, partition: position.into(), may_browse: false },
                place: Place { position, ..Place::default() },
                end: Offset::new(1),
                bytes: 100,
                stage,
            };
            self.holds.pass_time(self.now);
            partitions.filter(|partition| self.holds.ask(want(*partition), self.now, || ()).is_some()).collect()
        }
    }

    #[test]
    fn a_client_of_many_partitions_leaves_room_and_comes_down_to_its_share() {
        let mut case = Case::new();
        assert_eq!(case.ask(1, 0..100, Stage::Unread), [0, 1, 2, 3, 4, 5]);
        assert_eq!(case.ask(2, 100..200, Stage::Unread), [100]);
        for partition in 0..5 {
            assert!(case.holds.end(Holder { client: 1, partition, may_browse: false }, |_| true));
        }
        assert_eq!(case.ask(1, 5..100, Stage::Unread), [5, 6, 7]);
        assert_eq!(case.ask(2, 100..200, Stage::Unread), [100, 101, 102]);
    }

    #[test]
    fn a_client_that_pauses_does_not_evict_its_own_blocks() {
        let mut case = Case::new();
        assert_eq!(case.ask(1, 50..100, Stage::Read), [50, 51, 52, 53, 54, 55]);
        for _ in 0..20 {
            case.now += 3 * IDLE_MAX;
            assert_eq!(case.ask(1, 0..100, Stage::Read), [50, 51, 52, 53, 54, 55]);
        }
    }

    #[test]
    fn blocks_that_are_no_longer_asked_for_give_way() {
        let mut case = Case::new();
        case.ask(1, 50..100, Stage::Unread);
        for _ in 1..IDLE_MAX.as_secs() {
            case.now += PAUSE_MIN;
            assert!(case.ask(1, 0..2, Stage::Unread).is_empty());
        }
        case.now += PAUSE_MIN;
        assert_eq!(case.ask(1, 0..2, Stage::Unread), [0, 1]);
        case.now += IDLE_MAX_EVER;
        case.holds.pass_time(case.now);
        assert_eq!((case.holds.bytes, case.holds.holds.len(), case.holds.clients.len()), (0, 0, 0));
    }

    #[test]
    fn a_new_client_takes_the_room_of_a_block_that_was_read_from_first() {
        let mut case = Case::new();
        for client in 0..8 {
            case.ask(client, 0..1, if client == 3 { Stage::Read } else { Stage::Unread });
        }
        assert!(case.ask(8, 1..2, Stage::Unread).is_empty());
        case.now += IDLE_MAX_READ;
        assert_eq!([case.ask(8, 1..2, Stage::Unread), case.ask(9, 2..3, Stage::Unread)], [vec![1], vec![]]);
    }
}
