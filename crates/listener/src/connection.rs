//! One accepted connection, encrypted or not, as a stream of bytes that knows the identity of the client.
//!
//! A client must send its first bytes within a deadline. The wait also ends when the server stops. At the end of a
//! connection, the server reads and discards what the client still sends. Otherwise the client could lose data that
//! the server has sent before.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use liftbridge_auth::Identity;
use liftbridge_gate::{Activity, ConnectionInfo, Gate, GateSession, Protocol};
use liftbridge_pool::ConnectionPermit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::lifetime::FAREWELL_TIME_MAX;
use crate::ping_watch::PingWatch;
use crate::read_throttle::{ReadThrottle, ThrottleHandle};

/// How many bytes a client must send within [`OPENING_TIME_MAX`]. This is the length of the HTTP/2 preface.
const OPENING_BYTES: usize = HTTP2_PREFACE.len();
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// How long a connection may stay open before the client has sent [`OPENING_BYTES`].
const OPENING_TIME_MAX: Duration = Duration::from_secs(10);
/// How many bytes are discarded at once when a client sends data after the end.
const FAREWELL_BYTES: usize = 4096;

enum Transport {
    Plain(TcpStream, SocketAddr),
    Encrypted(Box<TlsStream<TcpStream>>, SocketAddr),
    Local(UnixStream),
}

/// Runs the same code on the stream of any transport.
macro_rules! on_stream {
    ($transport:expr, |$stream:ident| $code:expr) => {
        match $transport {
            Transport::Plain($stream, _) => $code,
            Transport::Encrypted($stream, _) => $code,
            Transport::Local($stream) => $code,
        }
    };
}

/// One accepted connection.
pub struct Connection {
    transport: Transport,
    /// `None` once the client has sent enough bytes. From then on its protocol supervises it.
    opening: Option<Opening>,
    /// The time that the client has to close its end. Set once the server has sent everything.
    farewell: Option<Pin<Box<Sleep>>>,
    /// `None` once the first bytes show that the client does not speak HTTP/2.
    pings: Option<PingWatch>,
    /// `None` on the local socket.
    place: Option<ConnectionPermit>,
    throttle: ReadThrottle,
    /// Set once it is presented to the gate. Connections between servers are not.
    activity: Option<Activity>,
}

struct Opening {
    bytes_missing: usize,
    deadline: Pin<Box<Sleep>>,
    stopping: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Opening {
    /// Returns an error when the client has run out of time, or when the server stops.
    fn poll_timeout(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        if self.stopping.as_mut().poll(context).is_ready() {
            return Poll::Ready(io::Error::new(io::ErrorKind::ConnectionAborted, "the server is stopping"));
        }
        let timed_out = || io::Error::new(io::ErrorKind::TimedOut, "the client said nothing in time");
        self.deadline.as_mut().poll(context).map(|()| timed_out())
    }
}

impl Connection {
    /// A connection without encryption. `stopping` is cancelled when the server stops.
    pub(crate) fn plain(stream: TcpStream, peer: SocketAddr, stopping: CancellationToken) -> Self {
        Self::new(Transport::Plain(stream, peer), stopping)
    }

    /// A connection after its TLS handshake. `stopping` is cancelled when the server stops.
    pub(crate) fn encrypted(stream: TlsStream<TcpStream>, peer: SocketAddr, stopping: CancellationToken) -> Self {
        Self::new(Transport::Encrypted(Box::new(stream), peer), stopping)
    }

    /// A connection to the socket in the data directory. `stopping` is cancelled when the server stops.
    pub(crate) fn local(stream: UnixStream, stopping: CancellationToken) -> Self {
        Self::new(Transport::Local(stream), stopping)
    }

    fn new(transport: Transport, stopping: CancellationToken) -> Self {
        let deadline = Box::pin(tokio::time::sleep(OPENING_TIME_MAX));
        let stopping = Box::pin(stopping.cancelled_owned());
        let opening = Some(Opening { bytes_missing: OPENING_BYTES, deadline, stopping });
        Self {
            transport,
            opening,
            farewell: None,
            pings: Some(PingWatch::new()),
            place: None,
            throttle: ReadThrottle::default(),
            activity: None,
        }
    }

    /// The same connection with this permit from its listener.
    pub(crate) fn at(self, place: ConnectionPermit) -> Self {
        Self { place: Some(place), ..self }
    }

    /// The throttle that decides when it is read.
    pub fn throttle(&self) -> ThrottleHandle {
        self.throttle.handle.clone()
    }

    fn poll_throttled(&mut self, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.activity.iter().try_for_each(|activity| activity.before_read(context))?;
        let bytes_max =
            ready!(self.throttle.poll_open(context, self.place.as_ref().is_some_and(ConnectionPermit::is_stranger)));
        let filled_before = buffer.filled().len();
        let mut read =
            |buffer: &mut ReadBuf<'_>| on_stream!(&mut self.transport, |it| Pin::new(it).poll_read(context, buffer));
        if bytes_max < buffer.remaining() {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(bytes_max));
            ready!(read(&mut part))?;
            let count = part.filled().len();
            buffer.advance(count);
        } else {
            ready!(read(buffer))?;
        }
        let count = buffer.filled().len() - filled_before;
        self.activity.iter().for_each(|activity| activity.count_read(count));
        Poll::Ready(self.throttle.on_read(count))
    }

    fn before_write(&self, context: &Context<'_>) -> io::Result<()> {
        self.activity.iter().try_for_each(|activity| activity.before_write(context))
    }

    fn note_written(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        self.throttle.on_write(written.is_pending());
        if let Poll::Ready(Ok(bytes)) = written {
            self.pings.iter_mut().for_each(|pings| pings.on_written(bytes));
            self.activity.iter().for_each(|activity| activity.count_written(bytes));
        }
        written
    }

    /// Tells the client that the server sends nothing more.
    fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(&mut self.transport, |stream| Pin::new(stream).poll_shutdown(context))
    }

    /// Reads and discards data until the client has closed its end or has run out of time.
    fn poll_last_words(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let time_is_over = self.farewell.as_mut().is_none_or(|farewell| farewell.as_mut().poll(context).is_ready());
        if time_is_over {
            return Poll::Ready(());
        }
        loop {
            let mut room = [0; FAREWELL_BYTES];
            let mut buffer = ReadBuf::new(&mut room);
            let read = on_stream!(&mut self.transport, |stream| Pin::new(stream).poll_read(context, &mut buffer));
            if ready!(read).is_err() || buffer.filled().is_empty() {
                return Poll::Ready(());
            }
        }
    }

    /// The client's certificate, if it has shown one. The handshake has then verified it.
    pub fn certificate(&self) -> Option<&[u8]> {
        let Transport::Encrypted(stream, _) = &self.transport else { return None };
        stream.get_ref().1.peer_certificates()?.first().map(|leaf| &**leaf)
    }

    /// The identity of another server, as far as the handshake has established it.
    pub fn identity(&self) -> Identity {
        self.certificate().map(Identity::of_server_certificate).unwrap_or_default()
    }

    /// Presents a client's connection to the gate.
    pub fn visit(&mut self, gate: &Gate, protocol: Protocol) -> GateSession {
        let transport = match &self.transport {
            Transport::Plain(_, peer) => liftbridge_gate::Transport::Plain(*peer),
            Transport::Encrypted(_, peer) => liftbridge_gate::Transport::Tls(*peer, self.certificate()),
            Transport::Local(_) => liftbridge_gate::Transport::Local,
        };
        let gate_session = gate.visit_at(self.place.clone(), ConnectionInfo { protocol, transport });
        self.activity = Some(gate_session.activity().clone());
        gate_session
    }
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled_before = buffer.filled().len();
        let read = this.poll_throttled(context, buffer);
        if let Some(opening) = &mut this.opening {
            let expected = &HTTP2_PREFACE[OPENING_BYTES - opening.bytes_missing..];
            this.pings
                .take_if(|_| buffer.filled()[filled_before..].iter().zip(expected).any(|(is, ought)| is != ought));
            opening.bytes_missing = opening.bytes_missing.saturating_sub(buffer.filled().len() - filled_before);
            if opening.bytes_missing == 0 {
                this.opening = None;
            } else if read.is_pending()
                && let Poll::Ready(error) = opening.poll_timeout(context)
            {
                return Poll::Ready(Err(error));
            }
        }
        if let Some(pings) = &mut this.pings {
            if read.is_ready() {
                pings.on_read();
            } else if pings.poll_silence(context).is_ready() {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client answers no ping")));
            }
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.before_write(context)?;
        let written = on_stream!(&mut this.transport, |stream| Pin::new(stream).poll_write(context, bytes));
        this.note_written(written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.before_write(context)?;
        let written = on_stream!(&mut this.transport, |stream| Pin::new(stream).poll_write_vectored(context, slices));
        this.note_written(written)
    }

    fn is_write_vectored(&self) -> bool {
        on_stream!(&self.transport, |stream| stream.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(&mut self.get_mut().transport, |stream| Pin::new(stream).poll_flush(context))
    }

    /// Closes the connection after the client has closed its end. If the server closed it with unread bytes, the
    /// operating system would reset the connection. The client would then lose data that it has not read yet, for
    /// example the end of a call.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.opening.is_some() {
            // The client has sent no request yet, so it expects no answer.
            return this.poll_end(context);
        }
        if this.farewell.is_none() {
            ready!(this.poll_end(context))?;
            this.farewell = Some(Box::pin(tokio::time::sleep(FAREWELL_TIME_MAX)));
        }
        this.poll_last_words(context).map(Ok)
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("identity", &self.identity()).finish_non_exhaustive()
    }
}
