//! Decides when automatic balancing plans, and how far each plan goes.
//!
//! Every server keeps these times, so that a new controller does not begin to wait anew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{ClusterState, Goal, LogIndex};
use liftbridge_types::{BrokerId, BrokerIncarnation};

// A shorter `clustering.balancing.delay` takes the place of each of these times.
/// How long no server must have come or gone before racks are separated and disks relieved.
const QUIET_FOR_SAFETY: Duration = Duration::from_secs(5);
/// The same for evenness. More servers may be about to join.
const QUIET_FOR_EVENNESS: Duration = Duration::from_secs(60);
/// How often the same goal is planned again.
const PLAN_INTERVAL: Duration = Duration::from_secs(60);
/// How long moves wait for a server that is down.
const PATIENCE_WHEN_DOWN: Duration = Duration::from_secs(30);
/// How long they wait for a slow disk. It may only have been overloaded by their copies.
const PATIENCE_WHEN_SLOW: Duration = Duration::from_secs(600);

/// A plan that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DuePlan {
    pub(crate) goal: Goal,
    pub(crate) dead: BTreeSet<BrokerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Well(BrokerIncarnation),
    BadDisk,
    Fenced,
}

#[derive(Clone, Debug)]
struct Since<T> {
    value: T,
    since: Duration,
}

/// What a server has seen of the cluster, and when.
#[derive(Debug)]
pub(crate) struct Healing {
    delay: Duration,
    now: Duration,
    servers: BTreeMap<BrokerId, Since<Condition>>,
    /// When too many servers were last away.
    last_outage: Duration,
    is_held: bool,
    last_cancellation: Option<LogIndex>,
    /// The moves that an operator has cancelled are not planned again before this time.
    cancelled_until: Duration,
    last_plan: Option<Since<DuePlan>>,
}

impl Healing {
    /// `delay` is how long a server must be fenced to count as dead.
    pub(crate) fn new(delay: Duration) -> Self {
        Self {
            delay,
            now: Duration::ZERO,
            servers: BTreeMap::new(),
            last_outage: Duration::ZERO,
            is_held: true,
            last_cancellation: None,
            cancelled_until: Duration::ZERO,
            last_plan: None,
        }
    }

    pub(crate) fn observe(&mut self, now: Duration, state: &ClusterState) {
        self.now = now;
        self.servers.retain(|id, _| state.brokers().get(id).is_some());
        for (id, broker) in state.brokers().iter() {
            let value = match broker.disk.takes_replicas() {
                _ if broker.fenced => Condition::Fenced,
                true => Condition::Well(broker.incarnation),
                false => Condition::BadDisk,
            };
            if self.servers.get(id).is_none_or(|seen| seen.value != value) {
                self.servers.insert(id.clone(), Since { value, since: now });
                self.last_plan = None;
            }
        }
        let cancellation = state.moves_cancelled_at();
        if self.last_cancellation.replace(cancellation).is_some_and(|known| known != cancellation) {
            self.cancelled_until = now.saturating_add(self.delay);
        }
        self.is_held = state.balancing_hold().is_some();
        // After an outage the servers return one by one. The last ones get the whole delay for that.
        if state.outage().is_some() {
            self.last_outage = now;
        }
    }

    fn has_lasted<T>(&self, seen: &Since<T>, time: Duration) -> bool {
        self.now.saturating_sub(seen.since) >= time.min(self.delay)
    }

    /// The servers that have been fenced for the whole delay.
    pub(crate) fn dead(&self) -> BTreeSet<BrokerId> {
        self.servers.iter().filter(|(_, seen)| self.is_dead(seen)).map(|(id, _)| id.clone()).collect()
    }

    fn is_dead(&self, seen: &Since<Condition>) -> bool {
        seen.value == Condition::Fenced && self.time_until_dead(seen).is_zero()
    }

    fn time_until_dead(&self, seen: &Since<Condition>) -> Duration {
        self.delay.saturating_sub(self.now.saturating_sub(seen.since.max(self.last_outage)))
    }

    /// Whether moves to this server should end.
    pub(crate) fn has_given_up_on(&self, id: &BrokerId) -> bool {
        self.servers.get(id).is_some_and(|seen| match seen.value {
            Condition::Well(_) => false,
            Condition::BadDisk => self.has_lasted(seen, PATIENCE_WHEN_SLOW),
            Condition::Fenced => self.has_lasted(seen, PATIENCE_WHEN_DOWN),
        })
    }

    /// Makes the next plan due at once.
    pub(crate) fn plan_again(&mut self) {
        self.last_plan = None;
    }

    /// The plan to make now, if one is due. Missing replicas are added even if balancing is off.
    pub(crate) fn take_due_plan(&mut self) -> Option<DuePlan> {
        let dead = self.dead();
        let only_heals = self.now < self.cancelled_until || !self.is_quiet_for(QUIET_FOR_SAFETY);
        let goal = if self.is_held || only_heals && dead.is_empty() {
            Goal::MissingReplicas
        } else if only_heals {
            Goal::Healing
        } else if self.waits_for().is_some() {
            Goal::Safety
        } else {
            Goal::Automatic
        };
        let due = DuePlan { goal, dead };
        let is_done =
            self.last_plan.as_ref().is_some_and(|last| last.value == due && !self.has_lasted(last, PLAN_INTERVAL));
        if is_done {
            return None;
        }
        self.last_plan = Some(Since { value: due.clone(), since: self.now });
        Some(due)
    }

    fn is_quiet_for(&self, time: Duration) -> bool {
        self.servers.values().all(|seen| self.has_lasted(seen, time))
    }

    /// Why some of the goals must wait.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let expected_back =
            self.servers.iter().find(|(_, seen)| seen.value == Condition::Fenced && !self.is_dead(seen));
        if let Some((id, seen)) = expected_back {
            let seconds = self.time_until_dead(seen).as_secs();
            return Some(format!("server `{id}` is down, and counts as dead in {seconds} s"));
        }
        if self.now < self.cancelled_until {
            let seconds = (self.cancelled_until - self.now).as_secs();
            return Some(format!("moves were cancelled, so only dead servers are replaced in the next {seconds} s"));
        }
        (!self.is_quiet_for(QUIET_FOR_EVENNESS)).then(|| "a server has just come or gone".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_metadata_raft::{BALANCING_LEVEL, BrokerLife, Command, RegisterBroker};

    use super::*;

    /// Two servers that are first seen at second 0, with a delay of 900 seconds.
    struct Watched {
        state: ClusterState,
        healing: Healing,
    }

    fn life(id: &str) -> BrokerLife {
        BrokerLife { id: BrokerId::new(id).unwrap(), incarnation: BrokerIncarnation::new(1) }
    }

    impl Watched {
        fn new() -> Self {
            let state = ClusterState::founded_at("c".to_owned(), BALANCING_LEVEL);
            let mut watched = Self { state, healing: Healing::new(Duration::from_secs(900)) };
            for id in ["a", "b"] {
                let registration = RegisterBroker { id: life(id).id, host: String::new(), port: 1, member: None };
                watched.apply(0, Command::RegisterBroker(registration));
            }
            watched
        }

        fn apply(&mut self, second: u64, command: Command) {
            self.state.apply(LogIndex::new(1), command).unwrap();
            self.at(second);
        }

        fn at(&mut self, second: u64) -> &mut Healing {
            self.healing.observe(Duration::from_secs(second), &self.state);
            &mut self.healing
        }
    }

    #[test]
    fn safety_comes_soon_and_evenness_once_a_minute() {
        let mut watched = Watched::new();
        let goals = [4, 5, 59, 60, 119, 120].map(|second| watched.at(second).take_due_plan().map(|due| due.goal));
        assert_eq!(
            goals,
            [Some(Goal::MissingReplicas), Some(Goal::Safety), None, Some(Goal::Automatic), None, Some(Goal::Automatic)]
        );
    }

    #[test]
    fn a_server_is_dead_after_the_whole_delay_without_a_return() {
        let mut watched = Watched::new();
        watched.apply(10, Command::FenceBroker(life("b")));
        assert!(!watched.at(39).has_given_up_on(&life("b").id));
        assert!(watched.at(40).has_given_up_on(&life("b").id));
        watched.apply(90, Command::UnfenceBroker(life("b")));
        watched.apply(100, Command::FenceBroker(life("b")));
        assert_eq!(watched.at(999).take_due_plan(), Some(DuePlan { goal: Goal::Safety, dead: [].into() }));
        assert_eq!(watched.at(1000).take_due_plan().unwrap().dead, [life("b").id].into());
    }
}
