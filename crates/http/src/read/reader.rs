//! Reads several partitions in turns, each in its order, and keeps the position after what was taken.
//!
//! It holds the messages of one read at a time, however many partitions there are. It reads again only when these are
//! taken, so a slow client slows only its own reads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use futures_util::future::{BoxFuture, Fuse, OptionFuture};
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{
    Decoding, FetchGoal, Fetched, Record, StartPosition, record_bytes, record_copy, record_memory_bytes,
};
use liftbridge_gate::{Meter, Need, Slot};
use liftbridge_pool::{Claim, Pool};
use liftbridge_schemas::DecodedMessage;
use liftbridge_types::Offset;
use tokio::time::{Instant, sleep};

use super::decoder::{DecodeStep, Outputs};
use super::item::{Gap, GapReason, Item, ItemWriter, Values};
use super::position::Position;
use super::request::{ReadRequest, Start};
use super::source::{Admitted, LOOKUPS_AT_ONCE, RETRY_PAUSE, Source, TIMEOUT, at};
use crate::context::Api;
use crate::refusal::{Code, Refusal};

/// How many bytes of messages a reader keeps while too many others hold a whole read.
const MODEST_BYTES: usize = 16 * 1024;

/// How many messages are decoded ahead of the client at most, and about how many bytes of JSON.
const DECODED_MESSAGES_MAX: usize = 512;
const DECODED_BYTES_TARGET: usize = 64 * 1024;

/// One client's read. Partitions are named by their index in its position. All its waits are cancel safe.
pub(crate) struct Reader {
    source: Arc<Source>,
    /// Whether the client has named no partition.
    wants_all: bool,
    position: Position,
    writer: ItemWriter,
    meter: Meter,
    /// Resolves when the client loses its right or its login.
    refused: Fuse<BoxFuture<'static, liftbridge_gate::Refusal>>,
    _slot: Option<Slot>,
    /// What was read and is not taken yet: the index, the item, and the offset after it.
    at_hand: VecDeque<(usize, Item, Offset)>,
    /// The values of the first of those messages, if the client wants them decoded.
    decoded: Option<Outputs<DecodedMessage>>,
    decoding: Option<BoxFuture<'static, Outputs<DecodedMessage>>>,
    whole_reads: Pool,
    whole_read: Option<Claim>,
    /// Each partition is due, is being fetched, or waits for news.
    due: VecDeque<usize>,
    fetching: Option<(usize, BoxFuture<'static, Result<Fetched, Refusal>>)>,
    waiting: FuturesUnordered<BoxFuture<'static, Result<usize, Refusal>>>,
    /// The waiting partitions whose next messages are on their way from the archive.
    arriving: BTreeSet<usize>,
    /// Why partitions could not be read when they were last tried.
    troubles: BTreeMap<usize, Refusal>,
    /// For a read that ends: where each partition ended when it was first read.
    ends: Option<BTreeMap<usize, Offset>>,
}

impl Reader {
    /// Finds the start in each partition.
    pub(crate) async fn open(api: &Api, request: &ReadRequest) -> Result<Self, Refusal> {
        let Admitted { source, partitions, slot } = Source::open(api, request).await?;
        if partitions.len() > 1 && matches!(request.start, Start::At(StartPosition::Offset(_))) {
            return Err(Refusal::bad_parameter("an offset in `from` needs `partition`"));
        }
        let refused = source.caller.gate.until_refused(&Need::on(Action::Subscribe, &request.stream)).fuse();
        let created_at = source.stream.created_at;
        let writer = ItemWriter::new(&source.stream.subject, partitions.clone(), request.values);
        let deadline = Instant::now() + TIMEOUT;
        let starts =
            stream::iter(partitions.clone()).map(|partition| start_of(&source, partition, &request.start, deadline));
        let offsets: Vec<Offset> = starts.buffered(LOOKUPS_AT_ONCE).try_collect().await?;
        let is_new_stream = matches!(&request.start, Start::After(earlier) if earlier.created_at != created_at);
        let gap = |(index, next): (usize, &Offset)| {
            (index, Item::Gap(Gap { from: Offset::ZERO, to: Offset::ZERO, reason: GapReason::NewStream }), *next)
        };
        // Pages begin with another partition each time, so that a busy partition does not keep the others out.
        let mut due: VecDeque<usize> = (0..offsets.len()).collect();
        let sum = offsets.iter().fold(0_u64, |sum, offset| sum.wrapping_add(offset.get()));
        due.rotate_left(if sum == 0 { 0 } else { crc32fast::hash(&sum.to_le_bytes()) as usize % offsets.len() });
        Ok(Self {
            at_hand: offsets.iter().enumerate().filter(|_| is_new_stream).map(gap).collect(),
            position: Position { created_at, first_partition: partitions.start, offsets },
            meter: source.caller.gate.meter(Limit::Fetch),
            refused,
            _slot: slot,
            source,
            wants_all: request.partition.is_none(),
            writer,
            decoded: None,
            decoding: None,
            whole_reads: api.whole_reads.clone(),
            whole_read: None,
            due,
            fetching: None,
            waiting: FuturesUnordered::new(),
            arriving: BTreeSet::new(),
            troubles: BTreeMap::new(),
            ends: None,
        })
    }

    /// Makes the read end at the present end of each partition, however fast it grows.
    pub(super) fn stop_at_present_end(&mut self) {
        self.ends = Some(BTreeMap::new());
    }

    pub(super) fn source(&self) -> &Arc<Source> {
        &self.source
    }

    /// The position after the items that were taken.
    pub(crate) fn position(&self) -> &Position {
        &self.position
    }

    /// Why a partition is left out at the moment.
    pub(crate) fn trouble(&self) -> Option<&Refusal> {
        self.troubles.values().next()
    }

    /// Whether the next item is a gap. `None` if no item is at hand, or if its value is not decoded yet.
    pub(super) fn is_gap_next(&self) -> Option<bool> {
        let is_decoded = self.decoded.as_ref().is_some_and(|decoded| !decoded.each.is_empty());
        match self.at_hand.front()? {
            (_, Item::Gap(_), _) => Some(true),
            (_, Item::Message(_), _) => (is_decoded || self.writer.values != Values::Decoded).then_some(false),
        }
    }

    /// Takes the next item, and writes it as JSON on one line.
    pub(super) fn take(&mut self, json: &mut Vec<u8>) {
        if let Some((index, item)) = self.take_indexed() {
            let decoded = self.decoded.as_mut().and_then(|decoded| decoded.each.pop_front()).unwrap_or_default();
            self.writer.write(index, &item, decoded, json);
        }
    }

    /// The next messages at hand, up to a gap.
    fn next_records(&self) -> Arc<[Record]> {
        let items = self.at_hand.iter().take(DECODED_MESSAGES_MAX);
        items
            .map_while(|(_, item, _)| if let Item::Message(record) = item { Some(record.clone()) } else { None })
            .collect()
    }

    /// The step that decodes those messages.
    pub(crate) fn decode_step(&self) -> DecodeStep<'_> {
        self.source.decode_step(self.next_records(), DECODED_BYTES_TARGET)
    }

    async fn decode_next(&mut self) {
        if self.decoding.is_none() {
            let source = Arc::clone(&self.source);
            let records = self.next_records();
            let decoding = async move { source.decode_step(records, DECODED_BYTES_TARGET).run(Decoding::decode).await };
            self.decoding = Some(decoding.boxed());
        }
        self.decoded = OptionFuture::from(self.decoding.as_mut()).await;
        self.decoding = None;
    }

    /// Takes the next item, with the number of its partition.
    pub(crate) fn take_item(&mut self) -> Option<(u32, Item)> {
        self.take_indexed().map(|(index, item)| (self.partition(index), item))
    }

    fn take_indexed(&mut self) -> Option<(usize, Item)> {
        let (index, item, next) = self.at_hand.pop_front()?;
        self.meter.owe(if let Item::Message(record) = &item { record_bytes(record) as u64 } else { 0 });
        self.position.offsets[index] = next;
        if self.at_hand.is_empty() {
            (self.at_hand, self.whole_read) = (VecDeque::new(), None);
        }
        Some((index, item))
    }

    /// Reads until an item is at hand. `false` if all partitions are read to their end, or cannot be read.
    pub(crate) async fn fill(&mut self) -> Result<bool, Refusal> {
        while !self.fill_without_archive().await? {
            if !self.waits_for_archive() {
                return Ok(false);
            }
            self.wait_for_news().await?;
        }
        Ok(true)
    }

    /// Whether messages are on their way from the archive.
    pub(super) fn waits_for_archive(&self) -> bool {
        !self.arriving.is_empty()
    }

    /// Like [`Self::fill`], but does not wait for such messages.
    pub(super) async fn fill_without_archive(&mut self) -> Result<bool, Refusal> {
        // The memory of values that were taken has stood for their answer until now.
        self.decoded.take_if(|decoded| decoded.each.is_empty());
        while self.at_hand.is_empty() {
            if self.fetching.is_none() {
                // The cache holds a block that has come for a limited time only.
                while self.waits_for_archive()
                    && let Some(Some(index)) = self.waiting.next().now_or_never()
                {
                    self.due.push_back(index?);
                }
                let Some(index) = self.due.pop_front() else { return Ok(false) };
                let (source, partition, start) =
                    (Arc::clone(&self.source), self.partition(index), at(self.position.offsets[index]));
                let delay = self.meter.settle();
                let fetching = async move {
                    OptionFuture::from(delay).await;
                    source.fetch(partition, start, FetchGoal::Records).await
                };
                self.fetching = Some((index, fetching.boxed()));
            }
            let Some((index, fetching)) = &mut self.fetching else { continue };
            let (index, fetched) = (*index, fetching.await);
            self.fetching = None;
            self.arriving.remove(&index);
            match fetched {
                Ok(fetched) => self.take_in(index, fetched),
                Err(refusal) if refusal.code == Code::Unavailable => {
                    self.troubles.insert(index, refusal);
                    self.waiting.push(sleep(RETRY_PAUSE).map(move |()| Ok(index)).boxed());
                }
                Err(refusal) => return Err(refusal),
            }
        }
        if self.is_gap_next().is_none() {
            self.decode_next().await;
        }
        Ok(true)
    }

    /// Waits until an item is at hand.
    pub(crate) async fn wait(&mut self) -> Result<(), Refusal> {
        (&mut self.refused).now_or_never().map_or(Ok(()), Err)?;
        if self.wants_all && self.source.caller.broker.reading().has_grown(&self.source.stream) {
            return Err(Refusal::unavailable(
                "the stream has more partitions now: connect again with the last position",
            ));
        }
        loop {
            // A partition with news gets its turn also while others never reach their end.
            while let Some(Some(index)) = self.waiting.next().now_or_never() {
                self.due.push_back(index?);
            }
            if self.fill().await? {
                return Ok(());
            }
            self.wait_for_news().await?;
        }
    }

    /// Waits until a partition is worth reading again.
    pub(super) async fn wait_for_news(&mut self) -> Result<(), Refusal> {
        let must_leave = self.until_it_must_leave();
        tokio::select! {
            biased;
            refusal = &mut self.refused => return Err(refusal.into()),
            // This comes before the news, because a partition that fails is always due again.
            refusal = must_leave, if self.arriving.is_empty() => return Err(refusal),
            Some(index) = self.waiting.next() => self.due.push_back(index?),
        }
        Ok(())
    }

    /// Resolves when new messages can only be had from another server.
    pub(super) fn until_it_must_leave(&self) -> impl Future<Output = Refusal> + use<> {
        let source = Arc::clone(&self.source);
        let partitions = self.partition(0)..self.partition(self.position.offsets.len());
        async move {
            source.caller.broker.reading().until_reader_must_leave(&source.stream, partitions).await;
            Refusal::cut_off()
        }
    }

    fn take_in(&mut self, index: usize, mut fetched: Fetched) {
        self.troubles.remove(&index);
        let owner = Some(self.source.caller.gate.owner());
        self.whole_read = self.whole_reads.try_take(owner, 1).filter(|_| !fetched.records.is_empty());
        if self.whole_read.is_none() {
            keep_few(&mut fetched);
        }
        let Fetched { start, records, next, is_damaged, high_watermark, .. } = fetched;
        let asked = self.position.offsets[index];
        let gap = |from: Offset, to: Offset, reason, next| {
            (from < to).then_some((index, Item::Gap(Gap { from, to, reason }), next))
        };
        self.at_hand.extend(gap(asked, start, GapReason::Retention, start));
        // The log ends before the position. It has lost its end, as after a forced election.
        self.at_hand.extend(gap(start, asked, GapReason::Damage, start));
        self.at_hand.extend(gap(start, next, GapReason::Damage, next).filter(|_| is_damaged));
        self.at_hand.extend(records.into_iter().map(|record| {
            let after = record.offset.next();
            (index, Item::Message(record), after)
        }));
        *self.at_hand.back_mut().map_or(&mut self.position.offsets[index], |(.., after)| after) = next;
        if next == asked && next < high_watermark {
            let arrival = Arc::clone(&self.source).wait_for_archive(self.partition(index), next);
            self.waiting.push(arrival.map(move |()| Ok(index)).boxed());
            self.arriving.insert(index);
            self.ends.iter_mut().for_each(|ends| _ = ends.entry(index).or_insert(high_watermark));
            return;
        }
        match &mut self.ends {
            Some(ends) => {
                let end = high_watermark.min(*ends.entry(index).or_insert(high_watermark));
                self.due.extend((next < end).then_some(index));
                if next >= end && next > asked && self.position.offsets.len() > 1 {
                    // No later read tells the leader that its cache can have the last block back for other partitions.
                    let (source, partition) = (Arc::clone(&self.source), self.partition(index));
                    tokio::spawn(async move { source.fetch(partition, at(next), FetchGoal::Position).await });
                }
            }
            None if next < high_watermark => self.due.push_back(index),
            None => {
                let news = Arc::clone(&self.source).wait_for_news(self.partition(index), next);
                self.waiting.push(news.map(move |waited| waited.map(|()| index)).boxed());
            }
        }
    }

    fn partition(&self, index: usize) -> u32 {
        self.position.first_partition + u32::try_from(index).unwrap_or_default()
    }
}

/// The offset at which a partition is read first.
async fn start_of(source: &Source, partition: u32, start: &Start, deadline: Instant) -> Result<Offset, Refusal> {
    let start = match start {
        Start::At(start) => *start,
        Start::After(earlier) => match earlier.of(partition).filter(|_| earlier.created_at == source.stream.created_at)
        {
            Some(next) => return Ok(next),
            None => StartPosition::Earliest,
        },
    };
    let found = source.find(partition, start, deadline).await?;
    let StartPosition::Offset(asked) = start else { return Ok(found) };
    if asked.unsigned_abs() > found.get() {
        let mut refusal =
            Refusal::new(Code::BeyondEnd, format!("offset {asked} is beyond the end of the partition, {found}"));
        refusal.details.end = Some(found.get());
        return Err(refusal);
    }
    // If the log has removed this offset, the first read reports the gap.
    Ok(Offset::new(asked.unsigned_abs()))
}

/// Keeps copies of the first few records. A record shares the memory of all that was read with it.
fn keep_few(fetched: &mut Fetched) {
    let (mut few, mut bytes) = (Vec::new(), 0);
    for record in &fetched.records {
        if bytes >= MODEST_BYTES {
            fetched.next = record.offset;
            break;
        }
        bytes += record_memory_bytes(record);
        few.push(record_copy(record));
    }
    fetched.records = few;
}
