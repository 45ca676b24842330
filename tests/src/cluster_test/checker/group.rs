//! The rules for a consumer group.

use std::collections::BTreeSet;

use super::Judgement;
use crate::cluster_test::group::GroupWork;
use crate::cluster_test::ledger::Told;

impl Judgement {
    /// Checks that every acknowledged message was processed, that no position went back, and that each partition
    /// had one reader in each epoch.
    pub(in crate::cluster_test) fn weigh_group(&mut self, told: &Told, work: &GroupWork) {
        for (partition, offset) in work.unprocessed(told) {
            self.unprocessed.add(|| format!("offset {offset} of partition {partition}"));
        }
        self.processed += work.processed.iter().map(|offsets| offsets.len() as u64).sum::<u64>();
        for (partition, positions) in work.positions.iter().enumerate() {
            for (before, after) in
                positions.iter().zip(positions.iter().skip(1)).filter(|(before, after)| before > after)
            {
                self.taken_back.add(|| format!("from {before} to {after} in partition {partition}"));
            }
        }
        self.group_epochs += work.assigned.len() as u64;
        for (epoch, told) in &work.assigned {
            if told.len() > 1 {
                self.contended.add(|| format!("two assignments at epoch {epoch}: {told:?}"));
            }
            for assigned in told {
                let partitions: Vec<&String> = assigned.values().flatten().collect();
                if partitions.iter().collect::<BTreeSet<_>>().len() < partitions.len() {
                    self.contended.add(|| format!("two readers at epoch {epoch}: {assigned:?}"));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::cluster_test::ledger::Acked;
    use crate::cluster_test::message_id::MessageId;

    /// Checks how often each rule is broken by a group that has processed `processed` of the first three messages
    /// of one partition.
    #[track_caller]
    fn check(processed: &[u64], positions: &[u64], assigned: &[(u64, &[(&str, &str)])], expected: [u64; 3]) {
        let acked = |offset: u64| {
            let id = MessageId { publisher: 1, sequence: u32::try_from(offset).unwrap(), attempt: 0 };
            Acked { id, offset, sent: Duration::ZERO, acked: Duration::ZERO }
        };
        let told = Told { acked: vec![(0..3).map(acked).collect()], ..Told::default() };
        let mut work = GroupWork {
            processed: vec![processed.iter().copied().collect()],
            positions: vec![positions.to_vec()],
            assigned: BTreeMap::new(),
        };
        for (epoch, readers) in assigned {
            let readers =
                readers.iter().map(|(member, partition)| ((*member).to_owned(), vec![(*partition).to_owned()]));
            work.assigned.entry(*epoch).or_default().insert(readers.collect());
        }
        let mut judgement = Judgement::default();
        judgement.weigh_group(&told, &work);
        let found = [&judgement.unprocessed, &judgement.taken_back, &judgement.contended];
        assert_eq!(found.map(|findings| findings.count), expected, "{judgement:?}");
    }

    #[test]
    fn a_group_leaves_nothing_out_never_goes_back_and_shares_partitions_one_way() {
        check(&[0, 1, 2], &[1, 3], &[(5, &[("a", "0")]), (6, &[("b", "0")])], [0, 0, 0]);
        check(&[0, 2], &[3, 1, 2], &[(5, &[("a", "0"), ("b", "0")])], [1, 1, 1]);
        check(&[], &[], &[(5, &[("a", "0")]), (5, &[("b", "0")])], [3, 0, 1]);
    }
}
