//! Watches this server's contact with the others. It reports broken network links to the cluster, and decides when
//! this server has lost its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{BrokerLife, ClusterState, Command, NETWORK_LEVEL, ReportUnreachable};
use liftbridge_types::{BrokerId, BrokerIncarnation};
use tokio::task::JoinHandle;

use crate::cluster::{ClusterMember, LinkNumber};
use crate::node::Node;
use crate::rules::Outages;

const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a link must be down. A connection that is closed is usually made again within milliseconds.
const LINK_OUTAGE_MIN: Duration = Duration::from_secs(1);
/// How long this server is cut off before it sends its clients away. The election of a controller takes less.
const CUT_OFF_TIME_MAX: Duration = Duration::from_secs(2);

const CUT_OFF: &str = "liftbridge_cut_off";

/// What has happened to one incarnation of another server.
struct Peer {
    incarnation: BrokerIncarnation,
    link: Outages,
    /// The link at the last look.
    link_number: Option<LinkNumber>,
    /// The times when it was fenced. `None` until it is unfenced for the first time.
    session: Option<Outages>,
}

struct NetworkWatch {
    session_timeout: Duration,
    /// The sum of the intervals so far. A time in which this process was frozen does not count against others.
    now: Duration,
    peers: BTreeMap<BrokerId, Peer>,
    cut_off_time: Duration,
    reporting: Option<JoinHandle<()>>,
}

/// Runs until the node is gone or stops.
pub(crate) async fn watch_network(node: Weak<Node>, session_timeout: Duration) {
    metrics::describe_gauge!(CUT_OFF, "1 while this server has lost its cluster, and sends its clients away.");
    let gauge = metrics::gauge!(CUT_OFF);
    gauge.set(0);
    let mut watch = NetworkWatch {
        session_timeout,
        now: Duration::ZERO,
        peers: BTreeMap::new(),
        cut_off_time: Duration::ZERO,
        reporting: None,
    };
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        watch.look(&node.member);
        gauge.set(u8::from(node.member.contact.is_lost()));
    }
}

impl NetworkWatch {
    fn look(&mut self, member: &Arc<ClusterMember>) {
        self.now += LOOK_INTERVAL;
        self.cut_off_time = if member.is_cut_off() { self.cut_off_time + LOOK_INTERVAL } else { Duration::ZERO };
        let state = member.metadata.state();
        self.note_peers(&state, member);
        let unreachable = self.in_doubt(|peer| Some(&peer.link));
        let is_reported = state.brokers().get(&member.id).is_none_or(|own| own.unreachable == unreachable);
        let must_report = !is_reported && state.feature_level() >= NETWORK_LEVEL;
        let is_worst_linked = state.brokers().is_worst_linked(&member.id);
        // Until it is unfenced, the reports about its links do not count. Its clients would come back too early.
        let is_returning = member.contact.is_lost() && !state.brokers().is_serving(&member.id);
        drop(state);

        *member.contact.unsteady.lock() = self.in_doubt(|peer| peer.session.as_ref());
        if must_report && member.sends_heartbeats() && self.reporting.as_ref().is_none_or(JoinHandle::is_finished) {
            self.reporting = Some(tokio::spawn(report(Arc::clone(member), self.lives_of(unreachable))));
        }
        let is_lost = self.cut_off_time >= CUT_OFF_TIME_MAX || is_worst_linked || is_returning;
        if member.contact.set_lost(is_lost) {
            match member.check_contact() {
                Err(reason) => tracing::warn!(reason, "clients are sent to other servers"),
                Ok(()) => tracing::info!("this server has contact with its cluster again"),
            }
        }
    }

    /// A server that stops closes its links on purpose, and one that has restarted begins without outages.
    fn note_peers(&mut self, state: &ClusterState, member: &ClusterMember) {
        let mut before = std::mem::take(&mut self.peers);
        for (id, broker) in state.brokers().iter().filter(|(id, broker)| **id != member.id && !broker.is_stopping) {
            let known = before.remove(id).filter(|peer| peer.incarnation == broker.incarnation);
            let mut peer = known.unwrap_or_else(|| Peer {
                incarnation: broker.incarnation,
                link: Outages::new(self.session_timeout, LINK_OUTAGE_MIN),
                link_number: None,
                session: None,
            });
            let link_number = member.contact.link_to(id);
            let was_made_again = peer.link_number.is_some() && peer.link_number != link_number;
            peer.link.note(self.now, link_number.is_some() && !was_made_again);
            peer.link_number = link_number;
            match &mut peer.session {
                Some(session) => session.note(self.now, !broker.fenced),
                None if broker.fenced => {}
                None => peer.session = Some(Outages::new(self.session_timeout, Duration::ZERO)),
            }
            self.peers.insert(id.clone(), peer);
        }
    }

    fn in_doubt(&self, outages_of: fn(&Peer) -> Option<&Outages>) -> BTreeSet<BrokerId> {
        let is_in_doubt = |peer: &Peer| outages_of(peer).is_some_and(|outages| outages.is_in_doubt(self.now));
        self.peers.iter().filter(|(_, peer)| is_in_doubt(peer)).map(|(id, _)| id.clone()).collect()
    }

    fn lives_of(&self, ids: BTreeSet<BrokerId>) -> Vec<BrokerLife> {
        ids.into_iter()
            .filter_map(|id| Some(BrokerLife { incarnation: self.peers.get(&id)?.incarnation, id }))
            .collect()
    }
}

/// The next look tries again if this fails.
async fn report(member: Arc<ClusterMember>, unreachable: Vec<BrokerLife>) {
    let servers = Vec::from_iter(unreachable.iter().map(|life| life.id.as_str())).join(" ");
    let command = Command::ReportUnreachable(ReportUnreachable { broker: member.broker_life(), unreachable });
    match member.agreement.reach(command).await {
        Ok(()) if servers.is_empty() => tracing::info!("the links to all other servers work again"),
        Ok(()) => tracing::info!(servers, "the links to these servers are down, or come and go"),
        Err(error) => tracing::debug!(%error, "the broken links of this server are not reported yet"),
    }
}
