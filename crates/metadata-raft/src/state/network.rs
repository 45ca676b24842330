//! The broken network links between brokers, and what they mean for a partition.

use std::collections::BTreeSet;

use liftbridge_types::BrokerId;

use crate::state::{Brokers, Partition, Stream};

/// Two brokers that both send heartbeats, and do not reach each other in at least one direction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokenLink {
    /// The lower id.
    pub one: BrokerId,
    /// The higher id.
    pub other: BrokerId,
}

impl BrokenLink {
    /// Whether this broker is one of its ends.
    pub fn ends_at(&self, id: &BrokerId) -> bool {
        self.one == *id || self.other == *id
    }
}

impl Brokers {
    /// Whether neither broker reports the other as unreachable. The report of a fenced broker does not count, because
    /// it may be unable to take it back.
    pub fn are_linked(&self, one: &BrokerId, other: &BrokerId) -> bool {
        let misses = |from, to| self.get(from).is_some_and(|it| !it.fenced && it.unreachable.contains(to));
        !misses(one, other) && !misses(other, one)
    }

    /// The broken links between brokers that are not fenced, ascending.
    pub fn broken_links(&self) -> Vec<BrokenLink> {
        let mut links = BTreeSet::new();
        for (from, broker) in self.iter().filter(|(_, broker)| !broker.fenced) {
            for to in broker.unreachable.iter().filter(|to| self.is_serving(to)) {
                links.insert(BrokenLink { one: from.min(to).clone(), other: from.max(to).clone() });
            }
        }
        Vec::from_iter(links)
    }

    /// Whether this broker has more broken links than each broker at their other ends. Then the fault is most likely
    /// its own, and its clients are better off elsewhere: it cannot forward their requests to those brokers.
    pub fn is_worst_linked(&self, id: &BrokerId) -> bool {
        let links = self.broken_links();
        let count_at = |id: &BrokerId| links.iter().filter(|link| link.ends_at(id)).count();
        let own_count = count_at(id);
        let mut own_links = links.iter().filter(|link| link.ends_at(id));
        own_count > 0 && own_links.all(|link| count_at(&link.one).min(count_at(&link.other)) < own_count)
    }

    /// Whether clients are told of this broker. The Go client spreads its publishes over all that it is told of, so a
    /// broker that cannot forward them is left out, unless clients need it as a leader.
    pub fn is_of_use_to_clients(&self, id: &BrokerId) -> bool {
        self.get(id).is_some_and(|broker| !broker.fenced && (broker.load.led > 0 || !self.is_worst_linked(id)))
    }

    /// Whether the leader reaches too few replicas to commit, although enough of them send heartbeats.
    pub fn is_blocked_by_links(&self, stream: &Stream, partition: &Partition) -> bool {
        let Some(leader) = &partition.leader else { return false };
        self.links_leave_fewer_than(self.minimum_under(stream, partition, leader), partition, leader)
    }

    /// Whether broken links would keep this replica from committing as the leader, or leave it with the only copy.
    pub(crate) fn lacks_followers(&self, stream: &Stream, partition: &Partition, leader: &BrokerId) -> bool {
        self.links_leave_fewer_than(self.minimum_under(stream, partition, leader).max(2), partition, leader)
    }

    fn minimum_under(&self, stream: &Stream, partition: &Partition, leader: &BrokerId) -> usize {
        let by_default = self.get(leader).and_then(|leader| self.in_sync_min_under(leader));
        partition.minimum_in_sync(stream.overrides.min_isr.or(by_default))
    }

    fn links_leave_fewer_than(&self, count: usize, partition: &Partition, leader: &BrokerId) -> bool {
        let serving = || partition.replicas.iter().filter(|id| self.is_serving(id));
        let reached_count = serving().filter(|id| self.are_linked(leader, id)).count();
        reached_count < count && serving().count() >= count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::command::{Command, ReportUnreachable};
    use crate::test_commands::{broker, start};

    fn links(cluster: &Cluster) -> Vec<String> {
        let links = cluster.state.brokers.broken_links();
        links.iter().map(|BrokenLink { one, other }| format!("{one}-{other}")).collect()
    }

    #[test]
    fn a_link_is_broken_while_either_end_reports_it_and_both_send_heartbeats() {
        let mut cluster = Cluster::with_links(3);
        cluster.report_unreachable("3", &["1", "2"]);
        cluster.report_unreachable("1", &["3"]);
        assert_eq!(links(&cluster), ["1-3", "2-3"]);
        cluster.fence("3");
        assert!(links(&cluster).is_empty());
        assert!(cluster.state.brokers.are_linked(&broker("2"), &broker("3")), "its report is out of date");
        cluster.unfence("3");
        cluster.report_unreachable("3", &[]);
        assert_eq!(links(&cluster), ["1-3"]);
    }

    #[test]
    fn a_restart_ends_the_reports_about_a_broker_and_late_ones_do_not_count() {
        let mut cluster = Cluster::with_links(3);
        cluster.report_unreachable("1", &["3"]);
        let late = ReportUnreachable { broker: cluster.life("2"), unreachable: vec![cluster.life("3")] };
        cluster.done(start(3));
        cluster.unfence("3");
        cluster.done(Command::ReportUnreachable(late));
        assert!(links(&cluster).is_empty());
    }

    #[test]
    fn of_one_broken_link_neither_end_is_the_worse() {
        let mut cluster = Cluster::with_links(4);
        let worst = |cluster: &Cluster| ["1", "2", "4"].map(|id| cluster.state.brokers.is_worst_linked(&broker(id)));
        cluster.report_unreachable("1", &["2"]);
        assert_eq!(worst(&cluster), [false; 3]);
        cluster.report_unreachable("3", &["1"]);
        assert_eq!(worst(&cluster), [true, false, false]);
        let of_use = ["1", "2", "4"].map(|id| cluster.state.brokers.is_of_use_to_clients(&broker(id)));
        assert_eq!(of_use, [false, true, true]);
    }
}
