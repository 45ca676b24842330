//! The streams, users and rules of the servers under test, and what `/proc` says of these servers.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use liftbridge_auth::{AccessMode, Password, Rule, UserWrite, Verifiers};
use liftbridge_client::QueueChanges;
use liftbridge_proto::v1;
use liftbridge_proto::v1::links_client::LinksClient;

use super::Failure;
use super::crowd::Crowd;
use super::listeners::{Listeners, Login};
use super::requests::lines;
use super::schemas::{self, CHOICES, INVOICES, NULLS, NULLS_QUEUE};
use super::script::Scale;
use super::tables::{self, SAMPLES, TableFile};
use crate::api::{self, Client, wire};
use crate::server::{Options, Server, next_check, within};

/// The stream of the misbehaving clients. Its many partitions make answers large.
pub(super) const WIDE: &str = "wide";
pub(super) const WIDE_PARTITIONS: i32 = 32;
/// Their queue on it.
pub(super) const QUEUE: &str = "jobs";
/// Their group, which has no members.
pub(super) const GROUP: &str = "readers";
/// Their subject, which no stream stores.
pub(super) const NOISE: &str = "noise";
/// Their MQTT topic. No subscriber of [`NOISE`] gets its messages.
pub(super) const NOISE_TOPIC: &str = "noise/mqtt";
/// The stream of the well-behaved user.
pub(super) const ORDERS: &str = "orders";
/// Its stream at the WebSocket, which gets every new message.
pub(super) const CHAT: &str = "chat";
/// Its stream at the NATS endpoint, which does so, too.
pub(super) const NEWS: &str = "news";
/// Its MQTT topic. The topics of the misbehaving clients are in the same stream.
pub(super) const READINGS: &str = "readings";

/// The well-behaved user.
const ADA: Login = Login { name: "ada", password: "ada-s3cret" };
/// The misbehaving user.
const EVE: Login = Login { name: "eve", password: "eve-s3cret" };
const RULES: &[&str] = &[
    "allow ops all cluster",
    "allow ada read,write stream:orders",
    "allow ada read,write stream:chat",
    "allow ada read,write stream:invoices",
    "allow ada read,write subject:news",
    "allow ada read,write subject:readings",
    "allow ada read subject:_INBOX.>",
    "allow eve read,write stream:wide",
    "allow eve read stream:nulls",
    "allow eve read stream:events",
    "allow eve read stream:samples",
    "allow eve JoinConsumerGroup group:$JS/events/workers",
    "allow eve write stream:choices",
    "allow eve write subject:choices",
    "allow eve JoinConsumerGroup,DescribeConsumerGroups group:jobs",
    "allow eve JoinConsumerGroup group:null-jobs",
    "allow eve all group:readers",
    "allow eve read,write subject:noise",
    "allow eve read,write subject:noise.>",
];
/// The size of a message in the backlog.
pub(super) const BACKLOG_MESSAGE_BYTES: usize = 100 * 1024;

/// Whether clients have to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Rules are enforced, and give nothing to a client without a login.
    Enforce,
    /// There are no users.
    Open,
}

/// Who misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Clients without a login where one is needed. They have the address of the well-behaved user.
    Stranger,
    /// Another user at that address.
    User,
    /// Clients at another address, where no login is needed.
    Neighbour,
}

impl Mode {
    /// The roles that the mode has.
    pub fn roles(self) -> &'static [Role] {
        match self {
            Self::Enforce => &[Role::Stranger, Role::User],
            Self::Open => &[Role::Neighbour],
        }
    }
}

impl Role {
    pub(super) fn login(self) -> Option<Login> {
        (self == Self::User).then_some(EVE)
    }

    pub(super) fn source(self) -> Ipv4Addr {
        if self == Self::Neighbour { Ipv4Addr::new(127, 0, 0, 2) } else { Ipv4Addr::LOCALHOST }
    }
}

/// These options with Kafka's listener, the MQTT listener and the NATS endpoint.
pub fn with_all_listeners(mut options: Options) -> Options {
    // Benchmarks also start older builds. These ignore an unknown variable, but refuse an unknown setting.
    options.environment.push(("LIFTBRIDGE_MQTT_LISTEN".to_owned(), "127.0.0.1:0".to_owned()));
    let lines = ["kafka.listen: 127.0.0.1:0", "nats.embedded: true", "nats.listen: 127.0.0.1:0"];
    lines.into_iter().fold(options, Options::with_config)
}

/// Servers that are ready for the table. All clients use the one that leads the well-behaved user's stream.
#[derive(Debug)]
pub struct Site {
    pub(super) listeners: Listeners,
    /// The login of the well-behaved user.
    pub(super) login: Option<Login>,
    /// A partition of [`WIDE`] that the same server leads. It has the backlog.
    pub(super) partition: i32,
    pub(super) scale: Scale,
    /// What the cluster tells a link about itself and its streams.
    pub(super) source: v1::SourceDescription,
    pub(super) table_file: TableFile,
    processes: Vec<u32>,
}

impl Site {
    /// Creates streams, users and rules on new servers. `authority` has signed their certificate, if they use TLS.
    /// `store` is their folder for the files of tables.
    pub async fn prepare(
        servers: &[&Server],
        authority: Option<&str>,
        store: &Path,
        mode: Mode,
        scale: Scale,
    ) -> Result<Self, Failure> {
        let mut client = Client::new(Listeners::of(servers[0], authority).channel().await?);
        let replication_factor = i32::try_from(servers.len())?;
        for name in [WIDE, ORDERS, CHAT, NULLS, CHOICES, INVOICES, SAMPLES, NEWS] {
            let partitions = if name == WIDE { WIDE_PARTITIONS } else { 1 };
            let request = wire::CreateStreamRequest { partitions, replication_factor, ..api::stream(name) };
            client.create_stream(request).await?;
        }
        let told = api::metadata(&mut client).await?;
        let partitions = |name: &'static str| {
            told.stream_metadata.iter().filter(move |it| it.name == name).flat_map(|it| it.partitions.values())
        };
        let leader = &partitions(ORDERS).next().ok_or("the stream is missing")?.leader;
        let led = partitions(WIDE).filter(|partition| partition.leader == *leader).map(|partition| partition.id);
        let partition = led.max().ok_or("one server leads no partition")?;
        let port = told.brokers.iter().find(|broker| broker.id == *leader).ok_or("the leader is missing")?.port;
        let server = servers.iter().find(|it| i32::from(it.grpc.port()) == port).ok_or("the leader is unknown")?;
        let listeners = Listeners::of(server, authority);

        let mut client = Client::new(listeners.channel().await?);
        while api::metadata(&mut client).await?.stream_metadata.iter().all(|stream| stream.name != NEWS) {
            next_check().await;
        }
        let message =
            wire::PublishRequest { value: lines(BACKLOG_MESSAGE_BYTES).into(), ..api::publish(WIDE, partition, "") };
        for _ in 0..scale.backlog_bytes / BACKLOG_MESSAGE_BYTES {
            within("an ack", client.publish(message.clone())).await?;
        }
        schemas::prepare(listeners.channel().await?, scale).await?;
        super::jetstream::prepare(&listeners, scale).await?;
        tables::prepare(server, &listeners, scale).await?;
        create_queue(server, QUEUE, WIDE).await?;
        create_queue(server, NULLS_QUEUE, NULLS).await?;
        let all_streams = v1::DescribeSourceRequest { patterns: vec!["*".to_owned()], ..Default::default() };
        let source = LinksClient::new(listeners.channel().await?).describe(all_streams).await?.into_inner();
        if mode == Mode::Enforce {
            enforce(server).await?;
        }
        let processes = servers.iter().map(|server| server.process_id()).collect();
        let login_if_needed = |login| (mode == Mode::Enforce).then_some(login);
        let table_file = TableFile::find(&listeners, login_if_needed(EVE), store).await?;
        Ok(Self { listeners, login: login_if_needed(ADA), partition, scale, source, table_file, processes })
    }

    /// The most resident memory that one of the servers had since the last call.
    pub fn take_peak_bytes(&self) -> Result<u64, Failure> {
        let mut peak_kib = 0;
        for process in &self.processes {
            let status = fs::read_to_string(format!("/proc/{process}/status"))?;
            let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).ok_or("a server has ended")?;
            peak_kib = line.trim_end_matches("kB").trim().parse::<u64>()?.max(peak_kib);
            fs::write(format!("/proc/{process}/clear_refs"), "5")?;
        }
        Ok(peak_kib * 1024)
    }

    /// Waits until the servers and the crowd have nothing to do any more. Returns `false` if they still work after
    /// `time_max`. A thread that waits for a processor counts as working, so a busy machine only makes this longer.
    pub async fn comes_to_rest(&self, crowd: Option<&Crowd>, time_max: Duration) -> bool {
        let (end, mut before) = (Instant::now() + time_max, None);
        while Instant::now() < end {
            let is_working = crowd.is_some_and(|crowd| crowd.is_dialing() || is_running(&crowd.thread_directory))
                || self.is_working();
            let now = (!is_working).then(|| crowd.map(Crowd::progress));
            if now.is_some() && now == before {
                return true;
            }
            before = now;
            next_check().await;
        }
        false
    }

    fn is_working(&self) -> bool {
        let threads = self.processes.iter().flat_map(|process| fs::read_dir(format!("/proc/{process}/task")));
        threads.flatten().flatten().any(|thread| is_running(&thread.path()))
    }
}

/// Whether the thread with this directory in `/proc` runs, or waits for a processor or a disk.
fn is_running(thread: &Path) -> bool {
    let stat = fs::read_to_string(thread.join("stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with(['R', 'D']))
}

/// Its members use up no message, so each row finds the whole backlog.
async fn create_queue(server: &Server, name: &str, stream: &str) -> Result<(), Failure> {
    let changes = QueueChanges::new().streams([stream]).tries(1000).retry([Duration::ZERO]).set("dead-letter", "drop");
    let changes = changes.lock(Duration::from_secs(1));
    liftbridge_client::Client::local(&server.data).connect().await?.create_queue(name, changes).await?;
    Ok(())
}

async fn enforce(server: &Server) -> Result<(), Failure> {
    let access = liftbridge_client::Client::local(&server.data).connect().await?.access();
    for Login { name, password } in [ADA, EVE] {
        access.put_user(name, &Verifiers::new(&Password::new(password)?, &[7; _], 4096), UserWrite::Any).await?;
    }
    let rules = RULES.iter().map(|rule| rule.parse()).collect::<Result<Vec<Rule>, _>>()?;
    access.add_rules(&rules, None).await?;
    access.set_mode(AccessMode::Enforce).await?;
    Ok(())
}
