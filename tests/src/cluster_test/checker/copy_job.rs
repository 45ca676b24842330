//! The rules for the copy job.

use std::collections::{BTreeMap, BTreeSet};

use super::{Copy, Judgement};
use crate::cluster_test::copy_job::{Input, JobCounts, JobWork};

impl Judgement {
    /// Checks that the live readers got each acknowledged input once and in order, all outputs of each commit, and none
    /// of an abort. Each replica must deliver the same at the end.
    pub(in crate::cluster_test) fn weigh_job(&mut self, work: &JobWork) {
        let mut found = |example: String| self.miscopied.add(|| example);
        work.uncopied(&work.seen).iter().for_each(|input| found(format!("{input:?} has no output")));
        work.unseen_commits().iter().for_each(|id| found(format!("{id} is committed, and was not read")));
        let mut copied = BTreeSet::new();
        for (partition, (seen, copies)) in work.seen.iter().zip(&work.copies).enumerate() {
            let mut newest = BTreeMap::new();
            for record in seen {
                let wrong = match record.id.map(Input::of) {
                    None => "is changed",
                    Some(_) if record.id.is_some_and(|id| work.aborted.contains(&id)) => "is aborted",
                    Some(input) if !copied.insert(input) => "is a second output",
                    Some(input) if newest.insert(input.partition, input) > Some(input) => "is out of order",
                    Some(_) => continue,
                };
                found(format!("{:?} at offset {} of partition {partition} {wrong}", record.id, record.offset));
            }
            for Copy { node, records } in copies.iter().filter(|copy| copy.records != *seen) {
                let alike = records.iter().zip(seen).take_while(|(stored, seen)| stored == seen).count();
                let (stored, seen) = (records.get(alike), seen.get(alike));
                found(format!("partition {partition} has {stored:?} on {node}, and its reader got {seen:?}"));
            }
        }
        self.job = JobCounts { copied: copied.len() as u64, ..work.counts };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_test::read_back::Record;

    /// Inputs 0 and 1 are acknowledged. Transaction 1 has committed input 0, and 2 has aborted input 1. An output is
    /// given as its input and its transaction. The replica has the first `stored` ones.
    fn findings(outputs: &[(u32, u16)], stored: usize) -> Vec<String> {
        let input = |offset| Input { partition: 0, offset };
        let ids = outputs.iter().map(|&(offset, transaction)| Some(input(offset).output(transaction)));
        let seen = Vec::from_iter(ids.zip(0..).map(|(id, offset)| Record { offset, id, digest: 0, kafka_digest: 0 }));
        let mut judgement = Judgement::default();
        judgement.weigh_job(&JobWork {
            acked: [input(0), input(1)].into(),
            committed: [input(0).output(1)].into(),
            aborted: [input(1).output(2)].into(),
            copies: vec![vec![Copy { node: "a".into(), records: seen[..stored].to_vec() }]],
            seen: vec![seen],
            ..JobWork::default()
        });
        judgement.miscopied.examples
    }

    #[test]
    fn each_input_has_one_committed_output_for_all_readers() {
        assert_eq!(findings(&[(0, 1), (1, 3), (2, 3)], 3), [""; 0]);
        for (found, expected) in [
            (findings(&[(0, 1)], 1), "no output"),
            (findings(&[(0, 3), (1, 3)], 2), "was not read"),
            (findings(&[(0, 1), (1, 2)], 2), "is aborted"),
            (findings(&[(0, 1), (1, 3), (1, 4)], 3), "second output"),
            (findings(&[(1, 3), (0, 1)], 2), "out of order"),
            (findings(&[(0, 1), (1, 3)], 1), "has None on a"),
        ] {
            assert!(matches!(&found[..], [only] if only.contains(expected)), "{expected}: {found:?}");
        }
    }
}
