//! What the leader of a stream is asked to remove.

use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_broker::{IndexEffort, Purge, SweepCause};
use liftbridge_subject_index::{Erasure, NotLoaded, SubjectFilter, SubjectIndex};
use liftbridge_types::{Offset, StreamId};
use serde::{Deserialize, Serialize};

use super::{Answered, Question};
use crate::protocol::filter::Filter;
use crate::protocol::requests::{DeleteRequest, PurgeRequest};
use crate::service::Service;

/// Has the messages that the limits of a stream have hidden or replaced removed for good.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoreLimited {
    pub(crate) stream: u64,
}

impl Question for StoreLimited {
    const NAME: &str = "store-start";
    type Answer = ();

    fn answer<'a>(&'a self, service: &'a Service, _owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<()>> {
        Box::pin(service.broker.jetstream().store_limited(StreamId::new(self.stream)))
    }
}

/// Has the messages removed that no consumer needs any more.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RemoveFinished {
    stream: u64,
    is_for_change: bool,
}

impl RemoveFinished {
    pub(crate) fn new(stream: StreamId, cause: SweepCause) -> Self {
        Self { stream: stream.get(), is_for_change: cause == SweepCause::Change }
    }
}

impl Question for RemoveFinished {
    const NAME: &str = "remove-finished";
    type Answer = ();

    fn answer<'a>(&'a self, service: &'a Service, _owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<()>> {
        let cause = if self.is_for_change { SweepCause::Change } else { SweepCause::Routine };
        Box::pin(async move {
            service.broker.jetstream().remove_finished(StreamId::new(self.stream), cause).await.map(drop)
        })
    }
}

/// Has the messages of some subjects purged. The answer is their number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PurgeSubjects {
    pub(crate) stream: u64,
    pub(crate) filter: Filter,
    pub(crate) request: PurgeRequest,
}

impl Question for PurgeSubjects {
    const NAME: &str = "purge-subjects";
    type Answer = u64;

    fn answer<'a>(&'a self, service: &'a Service, owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<u64>> {
        let filter = SubjectFilter::clone(&self.filter);
        let purge = Purge { filter, end: self.request.end(), kept_count: self.request.keep };
        Box::pin(service.broker.jetstream().purge(StreamId::new(self.stream), owner, purge))
    }
}

/// Has one message deleted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeleteMessage {
    pub(crate) stream: u64,
    pub(crate) request: DeleteRequest,
}

/// What has come of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Deletion {
    Done,
    BeforeFirst,
    NotFound,
    BeyondLast,
}

impl Question for DeleteMessage {
    const NAME: &str = "delete-message";
    type Answer = Deletion;

    fn answer<'a>(&'a self, service: &'a Service, owner: Option<&'a Owner>) -> BoxFuture<'a, Answered<Deletion>> {
        Box::pin(async move {
            let Some(offset) = Offset::new(self.request.seq).previous() else { return Ok(Deletion::BeforeFirst) };
            let streams = service.broker.jetstream();
            let stream = StreamId::new(self.stream);
            let deletion =
                streams.ask_index(stream, owner, IndexEffort::Small, move |it| deletion_of(offset, it)).await?;
            if deletion == Deletion::Done {
                let erasure = if self.request.no_erase { Erasure::WhenWorthwhile } else { Erasure::Soon };
                streams.remove(stream, &(offset..offset.next()).into(), erasure).await?;
            }
            Ok(deletion)
        })
    }
}

/// What would come of deleting the message at this offset.
fn deletion_of(offset: Offset, index: &SubjectIndex) -> Result<Deletion, NotLoaded> {
    Ok(if offset >= index.sequence_end() {
        Deletion::BeyondLast
    } else if index.first().is_none_or(|(first, _)| offset < first) {
        Deletion::BeforeFirst
    } else if index.count_in(&SubjectFilter::default(), &(offset..offset.next()))? == 0 {
        Deletion::NotFound
    } else {
        Deletion::Done
    })
}
