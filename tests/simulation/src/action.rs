//! The actions that a step can have, and how likely each is.

use liftbridge_dice::Dice;

/// The action of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Several publishes arrive and become one batch.
    Publish,
    /// The log syncs its files.
    Sync,
    /// A sync begins, more is written, and the sync ends.
    SyncAcrossAppend,
    /// The journal syncs the log's file, or is settled.
    MaintainJournal,
    /// The log writes a checkpoint: up to where its files are good.
    Checkpoint,
    /// The log removes old segments.
    Clean,
    /// The log removes records that have a newer one with the same key.
    Compact,
    /// A reader reads a range upward.
    Read,
    /// A reader reads downward.
    ReadReverse,
    /// A running subscriber reads on.
    Follow,
    /// A reader looks up a time.
    LookUpTime,
    /// The leadership ends. Some uncommitted records are cut off, and a new leadership begins.
    Depose,
    /// Several batches are synced but never committed, as on a replica whose leader is replaced. Then as `Depose`.
    Diverge,
    /// The partition closes its files and caches, and goes on.
    Park,
    /// A clean stop and a new start.
    Restart,
    /// The process is killed and started again. The machine keeps running.
    Kill,
    /// The power fails, most often in the middle of a write.
    Crash,
    /// One of the next storage operations fails.
    FailOperation,
    /// Syncs fail until that has once kept the partition from opening.
    FailSyncs,
    /// The disk becomes full.
    FillDisk,
    /// The disk has free space again.
    FreeDisk,
    /// A bit flips in a durable batch.
    FlipBitInLog,
    /// A bit flips in a file that can be rebuilt from the log.
    FlipBitInDerivedFile,
    /// A file that can be rebuilt from the log is lost, or its end is.
    LoseDerivedFile,
    /// Time passes.
    Wait,
    /// The clock is set back.
    StepClockBack,
}

/// The actions that a power cut can interrupt: all that write.
const WRITING: &[Action] = &[
    Action::Publish,
    Action::Sync,
    Action::SyncAcrossAppend,
    Action::MaintainJournal,
    Action::Checkpoint,
    Action::Clean,
    Action::Compact,
    Action::Depose,
    Action::Diverge,
    Action::Park,
];

/// How likely each action is, relative to the sum.
const ODDS: &[(u64, Action)] = &[
    (300, Action::Publish),
    (150, Action::Sync),
    (60, Action::SyncAcrossAppend),
    (20, Action::MaintainJournal),
    (20, Action::Checkpoint),
    (20, Action::Clean),
    (60, Action::Compact),
    (60, Action::Read),
    (30, Action::ReadReverse),
    (80, Action::Follow),
    (20, Action::LookUpTime),
    (10, Action::Depose),
    (20, Action::Diverge),
    (15, Action::Park),
    (15, Action::Restart),
    (10, Action::Kill),
    (30, Action::Crash),
    (20, Action::FailOperation),
    (6, Action::FailSyncs),
    (8, Action::FillDisk),
    (12, Action::FreeDisk),
    (6, Action::FlipBitInLog),
    (8, Action::FlipBitInDerivedFile),
    (6, Action::LoseDerivedFile),
    (40, Action::Wait),
    (5, Action::StepClockBack),
];

impl Action {
    /// Chooses the next action.
    pub(super) fn roll(dice: &mut Dice) -> Self {
        let sum = ODDS.iter().map(|(odds, _)| odds).sum();
        let mut place = dice.below(sum);
        for (odds, action) in ODDS {
            match place.checked_sub(*odds) {
                Some(rest) => place = rest,
                None => return *action,
            }
        }
        unreachable!("the place lies below the sum of the odds")
    }

    /// Chooses the action that a power cut interrupts.
    pub(super) fn roll_writing(dice: &mut Dice) -> Self {
        WRITING[dice.index(WRITING.len())]
    }
}
