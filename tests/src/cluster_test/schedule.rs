//! Turns a seed into a schedule of faults. It starts no process and reads no clock.

use std::time::Duration;

use liftbridge_dice::Dice;

use super::fault::Fault;

/// The shortest and the longest time before a fault, in milliseconds.
const PAUSE_MS: (u64, u64) = (500, 3_000);
/// The shortest and the longest duration of a fault, in milliseconds. The default session timeout is two seconds,
/// so some faults end before it.
const HOLD_MS: (u64, u64) = (1_000, 7_000);
/// The percentage of faults that wait until the cluster has recovered from the one before.
const PATIENT_PERCENT: u64 = 75;

/// One fault, with its times and its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) fault: Fault,
    /// The time between the end of the last fault and this one.
    pub(super) pause: Duration,
    /// The duration of the fault.
    pub(super) hold: Duration,
    /// The partition whose leader or follower gets the fault.
    pub(super) partition: usize,
    /// Whether all replicas have to be in sync again before the fault.
    pub(super) is_patient: bool,
}

/// An endless schedule. Each round has every fault once, in another order.
#[derive(Debug)]
pub(super) struct Schedule {
    dice: Dice,
    faults: Vec<Fault>,
    partitions: usize,
    round: Vec<Fault>,
}

impl Schedule {
    /// The schedule of this seed.
    pub(super) fn new(seed: u64, faults: Vec<Fault>, partitions: usize) -> Self {
        Self { dice: Dice::new(seed), faults, partitions, round: Vec::new() }
    }

    fn between(&mut self, (least, most): (u64, u64)) -> Duration {
        Duration::from_millis(least + self.dice.below(most - least))
    }
}

impl Iterator for Schedule {
    type Item = Step;

    /// `None` if there is no fault to choose from.
    fn next(&mut self) -> Option<Step> {
        if self.round.is_empty() {
            self.round.clone_from(&self.faults);
        }
        if self.round.is_empty() {
            return None;
        }
        let fault = self.round.swap_remove(self.dice.index(self.round.len()));
        Some(Step {
            fault,
            pause: self.between(PAUSE_MS),
            hold: self.between(HOLD_MS),
            partition: self.dice.index(self.partitions),
            is_patient: self.dice.percent(PATIENT_PERCENT),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_one_schedule_in_which_every_fault_has_its_turn() {
        let steps = |seed| Schedule::new(seed, Fault::ALL.to_vec(), 6).take(Fault::ALL.len()).collect::<Vec<_>>();
        assert_eq!(steps(4), steps(4));
        assert_ne!(steps(4), steps(5));
        assert!(Fault::ALL.iter().all(|fault| steps(4).iter().any(|step| step.fault == *fault)));
        assert_eq!(Schedule::new(1, Vec::new(), 6).next(), None);
    }
}
