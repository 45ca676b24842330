//! The questions that the leader of a stream answers from its index of subjects.

use std::collections::BTreeSet;
use std::ops::Range;

use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_broker::IndexEffort;
use liftbridge_subject_index::{NotLoaded, SubjectIndex};
use liftbridge_types::{Offset, StreamId};
use serde::{Deserialize, Serialize};

use super::{Answered, Question};
use crate::protocol::answers::{Page, StreamState};
use crate::protocol::filter::Filter;
use crate::protocol::requests::PurgeRequest;
use crate::service::Service;

/// A search through at most this many messages or subjects needs no job of the compute pool.
const SMALL_SEARCH_MAX: u64 = 8192;

/// Runs a search at once if the index shows it to be small, and otherwise as a job.
pub(super) async fn search<T: Send + 'static>(
    service: &Service,
    stream: u64,
    owner: Option<&Owner>,
    search: impl IndexSearch<Found = T>,
) -> Answered<T> {
    let stream = StreamId::new(stream);
    let small = search.clone();
    let if_small = move |index: &SubjectIndex| (small.size(index) <= SMALL_SEARCH_MAX).then(|| small.run(index));
    let streams = service.broker.jetstream();
    match streams.ask_index(stream, owner, IndexEffort::Small, move |index| if_small(index).transpose()).await? {
        Some(found) => Ok(found),
        None => streams.ask_index(stream, owner, IndexEffort::Large, move |index| search.run(index)).await,
    }
}

pub(crate) trait IndexSearch: Clone + Send + Sync + 'static {
    type Found;

    /// At most how many messages or subjects it looks at.
    fn size(&self, index: &SubjectIndex) -> u64;

    fn run(&self, index: &SubjectIndex) -> Result<Self::Found, NotLoaded>;
}

macro_rules! questions {
    ($($question:ident as $name:literal;)*) => {$(
        impl Question for $question {
            const NAME: &str = $name;
            type Answer = <Self as IndexSearch>::Found;

            fn answer<'a>(
                &'a self,
                service: &'a Service,
                owner: Option<&'a Owner>,
            ) -> BoxFuture<'a, Answered<Self::Answer>> {
                Box::pin(search(service, self.stream, owner, self.clone()))
            }
        }
    )*};
}

questions! {
    AskState as "state";
    Find as "find";
    CountBacklog as "backlog";
    PlanPurge as "purge";
    KeepLastPerSubject as "last-per-subject";
}

/// Asks for the state of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AskState {
    pub(crate) stream: u64,
    pub(crate) subjects: Option<SubjectsPage>,
    #[serde(default)]
    pub(crate) lists_deleted: bool,
}

impl AskState {
    /// The question without any list.
    pub(crate) fn of(stream: StreamId) -> Self {
        Self { stream: stream.get(), subjects: None, lists_deleted: false }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SubjectsPage {
    pub(crate) filter: Filter,
    pub(crate) offset: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StateAnswer {
    pub(crate) state: StreamState,
    /// Where the state's subjects lie among all that the filter matches.
    pub(crate) page: Page,
}

impl IndexSearch for AskState {
    type Found = StateAnswer;

    fn size(&self, index: &SubjectIndex) -> u64 {
        if self.subjects.is_some() { index.subject_count() as u64 } else { 0 }
    }

    fn run(&self, index: &SubjectIndex) -> Result<StateAnswer, NotLoaded> {
        let mut state = StreamState::of(index);
        if self.lists_deleted {
            state.list_deleted(index);
        }
        let Some(page) = &self.subjects else { return Ok(StateAnswer { state, page: Page::default() }) };
        let mut subjects = Vec::from_iter(index.subjects(&page.filter));
        subjects.sort_unstable();
        let page = Page::cut(&mut subjects, page.offset, Page::SUBJECTS).fit(&mut subjects, |(name, _)| name.len());
        state.subjects = subjects.into_iter().map(|(subject, count)| (subject.to_owned(), count)).collect();
        Ok(StateAnswer { state, page })
    }
}

/// Asks for the offset of one message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Find {
    pub(crate) stream: u64,
    pub(crate) filter: Filter,
    pub(crate) search: Search,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Search {
    FirstFrom(u64),
    Last,
    /// The oldest one among the last messages of the subjects.
    FirstOfLast,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) offset: Option<u64>,
    /// Where the visible messages begin.
    pub(crate) start: u64,
    /// The offset that the next message gets.
    pub(crate) end: u64,
}

impl IndexSearch for Find {
    type Found = Found;

    fn size(&self, index: &SubjectIndex) -> u64 {
        let subject_count = if self.filter.has_wildcard() { index.subject_count() as u64 } else { 0 };
        match self.search {
            Search::FirstOfLast => subject_count,
            _ if !index.has_to_scan_for(&self.filter) => 0,
            Search::FirstFrom(offset) => index.end().get().saturating_sub(offset).min(index.count()),
            Search::Last => subject_count,
        }
    }

    fn run(&self, index: &SubjectIndex) -> Result<Found, NotLoaded> {
        let offset = match self.search {
            Search::FirstFrom(offset) => index.first_from(&self.filter, Offset::new(offset))?,
            Search::Last => {
                let last = index.last_of(&self.filter);
                index.damage_after(last).or(last)
            }
            Search::FirstOfLast => {
                let damaged = index.damaged().map(|offsets| offsets.start);
                index.last_per_subject(&self.filter, index.end()).chain(damaged).min()
            }
        };
        Ok(Found { offset: offset.map(Offset::get), start: index.start().get(), end: index.end().get() })
    }
}

/// Asks how many messages there are from an offset on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CountBacklog {
    pub(crate) stream: u64,
    pub(crate) filter: Filter,
    pub(crate) from: u64,
    /// See `Consumer::last_per_subject_before`.
    #[serde(default)]
    pub(crate) last_per_subject_before: u64,
    /// An earlier answer for the same filter. With it, only the difference has to be counted.
    pub(crate) earlier: Option<Backlog>,
    /// How many of the messages in that answer were delivered since.
    #[serde(default)]
    pub(crate) delivered_count: u64,
}

/// The number of matching messages at some offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) offsets: Range<u64>,
    pub(crate) count: u64,
    /// If so, it may lack later changes. It is still 0 only if there is no message.
    #[serde(default)]
    pub(crate) is_estimate: bool,
}

impl Backlog {
    pub(crate) fn none_from(offset: u64) -> Self {
        Self { offsets: offset..offset, count: 0, is_estimate: false }
    }
}

impl CountBacklog {
    /// The earlier answer, if all of its messages are still there and the new offsets begin among them.
    fn usable_earlier(&self, index: &SubjectIndex) -> Option<&Backlog> {
        let holds = |Backlog { offsets, is_estimate, .. }: &&Backlog| {
            !is_estimate
                && [index.start().get(), offsets.start, self.from, offsets.end, index.end().get()].is_sorted()
                && index.unchanged_from().get() <= offsets.end
                && self.end_of_last(index) <= offsets.start
        };
        self.earlier.as_ref().filter(holds)
    }

    /// The earlier count less what was delivered, for the initial read of a large bucket. Counting all its keys anew
    /// for each few hundred would take time by their square.
    fn estimate(&self, index: &SubjectIndex) -> Option<u64> {
        let is_long = self.from < self.last_per_subject_before && index.subject_count() as u64 > SMALL_SEARCH_MAX;
        let earlier = self.earlier.as_ref().filter(|earlier| is_long && earlier.offsets.start <= self.from)?;
        Some(earlier.count.saturating_sub(self.delivered_count))
    }

    /// Before this offset only the last message of each subject counts. That is no rule if each has only one.
    fn end_of_last(&self, index: &SubjectIndex) -> u64 {
        if index.count() == index.subject_count() as u64 { 0 } else { self.last_per_subject_before }
    }
}

impl IndexSearch for CountBacklog {
    type Found = Backlog;

    fn size(&self, index: &SubjectIndex) -> u64 {
        let end = index.end().get();
        let is_among_last = self.from < self.end_of_last(index) && self.filter.has_wildcard();
        let offset_count = match self.usable_earlier(index) {
            Some(Backlog { offsets, .. }) => (self.from - offsets.start) + (end - offsets.end),
            None if self.estimate(index).is_some() && !index.has_to_scan_for(&self.filter) => return 0,
            None => end.saturating_sub(self.from.max(index.start().get())),
        };
        if is_among_last { index.count() } else { offset_count.min(index.count()) }
    }

    fn run(&self, index: &SubjectIndex) -> Result<Backlog, NotLoaded> {
        let count_in = |start, end| index.count_in(&self.filter, &(Offset::new(start)..Offset::new(end)));
        let from = self.from.max(index.start().get());
        let end = index.end().get().max(from);
        let end_of_last = self.end_of_last(index);
        let count = match self.usable_earlier(index) {
            Some(Backlog { offsets, count, .. }) => {
                count.saturating_sub(count_in(offsets.start, from)?).saturating_add(count_in(offsets.end, end)?)
            }
            None if let Some(estimate) = self.estimate(index) => {
                let count = index.first_from(&self.filter, Offset::new(from))?.map_or(0, |_| estimate.max(1));
                return Ok(Backlog { offsets: from..end, count, is_estimate: true });
            }
            None if from < end_of_last => {
                let lasts = index.last_per_subject(&self.filter, Offset::new(end_of_last));
                count_in(end_of_last, end)? + lasts.filter(|last| last.get() >= from).count() as u64
            }
            None => count_in(from, end)?,
        };
        Ok(Backlog { offsets: from..end, count, is_estimate: false })
    }
}

/// Asks what a purge would remove.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PlanPurge {
    pub(crate) stream: u64,
    pub(crate) request: PurgeRequest,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PurgePlan {
    /// The first offset that stays.
    pub(crate) start: u64,
    pub(crate) count: u64,
}

impl IndexSearch for PlanPurge {
    type Found = PurgePlan;

    fn size(&self, index: &SubjectIndex) -> u64 {
        index.count()
    }

    fn run(&self, index: &SubjectIndex) -> Result<PurgePlan, NotLoaded> {
        let start = self.request.new_start(index)?;
        Ok(PurgePlan { start: start.get(), count: index.count_in(&Filter::default(), &(Offset::ZERO..start))? })
    }
}

/// Asks which of some messages a consumer gets that begins with the last one of each subject.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct KeepLastPerSubject {
    pub(crate) stream: u64,
    /// The end of the stream when the consumer was created.
    pub(crate) end: u64,
    /// Their subjects, each once.
    pub(crate) subjects: BTreeSet<String>,
}

impl IndexSearch for KeepLastPerSubject {
    /// The offsets of the last messages.
    type Found = BTreeSet<u64>;

    fn size(&self, _: &SubjectIndex) -> u64 {
        self.subjects.len() as u64
    }

    fn run(&self, index: &SubjectIndex) -> Result<BTreeSet<u64>, NotLoaded> {
        let last_of = |subject: &String| index.last_before(subject, Offset::new(self.end));
        Ok(self.subjects.iter().filter_map(last_of).map(Offset::get).collect())
    }
}
