//! What kind of world a seed is.

use liftbridge_dice::Dice;

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) kind: Kind,
    pub(super) sites: usize,
    pub(super) partitions: u32,
    pub(super) cleaning: Cleaning,
    pub(super) stops_at_gap: bool,
    /// Whether the clock of site 0 is too far ahead for merges, until the others are set after the last step.
    pub(super) has_wrong_clock: bool,
    /// Whether sources lose committed messages: by forced elections, by power cuts without syncs, and because their
    /// streams are created again. Then only the logs at the end are judged.
    pub(super) loses_commits: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Mirror(Failover),
    /// With its rule for conflicts.
    Merge(&'static str),
}

/// How the operator moves the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Failover {
    Never,
    Switches,
    /// Also takeovers, by a cluster that has copied the gaps of all earlier ones.
    Takeovers,
    /// Also while another takeover is under way. Then two clusters can give out the same offsets.
    CompetingSources,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cleaning {
    Never,
    Compaction,
    ShortRetention,
}

impl Plan {
    /// Ten seeds in a row have all kinds.
    pub(super) fn roll(seed: u64, dice: &mut Dice) -> Self {
        let kind = match seed % 10 {
            0 | 1 => Kind::Mirror(Failover::Switches),
            2 | 3 => Kind::Mirror(Failover::Takeovers),
            4 => Kind::Mirror(Failover::CompetingSources),
            5 => Kind::Mirror(Failover::Never),
            6 | 7 => Kind::Merge("all"),
            8 => Kind::Merge("latest"),
            _ => Kind::Merge("report"),
        };
        let loses_commits = matches!(seed % 10, 5 | 6);
        let cleaning = match (kind, dice.below(4)) {
            _ if loses_commits => Cleaning::Never,
            _ if seed % 10 == 1 => Cleaning::Compaction,
            (Kind::Mirror(_), 0) | (Kind::Merge("all"), 0 | 1) => Cleaning::ShortRetention,
            (Kind::Mirror(_), 1) | (Kind::Merge("latest" | "report"), 0 | 1) => Cleaning::Compaction,
            _ => Cleaning::Never,
        };
        let sites = 2 + dice.index(2);
        let partitions = 1 + u32::from(dice.percent(50));
        let has_wrong_clock = matches!(kind, Kind::Merge("latest" | "report")) && seed % 30 >= 20;
        Self { kind, sites, partitions, cleaning, stops_at_gap: dice.percent(30), has_wrong_clock, loses_commits }
    }

    /// Whether keys are deleted, and their tombstones removed. After a takeover, a cluster may rightly lack a deletion.
    pub(super) fn removes_tombstones(&self) -> bool {
        self.cleaning == Cleaning::Compaction && self.failover() == Failover::Switches
    }

    pub(super) fn failover(&self) -> Failover {
        if let Kind::Mirror(failover) = self.kind { failover } else { Failover::Never }
    }
}
