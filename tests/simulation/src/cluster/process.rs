//! The process of a server, from a start to its end: a real broker with its gate and its listeners. The world gives
//! it time and packets, and decides when its tasks, its raft node and its partitions work.

mod archive;
mod balancing;
mod client;
mod hung_disk;
mod kafka;
mod keyed;
mod mqtt;
mod nats;
mod publishing;
mod queueing;
mod reading;
mod registering;
mod replicas;
mod share_sessions;
mod transacting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{BrokerConfig, Probe, Shutdown, is_removal};
use liftbridge_gate::{ConnectionInfo, Gate, Protocol, Transport};
use liftbridge_kafka::KafkaListener;
use liftbridge_links::port::Dialer;
use liftbridge_links::{Links, LinksConfig};
use liftbridge_metadata_raft::{Applied, ClusterState, LogIndex};
use liftbridge_mqtt::MqttListener;
use liftbridge_partition::Clock;
use liftbridge_table_writer::TableWriters;
use liftbridge_types::{HostPort, Timestamp};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::bucket::Bucket;
use super::medium::Witness;
use super::outbox::{Outbox, Power};
use super::peers::{Connections, address};
use super::replica::Replica;
use super::settings::{Settings, archive_config, kafka_config};
use super::tasks::Tasks;
use super::watched_volume::WatchedVolume;
use super::words::{Packet, PartitionKey, Said, broker};
pub(super) use client::Client;
pub(super) use hung_disk::Blocked;
use hung_disk::HungDisk;
pub(super) use keyed::KeyChange;
pub(super) use reading::Given;
pub(super) use share_sessions::{SessionEnd, ShareFetch};

/// How long a clean stop may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A stopping server waits until its publishers have their answers, as the listeners do. It looks this often.
const DRAINING: Duration = Duration::from_millis(100);

/// How long a stopping server waits until the sessions of MQTT's clients are saved.
const MQTT_GRACE: Duration = Duration::from_secs(1);
const MQTT_CONNECTIONS_MAX: usize = 1000;

/// The parameters of a process.
#[derive(Clone, Debug)]
pub(super) struct Beginning {
    pub(super) number: u64,
    pub(super) power: Power,
    pub(super) settings: Settings,
    pub(super) bucket: Option<Bucket>,
    /// The servers that it asks to let it in. Without any, it founds the cluster.
    pub(super) join: Vec<u64>,
    /// Whether it offers only the old feature level.
    pub(super) holds_level: bool,
    /// Set if its links can reach other clusters.
    pub(super) linked: Option<Linked>,
    /// The number of this process among all of the world.
    pub(super) life: u64,
    pub(super) time: Time,
}

/// How a server and other clusters reach each other.
#[derive(Clone, Debug)]
pub(super) struct Linked {
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) advertised: HostPort,
    pub(super) config: LinksConfig,
}

/// What a server's clocks show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    pub(super) now: Duration,
    pub(super) wall: Timestamp,
}

#[derive(Debug)]
struct SetClock(Mutex<Time>);

impl Clock for SetClock {
    fn now(&self) -> Timestamp {
        self.0.lock().wall
    }

    fn elapsed(&self) -> Duration {
        self.0.lock().now
    }
}

/// What the main task and the process share.
#[derive(Debug)]
struct Parts {
    number: u64,
    clock: Arc<SetClock>,
    outbox: Outbox,
    peers: Arc<Connections>,
    /// It has the broker as soon as its metadata is open.
    witness: Arc<Witness>,
    /// Set when the broker takes requests.
    client: Mutex<Option<Client>>,
}

/// The process of a server.
#[derive(Debug)]
pub(super) struct Process {
    tasks: Tasks,
    parts: Arc<Parts>,
    holds_level: bool,
    hung_disk: Option<HungDisk>,
    /// Begins a clean stop; `None` when that has begun.
    stop: Option<oneshot::Sender<()>>,
    /// Its replicas as they were when it last looked at them.
    replicas: BTreeMap<PartitionKey, Replica>,
}

impl Process {
    pub(super) fn start(beginning: Beginning) -> Self {
        let Beginning { number, power, settings, bucket, join, holds_level, linked, life, time } = beginning;
        let outbox = Outbox::new(power.clone());
        let witness = Witness::new(number, outbox.clone(), power.volume.clone(), settings.sync);
        let peers = Connections::new(outbox.clone(), Arc::clone(&witness), life);
        let volume = WatchedVolume { volume: power.volume.clone(), outbox: outbox.clone() };
        let mut config = settings.of_server(broker(number), volume, power.boot());
        config.archive = bucket.map(archive_config).unwrap_or_default();
        config.cluster.peers = Arc::clone(&peers) as _;
        config.cluster.peer_address = Some(address(number));
        config.cluster.join = join.into_iter().map(address).collect();
        config.cluster.holds_feature_level = holds_level;
        if let Some(Linked { advertised, .. }) = linked.clone() {
            (config.advertised_host, config.advertised_port) = (advertised.host, advertised.port);
        }
        let clock = Arc::new(SetClock(Mutex::new(time)));
        let parts = Arc::new(Parts { number, clock, outbox, peers, witness, client: Mutex::default() });
        let (tasks, (stop, stopped), of_main) = (Tasks::new(time.now), oneshot::channel(), Arc::clone(&parts));
        tasks.spawn(async move {
            let reason = of_main.run(config, settings, linked, stopped).await.unwrap_or_else(|reason| reason);
            of_main.outbox.say(Said::Ended { is_removed: is_removal(&reason), reason });
        });
        Self { tasks, parts, holds_level, hung_disk: None, stop: Some(stop), replicas: BTreeMap::new() }
    }

    /// Its messages and reports since the last call.
    pub(super) fn take_said(&self) -> Vec<Said> {
        self.parts.outbox.take()
    }

    fn probe(&self) -> Option<Probe> {
        self.parts.witness.probe()
    }

    /// The metadata that it knows; `None` before it has joined.
    pub(super) fn state(&self) -> Option<ClusterState> {
        self.probe().map(|probe| probe.metadata().state().clone())
    }

    /// The index up to which it has applied the metadata.
    pub(super) fn applied(&self) -> LogIndex {
        self.probe().map_or(LogIndex::default(), |probe| probe.metadata().applied())
    }

    /// Whether it has joined and its metadata works.
    pub(super) fn has_metadata(&self) -> bool {
        self.probe().is_some_and(|probe| probe.metadata().failure().is_none())
    }

    /// Whether it offers only the old feature level.
    pub(super) fn holds_level(&self) -> bool {
        self.holds_level
    }

    /// Whether a partition has failed so that only a restart helps.
    pub(super) fn is_lame(&self) -> bool {
        self.replicas.values().any(Replica::is_lame)
    }

    /// Its state as text, for the report of a failure.
    pub(super) fn shown(&self) -> String {
        let ready = self.probe().map(|probe| probe.broker().ready());
        format!("ready: {ready:?}, controls: {}, applied {}", self.controls(), self.applied())
    }

    /// Whether it takes itself for the controller.
    pub(super) fn controls(&self) -> bool {
        self.probe().is_some_and(|probe| probe.controls())
    }

    /// Its replicas.
    pub(super) fn replicas(&self) -> &BTreeMap<PartitionKey, Replica> {
        &self.replicas
    }

    /// Its connections to the other servers.
    pub(super) fn peers(&self) -> &Connections {
        &self.parts.peers
    }

    /// Whether it has started, and does not stop.
    pub(super) fn serves(&self) -> bool {
        self.stop.is_some() && self.parts.client.lock().is_some()
    }

    /// Its gate, once it has started.
    pub(super) fn gate(&self) -> Option<Gate> {
        self.parts.client.lock().as_ref().map(|client| client.gate.clone())
    }

    /// Sets the time. Tasks that have waited for it run at once.
    pub(super) fn set_time(&mut self, time: Time) {
        *self.parts.clock.0.lock() = time;
        self.tasks.advance_to(time.now);
    }

    /// Lets raft, the tasks and the partitions do what is queued or due, each once.
    pub(super) fn work(&mut self) {
        self.tasks.run();
        let Some(probe) = self.probe() else { return };
        if self.blocked() != Some(Blocked::PartitionsAndRaft) {
            let _entered = self.tasks.enter();
            probe.metadata().step(self.parts.clock.elapsed());
        }
        self.tasks.run();
        self.work_on_partitions(&probe);
        self.tasks.run();
    }

    /// Handles a packet.
    pub(super) fn receive(&self, from: u64, packet: Packet) {
        let _entered = self.tasks.enter();
        self.parts.peers.receive(from, packet);
    }

    /// The connection to another server has opened or closed.
    pub(super) fn set_link(&self, to: u64, is_up: bool) {
        let _entered = self.tasks.enter();
        self.parts.peers.set(to, is_up);
    }

    /// Gives up the role of the controller.
    pub(super) fn resign(&self) {
        self.probe().inspect(|probe| probe.metadata().resign());
    }

    /// Begins a clean stop. The process says when it has ended.
    pub(super) fn stop(&mut self) {
        self.stop = None;
    }

    /// Runs a client's request as a task of this process. Does nothing before the process has started.
    pub(super) fn serve<F: Future<Output = ()> + Send + 'static>(&self, request: impl FnOnce(Client) -> F) {
        if let Some(client) = self.parts.client.lock().clone() {
            self.tasks.spawn(request(client));
        }
    }
}

/// A drop ends the process like a crash.
impl Drop for Process {
    fn drop(&mut self) {
        let _entered = self.tasks.enter();
        self.parts.witness.set_probe(None).inspect(Probe::kill);
        self.parts.peers.close();
        drop(self.parts.client.lock().take());
    }
}

impl Parts {
    /// The main task. Both results say why it has ended.
    async fn run(
        &self,
        config: BrokerConfig,
        settings: Settings,
        linked: Option<Linked>,
        stopped: oneshot::Receiver<()>,
    ) -> Result<String, String> {
        let mut mqtt = settings.mqtt_config().map(MqttListener::without_socket);
        let outbox = self.outbox.clone();
        let observe = move |applied: &Applied| outbox.say(Said::Applied(applied.clone()));
        let has_kafka_listener = config.has_kafka_listener;
        let begun = Probe::begin(config, Arc::clone(&self.clock) as _, observe).await;
        let (probe, start) = begun.map_err(|error| error.to_string())?;
        self.witness.set_probe(Some(probe.clone()));
        let (broker, gate) = (probe.broker(), Gate::in_front_of(&probe.broker()));
        let unanswered = Arc::new(());
        let starting = async {
            start.finish().await.map_err(|error| error.to_string())?;
            let gate_session = gate.visit(ConnectionInfo { protocol: Protocol::Grpc, transport: Transport::Local });
            let caller = gate_session.caller(None, None).await.map_err(|refusal| refusal.to_string())?;
            let mut kafka = has_kafka_listener.then(|| KafkaListener::without_sockets(kafka_config(self.number)));
            if let Some(kafka) = &mut kafka {
                kafka.serve(&broker, gate.clone()).await;
            }
            if let Some(mqtt) = &mut mqtt {
                mqtt.serve(&broker, gate.clone(), MQTT_CONNECTIONS_MAX);
            }
            let (peers, witness, outbox) = (Arc::clone(&self.peers), Arc::clone(&self.witness), self.outbox.clone());
            let broker = broker.clone();
            let kafka = kafka.map(Arc::new);
            let (dialer, config) = linked.map(|it| (it.dialer, it.config)).unzip();
            let links = Links::new(broker.clone(), config.unwrap_or_default(), dialer.clone());
            if dialer.is_some() {
                tokio::spawn(Arc::clone(&links).run());
            }
            let _writers = settings.has_tables.then(|| TableWriters::start(broker.clone(), super::tables::WRITERS));
            *self.client.lock() = Some(Client {
                nats: settings.has_jetstream.then(|| Arc::new(nats::start_endpoint(&broker, gate.clone()))),
                links,
                probe,
                broker,
                gate,
                caller,
                kafka,
                mqtt: mqtt.as_ref().map(MqttListener::service).unwrap_or_default(),
                peers,
                witness,
                outbox,
                unanswered: Arc::downgrade(&unanswered),
            });
            std::future::pending().await
        };
        tokio::select! {
            failed = starting => return failed,
            reason = broker.expelled() => return Err(reason),
            _ = stopped => {}
        }
        if let Some(mqtt) = mqtt {
            mqtt.stop(MQTT_GRACE).await;
        }
        broker.leaderships().transfer_leaderships().await;
        for _ in 0..STOP_TIMEOUT.as_millis() / DRAINING.as_millis() {
            if let Ok(reason) = tokio::time::timeout(DRAINING, broker.expelled()).await {
                return Err(reason);
            }
            if Arc::strong_count(&unanswered) == 1 {
                break;
            }
        }
        broker.shutdown(Shutdown::Graceful(STOP_TIMEOUT)).await;
        Ok("it has stopped".to_owned())
    }
}
