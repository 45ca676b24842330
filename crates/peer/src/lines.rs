//! Keeps forwarded messages in order, with one line for each partition. A partition that is not ready delays only its
//! own messages.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use liftbridge_broker::{Publish, PublishReply};
use tokio::time::Instant;

use crate::inbox::Inbox;

/// The stream and the number of a partition, as in the messages.
type Name = (Arc<str>, i32);

/// A message and the time of its arrival.
struct Arrived {
    request: Publish,
    reply: PublishReply,
    at: Instant,
}

/// The lines of all partitions that are not ready. Other partitions have no line.
pub(super) struct Lines {
    inbox: Inbox,
    /// The messages behind the first one of each line.
    waiting: HashMap<Name, VecDeque<Arrived>>,
    /// The first message of each line, while the broker accepts it.
    first: FuturesUnordered<BoxFuture<'static, Name>>,
}

impl Lines {
    pub(super) fn new(inbox: Inbox) -> Self {
        Self { inbox, waiting: HashMap::new(), first: FuturesUnordered::new() }
    }

    /// Passes a message to the broker, or puts it at the end of its partition's line.
    pub(super) fn push(&mut self, request: Publish, reply: PublishReply) {
        let name = (Arc::clone(&request.stream), request.partition);
        let arrived = Arrived { request, reply, at: Instant::now() };
        match self.waiting.get_mut(&name) {
            Some(line) => line.push_back(arrived),
            None => {
                if let Some(taking) = self.take(&name, arrived) {
                    self.waiting.insert(name, VecDeque::new());
                    self.first.push(taking);
                }
            }
        }
    }

    /// Waits until a line moves on. Returns `false` at once if there is no line.
    pub(super) async fn move_on(&mut self) -> bool {
        let Some(name) = self.first.next().await else { return false };
        self.take_next(name);
        true
    }

    /// Called when the broker has accepted the first message of a line. Passes on the messages behind it, until one
    /// of them has to wait.
    fn take_next(&mut self, name: Name) {
        while let Some(arrived) = self.waiting.get_mut(&name).and_then(VecDeque::pop_front) {
            if let Some(taking) = self.take(&name, arrived) {
                return self.first.push(taking);
            }
        }
        self.waiting.remove(&name);
    }

    /// Passes a message to the broker. If the broker cannot accept it at once, returns the future that does the rest.
    fn take(&self, name: &Name, arrived: Arrived) -> Option<BoxFuture<'static, Name>> {
        let (inbox, name) = (self.inbox.clone(), name.clone());
        let Arrived { request, reply, at } = arrived;
        let mut taking = async move {
            inbox.publish(request, reply, at).await;
            name
        }
        .boxed();
        match (&mut taking).now_or_never() {
            Some(_) => None,
            None => Some(taking),
        }
    }
}
