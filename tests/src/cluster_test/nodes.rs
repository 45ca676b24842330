//! The servers of one cluster: how they find each other, and questions that any running server can answer.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::Failure;
use super::disk::SmallDisk;
use super::network::Network;
use super::node::{Addresses, Node};
use super::plan::{Plan, Storage};
use super::tiering;
use super::view::{PartitionView, view};
use crate::server::Options;

/// The ports of servers in a network made for the test.
const API_PORT: u16 = 9292;
const KAFKA_PORT: u16 = 9092;
const MQTT_PORT: u16 = 1883;
const PEER_PORT: u16 = 9294;
const PORTS_PER_NODE: usize = 4;
/// The range in which free ports are looked for on this machine. It is below the ports that the system gives to
/// connections, so no connection takes the port of a server that is down.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// The secret by which the servers know each other.
const SECRET: &str = "only the servers of this test know it";
/// How often servers are asked while the test waits.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// The means for faults that need more than signals.
#[derive(Debug, Default)]
pub(super) struct Means {
    /// `None` if this machine does not allow it.
    pub(super) network: Option<Network>,
    /// The disk of the last server; `None` if this machine does not allow it.
    pub(super) disk: Option<SmallDisk>,
}

/// The servers of a cluster.
#[derive(Debug)]
pub(super) struct Nodes {
    /// Declared before `means`, so that the servers end before their network and disk are removed.
    pub(super) all: Vec<Node>,
    pub(super) means: Means,
    stream: String,
}

impl Nodes {
    /// Starts the servers of a plan, which keep their data in `folder`. The first one founds the cluster.
    pub(super) async fn start(plan: &Plan, folder: &Path, means: Means, stream: &str) -> Result<Self, Failure> {
        let places = places(plan.nodes, means.network.as_ref())?;
        let seed = places[0].peer;
        let mut all = Vec::new();
        for (number, addresses @ Addresses { api, kafka, mqtt, peer }) in places.into_iter().enumerate() {
            let id = format!("node-{number}");
            let mut options = Options::default()
                .with_config("logging.raft: true")
                // Short timeouts, so that a run has several cases in which a dead member is put out of the group.
                .with_config("groups.consumer.timeout: 3s")
                .with_config("groups.coordinator.timeout: 3s")
                .with_config(format!("clustering.secret: {SECRET}"))
                .with_config(format!("kafka.listen: {kafka}"))
                .with_config(format!("mqtt.listen: {mqtt}"));
            if plan.storage == Storage::Tiered {
                options = tiering::with_archive(options, folder)?;
            }
            let mut arguments = vec![("--id", id.clone()), ("--listen", api.to_string())];
            arguments.push(("--cluster-listen", peer.to_string()));
            if number > 0 {
                arguments.push(("--join", seed.to_string()));
            }
            for (name, value) in arguments {
                options = options.with_argument(name).with_argument(value);
            }
            let namespace = means.network.as_ref().map(|network| network.namespace(number));
            let place = folder.join(&id);
            fs::create_dir_all(&place).map_err(|error| Failure::new(place.display(), error))?;
            all.push(Node::new(id, addresses, options, &place, namespace));
        }
        let mut nodes = Self { all, means, stream: stream.to_owned() };
        nodes.all[0].start().await?;
        let others: Vec<usize> = (1..plan.nodes).collect();
        nodes.start_again(&others).await?;
        Ok(nodes)
    }

    /// Starts these servers at the same time, because some may need the others before they serve.
    pub(super) async fn start_again(&mut self, which: &[usize]) -> Result<(), Failure> {
        let chosen = self.all.iter_mut().enumerate().filter(|(number, _)| which.contains(number));
        for started in join_all(chosen.map(|(_, node)| node.start())).await {
            started?;
        }
        Ok(())
    }

    /// The addresses for clients.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.all.iter().map(|node| node.addresses.api).collect()
    }

    /// The addresses for Kafka's clients.
    pub(super) fn kafka_addresses(&self) -> Vec<SocketAddr> {
        self.all.iter().map(|node| node.addresses.kafka).collect()
    }

    /// The addresses for MQTT's clients.
    pub(super) fn mqtt_addresses(&self) -> Vec<SocketAddr> {
        self.all.iter().map(|node| node.addresses.mqtt).collect()
    }

    /// The number of the server with this id.
    pub(super) fn number(&self, id: &str) -> Option<usize> {
        self.all.iter().position(|node| node.id == id)
    }

    /// The partitions, from the first server that answers.
    pub(super) async fn view(&self) -> Option<Vec<PartitionView>> {
        for node in self.all.iter().filter(|node| node.is_up()) {
            if let Some(view) = view(node.addresses.api, &self.stream).await {
                return Some(view);
            }
        }
        None
    }

    /// The controller, as far as the logs tell.
    pub(super) fn controller(&self) -> Option<usize> {
        let terms = self.all.iter().enumerate().filter_map(|(number, node)| Some((node.last_term_led()?, number)));
        terms.max().map(|(_, number)| number)
    }

    /// Waits until every server reports a leader and in-sync replicas for every partition. With `is_quiet`, all
    /// copies also have to end at the same offset. Fails after `timeout`, with the last obstacle.
    pub(super) async fn whole(&self, timeout: Duration, is_quiet: bool) -> Result<(), Failure> {
        let until = Instant::now() + timeout;
        let mut asking = tokio::time::interval(ASK_EVERY);
        loop {
            asking.tick().await;
            let views = join_all(self.all.iter().map(|node| view(node.addresses.api, &self.stream))).await;
            let Some(why) = self.trouble(&views, is_quiet) else { return Ok(()) };
            if Instant::now() >= until {
                return Err(Failure(format!("not whole again within {timeout:?}: {why}")));
            }
        }
    }

    /// The first obstacle to the cluster being whole.
    fn trouble(&self, views: &[Option<Vec<PartitionView>>], is_quiet: bool) -> Option<String> {
        for (node, view) in self.all.iter().zip(views) {
            let Some(view) = view else { return Some(format!("{} does not answer", node.id)) };
            if let Some((partition, how)) = view.iter().enumerate().find(|(_, partition)| !partition.is_whole()) {
                return Some(format!("{} sees partition {partition} as {how:?}", node.id));
            }
            let newest = |partition: usize| {
                views.iter().flatten().filter_map(|view| Some(view.get(partition)?.committed_end)).max()
            };
            let behind = |(number, of): &(usize, &PartitionView)| {
                of.replicas.contains(&node.id) && Some(of.committed_end) != newest(*number)
            };
            if let Some((partition, how)) = view.iter().enumerate().find(behind).filter(|_| is_quiet) {
                let newest = newest(partition).unwrap_or(0);
                return Some(format!(
                    "{} has partition {partition} up to {}, not {newest}",
                    node.id, how.committed_end
                ));
            }
        }
        None
    }
}

/// The addresses of each server.
fn places(count: usize, network: Option<&Network>) -> Result<Vec<Addresses>, Failure> {
    if let Some(network) = network {
        let place = |number| {
            let at = |port| SocketAddr::from((network.address(number), port));
            Addresses { api: at(API_PORT), kafka: at(KAFKA_PORT), mqtt: at(MQTT_PORT), peer: at(PEER_PORT) }
        };
        return Ok((0..count).map(place).collect());
    }
    // Each process begins at another port, so that two runs at the same time do not find the same ones.
    let skipped = usize::try_from(std::process::id()).unwrap_or(0).wrapping_mul(40) % PORTS.len();
    let candidates = PORTS.cycle().skip(skipped).take(PORTS.len());
    let addresses = candidates.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let free: Vec<SocketAddr> =
        addresses.filter(|address| TcpListener::bind(address).is_ok()).take(PORTS_PER_NODE * count).collect();
    if free.len() < PORTS_PER_NODE * count {
        return Err(Failure(format!("no free ports among {PORTS:?}")));
    }
    Ok(free
        .as_chunks::<PORTS_PER_NODE>()
        .0
        .iter()
        .map(|&[api, kafka, mqtt, peer]| Addresses { api, kafka, mqtt, peer })
        .collect())
}
