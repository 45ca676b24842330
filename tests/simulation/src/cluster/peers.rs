//! A server's connections to the others, in memory. What it sends goes to the outbox as packets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use liftbridge_broker::calls::{Answer, Call};
use liftbridge_broker::{
    Join, JoinAnswer, PartitionLinks, PartitionMessage, PeerError, PeerFuture, PeerInbox, Peers, Publish, PublishError,
    PublishReply,
};
use liftbridge_replication::Body;
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::medium::Witness;
use super::outbox::Outbox;
use super::parcel::number_of;
use super::words::{Origin, Packet, PartitionKey, Said, Vouching, broker, server};

/// How long a request to join waits. A real server that is down refuses the connection at once, so this is short.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A server's connections. All are closed at first.
pub(super) struct Connections {
    outbox: Outbox,
    witness: Arc<Witness>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    inbox: Option<Arc<dyn PeerInbox>>,
    /// The servers whose addresses the broker has given.
    known: BTreeSet<u64>,
    up: BTreeSet<u64>,
    /// The number of the last call or forwarded message.
    latest: u64,
    calls: BTreeMap<u64, oneshot::Sender<Packet>>,
    /// The forwarded messages without an answer, for each server.
    forwarded: BTreeMap<u64, BTreeMap<u64, Forwarded>>,
    /// Where forwarded messages were stored, by their number, until their client takes that.
    origins: BTreeMap<u64, Option<Origin>>,
    /// The messages of other servers wait in one line for each partition, so that none overtakes another.
    lines: BTreeMap<(u64, Arc<str>, i32), mpsc::UnboundedSender<Arrived>>,
}

struct Forwarded {
    message: Option<u64>,
    reply: PublishReply,
}

struct Arrived {
    request: Publish,
    reply: PublishReply,
    at: Instant,
}

impl Connections {
    /// `life` tells the answers to this process from those to earlier ones.
    pub(super) fn new(outbox: Outbox, witness: Arc<Witness>, life: u64) -> Arc<Self> {
        Arc::new(Self { outbox, witness, state: Mutex::new(State { latest: life << 32, ..State::default() }) })
    }

    /// Whether the broker takes calls.
    pub(super) fn is_open(&self) -> bool {
        self.state.lock().inbox.is_some()
    }

    /// Whether the broker wants a connection to this server.
    pub(super) fn dials(&self, to: u64) -> bool {
        let state = self.state.lock();
        state.inbox.is_some() && state.known.contains(&to)
    }

    pub(super) fn is_up(&self, to: u64) -> bool {
        self.state.lock().up.contains(&to)
    }

    /// Opens a closed connection, or closes an open one.
    pub(super) fn set(&self, to: u64, is_up: bool) {
        let mut state = self.state.lock();
        let _ = if is_up { state.up.insert(to) } else { state.up.remove(&to) };
        let (inbox, lost) = (state.inbox.clone(), state.forwarded.remove(&to).unwrap_or_default());
        drop(state);
        lost.into_values().for_each(|lost| lost.reply.answer(Err(PublishError::LeaderLost)));
        inbox.inspect(|inbox| inbox.on_link(&broker(to), is_up));
    }

    /// Where another server has stored this message. `None` = it was not forwarded.
    pub(super) fn take_origin(&self, message: u64) -> Option<Option<Origin>> {
        self.state.lock().origins.remove(&message)
    }

    /// Lets go of all that refers to the broker.
    pub(super) fn close(&self) {
        let state = std::mem::take(&mut *self.state.lock());
        drop(state);
    }

    /// Handles a packet. Must be called within the runtime of the process.
    pub(super) fn receive(&self, from: u64, packet: Packet) {
        let (inbox, outbox) = (self.state.lock().inbox.clone(), self.outbox.clone());
        let answer = move |packet| outbox.say(Said::Packet { to: from, packet });
        match (packet, inbox) {
            (packet @ (Packet::Joined(number, _) | Packet::Answer(number, _)), _) => {
                let caller = self.state.lock().calls.remove(&number);
                if let Some(caller) = caller {
                    drop(caller.send(packet));
                }
            }
            (Packet::Outcome { number, outcome, origin }, _) => {
                let mut state = self.state.lock();
                let Some(Forwarded { message, reply }) = state.forwarded.entry(from).or_default().remove(&number)
                else {
                    return;
                };
                state.origins.extend(message.filter(|_| outcome.is_ok()).map(|message| (message, origin)));
                drop(state);
                reply.answer(outcome);
            }
            (Packet::Raft(bytes), Some(inbox)) => inbox.on_metadata_message(&broker(from), bytes),
            (Packet::Partition(PartitionKey { stream, partition }, message), Some(inbox)) => {
                inbox.on_partition_message(&broker(from), PartitionMessage { stream, partition, message });
            }
            (Packet::Join(number, join), Some(inbox)) => {
                tokio::spawn(async move { answer(Packet::Joined(number, inbox.join(join).await)) });
            }
            (Packet::Call(number, call), Some(inbox)) => {
                let answering = async move { answer(Packet::Answer(number, inbox.answer(call).await)) };
                tokio::spawn(answering);
            }
            (Packet::Forward(number, request), Some(inbox)) => self.take_forwarded(from, number, request, inbox),
            (Packet::Join(number, _), None) => answer(Packet::Joined(number, JoinAnswer::Starting)),
            (Packet::Call(number, _), None) => answer(Packet::Answer(number, None)),
            (Packet::Raft(_) | Packet::Partition(..) | Packet::Forward(..), None) => {}
        }
    }

    fn take_forwarded(&self, from: u64, number: u64, request: Publish, inbox: Arc<dyn PeerInbox>) {
        let (outbox, witness) = (self.outbox.clone(), Arc::clone(&self.witness));
        let (count, ack_policy) = (request.messages().count() as u64, request.ack_policy);
        let reply = PublishReply::calling(move |outcome| {
            let origin = outcome.as_ref().ok().and_then(|acked| witness.on_acked(acked.into(), count, ack_policy));
            outbox.say(Said::Packet { to: from, packet: Packet::Outcome { number, outcome, origin } });
        });
        let begin_line = || {
            let (line, mut waiting) = mpsc::unbounded_channel();
            tokio::spawn(async move {
                while let Some(Arrived { request, reply, at }) = waiting.recv().await {
                    inbox.publish(request, reply, at).await;
                }
            });
            line
        };
        let key = (from, Arc::clone(&request.stream), request.partition);
        let line = self.state.lock().lines.entry(key).or_insert_with(begin_line).clone();
        drop(line.send(Arrived { request, reply, at: Instant::now() }));
    }

    /// Sends the packet that `ask` makes of a new number, and waits for the packet that answers it.
    async fn exchange(&self, to: u64, timeout: Duration, ask: impl FnOnce(u64) -> Packet) -> Option<Packet> {
        let (caller, answer) = oneshot::channel();
        let number = {
            let mut state = self.state.lock();
            state.latest += 1;
            state.calls.retain(|_, caller| !caller.is_closed());
            let number = state.latest;
            state.calls.insert(number, caller);
            number
        };
        self.outbox.say(Said::Packet { to, packet: ask(number) });
        tokio::time::timeout(timeout, answer).await.ok()?.ok()
    }
}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").finish_non_exhaustive()
    }
}

impl PartitionLinks for Connections {
    fn send(&self, to: &BrokerId, PartitionMessage { stream, partition, message }: PartitionMessage) {
        let key = PartitionKey { stream, partition };
        if let Body::Position { durable_end, .. } | Body::Progress { durable_end, .. } = message.body {
            self.witness.on_vouched(key, Vouching::Confirming, durable_end);
        }
        self.outbox.say(Said::Packet { to: server(to), packet: Packet::Partition(key, message) });
    }

    fn is_linked(&self, to: &BrokerId) -> bool {
        self.is_up(server(to))
    }
}

impl Peers for Connections {
    fn introduce(&self, _id: &BrokerId, _cluster_id: Option<&str>) {}

    fn open(&self, inbox: Arc<dyn PeerInbox>) {
        self.state.lock().inbox = Some(inbox);
    }

    fn set_peers(&self, peers: &BTreeMap<BrokerId, String>) {
        self.state.lock().known = peers.keys().map(server).collect();
    }

    fn send_metadata(&self, to: &BrokerId, message: Bytes) {
        if self.state.lock().known.contains(&server(to)) {
            self.outbox.say(Said::Packet { to: server(to), packet: Packet::Raft(message) });
        }
    }

    fn join(&self, address: &str, request: Join) -> PeerFuture<'_, JoinAnswer> {
        let to = address.strip_prefix(HOST).and_then(|number| number.parse().ok()).expect("it is a simulated address");
        let answer = move |packet| match packet {
            Some(Packet::Joined(_, answer)) => Ok(answer),
            _ => Err(unanswered(to)),
        };
        self.exchange(to, JOIN_TIMEOUT, |number| Packet::Join(number, request)).map(answer).boxed()
    }

    fn call(&self, to: &BrokerId, call: Call) -> PeerFuture<'_, Answer> {
        let to = server(to);
        if !self.is_up(to) {
            return std::future::ready(Err(not_sent(to))).boxed();
        }
        let answer = move |packet| match packet {
            Some(Packet::Answer(_, answer)) => Option::ok_or(answer, not_sent(to)),
            _ => Err(unanswered(to)),
        };
        self.exchange(to, call.timeout(), |number| Packet::Call(number, call)).map(answer).boxed()
    }

    fn publish(&self, to: &BrokerId, request: Publish, reply: PublishReply) {
        let to = server(to);
        if !self.is_up(to) {
            return reply.answer(Err(PublishError::NotLeader));
        }
        let mut state = self.state.lock();
        state.latest += 1;
        let is_of_client = !request.stream.starts_with("__");
        let (number, message) = (state.latest, number_of(&request.message.value).filter(|_| is_of_client));
        state.forwarded.entry(to).or_default().insert(number, Forwarded { message, reply });
        self.outbox.say(Said::Packet { to, packet: Packet::Forward(number, request) });
    }
}

const HOST: &str = "server:";

/// The address at which other servers reach this one.
pub(super) fn address(server: u64) -> String {
    format!("{HOST}{server}")
}

fn not_sent(to: u64) -> PeerError {
    PeerError::NotSent { peer: to.to_string(), reason: "there is no connection".to_owned() }
}

fn unanswered(to: u64) -> PeerError {
    PeerError::Unknown { peer: to.to_string(), reason: "the time is over".to_owned() }
}
