//! The end of a connection: the client's last packets, the commits of its last messages, and the last save.

use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_mqtt_state::Qos;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::appends::not_committed;
use super::{Connection, Resources};
use crate::input::{Closed, Input};
use crate::machine::{End, SaveCause, SaveScope};
use crate::output::Output;
use crate::packet::{Packet, decode};
use crate::refusal::{Reason, Refusal};

/// For how long a connection that has to end goes on without taking a packet.
pub(super) const STANDSTILL_MAX: Duration = Duration::from_millis(500);
/// For how long it takes packets while its client's next connection waits. The socket may hold several mebibytes.
const TAKEOVER_TIME: Duration = Duration::from_secs(5);
/// After this silence, it has all packets. The frames of a WebSocket reach it a moment after they arrive.
const LAST_PACKETS_GAP: Duration = Duration::from_millis(10);
/// For how long it then waits for commits. They also come without it.
const LAST_COMMITS_TIME: Duration = Duration::from_millis(200);
/// The same while messages are not appended yet, which would be lost.
const LAST_APPENDS_TIME: Duration = Duration::from_secs(2);
/// How long a client may take for the server's last packets.
const FAREWELL_TIME: Duration = Duration::from_secs(1);

pub(super) async fn close_socket(input: Input, output: Output) {
    let _ = timeout(FAREWELL_TIME, async { tokio::join!(output.close(), input.discard_rest()) }).await;
}

impl Connection {
    /// A client may connect again right after its last messages, its acks and its DISCONNECT.
    pub(super) async fn take_last_packets(&mut self, refusal: Refusal) -> End {
        self.resources.deliveries.has_ended = true;
        let mut taken_at = Instant::now();
        let last_moment = taken_at + if refusal.reason == Reason::TakenOver { TAKEOVER_TIME } else { STANDSTILL_MAX };
        loop {
            let count_before = self.packet_count;
            // A slow disk must not cut off a burst of messages.
            let standstill_max = if self.resources.appends.has_backlog() { LAST_APPENDS_TIME } else { STANDSTILL_MAX };
            match timeout_at(last_moment.min(taken_at + standstill_max), self.take_some_last_packets()).await {
                Ok(Ok(LastPackets::MayFollow)) => {}
                Ok(Ok(LastPackets::AllTaken)) | Err(_) => return refusal.into(),
                Ok(Err(end)) => return end,
            }
            if self.packet_count != count_before {
                taken_at = Instant::now();
            }
        }
    }

    async fn take_some_last_packets(&mut self) -> Result<LastPackets, End> {
        // Otherwise a client that keeps sending would never run out of time.
        tokio::task::yield_now().await;
        self.round().await?;
        let waits_for_quota = self.resources.appends.waits_for_quota() || self.resources.changes_delay.is_some();
        if waits_for_quota || !self.resources.output.takes_answers() {
            self.drop_held_packets().await?;
            return Ok(LastPackets::AllTaken);
        }
        if !self.takes_packets() {
            self.next_event().await?;
        } else if !self.reads_more_soon().await? {
            return Ok(LastPackets::AllTaken);
        }
        Ok(LastPackets::MayFollow)
    }

    /// Storing these messages would let a client escape its quota by connecting again. It repeats those with QoS 1
    /// and 2, and the others are counted. A DISCONNECT behind them still discards the will.
    async fn drop_held_packets(&mut self) -> Result<(), End> {
        let refusal = Reason::Quota.because("its connection has ended while it was held back: publish with QoS 1");
        while self.reads_more_soon().await? {
            while let Some(bytes) = self.input.next_packet()? {
                match decode(self.version, bytes)? {
                    Packet::Publish { message, .. } if message.qos == Qos::AtMostOnce => {
                        let metrics = &self.resources.context.metrics;
                        metrics.received.increment(1);
                        metrics.on_refused(&self.machine.client().key.client_id, &refusal);
                    }
                    Packet::Disconnect { code, session_expiry_seconds } => {
                        return Err(self.machine.on_disconnect(code, session_expiry_seconds, &self.resources));
                    }
                    _ => {}
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn reads_more_soon(&mut self) -> Result<bool, Closed> {
        timeout(LAST_PACKETS_GAP, self.input.read()).await.ok().transpose().map(|read| read.is_some())
    }

    /// Waits until all messages so far are answered, or one has ended the connection.
    async fn until_answered(&mut self) -> Result<(), Refusal> {
        loop {
            self.carry_out_effects().await?;
            if self.machine.has_failed_message() {
                return Ok(());
            }
            self.append_prepared().await?;
            self.carry_out_effects().await?;
            self.resources.appends.hand_over();
            self.resources.appends.follow(&self.machine);
            let Some(deadline) = self.resources.appends.deadline() else { return Ok(()) };
            let outcomes =
                timeout_at(deadline, self.resources.appends.progress()).await.map_err(|_| not_committed())?;
            self.on_appended(outcomes)?;
        }
    }

    pub(super) async fn finish(mut self: Box<Self>, end: End) {
        // The will must not overtake the client's last messages. A message that fails here gets no ack.
        let time_left = if self.resources.appends.has_backlog() { LAST_APPENDS_TIME } else { LAST_COMMITS_TIME };
        let evicted = self.resources.session.evicted().then(|_| sleep(time_left));
        tokio::select! {
            _ = self.until_answered() => {}
            () = evicted => {}
        }
        self.resources.appends.hand_over();
        if let End::ByServer(refusal) = &end {
            self.resources.context.metrics.on_closed(&self.machine.client().key.client_id, refusal);
        }
        self.resources.output.push(self.machine.last_bytes(&end));

        // Nothing could hold back a client that only connects and disconnects.
        let scope = if self.resources.deliveries.waits_for_quota() { SaveScope::Necessary } else { SaveScope::All };
        let progress = self.resources.progress(&self.machine);
        let changes = self.machine.last_save(progress, scope);
        let save = self.counted_save(changes, SaveCause::Delivery);
        let expiry_seconds = self.machine.client().expiry_seconds;
        let will = self.machine.client().will;
        self.resources.subscriber.expect_return(Duration::from_secs(expiry_seconds.into()));
        // The next connection of the session may need the other resources.
        let (input, output, session) = {
            let Self { input, resources, .. } = *self;
            let Resources { output, session, .. } = { resources };
            (input, output, session)
        };
        tokio::join!(close_socket(input, output), session.close(save, expiry_seconds, will));
    }
}

enum LastPackets {
    MayFollow,
    AllTaken,
}
