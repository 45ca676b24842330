//! Notices a connection that only seems alive, such as one behind a proxy that has stopped forwarding.
//!
//! Any byte from the broker shows that the connection works. After some silence the client asks for one, with a call to
//! gRPC's health service. That call needs no login and counts for no quota. Pings of HTTP/2 would not do: the Go
//! server closes connections that send them more often than every five minutes, and the HTTP/2 library waits only a
//! fixed time for the answer, even while other bytes arrive on a slow link.

use std::io;
use std::pin::Pin;
use std::sync::Weak;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_fn};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use tonic::body::Body;
use tonic::codegen::Body as _;
use tonic::codegen::http::Request;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::cluster::Address;
use crate::credentials::SharedChannel;
use crate::error::CallError;
use crate::limits::Limits;

/// After this silence the client sends a probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// How long the broker has to send anything after a probe.
const ANSWER_TIME: Duration = Duration::from_secs(8);
/// A timer that is this late shows that the process was stopped. The probe may not have left, or its answer is unread.
const LATENESS_MAX: Duration = Duration::from_secs(1);
/// The time of one byte on the slowest supported link, which has 32 kbit/s.
const BYTE_TIME: Duration = Duration::from_micros(250);
const HEALTH_CHECK_PATH: &str = "/grpc.health.v1.Health/Check";
/// An empty message in the framing of gRPC.
const EMPTY_MESSAGE: &str = "\0\0\0\0\0";

/// What the watches of all connections to one broker need.
#[derive(Clone, Debug)]
pub(super) struct WatchSettings {
    address: Address,
    /// Weak, because a channel owns its connection.
    channel: Weak<SharedChannel>,
    /// The longest time that the client waits for any answer.
    patience: Duration,
    on_dead_connection: fn(&CallError),
}

impl WatchSettings {
    pub(super) fn new(address: Address, channel: Weak<SharedChannel>, limits: &Limits) -> Self {
        let patience = limits.request_timeout.max(limits.ack_timeout);
        Self { address, channel, patience, on_dead_connection: limits.on_dead_connection }
    }
}

/// A connection that fails when its broker stays silent after a probe.
pub(super) struct SilenceWatch<S> {
    stream: S,
    settings: WatchSettings,
    heard_at: Instant,
    /// When the slowest link would have delivered all that was written. A probe travels behind that.
    delivered_at: Instant,
    phase: Phase,
    timer: Pin<Box<Sleep>>,
    probe: Option<BoxFuture<'static, ()>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The timer runs until the next probe.
    Listening,
    /// The timer runs for the answer.
    Probing,
    Dead,
}

impl<S> SilenceWatch<S> {
    pub(super) fn new(stream: S, settings: WatchSettings) -> Self {
        let now = Instant::now();
        let timer = Box::pin(sleep_until(now + PROBE_INTERVAL));
        Self { stream, settings, heard_at: now, delivered_at: now, phase: Phase::Listening, timer, probe: None }
    }

    fn on_read(&mut self) {
        self.heard_at = Instant::now();
        if self.phase == Phase::Probing {
            self.phase = Phase::Listening;
            self.timer.as_mut().reset(self.heard_at + PROBE_INTERVAL);
        }
    }

    fn after_write(&mut self, context: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        let Poll::Ready(written) = written else { return self.poll_death(context).map(Err) };
        let bytes = written?;
        let now = Instant::now();
        let time = BYTE_TIME.saturating_mul(bytes.try_into().unwrap_or(u32::MAX));
        let backlog = self.delivered_at.saturating_duration_since(now) + time;
        // A proxy that swallows bytes looks like a slow link. So the client waits no longer than it would for a call.
        self.delivered_at = now + backlog.min(self.settings.patience);
        Poll::Ready(Ok(bytes))
    }

    /// Ready when the broker has run out of time.
    fn poll_death(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        while self.phase != Phase::Dead {
            self.probe.take_if(|probe| probe.poll_unpin(context).is_ready());
            ready!(self.timer.poll_unpin(context));
            self.on_timer();
        }
        Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, "the connection has stopped answering"))
    }

    fn on_timer(&mut self) {
        let now = Instant::now();
        if self.phase == Phase::Probing && now < self.timer.deadline() + LATENESS_MAX {
            self.phase = Phase::Dead;
            let address = self.settings.address.to_string();
            let error = CallError::timed_out(&address, "the connection has stopped answering");
            tracing::warn!(%error, "connecting again");
            (self.settings.on_dead_connection)(&error);
        } else if now < self.heard_at + PROBE_INTERVAL {
            self.timer.as_mut().reset(self.heard_at + PROBE_INTERVAL);
        } else if let Some(channel) = self.settings.channel.upgrade() {
            self.phase = Phase::Probing;
            self.probe = Some(probe(Channel::clone(&channel)).boxed());
            // The time counts from now, because this process may have been stopped for a while.
            self.timer.as_mut().reset(self.delivered_at.max(now + ANSWER_TIME));
        } else {
            // Without a probe, silence means nothing.
            self.phase = Phase::Listening;
            self.timer.as_mut().reset(now + PROBE_INTERVAL);
        }
    }
}

/// Makes the broker send something.
async fn probe(channel: Channel) {
    let proper = check_health(channel.clone(), Body::new(EMPTY_MESSAGE.to_owned()));
    // Messages that a quota holds back can fill the connection's window. Then only a call without a message gets
    // through. It is the second choice, because the broker refuses it, and proxies count refusals.
    let bare = async {
        sleep(ANSWER_TIME / 4).await;
        check_health(channel, Body::empty()).await;
    };
    tokio::select! {
        () = proper => {}
        () = bare => {}
    }
}

async fn check_health(channel: Channel, body: Body) {
    let request = Request::post(HEALTH_CHECK_PATH).header("content-type", "application/grpc").header("te", "trailers");
    let Ok(request) = request.body(body) else { return };
    let Ok(mut response) = channel.oneshot(request).await else { return };
    // An answer that is dropped before its end would count as a cancelled call.
    while let Some(Ok(_)) = poll_fn(|context| Pin::new(response.body_mut()).poll_frame(context)).await {}
}

impl<S: AsyncRead + Unpin> AsyncRead for SilenceWatch<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        if read.is_pending() {
            return this.poll_death(context).map(Err);
        }
        this.on_read();
        read
    }
}

/// The HTTP/2 library may stop reading while it cannot write. So a write that waits runs the timer, too.
impl<S: AsyncWrite + Unpin> AsyncWrite for SilenceWatch<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(context, bytes);
        this.after_write(context, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(context, slices);
        this.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match Pin::new(&mut this.stream).poll_flush(context) {
            Poll::Pending => this.poll_death(context).map(Err),
            flushed @ Poll::Ready(_) => flushed,
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tonic::transport::Endpoint;

    use super::*;

    /// A watched connection, the broker's end, and a channel whose probes go nowhere.
    fn connection() -> (SilenceWatch<DuplexStream>, DuplexStream, Arc<SharedChannel>) {
        let nowhere =
            tower::service_fn(|_| std::future::pending::<io::Result<hyper_util::rt::TokioIo<DuplexStream>>>());
        let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(nowhere);
        let channel = Arc::new(std::panic::AssertUnwindSafe(channel));
        let limits = Limits { ack_timeout: Duration::from_secs(60), ..Limits::default() };
        let settings = WatchSettings::new(Address::new("localhost", 1), Arc::downgrade(&channel), &limits);
        let (near, far) = duplex(1 << 20);
        (SilenceWatch::new(near, settings), far, channel)
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_in_front_of_the_probe_give_more_time_up_to_the_timeouts_of_the_client() {
        for (bytes, seconds) in [(0, 12), (120_000, 30), (1_000_000, 60)] {
            let (mut watch, _broker, _channel) = connection();
            let began = Instant::now();
            watch.write_all(&vec![0; bytes]).await.unwrap();
            assert_eq!(watch.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn any_byte_keeps_the_connection_and_so_does_a_pause_of_the_client() {
        let (mut watch, mut broker, _channel) = connection();
        for _ in 0..3 {
            assert!(tokio::time::timeout(Duration::from_secs(11), watch.read_u8()).await.is_err());
            broker.write_u8(1).await.unwrap();
            watch.read_u8().await.unwrap();
            tokio::time::advance(Duration::from_secs(3)).await;
            broker.write_u8(1).await.unwrap();
            watch.read_u8().await.unwrap();
        }
        tokio::time::advance(Duration::from_secs(600)).await;
        assert!(tokio::time::timeout(Duration::from_secs(7), watch.read_u8()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_was_stopped_during_a_probe_probes_again() {
        let (mut watch, _broker, _channel) = connection();
        assert!(tokio::time::timeout(Duration::from_secs(5), watch.read_u8()).await.is_err());
        tokio::time::advance(Duration::from_secs(600)).await;
        let resumed = Instant::now();
        assert_eq!(watch.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(resumed.elapsed().as_secs(), ANSWER_TIME.as_secs());
    }
}
