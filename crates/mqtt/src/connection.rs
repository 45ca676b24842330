//! One client, from its CONNECT to its end. One task does all its work, so its session needs no lock.

mod connecting;
mod delivering;
mod pending;
mod publishing;
mod saving;
mod subscribing;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use liftbridge_auth::Authorized;
use liftbridge_broker::HeldSession;
use liftbridge_gate::{Caller, GateSession};
use liftbridge_mqtt_state::{Filter, Qos, SessionKey, SessionState, WillChoice};
use liftbridge_pool::TooSlow;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep, timeout};

use crate::context::Context;
use crate::delivery::{Subscriber, sleep_until};
use crate::input::{Closed, Input};
use crate::output::Output;
use crate::packet::{Packet, decode};
use crate::refusal::{Reason, Refusal};
use delivering::Deliveries;
use pending::Publishes;
use saving::Saves;
use subscribing::FilterPermit;

/// For how long packets are handled before their answers and the deliveries get their turn. Some wait for a commit.
const PACKETS_IN_A_ROW_TIME: Duration = Duration::from_millis(5);
/// For how long a connection that has to end goes on with the packets that have arrived.
const LAST_PACKETS_TIME: Duration = Duration::from_millis(500);
/// After this silence, it has them all. The frames of a WebSocket reach it a moment after they arrive.
const LAST_PACKETS_GAP: Duration = Duration::from_millis(10);
/// For how long it then waits for commits. That leaves room for its last save before the next connection goes on.
const LAST_COMMITS_TIME: Duration = Duration::from_millis(200);
/// How long a client may take for the server's last packets.
const FAREWELL_TIME: Duration = Duration::from_secs(1);

/// Why a connection ends.
enum End {
    ByClient,
    ByServer(Refusal),
}

impl From<Refusal> for End {
    fn from(refusal: Refusal) -> Self {
        Self::ByServer(refusal)
    }
}

impl From<Closed> for End {
    fn from(_: Closed) -> Self {
        Self::ByClient
    }
}

struct Connection {
    context: Arc<Context>,
    caller: Caller,
    admitted: Authorized<()>,
    key: SessionKey,
    input: Input,
    output: Output,
    /// How long the client may be silent.
    silence_max: Option<Duration>,
    /// With 0, the session ends with the connection. Then no packet waits for a save.
    expiry_seconds: u32,
    will: WillChoice,
    session: HeldSession,
    /// Its positions are those of the last save. `subscriber` has the present ones.
    state: SessionState,
    saves: Saves,
    permits: BTreeMap<Filter, FilterPermit>,
    subscriber: Subscriber,
    deliveries: Deliveries,
    publishes: Publishes,
}

/// Serves a client until its connection has ended, and its session is saved.
pub(crate) async fn serve<S>(context: Arc<Context>, socket: S, gate_session: GateSession)
where
    S: AsyncRead + AsyncWrite + Send + Sync + 'static,
{
    let (reader, writer) = tokio::io::split(socket);
    let input = Input::new(reader, gate_session.claim(), gate_session.request_time());
    let output = Output::new(writer, gate_session.claim());
    // The boxes keep the memory of rare steps out of the task of an idle connection.
    if let Some(mut connection) = Box::pin(Connection::accept(&context, &gate_session, input, output)).await {
        context.metrics.connections.increment(1.0);
        let end = connection.run().await;
        context.metrics.connections.decrement(1.0);
        Box::pin(connection.finish(end)).await;
    }
}

async fn close_socket(input: Input, output: Output) {
    let _ = timeout(FAREWELL_TIME, async { tokio::join!(output.close(), input.discard_rest()) }).await;
}

impl Connection {
    async fn run(&mut self) -> End {
        let evicted = self.session.evicted();
        let stopping = self.context.stopping.child_token();
        let logged_out = self.caller.until_logged_out();
        let must_end = async move {
            tokio::select! {
                eviction = evicted => eviction.into(),
                refusal = logged_out => refusal.into(),
                () = stopping.cancelled() => Reason::ShuttingDown.because("the server is stopping"),
            }
        };
        // Polling these three takes locks. A set polls its member only after that has woken the task.
        let mut set_of_one = FuturesUnordered::from_iter([must_end.boxed()]);
        let must_end = async move { set_of_one.select_next_some().await }.boxed().shared();
        let out_of_time = must_end.clone().then(|refusal| sleep(LAST_PACKETS_TIME).map(|()| refusal));
        tokio::select! {
            Err(end) = self.exchange(must_end) => end,
            refusal = out_of_time => refusal.into(),
        }
    }

    async fn exchange(&mut self, must_end: impl Future<Output = Refusal>) -> Result<Infallible, End> {
        let mut must_end = pin!(must_end);
        loop {
            tokio::task::consume_budget().await;
            self.take_packets().await?;
            self.answer_publishes()?;
            self.deliver().await?;
            let has_delivered_all = self.output.takes_deliveries();
            self.release_output().await?;
            // This saves a round. But if deliveries wait for room, `select!` must write, so that a round follows.
            if has_delivered_all {
                self.output.write_without_waiting();
            }
            let deadline = [self.read_deadline(), self.publishes.deadline()].into_iter().flatten().min();
            let takes_packets = self.takes_packets();
            let reads_ahead = self.reads_ahead();
            let reading = async {
                if takes_packets {
                    return Some(self.input.read().await);
                }
                // The end of the connection counts only after the packets that wait.
                self.input.read_ahead().await.is_ok().then_some(Ok(()))
            };
            tokio::select! {
                Some(read) = reading, if takes_packets || reads_ahead => read?,
                () = self.output.write(), if self.output.has_released() => {}
                () = self.publishes.progress() => {}
                () = self.deliveries.progress() => {}
                surprise = self.subscriber.progress() => self.on_progress(surprise),
                due = self.saves.until_due() => due.map(|()| self.save_in_background())?,
                () = sleep_until(deadline) => self.check_deadlines()?,
                refusal = &mut must_end => {
                    Box::pin(self.take_last_packets()).await?;
                    return Err(refusal.into());
                }
            }
        }
    }

    /// A client may connect again right after its last messages, its acks and its DISCONNECT.
    async fn take_last_packets(&mut self) -> Result<(), End> {
        loop {
            if !self.publishes.has_room() {
                self.until_published().await?;
            }
            if !self.takes_packets() {
                return self.drop_held_packets().await;
            }
            if !self.reads_more_soon().await? {
                return Ok(());
            }
            self.take_packets().await?;
        }
    }

    /// Storing these messages would let a client escape its quota by connecting again. It repeats those with QoS 1
    /// and 2, and the others are counted. A DISCONNECT behind them still discards the will.
    async fn drop_held_packets(&mut self) -> Result<(), End> {
        let refusal = Reason::Quota.because("its connection has ended while it was held back: publish with QoS 1");
        while self.reads_more_soon().await? {
            while let Some(bytes) = self.input.next_packet()? {
                match decode(self.output.packets.version, bytes)? {
                    Packet::Publish { message, .. } if message.qos == Qos::AtMostOnce => {
                        self.context.metrics.received.increment(1);
                        self.context.metrics.on_refused(&self.key.client_id, &refusal);
                    }
                    Packet::Disconnect { code, session_expiry_seconds } => {
                        return Err(self.on_disconnect(code, session_expiry_seconds));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    async fn reads_more_soon(&mut self) -> Result<bool, Closed> {
        // Otherwise a client that keeps sending would never run out of time.
        tokio::task::yield_now().await;
        timeout(LAST_PACKETS_GAP, self.input.read()).await.ok().transpose().map(|read| read.is_some())
    }

    fn takes_packets(&self) -> bool {
        self.publishes.has_room() && self.output.takes_answers()
    }

    /// A quota holds back messages. If it held back pings too, the client would give up, and its will be published.
    fn reads_ahead(&self) -> bool {
        self.publishes.waits_for_quota() && self.output.takes_answers()
    }

    fn has_more_input(&mut self) -> Result<bool, Closed> {
        if !self.takes_packets() {
            return Ok(false);
        }
        tokio::task::unconstrained(self.input.read()).now_or_never().transpose().map(|read| read.is_some())
    }

    /// There is none while the server holds the client back.
    fn read_deadline(&self) -> Option<Instant> {
        let silence_end = self.silence_max.map(|time| self.input.heard_at + time);
        silence_end.into_iter().chain(self.input.deadline()).min().filter(|_| self.publishes.has_room())
    }

    fn check_deadlines(&mut self) -> Result<(), End> {
        let is_over = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= Instant::now());
        if is_over(self.publishes.deadline()) {
            return Err(pending::not_committed().into());
        }
        // The client's bytes may have waited while the server did not read.
        if !is_over(self.read_deadline()) || self.has_more_input()? {
            return Ok(());
        }
        Err(End::ByServer(match is_over(self.input.deadline()) {
            true => Reason::KeepAlive.because(TooSlow::of(Some(self.caller.owner()))),
            false => Reason::KeepAlive.because("the client was silent for one and a half times its keep-alive"),
        }))
    }

    async fn take_packets(&mut self) -> Result<(), End> {
        let began = Instant::now();
        while began.elapsed() < PACKETS_IN_A_ROW_TIME {
            let bytes = if self.takes_packets() { self.input.next_packet()? } else { None };
            let Some(bytes) = bytes else { break };
            let packet = decode(self.output.packets.version, bytes)?;
            self.on_packet(packet).await?;
        }
        self.publishes.hand_over();
        if self.reads_ahead() {
            for bytes in self.input.take_overtaking() {
                self.on_packet(decode(self.output.packets.version, &bytes)?).await?;
            }
        }
        Ok(())
    }

    async fn on_packet(&mut self, packet: Packet) -> Result<(), End> {
        match packet {
            Packet::Publish { id, alias, message } => self.on_publish(id, alias, message).await?,
            Packet::PubRel { id } => self.on_pubrel(id),
            Packet::PubAck { id, code } => self.on_last_ack(id, code),
            Packet::PubRec { id, code } => self.on_pubrec(id, code),
            Packet::PubComp { id } => self.on_last_ack(id, 0),
            Packet::Subscribe { id, filters } => Box::pin(self.on_subscribe(id, filters)).await?,
            Packet::Unsubscribe { id, filters } => self.on_unsubscribe(id, filters),
            Packet::PingReq => self.output.packets.pingresp(),
            Packet::Disconnect { code, session_expiry_seconds } => {
                return Err(self.on_disconnect(code, session_expiry_seconds));
            }
        }
        Ok(())
    }

    fn on_disconnect(&mut self, code: u8, expiry_seconds: Option<u32>) -> End {
        if self.expiry_seconds == 0 && expiry_seconds > Some(0) {
            return Reason::ProtocolError
                .because("a session without an expiry interval cannot get one at its end")
                .into();
        }
        self.expiry_seconds = expiry_seconds.map_or(self.expiry_seconds, |wanted| self.context.granted_expiry(wanted));
        if code == 0 {
            self.will = WillChoice::Discard;
        }
        End::ByClient
    }

    async fn finish(mut self: Box<Self>, end: End) {
        // The will must not overtake the client's last messages. A message that fails here gets no ack.
        let evicted = self.session.evicted().then(|_| sleep(LAST_COMMITS_TIME));
        tokio::select! {
            _ = self.until_published() => {}
            () = evicted => {}
        }
        if self.saves.holds_output_for.is_some() {
            self.output.drop_unreleased();
        }
        if let End::ByServer(refusal) = &end {
            self.context.metrics.on_closed(&self.key.client_id, refusal);
            self.output.packets.disconnect(refusal);
        }
        self.subscriber.expect_return(Duration::from_secs(self.expiry_seconds.into()));
        let state = self.state_to_save();
        let Self { input, output, session, expiry_seconds, will, permits, subscriber, deliveries, .. } = *self;
        // The next connection of the session may need these.
        drop((permits, subscriber, deliveries));
        tokio::join!(close_socket(input, output), session.close(state, expiry_seconds, will));
    }
}
