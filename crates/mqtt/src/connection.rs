//! One client, from its CONNECT to its end: the I/O around its [`Machine`]. One task does all its work, so its session
//! needs no lock.
//!
//! | file | job |
//! |---|---|
//! | `connecting` | from CONNECT to CONNACK |
//! | `resources` | what the connection holds, and its answers to the machine's questions |
//! | `effects` | does what the machine wants |
//! | `appends`, `deliveries`, `saves` | the work that is under way |
//! | `ending` | the last packets, and the last save |

mod appends;
mod connecting;
mod deliveries;
mod effects;
mod ending;
mod resources;
mod saves;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use liftbridge_gate::GateSession;
use liftbridge_pool::TooSlow;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep};

use self::resources::Resources;
use crate::context::Context;
use crate::delivery::{LogChange, sleep_until};
use crate::input::{Closed, Input};
use crate::machine::{End, Machine};
use crate::output::{FULL_BYTES, Output};
use crate::packet::{Packet, Version, decode};
use crate::refusal::{Reason, Refusal};

/// For how long packets are handled before their answers and the deliveries get their turn.
const PACKETS_IN_A_ROW_TIME: Duration = Duration::from_millis(5);

impl From<Closed> for End {
    fn from(_: Closed) -> Self {
        Self::ByClient
    }
}

struct Connection {
    machine: Machine,
    resources: Resources,
    input: Input,
    version: Version,
    /// How long the client may be silent.
    silence_max: Option<Duration>,
    packet_count: u64,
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

impl Connection {
    async fn run(&mut self) -> End {
        let evicted = self.resources.session.evicted();
        let stopping = self.resources.context.stopping.child_token();
        let logged_out = self.resources.caller.until_logged_out();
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
        let out_of_time = must_end.clone().then(|refusal| sleep(ending::STANDSTILL_MAX).map(|()| refusal));
        let exchanged = tokio::select! {
            exchanged = self.exchange(must_end) => exchanged,
            refusal = out_of_time => Err(refusal.into()),
        };
        match exchanged {
            Ok(refusal) => Box::pin(self.take_last_packets(refusal)).await,
            Err(end) => end,
        }
    }

    /// Returns between two rounds when the connection has to end.
    async fn exchange(&mut self, must_end: impl Future<Output = Refusal>) -> Result<Refusal, End> {
        let mut must_end = pin!(must_end);
        loop {
            self.round().await?;
            tokio::select! {
                event = self.next_event() => event?,
                refusal = &mut must_end => return Ok(refusal),
            }
        }
    }

    /// Does all that needs no waiting.
    async fn round(&mut self) -> Result<(), End> {
        tokio::task::consume_budget().await;
        self.take_packets().await?;
        self.resources.subscriber.check_lagging_tails();
        self.deliver().await?;
        let has_delivered_all = self.machine.unsent_bytes() < FULL_BYTES && self.resources.output.is_idle();
        self.resources.output.push(self.machine.end_round());
        self.carry_out_effects().await?;
        // This saves a round. But if deliveries wait for room, `next_event` must write, so that a round follows.
        if has_delivered_all {
            self.resources.output.write_without_waiting();
        }
        self.resources.follow(&self.machine);
        Ok(())
    }

    /// Waits until there is something to do. Cancel safe.
    async fn next_event(&mut self) -> Result<(), End> {
        if self.machine.can_resume(&self.resources) {
            return Ok(());
        }
        let deadline = [self.read_deadline(), self.resources.appends.deadline()].into_iter().flatten().min();
        let takes_packets = self.takes_packets();
        let takes_answers = self.takes_answers();
        let Resources { output, appends, deliveries, subscriber, saves, changes_delay, .. } = &mut self.resources;
        let reading = async {
            if takes_packets {
                return Some(self.input.read().await);
            }
            // The end of the connection counts only after the packets that wait.
            self.input.read_ahead().await.is_ok().then_some(Ok(()))
        };
        tokio::select! {
            Some(read) = reading, if takes_answers => read?,
            () = output.write(), if !output.is_idle() => {}
            outcomes = appends.progress() => self.on_appended(outcomes)?,
            read = deliveries.progress() => self.on_read(read)?,
            change = subscriber.progress() => self.on_log_change(change),
            outcome = saves.progress() => self.on_save_event(outcome)?,
            Some(()) = OptionFuture::from(changes_delay.as_mut()) => {
                *changes_delay = None;
                self.machine.on_changes_allowed();
            }
            () = sleep_until(deadline) => self.check_deadlines()?,
        }
        Ok(())
    }

    fn on_log_change(&mut self, change: Option<LogChange>) {
        match change {
            None => self.machine.on_progress(),
            Some(LogChange::Removed(count)) => self.machine.on_missed(count),
            Some(LogChange::CutAt(end)) => self.machine.on_log_cut(end),
        }
    }

    fn takes_packets(&self) -> bool {
        self.machine.takes_packets() && self.resources.appends.has_room() && self.takes_answers()
    }

    fn takes_answers(&self) -> bool {
        self.resources.output.takes_answers() && self.machine.unsent_bytes() < 2 * FULL_BYTES
    }

    async fn take_packets(&mut self) -> Result<(), End> {
        self.append_prepared().await?;
        self.machine.resume(&mut self.resources)?;
        self.carry_out_effects().await?;
        let began = Instant::now();
        while self.takes_packets() && began.elapsed() < PACKETS_IN_A_ROW_TIME {
            let Some(bytes) = self.input.next_packet()? else { break };
            let packet = decode(self.version, bytes)?;
            if matches!(packet, Packet::Publish { .. }) {
                self.resources.context.metrics.received.increment(1);
            }
            self.packet_count += 1;
            self.machine.on_packet(packet, &mut self.resources)?;
            self.carry_out_effects().await?;
        }
        self.resources.appends.hand_over();
        // If pings waited behind messages, the client would give up, and its will be published.
        if !self.takes_packets() && self.takes_answers() {
            for bytes in self.input.take_overtaking() {
                self.machine.on_packet(decode(self.version, &bytes)?, &mut self.resources)?;
            }
        }
        Ok(())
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
        let is_reading = self.machine.takes_packets() && self.resources.appends.has_room();
        let waits_for_save = self.machine.unsent_bytes() >= 2 * FULL_BYTES;
        silence_end.into_iter().chain(self.input.deadline()).min().filter(|_| is_reading && !waits_for_save)
    }

    fn check_deadlines(&mut self) -> Result<(), End> {
        let is_over = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= Instant::now());
        if is_over(self.resources.appends.deadline()) {
            return Err(appends::not_committed().into());
        }
        // The client's bytes may have waited while the server did not read.
        if !is_over(self.read_deadline()) || self.has_more_input()? {
            return Ok(());
        }
        Err(End::ByServer(match is_over(self.input.deadline()) {
            true => Reason::KeepAlive.because(TooSlow::of(Some(self.resources.caller.owner()))),
            // [MQTT-3.1.2-22]
            false => Reason::KeepAlive.because("the client was silent for one and a half times its keep-alive"),
        }))
    }
}
