//! The questions that the leader of a stream answers from its index of subjects.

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
async fn search<T: Send + 'static>(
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
}

/// Asks for the state of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AskState {
    pub(crate) stream: u64,
    pub(crate) subjects: Option<SubjectsPage>,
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
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Found {
    pub(crate) offset: Option<u64>,
    /// Where the visible messages begin.
    pub(crate) start: u64,
    /// The offset behind the last message.
    pub(crate) end: u64,
}

impl IndexSearch for Find {
    type Found = Found;

    fn size(&self, index: &SubjectIndex) -> u64 {
        match self.search {
            _ if self.filter.matches_all() => 0,
            Search::FirstFrom(offset) => index.end().get().saturating_sub(offset),
            Search::Last if self.filter.has_wildcard() => index.subject_count() as u64,
            Search::Last => 0,
        }
    }

    fn run(&self, index: &SubjectIndex) -> Result<Found, NotLoaded> {
        let offset = match self.search {
            Search::FirstFrom(offset) => index.first_from(&self.filter, Offset::new(offset))?,
            Search::Last => {
                let last = index.last_of(&self.filter);
                index.damage_after(last).or(last)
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
    /// An earlier answer for the same filter. With it, only the difference has to be counted.
    pub(crate) earlier: Option<Backlog>,
}

/// The number of matching messages at some offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backlog {
    pub(crate) offsets: Range<u64>,
    pub(crate) count: u64,
}

impl CountBacklog {
    /// The earlier answer, if all of its messages are still there and the new offsets begin among them.
    fn usable_earlier(&self, index: &SubjectIndex) -> Option<&Backlog> {
        let holds = |Backlog { offsets, .. }: &&Backlog| {
            [index.start().get(), offsets.start, self.from, offsets.end, index.end().get()].is_sorted()
        };
        self.earlier.as_ref().filter(holds)
    }
}

impl IndexSearch for CountBacklog {
    type Found = Backlog;

    fn size(&self, index: &SubjectIndex) -> u64 {
        let end = index.end().get();
        match self.usable_earlier(index) {
            Some(Backlog { offsets, .. }) => (self.from - offsets.start) + (end - offsets.end),
            None => end.saturating_sub(self.from.max(index.start().get())),
        }
    }

    fn run(&self, index: &SubjectIndex) -> Result<Backlog, NotLoaded> {
        let count_in = |start, end| index.count_in(&self.filter, &(Offset::new(start)..Offset::new(end)));
        let from = self.from.max(index.start().get());
        let end = index.end().get().max(from);
        let count = match self.usable_earlier(index) {
            Some(Backlog { offsets, count }) => {
                count.saturating_sub(count_in(offsets.start, from)?).saturating_add(count_in(offsets.end, end)?)
            }
            None => count_in(from, end)?,
        };
        Ok(Backlog { offsets: from..end, count })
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

/// Has the messages that the limits of a stream hide removed for good.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoreStart {
    pub(crate) stream: u64,
}

impl Question for StoreStart {
    const NAME: &str = "store-start";
    type Answer = ();

    fn answer<'a>(&'a self, service: &'a Service, _owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<()>> {
        Box::pin(service.broker.jetstream().store_start(StreamId::new(self.stream)))
    }
}
