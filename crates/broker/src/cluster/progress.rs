//! How far this node has carried out the metadata log, for callers that wait for their own command.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_metadata_raft::LogIndex;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

/// The follower is gone, so this node carries out nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoFollower;

/// The waiting side. All clones share the same progress.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    state: Arc<Mutex<State>>,
    /// For callers that wait for any progress.
    news: watch::Receiver<LogIndex>,
}

/// The reporting side. When it is dropped, all callers that still wait get [`NoFollower`].
#[derive(Debug)]
pub(crate) struct ProgressReporter {
    state: Arc<Mutex<State>>,
    news: watch::Sender<LogIndex>,
}

#[derive(Debug)]
struct State {
    done: LogIndex,
    /// `None` when the reporter is gone. At most one caller waits for each index: the proposer of the command there.
    waiting: Option<BTreeMap<LogIndex, oneshot::Sender<()>>>,
}

impl Progress {
    /// Creates both sides, with everything up to `done` carried out.
    pub(crate) fn starting_at(done: LogIndex) -> (ProgressReporter, Self) {
        let state = Arc::new(Mutex::new(State { done, waiting: Some(BTreeMap::new()) }));
        let (sender, news) = watch::channel(done);
        (ProgressReporter { state: Arc::clone(&state), news: sender }, Self { state, news })
    }

    /// The index up to which everything is carried out.
    pub(crate) fn done(&self) -> LogIndex {
        self.state.lock().done
    }

    /// Waits until more than `index` is carried out. Returns the new index; `None` when the reporter is gone.
    pub(crate) async fn beyond(&self, index: LogIndex) -> Option<LogIndex> {
        let mut news = self.news.clone();
        news.wait_for(|done| *done > index).await.ok().map(|done| *done)
    }

    /// Waits until the command at `index` is carried out. Only the caller that waits for this index is woken.
    pub(crate) async fn reached(&self, index: LogIndex) -> Result<(), NoFollower> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.state.lock();
            if state.done >= index {
                return Ok(());
            }
            state.waiting.as_mut().ok_or(NoFollower)?.insert(index, sender);
        }
        receiver.await.map_err(|_| NoFollower)
    }
}

impl ProgressReporter {
    /// Reports that everything up to `index` is carried out.
    pub(crate) fn report(&self, index: LogIndex) {
        let mut state = self.state.lock();
        state.done = index;
        while let Some(first) =
            state.waiting.as_mut().and_then(|waiting| waiting.first_entry().filter(|first| *first.key() <= index))
        {
            // It is no error if the caller has stopped waiting.
            let _ = first.remove().send(());
        }
        drop(state);
        self.news.send_replace(index);
    }
}

impl Drop for ProgressReporter {
    fn drop(&mut self) {
        self.state.lock().waiting = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(number: u64) -> LogIndex {
        LogIndex::new(number)
    }

    #[tokio::test]
    async fn an_index_that_was_reached_is_not_waited_for() {
        let (_reporter, progress) = Progress::starting_at(index(5));
        assert_eq!(progress.reached(index(5)).await, Ok(()));
    }

    #[tokio::test]
    async fn each_caller_waits_for_its_own_index() {
        let (reporter, progress) = Progress::starting_at(index(5));
        let mut later = Box::pin(progress.reached(index(8)));
        let mut sooner = Box::pin(progress.reached(index(6)));
        assert!(is_pending(&mut later) && is_pending(&mut sooner));
        reporter.report(index(7));
        assert_eq!(sooner.await, Ok(()));
        assert!(is_pending(&mut later));
        reporter.report(index(8));
        assert_eq!(later.await, Ok(()));
    }

    #[tokio::test]
    async fn callers_do_not_wait_for_a_follower_that_is_gone() {
        let (reporter, progress) = Progress::starting_at(index(5));
        let mut waiting = Box::pin(progress.reached(index(8)));
        assert!(is_pending(&mut waiting));
        drop(reporter);
        assert_eq!(waiting.await, Err(NoFollower));
        assert_eq!(progress.reached(index(9)).await, Err(NoFollower));
        assert_eq!(progress.reached(index(5)).await, Ok(()));
    }

    fn is_pending(future: &mut (impl Future<Output = Result<(), NoFollower>> + Unpin)) -> bool {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        std::pin::Pin::new(future).poll(&mut context).is_pending()
    }
}
