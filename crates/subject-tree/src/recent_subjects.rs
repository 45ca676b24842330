//! Tells the subjects that are used again from those that are used once, such as inboxes and the keys of a bucket.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;

const WORD_COUNT: usize = 256;
/// All subjects are forgotten at this count. At most an eighth of the bits is set then.
const SUBJECTS_MAX: usize = WORD_COUNT * 8;

/// The hashes of the last two thousand subjects. A cache that asks it first spends no time or memory on a subject that
/// never comes again.
#[derive(Debug, Default)]
pub struct RecentSubjects {
    /// One bit for each hash. Empty until the first subject comes.
    words: Vec<u64>,
    count: usize,
}

impl RecentSubjects {
    /// Notes a subject, and returns whether it was noted lately. That is also said of one new subject in sixteen.
    pub fn is_repeated(&mut self, subject: &str) -> bool {
        let hash = FixedState::default().hash_one(subject) % (WORD_COUNT as u64 * 64);
        let bit = usize::try_from(hash).unwrap_or_default();
        if self.words.is_empty() || self.count == SUBJECTS_MAX {
            self.words = vec![0; WORD_COUNT];
            self.count = 0;
        }
        let word = &mut self.words[bit / 64];
        let mask = 1 << (bit % 64);
        let is_repeated = *word & mask != 0;
        *word |= mask;
        self.count += usize::from(!is_repeated);
        is_repeated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repeated_count(recent: &mut RecentSubjects, numbers: std::ops::Range<u32>) -> usize {
        numbers.filter(|number| recent.is_repeated(&format!("$KV.bucket.{number}"))).count()
    }

    #[test]
    fn subjects_in_turn_are_repeated_from_their_second_round_on() {
        let mut recent = RecentSubjects::default();
        assert!(repeated_count(&mut recent, 0..2000) < 200);
        assert_eq!(repeated_count(&mut recent, 0..2000), 2000);
    }

    #[test]
    fn few_new_subjects_pass_for_repeated_ones_however_many_come() {
        assert!(repeated_count(&mut RecentSubjects::default(), 0..100_000) < 8000);
    }
}
