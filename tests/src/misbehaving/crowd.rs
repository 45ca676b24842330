//! Runs the misbehaving clients of one row. They have a thread of their own, so that they cannot delay the
//! well-behaved user in its own process.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Interval, MissedTickBehavior, timeout};

use super::kafka::KafkaLink;
use super::listeners::{Listeners, Protocol, Socket, greet_nats, read_until, send};
use super::mqtt::MqttLink;
use super::requests::Sender;
use super::script::{Manner, Opening, Request, Script};
use super::site::{Role, Site};
use super::table::Row;
use super::{Failure, http2};

/// How many connections of a listener are being opened at the same time. More would overflow the listener's queue in
/// the system, which is no part of the server.
const OPENING_MAX: usize = 32;
/// A connection that the server leaves waiting for this long no longer delays the next ones.
const OPENING_TIME_MAX: Duration = Duration::from_millis(500);
/// The files that are left to the rest of this process.
const SPARE_FILES: u64 = 500;
/// The pause of a slow sender between two bytes.
const DRIP_INTERVAL: Duration = Duration::from_millis(200);

/// Misbehaving clients at work. Dropping the crowd closes their connections.
#[derive(Debug)]
pub struct Crowd {
    tally: Arc<Tally>,
    /// The thread's directory in `/proc`.
    pub(super) thread_directory: PathBuf,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// What the clients of a crowd have done so far.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The connections that wait for room in the listener's queue. The system tries again after a second.
    dialing: AtomicUsize,
    connected: AtomicUsize,
    /// The connections that got as far as their requests.
    opened: AtomicUsize,
    ended: AtomicUsize,
    sent_bytes: AtomicUsize,
    dripped_bytes: AtomicUsize,
    received_bytes: AtomicUsize,
}

impl Crowd {
    /// Lets the clients of a row begin at these listeners, once in each of these roles.
    pub fn start(site: &Site, row: &Row, listeners: &[Protocol], roles: &[Role]) -> Self {
        let (tally, files) = (Arc::new(Tally::default()), Arc::new(Semaphore::new(files_max())));
        let groups = roles.iter().flat_map(|role| listeners.iter().map(move |protocol| (role, protocol))).map(
            |(role, protocol)| {
                let sender = Sender {
                    protocol: *protocol,
                    login: role.login(),
                    partition: site.partition,
                    scale: site.scale,
                    source: site.source.clone(),
                    table_file: site.table_file.clone(),
                };
                Arc::new(Group {
                    script: (row.script)(&sender),
                    sender,
                    listeners: site.listeners.clone(),
                    source: role.source(),
                    opening: Semaphore::new(OPENING_MAX),
                    files: Arc::clone(&files),
                    tally: Arc::clone(&tally),
                })
            },
        );
        let groups: Vec<Arc<Group>> = groups.collect();
        let ((stop, stopped), (tell, told)) = (oneshot::channel(), std::sync::mpsc::channel());
        let thread = std::thread::spawn(move || {
            tell.send(std::fs::canonicalize("/proc/thread-self")).expect("the starter waits");
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            for group in groups {
                (0..group.script.connections).for_each(|index| drop(runtime.spawn(Arc::clone(&group).run(index))));
            }
            let _ = runtime.block_on(stopped);
        });
        let thread_directory = told.recv().expect("the thread runs").expect("Linux has `/proc`");
        Self { tally, thread_directory, stop: Some(stop), thread: Some(thread) }
    }

    /// How many connections the clients have made.
    pub fn connections(&self) -> usize {
        self.tally.connected.load(Relaxed)
    }

    /// Whether a client is about to connect, although its thread does not run.
    pub(super) fn is_dialing(&self) -> bool {
        self.tally.dialing.load(Relaxed) > 0
    }

    /// A number that grows while the clients get on. Slow senders never finish, so their bytes do not count.
    pub(super) fn progress(&self) -> usize {
        let Tally { connected, opened, ended, sent_bytes, received_bytes, .. } = &*self.tally;
        [connected, opened, ended, sent_bytes, received_bytes].iter().map(|count| count.load(Relaxed)).sum()
    }
}

impl fmt::Display for Crowd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { connected, opened, ended, sent_bytes, dripped_bytes, received_bytes, .. } = &*self.tally;
        let sent = (sent_bytes.load(Relaxed) + dripped_bytes.load(Relaxed)) / 1024;
        let received = received_bytes.load(Relaxed) / 1024;
        write!(f, "{connected:?} connected, {opened:?} opened, {ended:?} ended, {sent} KiB sent, {received} KiB read")
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A panic of the thread was printed already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl Tally {
    pub(super) fn on_sent(&self, bytes: usize, manner: Manner) {
        let counter = if manner == Manner::Slow { &self.dripped_bytes } else { &self.sent_bytes };
        counter.fetch_add(bytes, Relaxed);
    }

    pub(super) fn on_received(&self, bytes: usize) {
        self.received_bytes.fetch_add(bytes, Relaxed);
    }
}

/// The clients at one listener.
struct Group {
    script: Script,
    sender: Sender,
    listeners: Listeners,
    source: Ipv4Addr,
    opening: Semaphore,
    files: Arc<Semaphore>,
    tally: Arc<Tally>,
}

impl Group {
    /// The life of one connection. The server may refuse or close it at any point.
    async fn run(self: Arc<Self>, index: usize) -> Result<(), Failure> {
        let (turn, _file) = (self.opening.acquire().await?, self.files.acquire().await?);
        let life = async {
            let mut opening = std::pin::pin!(self.open());
            let early = timeout(OPENING_TIME_MAX, &mut opening).await;
            drop(turn);
            let socket = match early {
                Ok(opened) => opened?,
                Err(_) => opening.await?,
            };
            self.tally.opened.fetch_add(1, Relaxed);
            let Script { requests, repeats, manner, opening, .. } = &self.script;
            let request = requests[index % requests.len()].clone();
            match opening {
                Opening::Complete(_) if self.sender.protocol.is_http2() => {
                    http2::run(socket, request, *repeats, *manner, &self.tally).await
                }
                _ => self.talk(socket, request).await,
            }
        };
        let outcome = life.await;
        self.tally.ended.fetch_add(1, Relaxed);
        outcome
    }

    async fn open(&self) -> Result<Socket, Failure> {
        let Sender { protocol, login, .. } = self.sender;
        self.tally.dialing.fetch_add(1, Relaxed);
        let dialed = self.listeners.dial(protocol, self.source, self.script.manner != Manner::Deaf).await;
        self.tally.dialing.fetch_sub(1, Relaxed);
        let stream = dialed?;
        self.tally.connected.fetch_add(1, Relaxed);
        let path = match &self.script.opening {
            Opening::Nothing => return Ok(Box::new(stream)),
            Opening::Tls => return self.listeners.secure(protocol, stream).await,
            Opening::Complete(path) => path,
        };
        let mut socket = self.listeners.secure(protocol, stream).await?;
        match protocol {
            Protocol::Grpc | Protocol::Http1 | Protocol::Http2 => {}
            Protocol::Kafka => socket = KafkaLink::over(socket, login).await?.socket,
            Protocol::Nats => greet_nats(&mut socket, login, "").await?,
            Protocol::Mqtt => socket = MqttLink::over(socket, login).await?.connection.into_socket(),
            Protocol::WebSocket => {
                send(&mut socket, &self.sender.upgrade(path)).await?;
                // A client that is refused sends its frames all the same.
                read_until(&mut socket, "\r\n\r\n").await?;
            }
        }
        Ok(socket)
    }

    /// Sends the requests of a protocol without streams.
    async fn talk(&self, socket: Socket, request: Request) -> Result<(), Failure> {
        let ((mut reader, mut writer), manner) = (tokio::io::split(socket), self.script.manner);
        let write = async {
            let (mut drops, piece_bytes) = (drip(), if manner == Manner::Slow { 1 } else { 64 * 1024 });
            for _ in 0..self.script.repeats {
                writer.write_all(&request.head).await?;
                self.tally.on_sent(request.head.len(), manner);
                for piece in request.body.chunks(piece_bytes) {
                    if manner == Manner::Slow {
                        writer.flush().await?;
                        drops.tick().await;
                    }
                    writer.write_all(piece).await?;
                    self.tally.on_sent(piece.len(), manner);
                }
            }
            writer.flush().await?;
            std::future::pending::<Result<(), Failure>>().await
        };
        let read = async {
            let mut buffer = vec![0; 4096];
            while let count @ 1.. = reader.read(&mut buffer).await? {
                self.tally.on_received(count);
            }
            Ok(())
        };
        tokio::select! {
            outcome = write => outcome,
            outcome = read, if manner != Manner::Deaf => outcome,
        }
    }
}

/// The pace of a slow sender.
pub(super) fn drip() -> Interval {
    let mut interval = tokio::time::interval(DRIP_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// How many connections a crowd may have. Raises this process's limit of open files as far as possible.
fn files_max() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("a process may raise its soft limit");
    let files = maximum.unwrap_or(u64::MAX).saturating_sub(SPARE_FILES).min(1_000_000);
    usize::try_from(files).expect("a million fits")
}
