//! Whether the cluster is well, from its description and the reports of its servers.

use liftbridge_coordinator::WARNING_PREFIX;
use liftbridge_types::BrokerId;

use crate::admin::{ClusterDescription, MemberState, Reported};
use crate::attention::AttentionItem;
use crate::attention::AttentionKind::{Cluster, Server};
use crate::broker::AdminCalls;

/// What is wrong with the cluster itself.
#[derive(Clone, Debug, Default)]
pub struct ClusterHealth {
    /// What keeps clients from working.
    pub outages: Vec<AttentionItem>,
    /// What degrades the cluster.
    pub faults: Vec<AttentionItem>,
    /// What leaves it healthy.
    pub warnings: Vec<AttentionItem>,
}

impl AdminCalls<'_> {
    /// The health of a cluster with this description, and these reports of all its servers.
    pub fn health_of(self, cluster: &ClusterDescription, reports: &[(BrokerId, Reported)]) -> ClusterHealth {
        let mut health = ClusterHealth::default();
        let of_cluster = |text: &dyn std::fmt::Display| Cluster.item("", format!("Cluster: {text}."));
        let count = |count: usize, what| (count > 0).then(|| Cluster.item("", format!("Partitions {what}: {count}.")));
        if cluster.controller.is_none() || cluster.is_cut_off {
            let text = "This server has no contact with a controller. Other servers may have one.";
            health.outages.push(Cluster.item("", text.to_owned()));
            let unreachable = |id| Server.item(id, format!("This server cannot reach server {id}."));
            health.outages.extend(cluster.unreachable.iter().map(unreachable));
        }
        health.outages.extend(count(cluster.counts.leaderless, "without a leader"));
        health.outages.extend(cluster.outages.iter().map(|outage| of_cluster(outage)));
        health.faults.extend(count(cluster.counts.at_minimum, "at or below their minimum of in-sync replicas"));
        health.faults.extend(count(cluster.counts.under_replicated, "that lack in-sync replicas"));
        health.faults.extend(cluster.broken_links.iter().map(|link| of_cluster(link)));
        health.faults.extend(self.placement_troubles().iter().map(|trouble| of_cluster(&trouble.text)));
        for (id, reported) in reports {
            let of_server = |text: &str| Server.item(id, format!("Server {id}: {text}."));
            if reported.is_err() {
                health.faults.push(Server.item(id, format!("Server {id} does not answer.")));
            } else if cluster.members.iter().any(|member| member.id == *id && member.state == MemberState::Fenced) {
                health.faults.push(Server.item(id, format!("Server {id} runs, but is cut off from the controller.")));
            }
            let Ok(Some(report)) = reported else { continue };
            health.outages.extend(report.outages.iter().map(|outage| of_server(outage)));
            for trouble in &report.troubles {
                match trouble.strip_prefix(WARNING_PREFIX) {
                    Some(warning) => health.warnings.push(of_server(warning)),
                    None => health.faults.push(of_server(trouble)),
                }
            }
        }
        health
    }
}
