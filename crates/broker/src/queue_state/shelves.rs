//! The way of messages from a log to a member. The dispatcher offers offsets, a read puts their batches on a shelf, and
//! members take from the shelf. A read belongs to no member, so a member that stops holds up no other one.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::BatchError;
use liftbridge_partition::{Isolation, ReadBatches};
use liftbridge_queues::{Given, Handout, MemberId, Offer, Piece, Shelf, StreamPartition, Want};
use liftbridge_types::Offset;
use tokio::time::Instant;

use super::led_queue::{Led, LedQueue};
use super::source::{RETRY_READ_BYTES, Source, Unreadable};

/// The most shelves of a queue. Members empty a shelf before they go on to another partition.
const SHELVES_MAX: usize = 8;
/// How long a shelf is kept. With slow members, the next partition has its turn then.
const SHELF_LIFE: Duration = Duration::from_secs(1);
/// The same if its messages may expire, or the memory for reads had no room for it.
const SHORT_SHELF_LIFE: Duration = Duration::from_millis(50);
/// A read has this much for each wanted message, up to the limit.
const MESSAGE_READ_BYTES: usize = 4096;
const READ_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Shelved {
    pub(super) place: StreamPartition,
    start: Offset,
    is_new: bool,
    /// `None` while it is being read.
    content: Option<Content>,
}

#[derive(Debug)]
struct Content {
    shelf: Result<Shelf, Unreadable>,
    until: Instant,
    _memory: ReadBatches,
}

/// The next step of a member's request.
#[derive(Debug)]
pub(crate) enum Step {
    Given(Handout),
    /// The offered offsets had nothing for the member. The next offer may have.
    Again,
    /// The member has to start this read. Then it goes on as after `Reading`.
    Read(Read),
    /// The member has to wait until a read has ended.
    Reading,
    /// The next batch is too large for the rest of the answer.
    Full,
    Nothing,
}

/// A read for a shelf.
#[derive(Debug)]
#[must_use = "members wait for its shelf"]
pub(crate) struct Read {
    source: Arc<Source>,
    offer: Offer,
    bytes_max: usize,
    isolation: Isolation,
    /// Whether merged messages are left out.
    is_local: bool,
}

impl Led {
    /// Only the first messages of an answer may have more bytes than are wanted.
    pub(crate) fn step(&mut self, member: MemberId, want: Want, is_first: bool) -> Step {
        self.drop_old_shelves();
        let at_hand = Vec::from_iter(self.shelves.iter().filter(|it| it.is_new).map(|it| it.place));
        let Some(offer) = self.dispatcher.offer(member, &at_hand) else { return Step::Nothing };
        let Some(source) = self.sources.get(&offer.place).map(|it| Arc::clone(&it.source)).filter(|it| it.may_give())
        else {
            return self.postpone(&offer, Unreadable::FOR_A_MOMENT);
        };
        let (start, is_new) = (offer.offsets.start, offer.is_new);
        // A shelf may still have what an operator has just removed.
        if source.log_start() > start {
            self.dispatcher.miss(&offer, source.log_start());
            return Step::Again;
        }
        let answers = |it: &Shelved| match &it.content {
            Some(Content { shelf: Ok(shelf), .. }) => shelf.covers(start),
            Some(Content { shelf: Err(_), .. }) => it.start == start,
            None => it.is_new == is_new,
        };
        if let Some(position) = self.shelves.iter().position(|it| it.place == offer.place && answers(it)) {
            let taken = self.take_from(position, member, &offer, want, is_first);
            return taken.unwrap_or_else(|error| self.postpone(&offer, error));
        }
        self.shelves.retain(|it| it.content.is_none() || (it.place, it.is_new) != (offer.place, is_new));
        if self.shelves.len() >= SHELVES_MAX {
            let Some(oldest) = self.shelves.iter().position(|it| it.content.is_some()) else { return Step::Reading };
            self.shelves.remove(oldest);
        }
        self.shelves.push(Shelved { place: offer.place, start, is_new, content: None });
        let count = usize::try_from(want.count.min(offer.count_max)).unwrap_or(usize::MAX);
        let bytes_max = count.saturating_mul(MESSAGE_READ_BYTES).clamp(RETRY_READ_BYTES, READ_BYTES_MAX);
        Step::Read(Read {
            source,
            offer,
            bytes_max,
            isolation: self.isolation(),
            is_local: self.queue.settings().is_local,
        })
    }

    fn take_from(
        &mut self,
        position: usize,
        member: MemberId,
        offer: &Offer,
        want: Want,
        is_first: bool,
    ) -> Result<Step, Unreadable> {
        let shelf = match &mut self.shelves[position].content {
            None => return Ok(Step::Reading),
            Some(Content { shelf: Ok(shelf), .. }) => shelf,
            Some(Content { shelf: Err(error), .. }) => {
                let error = error.clone();
                self.shelves.remove(position);
                return Err(error);
            }
        };
        let takes_whole_batches = want.takes_whole_batches && offer.is_new;
        let want = Want { count: want.count.min(offer.count_max), takes_whole_batches, ..want };
        let cut_to = if is_first { want } else { Want { bytes: usize::MAX, ..want } };
        let piece = shelf.piece(offer.offsets.start, cut_to)?.ok_or(Unreadable::FOR_A_MOMENT)?;
        if !is_first && piece.batch.unpacked_bytes().max(piece.batch.bytes().len()) > want.bytes {
            return Ok(Step::Full);
        }
        let limit = if takes_whole_batches { u64::MAX } else { want.count };
        let given = self.dispatcher.give(member, offer, &piece.present, piece.batch.header().end_offset(), limit);
        if offer.is_new && self.dispatcher.head(offer.place).is_none_or(|head| !shelf.covers(head.reach)) {
            self.shelves.remove(position);
        }
        Ok(given
            .map(|given| handout(offer.place, &piece, given))
            .transpose()?
            .flatten()
            .map_or(Step::Again, Step::Given))
    }

    fn postpone(&mut self, offer: &Offer, Unreadable { pause, trouble }: Unreadable) -> Step {
        self.dispatcher.postpone(offer, pause, trouble);
        Step::Again
    }

    pub(crate) fn drop_old_shelves(&mut self) {
        let now = Instant::now();
        self.shelves.retain(|it| it.content.as_ref().is_none_or(|content| now < content.until));
    }
}

fn handout(place: StreamPartition, piece: &Piece, given: Given) -> Result<Option<Handout>, BatchError> {
    let Given { offsets, tries, serial, is_alone } = given;
    let Some((first, last)) = offsets.first().zip(offsets.last()) else { return Ok(None) };
    let batch = piece.batch.part(&(first.start..last.end))?;
    Ok(batch.map(|batch| Handout { place, batch, offsets, tries, serial, is_alone }))
}

impl Read {
    /// Fills the shelf, and wakes the members that wait for a read. It uses the memory for reads of `owner`.
    pub(crate) async fn run(self, queue: Arc<LedQueue>, owner: Option<Owner>) {
        let Self { source, offer: Offer { place, offsets, is_new, .. }, bytes_max, isolation, is_local } = self;
        let mut read = source.read(offsets.start, is_new, bytes_max, owner.as_ref(), isolation).await;
        for batch in read.iter_mut().flat_map(|read| &mut read.batches).filter(|it| is_local && it.is_merged()) {
            *batch = batch.emptied();
        }
        let lasts = read.as_ref().is_ok_and(|it| it.had_room() && it.batches.iter().all(|it| !it.header().may_expire));
        let shelf = read.as_mut().map(|read| Shelf::new(offsets.start, std::mem::take(&mut read.batches)));
        let content = Content {
            shelf: shelf.map_err(|error| error.clone()),
            until: Instant::now() + if lasts { SHELF_LIFE } else { SHORT_SHELF_LIFE },
            _memory: read.unwrap_or_default(),
        };
        queue.change(|led| {
            let is_own = |it: &&mut Shelved| (it.place, it.start, it.is_new) == (place, offsets.start, is_new);
            let is_outdated = led.isolation() != isolation || !source.lasts();
            if let Some(shelved) = led.shelves.iter_mut().find(is_own).filter(|_| !is_outdated) {
                shelved.content = Some(content);
            }
        });
        queue.read_ended.notify_waiters();
    }
}
