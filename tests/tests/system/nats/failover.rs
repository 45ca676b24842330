//! Leaders that are killed, or stand still for a while, while NATS clients publish.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_tests::api::{connect, offsets, open, stream, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::nats::{NatsServer, client};
use liftbridge_tests::server::within;
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::{attached_to, header};

const STREAM: &str = "fire";
const PUBLISHERS: usize = 4;
const ROUNDS: usize = 2;
/// Acks waited for before each kill and after the last.
const ACKS: usize = 100;
/// After this a message counts as lost: there is no leader, or it came to a leader that died. It is not sent again.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// Publishes texts that no other client publishes, until told to stop. Returns the acknowledged ones by offset.
async fn fire(
    address: String,
    name: usize,
    acks: mpsc::UnboundedSender<()>,
    stopped: watch::Receiver<bool>,
) -> BTreeMap<usize, String> {
    let nats = client(&address).await;
    let mut acked = BTreeMap::new();
    for number in 0.. {
        if *stopped.borrow() {
            break;
        }
        let text = format!("{name}/{number}");
        let asking = nats.request_with_headers(STREAM, header("Liftbridge-Ack", "all"), text.clone().into());
        let Ok(Ok(answer)) = tokio::time::timeout(ANSWER_TIMEOUT, asking).await else { continue };
        let Ok(answer) = serde_json::from_slice::<Value>(&answer.payload) else { continue };
        if let Some(offset) = answer["offset"].as_u64() {
            let earlier = acked.insert(usize::try_from(offset).unwrap(), text);
            assert_eq!(earlier, None, "offset {offset} is acknowledged once");
            acks.send(()).unwrap();
        }
    }
    acked
}

/// A cluster, and clients that publish to its stream all the time.
struct Fire {
    cluster: Cluster,
    acks: mpsc::UnboundedReceiver<()>,
    stop: watch::Sender<bool>,
    firing: JoinSet<BTreeMap<usize, String>>,
    _nats: NatsServer,
}

impl Fire {
    /// `None` where there is no NATS server.
    async fn begin() -> Option<Self> {
        let nats = NatsServer::start(&[]).await?;
        let cluster = Cluster::start(3, &attached_to(&nats.address)).await;
        let request = wire::CreateStreamRequest { replication_factor: 3, ..stream(STREAM) };
        connect(cluster.members[0].running()).await.create_stream(request).await.unwrap();
        let (sender, acks) = mpsc::unbounded_channel();
        let stop = watch::Sender::new(false);
        let mut firing = JoinSet::new();
        for name in 0..PUBLISHERS {
            firing.spawn(fire(nats.address.clone(), name, sender.clone(), stop.subscribe()));
        }
        Some(Self { cluster, acks, stop, firing, _nats: nats })
    }

    async fn hear(&mut self, what: &str) {
        for _ in 0..ACKS {
            within(what, self.acks.recv()).await.unwrap();
        }
    }

    async fn leader(&self, asked: &str) -> String {
        self.cluster.until("a leader", asked, STREAM, |partition| !partition.leader.is_empty()).await.leader
    }

    async fn all_in_sync(&self, asked: &str) {
        self.cluster.until("all replicas in sync", asked, STREAM, |partition| partition.isr.len() == 3).await;
    }

    /// Everything that was acknowledged is where that was said, and nothing is there twice.
    async fn end(mut self) {
        self.hear("an ack at the end").await;
        self.stop.send_replace(true);
        let acked: BTreeMap<usize, String> =
            within("the end of the fire", self.firing.join_all()).await.into_iter().flatten().collect();
        let last = i64::try_from(*acked.keys().last().unwrap()).unwrap();
        let mut client = connect(self.cluster.members[0].running()).await;
        let request = wire::SubscribeRequest { read_isr_replica: true, ..offsets(STREAM, 0, 0, last) };
        let kept = values(&open(&mut client, request).await.unwrap().to_end().await.0);
        for (offset, text) in &acked {
            assert_eq!(kept.get(*offset), Some(text), "at {offset}");
        }
        let mut once = kept.clone();
        once.sort();
        once.dedup();
        assert_eq!(once.len(), kept.len(), "nothing is there twice");
    }
}

#[tokio::test]
async fn what_was_acked_is_there_and_nothing_twice_while_leaders_are_killed() {
    let Some(mut fire) = Fire::begin().await else { return };
    for _ in 0..ROUNDS {
        fire.hear("an ack before the kill").await;
        let asked = fire.cluster.members[0].id.clone();
        let leader = fire.leader(&asked).await;
        fire.cluster.member(&leader).kill().await;
        fire.hear("an ack after the kill").await;
        fire.cluster.member(&leader).restart().await;
        fire.all_in_sync(&leader).await;
    }
    fire.end().await;
}

/// The messages in the leader's socket when it wakes up have been stored by the server that led meanwhile.
#[tokio::test]
async fn nothing_is_there_twice_when_a_leader_stands_still_and_goes_on() {
    let Some(mut fire) = Fire::begin().await else { return };
    for _ in 0..ROUNDS {
        fire.hear("an ack before it stands still").await;
        let asked = fire.cluster.members[0].id.clone();
        let leader = fire.leader(&asked).await;
        let other = fire.cluster.members.iter().find(|member| member.id != leader).unwrap().id.clone();
        fire.cluster.member(&leader).running().signal(Signal::STOP);
        let is_elsewhere = |partition: &wire::PartitionMetadata| !["", &leader].contains(&partition.leader.as_str());
        fire.cluster.until("another leader", &other, STREAM, is_elsewhere).await;
        fire.hear("an ack of the other leader").await;
        fire.cluster.member(&leader).running().signal(Signal::CONT);
        fire.all_in_sync(&leader).await;
    }
    fire.end().await;
}
