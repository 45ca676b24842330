//! The endpoints of the cluster's other servers, and what this endpoint sends them: the subjects its clients listen
//! to, the messages that clients elsewhere listen to, and the address at which clients find this endpoint.
//!
//! This module decides when the others are told, and makes sure that no server keeps outdated information.
//! [`inbox`] handles what the others send.

mod frame;
pub(crate) mod inbox;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::PeerFrames;
use liftbridge_proto::v1;
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::endpoint::message::Message;

/// How long to wait before a server that lacks some of the interest is told more.
const REPEAT_AFTER: Duration = Duration::from_millis(100);
/// The most interests in one frame.
const INTERESTS_PER_FRAME: usize = 512;
/// A frame takes no more interests once their subjects and groups have this many bytes.
const FRAME_BYTES_TARGET: usize = 64 * 1024;
/// The most bytes of interest that a server is sent at once. This is a part of what may wait for that server, so
/// that there is room for messages, too.
const TOLD_AT_ONCE_BYTES: usize = 4 * 1024 * 1024;

/// A subject, and the queue group of its subscribers; `None` = they are not members of one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Interest {
    pub(crate) subject: Arc<str>,
    pub(crate) queue: Option<Arc<str>>,
}

/// How to send a message to one other server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Relayed<'a> {
    pub(crate) server: &'a BrokerId,
    pub(crate) to_ungrouped: bool,
    /// Queue groups of which one member at that server gets the message.
    pub(crate) queues: Vec<&'a str>,
    /// Servers at which no member of these groups took the message.
    pub(crate) tried: &'a [BrokerId],
}

impl<'a> Relayed<'a> {
    /// To all subscribers there that are not in a queue group.
    pub(crate) fn to_ungrouped(server: &'a BrokerId) -> Self {
        Self { server, to_ungrouped: true, queues: Vec::new(), tried: &[] }
    }

    /// To one member of this queue group, after the servers in `tried` have found none to take the message.
    pub(crate) fn to_queue(server: &'a BrokerId, queue: &'a str, tried: &'a [BrokerId]) -> Self {
        Self { server, to_ungrouped: false, queues: vec![queue], tried }
    }
}

/// The endpoints of the cluster's other servers.
///
/// Invariant: each linked server either knows the whole interest of this server, or is told the rest of it in
/// steps, as soon as there is room to send more.
#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    /// `None` = there are no other servers.
    frames: Option<Arc<dyn PeerFrames>>,
    /// The address at which clients find this endpoint; `None` = other servers are not told one.
    client_address: Option<Arc<str>>,
    told: Mutex<Told>,
    /// Signalled when a server has missed a part of the interest.
    missed: Notify,
}

#[derive(Debug, Default)]
struct Told {
    /// How many clients listen, by subject and queue group.
    interest: BTreeMap<Interest, u32>,
    /// The linked servers, and what each of them knows.
    servers: BTreeMap<BrokerId, Knowledge>,
}

/// What another server knows of this server's interest.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Knowledge {
    /// Everything.
    Whole,
    /// The server is being told everything in order, and knows it as far as `up_to`. If `is_old` is set, a change
    /// before that point did not reach it, and it is told everything once more.
    Part { up_to: Option<Interest>, is_old: bool },
}

impl Knowledge {
    const NOTHING: Self = Self::Part { up_to: None, is_old: false };

    /// Notes that a change of this interest did not reach the server.
    fn miss(&mut self, interest: &Interest) {
        match self {
            Self::Whole => *self = Self::NOTHING,
            Self::Part { up_to, is_old } => *is_old |= up_to.as_ref().is_some_and(|up_to| interest <= up_to),
        }
    }
}

impl Neighbours {
    /// Uses these frames to reach the other servers.
    pub(crate) fn new(frames: Option<Arc<dyn PeerFrames>>, client_address: Option<Arc<str>>) -> Self {
        Self { frames, client_address, ..Self::default() }
    }

    /// Notes a new subscriber of this server.
    pub(crate) fn subscriber_added(&self, subject: &str, queue: Option<Arc<str>>) {
        self.change(Interest { subject: subject.into(), queue }, |count| count.saturating_add(1));
    }

    /// Notes that a subscriber of this server has left.
    pub(crate) fn subscriber_removed(&self, subject: &str, queue: Option<Arc<str>>) {
        self.change(Interest { subject: subject.into(), queue }, |count| count.saturating_sub(1));
    }

    fn change(&self, interest: Interest, change: impl Fn(u32) -> u32) {
        let Some(frames) = &self.frames else { return };
        // Sent under the lock, so that changes arrive in the order in which they happened. They also arrive before
        // any message that a new subscriber may be the reply inbox for.
        let mut told = self.told.lock();
        let before = told.interest.get(&interest).copied().unwrap_or(0);
        let count = change(before);
        let _ = match count {
            0 => told.interest.remove(&interest),
            _ => told.interest.insert(interest.clone(), count),
        };
        // The count matters only for queue groups, where other servers choose by it.
        if interest.queue.is_none() && (before == 0) == (count == 0) {
            return;
        }
        let news = frame::interest(false, false, None, [(&interest, count)]);
        for (server, knowledge) in &mut told.servers {
            if !frames.send(server, news.clone()) {
                knowledge.miss(&interest);
                self.missed.notify_one();
            }
        }
    }

    /// Sends a message to another server. Returns whether it is on its way.
    pub(crate) fn relay(&self, relayed: &Relayed<'_>, message: &Message<'_>) -> bool {
        let Some(frames) = &self.frames else { return false };
        frames.send(relayed.server, frame::message(relayed, message))
    }

    /// Returns a message to the server that sent it, because no member of these queue groups takes it here. This
    /// server does not pass the message on to a third one. That server might get the message before it knows what
    /// the sender listens to, and would then drop the answer.
    fn give_back(&self, to: &BrokerId, message: &v1::EndpointMessage, queues: Vec<String>) {
        if let Some(frames) = &self.frames {
            frames.send(to, frame::returned(message, queues));
        }
    }

    /// Notes that the link to a server came up or went down.
    fn on_link(&self, server: &BrokerId, is_up: bool) {
        let mut told = self.told.lock();
        if is_up {
            told.servers.insert(server.clone(), Knowledge::NOTHING);
            self.tell_more(&mut told);
        } else {
            told.servers.remove(server);
        }
    }

    /// Tells the rest of the interest to each server that does not know all of it. Runs until it is dropped.
    pub(crate) async fn tell_what_is_missing(&self) {
        loop {
            self.missed.notified().await;
            tokio::time::sleep(REPEAT_AFTER).await;
            self.tell_more(&mut self.told.lock());
        }
    }

    fn tell_more(&self, told: &mut Told) {
        let Some(frames) = &self.frames else { return };
        let Told { interest, servers } = told;
        for (server, knowledge) in servers {
            let mut bytes = 0;
            while let Knowledge::Part { up_to, is_old } = knowledge
                && bytes < TOLD_AT_ONCE_BYTES
            {
                let (part, is_last) = part_behind(interest, up_to.as_ref());
                let frame =
                    frame::interest(up_to.is_none(), is_last, self.client_address.as_deref(), part.iter().copied());
                bytes += frame.len();
                if !frames.send(server, frame) {
                    break;
                }
                *knowledge = match part.last() {
                    Some((last, _)) if !is_last => Knowledge::Part { up_to: Some((*last).clone()), is_old: *is_old },
                    _ if *is_old => Knowledge::NOTHING,
                    _ => Knowledge::Whole,
                };
            }
            if *knowledge != Knowledge::Whole {
                self.missed.notify_one();
            }
        }
    }
}

/// The interests after `up_to` that fit into one frame, and whether they are the last ones.
fn part_behind<'a>(
    interest: &'a BTreeMap<Interest, u32>,
    up_to: Option<&Interest>,
) -> (Vec<(&'a Interest, u32)>, bool) {
    let begin = up_to.map_or(Bound::Unbounded, Bound::Excluded);
    let mut rest = interest.range::<Interest, _>((begin, Bound::Unbounded)).peekable();
    let (mut part, mut bytes) = (Vec::new(), 0);
    while part.len() < INTERESTS_PER_FRAME
        && bytes < FRAME_BYTES_TARGET
        && let Some((interest, count)) = rest.next()
    {
        bytes += interest.subject.len() + interest.queue.as_ref().map_or(0, |queue| queue.len());
        part.push((interest, *count));
    }
    (part, rest.peek().is_none())
}

#[cfg(test)]
mod tests;
