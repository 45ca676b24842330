//! The path of messages to one broker. It is a `PublishAsync` call that lasts until it breaks. When the broker stops,
//! ends the call or cannot be reached, the messages that it certainly did not store go to another broker in their
//! order.

mod leader_watch;
mod repeater;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_proto::{ANSWER_WITHIN, COMPRESSION, MESSAGES_TAKEN, api as wire};
use liftbridge_types::{Compression, PartitionId, Sequence};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::{Code, Request, Status};
use tracing::debug;

use crate::cluster::{Address, ApiClient, Router};
use crate::error::{CallError, PublishError};
use crate::idempotence::Sequencer;
use crate::publish::AckFuture;
use crate::publish::batch_lane::Taken;
use crate::publish::outbox::{Numbered, Outbox, Requests};
use crate::publish::pending::{Pending, UnackedMessage};
use crate::publish::route::Route;
use crate::publish::window::WindowSlot;

/// How many messages may wait between the publishers and the connection. The window limits the outstanding messages,
/// not this queue.
const QUEUE_MESSAGES: usize = 1024;
/// How long a broker may take to end a call after it has answered all messages.
const END_TIME_MAX: Duration = Duration::from_secs(1);

/// A stream to one broker. It ends when it has no messages and its call is over.
#[derive(Debug)]
pub(crate) struct PublishStream {
    requests: mpsc::Sender<Numbered>,
    way: Arc<Way>,
    task: Mutex<Option<JoinHandle<()>>>,
    /// The sender is dropped when the stream is over.
    alive: watch::Receiver<()>,
}

/// A message and its place in the window, on their way to a stream. If the stream ends before it takes the message,
/// the caller gets this back.
#[derive(Debug)]
pub(crate) struct Unsent {
    pub(crate) request: wire::PublishRequest,
    pub(crate) place: WindowSlot,
    /// Whether the message may be sent again although it may have been stored.
    pub(crate) repeats: bool,
    /// Stamps the message, if it is idempotent. A lane uses its own sequencer instead.
    pub(crate) sequencer: Option<Sequencer>,
    /// The sequence that its publisher has chosen, or that it had in a batch.
    pub(crate) sequence: Option<Sequence>,
}

impl PublishStream {
    /// Opens a stream to the broker at `address`. It takes messages at once. If the broker cannot be reached, the
    /// publishers get errors.
    pub(crate) fn open(address: Address, router: Arc<Router>) -> Self {
        let (requests, queue) = mpsc::channel(QUEUE_MESSAGES);
        Self::start(Way::new(address, router, false), requests, queue, None)
    }

    /// Opens a stream that stands in for a lane to the broker at `address`, and begins with the lane's `messages`.
    /// After `trouble` with that broker, it begins at another one. It ends after a while, so that batches get another
    /// try.
    pub(crate) fn stand_in(
        address: Address,
        router: Arc<Router>,
        (messages, route): (Vec<Taken>, &Route),
        trouble: Option<CallError>,
    ) -> Self {
        let (requests, queue) = mpsc::channel(QUEUE_MESSAGES.max(messages.len()));
        let way = Way::new(address, router, true);
        for message in messages {
            requests.try_send(way.pending.take_over(message, route)).expect("the queue has room for all of them");
        }
        Self::start(way, requests, queue, trouble)
    }

    fn start(
        way: Way,
        requests: mpsc::Sender<Numbered>,
        queue: mpsc::Receiver<Numbered>,
        trouble: Option<CallError>,
    ) -> Self {
        let way = Arc::new(way);
        let (serving, alive) = watch::channel(());
        let task = tokio::spawn(serve(Arc::clone(&way), Outbox::new(queue), trouble, serving));
        Self { requests, way, task: Mutex::new(Some(task)), alive }
    }

    /// Whether it stands in for a lane. It only has messages of that lane's partition then.
    pub(crate) fn is_stand_in(&self) -> bool {
        self.way.is_stand_in
    }

    /// See [`Pending::has_unwatched`].
    pub(crate) fn has_unwatched(&self) -> bool {
        self.way.pending.has_unwatched()
    }

    /// Whether the stream takes no more messages.
    pub(crate) fn is_over(&self) -> bool {
        self.way.pending.is_closed()
    }

    /// Whether the stream goes to the broker at `address`.
    pub(crate) fn leads_to(&self, address: &Address) -> bool {
        *self.way.address.lock() == *address
    }

    /// The address of the broker that the stream goes to.
    pub(crate) fn address(&self) -> Address {
        self.way.address()
    }

    /// Makes the stream look for the leaders soon, because it gets messages of a partition without a known leader.
    pub(crate) fn look_for_leader(&self) {
        self.way.leader_unknown.notify_one();
    }

    /// Hands a message to the stream. Safe to cancel: nothing happens before the queue has room, and after that there
    /// is no further wait.
    #[expect(clippy::result_large_err, reason = "the caller has just given the message, and keeps room for it")]
    pub(crate) async fn send(&self, mut unsent: Unsent, route: Route) -> Result<AckFuture, Unsent> {
        let Ok(slot) = self.requests.reserve().await else {
            // The stream still sends its messages, and the next message must not overtake them. So wait for the end
            // of the stream, when its task drops the sender.
            let _ = self.alive.clone().changed().await;
            return Err(unsent);
        };
        let pending = &self.way.pending;
        if unsent.request.ack_policy() == wire::AckPolicy::None {
            return match pending.enqueue(slot, &mut unsent.request, &route, &mut None) {
                true => Ok(AckFuture::not_asked_for()),
                false => Err(unsent),
            };
        }
        let Unsent { mut request, place, repeats, sequencer, sequence } = unsent;
        let (reply, answer) = oneshot::channel();
        let mut waiting =
            Some(UnackedMessage { reply, place, route: Route::clone(&route), repeats, sequencer, sequence });
        pending.enqueue(slot, &mut request, &route, &mut waiting);
        match waiting {
            None => Ok(AckFuture::waiting(answer)),
            Some(UnackedMessage { place, sequencer, .. }) => {
                Err(Unsent { request, place, repeats, sequencer, sequence })
            }
        }
    }

    /// The time at which the last message is given up if it gets no ack; `None` before the first message.
    pub(crate) fn last_deadline(&self) -> Option<Instant> {
        self.way.pending.last_deadline()
    }

    /// The task of the stream. It ends once all senders are gone.
    pub(crate) fn take_task(&self) -> Option<JoinHandle<()>> {
        self.task.lock().take()
    }
}

/// The state that the parts of a stream share: where messages go, and which publishers wait.
#[derive(Debug)]
struct Way {
    address: Mutex<Address>,
    pending: Pending,
    /// Why messages wait and are not sent.
    trouble: Mutex<CallError>,
    router: Arc<Router>,
    /// Notified when messages go to a broker that may not lead their partition.
    leader_unknown: Notify,
    /// Notified when refused messages wait for a pause.
    refused: Notify,
    /// Notified when an answer has come while stamped messages wait to be sent again.
    answered: Notify,
    /// Notified when the client has ended a call.
    left: Notify,
    /// Whether the stream takes no more messages because other brokers lead. Publishers then wait for the end of the
    /// stream.
    is_retired: AtomicBool,
    is_stand_in: bool,
}

/// Runs until the stream ends. It ends when no message is left after a call, when the cluster refuses such calls, or
/// when other brokers lead. In the last case the publishers open new streams to the leaders.
async fn serve(way: Arc<Way>, outbox: Arc<Outbox>, trouble: Option<CallError>, _serving: watch::Sender<()>) {
    let (calls, led_elsewhere, repeats) =
        (way.carry(&outbox, trouble), way.until_led_elsewhere(), way.repeat_refused(&outbox));
    tokio::pin!(calls, led_elsewhere, repeats);
    let error = loop {
        tokio::select! {
            error = &mut calls => break error,
            () = tokio::time::sleep_until(way.pending.next_deadline()) => {
                let (address, trouble) = (way.address(), way.trouble.lock().clone());
                if way.pending.expire(Instant::now(), &address, &outbox, &trouble) {
                    way.router.turn_away_from(&address);
                }
            }
            () = &mut led_elsewhere, if !way.is_retired() => {
                debug!(address = %way.address(), "other brokers lead: the publish stream ends");
                way.is_retired.store(true, Ordering::Relaxed);
                outbox.retire();
            }
            never = &mut repeats => match never {},
        }
        if way.is_retired() {
            way.leave_if_settled(&outbox);
        }
    };
    way.pending.close(&PublishError::unsent(error));
}

impl Way {
    fn new(address: Address, router: Arc<Router>, is_stand_in: bool) -> Self {
        Self {
            pending: Pending::new(router.limits().ack_timeout),
            trouble: Mutex::new(CallError::timed_out(&address.to_string(), "it took no messages in time")),
            address: Mutex::new(address),
            router,
            leader_unknown: Notify::new(),
            refused: Notify::new(),
            answered: Notify::new(),
            left: Notify::new(),
            is_retired: AtomicBool::new(false),
            is_stand_in,
        }
    }

    fn address(&self) -> Address {
        self.address.lock().clone()
    }

    /// Makes one call after the other as long as there are messages. Returns the error that ended the last call.
    /// After `trouble` with its broker, the stream turns to another one first.
    async fn carry(&self, outbox: &Arc<Outbox>, trouble: Option<CallError>) -> CallError {
        if let Some(trouble) = trouble {
            *self.trouble.lock() = trouble;
            self.turn_to_next_broker(&self.address()).await;
        }
        let mut pauses = self.router.limits().retries.pauses();
        let mut fruitless_calls = 0;
        loop {
            let address = self.address();
            let requests = outbox.begin_call();
            if self.is_retired() {
                self.leave_if_settled(outbox);
            }
            let CallEnd { error, taken_count } = tokio::select! {
                biased;
                end = self.call(&address, outbox, requests, fruitless_calls) => end,
                () = self.overstayed(outbox) => CallEnd { error: ended(&address), taken_count: None },
                error = self.router.until_silent(&address, || self.pending.answer_count_if_all_stamped()) => {
                    CallEnd { error, taken_count: None }
                }
            };
            let given_count = outbox.end_call();
            let refused = refused_message(&error, taken_count, given_count);
            let taken_count = taken_count.unwrap_or(if error.never_sent { 0 } else { given_count });
            debug!(%address, %error, given_count, taken_count, "publish call is over");
            if is_refused(&error) {
                return error;
            }
            if error.retryable() {
                self.router.turn_away_from(&address);
            }
            if let Some(position) = refused {
                self.pending.refuse(outbox.last_taken(position), &error);
            }
            // Do this before any pause. During the pause, publishers may have to be told that their messages were not
            // sent.
            self.pending.lose(outbox, taken_count, &error);
            if self.pending.close_if_idle(|| outbox.is_empty()) {
                return error;
            }
            if refused.is_some() {
                // The broker refused one message and takes the others.
                continue;
            }
            *self.trouble.lock() = error;
            if taken_count > 0 {
                fruitless_calls = 0;
                // Keep the longer pauses after a call that the client has ended. Otherwise the client would ask a
                // cluster without a leader again and again.
                if !outbox.was_left() {
                    pauses.reset();
                }
            } else {
                fruitless_calls += 1;
            }
            pauses.pause().await;
            self.turn_to_next_broker(&address).await;
        }
    }

    fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }

    /// Ends the call if its broker has answered all messages that it was given. If the stream is retired, this
    /// includes all messages that the call still gets.
    fn leave_if_settled(&self, outbox: &Outbox) {
        let last = if self.is_retired() { u64::MAX } else { outbox.left_queue() };
        if self.pending.is_settled(last, outbox) {
            outbox.leave_call();
            self.left.notify_one();
        }
    }

    /// Waits until the client has ended a call and the broker has not ended it in time.
    async fn overstayed(&self, outbox: &Outbox) {
        loop {
            self.left.notified().await;
            tokio::time::sleep(END_TIME_MAX).await;
            // Otherwise the notification was about an earlier call.
            if outbox.was_left() {
                return;
            }
        }
    }

    /// Makes one call, from the check that the broker responds to the end of the call. `fruitless_calls` is how many
    /// calls before it brought nothing.
    async fn call(&self, address: &Address, outbox: &Outbox, requests: Requests, fruitless_calls: u32) -> CallEnd {
        // If the broker's machine is gone, the messages would be lost on the way and their outcome would stay
        // unknown. So check first that the broker responds.
        if let Err(error) = self.router.sign_of_life(address, fruitless_calls).await {
            return CallEnd { error, taken_count: None };
        }
        let client = match self.router.client(address) {
            Ok(client) => client,
            Err(error) => return CallEnd { error, taken_count: None },
        };
        match self.converse(address, client, outbox, requests).await {
            Ok(()) => CallEnd { error: ended(address), taken_count: None },
            Err(status) => {
                let taken_count = messages_taken(&status);
                CallEnd { error: CallError::from_status(&address.to_string(), &status), taken_count }
            }
        }
    }

    async fn converse(
        &self,
        address: &Address,
        mut client: ApiClient,
        outbox: &Outbox,
        requests: Requests,
    ) -> Result<(), Status> {
        // Servers may send their headers only with the first answer. So messages are already sent while this waits.
        let mut request = Request::new(requests);
        let ack_timeout = self.router.limits().ack_timeout.as_millis();
        request.metadata_mut().insert(ANSWER_WITHIN, u64::try_from(ack_timeout).unwrap_or(u64::MAX).into());
        let compression = self.router.limits().compression;
        if compression != Compression::NONE {
            let text = compression.to_string().parse().expect("a codec and a number are text for a header");
            request.metadata_mut().insert(COMPRESSION, text);
        }
        let mut answers = client.publish_async(request).await?.into_inner();
        let mut has_refused = false;
        while let Some(response) = answers.message().await? {
            let resolved = self.pending.resolve(response);
            if resolved.has_refused_stamps {
                self.answered.notify_one();
            }
            if resolved.waits_for_replicas {
                self.refused.notify_one();
            }
            if resolved.leads_elsewhere {
                self.router.turn_away_from(address);
                self.refused.notify_one();
                has_refused = true;
            }
            // Switch to another broker as soon as this one has answered everything else.
            if has_refused || self.is_retired() {
                self.leave_if_settled(outbox);
            }
        }
        Ok(())
    }

    /// Switches from the broker at `left` to the leader of the oldest message's partition. That broker forwards the
    /// messages of other partitions.
    async fn turn_to_next_broker(&self, left: &Address) {
        let (stream, partition) = self.pending.next_partition().unwrap_or_default();
        let partition = PartitionId::from_wire(partition).unwrap_or_default();
        match self.router.publish_address_after(left, &stream, partition).await {
            Ok(next) => {
                if !self.router.cache().is_led_from(&stream, partition, &next) {
                    self.leader_unknown.notify_one();
                }
                *self.address.lock() = next;
            }
            // Keep the broker and try it again.
            Err(error) => debug!(%error, "no broker says where messages go"),
        }
    }
}

/// How a call ended.
struct CallEnd {
    error: CallError,
    /// How many messages of the call the broker took, if it says so. Otherwise it may have taken all of them.
    taken_count: Option<u64>,
}

/// How many messages the broker took before it ended the call with this status.
fn messages_taken(status: &Status) -> Option<u64> {
    status.metadata().get(MESSAGES_TAKEN)?.to_str().ok()?.parse().ok()
}

/// The error for a call that ended without one.
fn ended(address: &Address) -> CallError {
    CallError {
        address: address.to_string(),
        code: Code::Unavailable,
        message: "the broker ended the publish stream".to_owned(),
        never_sent: false,
        not_in_group: false,
    }
}

/// Whether the broker refused the call before it looked at any message. Every other call would be refused as well.
fn is_refused(error: &CallError) -> bool {
    match error.code {
        Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied => true,
        // Brokers also use this code to end a call in which a message was larger than requests may be.
        Code::InvalidArgument => error.never_sent,
        _ => false,
    }
}

/// The number, counted from 1, of the message that the broker refused to receive.
fn refused_message(error: &CallError, taken_count: Option<u64>, given_count: u64) -> Option<u64> {
    // Older brokers do not say how many messages they took. Then it is only certain if there was just one message.
    let count_before = taken_count.or((given_count == 1).then_some(0))?;
    (error.code == Code::InvalidArgument && count_before < given_count).then_some(count_before + 1)
}
