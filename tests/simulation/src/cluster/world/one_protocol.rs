//! What the worlds share whose only clients speak MQTT, use JetStream's API, or fill a table. Their rules judge a whole
//! history, and some of them need a calm cluster.

use std::time::Duration;

use super::{Members, Queueing, Registering, Step, Transacting, World};
use crate::cluster::accident::Accident;
use crate::cluster::checkers::{Rule, Verdict};
use crate::cluster::excuse::Excuse;
use crate::cluster::run::Simulated as _;

const BEAT: Duration = Duration::from_millis(20);
/// How long the clients may take to connect, to get their answers, and to catch up.
pub(super) const SETTLING_MAX: Duration = Duration::from_secs(90);
/// A cluster counts as calm after this time without a new leader. It is longer than the balancing delay.
const CALM: Duration = Duration::from_secs(6);

/// The rules that do not hold at one moment.
#[derive(Debug, Default)]
pub(super) struct Findings {
    broken: Vec<String>,
    excused: Vec<Excuse>,
}

impl Findings {
    /// Holds rules against a history. All of them are excused if a partition was given up.
    pub(super) fn of<H>(rules: &[Rule<H>], history: &H, applies: impl Fn(Excuse) -> bool) -> Self {
        let mut findings = Self::default();
        for rule in rules {
            let Err(broken) = (rule.check)(history) else { continue };
            match [Excuse::GivenUp].iter().chain(rule.excuses).find(|excuse| applies(**excuse)) {
                Some(excuse) => findings.excused.push(*excuse),
                None => findings.broken.push(broken),
            }
        }
        findings
    }

    pub(super) fn and(mut self, other: Self) -> Self {
        self.broken.extend(other.broken);
        self.excused.extend(other.excused);
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.broken.is_empty() && self.excused.is_empty()
    }
}

impl World {
    /// The world of a seed without the usual clients.
    pub(super) fn without_clients(seed: u64) -> Self {
        Self {
            changes_access: false,
            upgrade: None,
            bucket: None,
            consumers: Vec::new(),
            deleting: Default::default(),
            members: Members::default(),
            queueing: Queueing::default(),
            registering: Registering::default(),
            transacting: Transacting::default(),
            ..Self::new(seed)
        }
    }

    /// Lets an accident happen. The turns of the usual clients go to changes of leaders, and to repairs.
    pub(super) fn disturb_cluster(&mut self, accident: Accident) -> Step {
        let accident = match accident {
            Accident::MoveGroup | Accident::Trim => Accident::MoveLeader,
            Accident::UseBookmark => match self.roll_remedy() {
                Accident::Create | Accident::Wait => Accident::MoveLeader,
                remedy => remedy,
            },
            accident => accident,
        };
        Ok(format!("{accident:?}: {}", self.happen(accident)?))
    }

    /// Counts the excuses, and returns the broken rules.
    pub(super) fn conclude(&self, findings: &Findings) -> Verdict {
        findings.excused.iter().for_each(|excuse| self.count(excuse.name()));
        if findings.broken.is_empty() { Ok(()) } else { Err(findings.broken.join("\n")) }
    }

    pub(super) fn calm_beat(&mut self) -> Verdict {
        self.beat(BEAT)?;
        self.keep_running()
    }

    pub(super) fn pass_time(&mut self, time: Duration) -> Verdict {
        let end = self.now + time;
        while self.now < end {
            self.calm_beat()?;
        }
        Ok(())
    }

    /// It grows when a fault that was planned earlier strikes after all.
    pub(super) fn upheaval_count(&self) -> u64 {
        self.lives + self.rules.leaders.count() as u64 + self.offline_count
    }

    /// Lets automatic balancing finish. Each leader that it moves later would excuse the rules for a calm cluster.
    pub(super) fn await_calm(&mut self) -> Verdict {
        let end = self.now + SETTLING_MAX;
        let mut changed_at = self.now;
        while self.now < end.min(changed_at + CALM) {
            let before = self.upheaval_count();
            self.calm_beat()?;
            if self.upheaval_count() != before {
                changed_at = self.now;
            }
        }
        Ok(())
    }
}
