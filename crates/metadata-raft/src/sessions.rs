//! Keeps the sessions of brokers: which ones send heartbeats, and which ones must be fenced or unfenced.
//!
//! This is a pure part of the controller. The caller passes in the time, counted from any fixed moment. A new
//! controller does not know which heartbeats its predecessor received, so it starts every session anew. There is one
//! exception: the predecessor's own broker was already silent when this controller was elected, so its session ends
//! after [`CONTROLLER_LEASE`], unless it follows this controller by then.
//!
//! The answer to a heartbeat is a promise: the broker keeps its leaderships for one session timeout, counted from
//! when it sent the heartbeat. So a broker that is about to be fenced gets no such answer. A broker is fenced only
//! after the longer of two timeouts: this server's, and the one the broker has registered. The two may differ for a
//! moment, or by mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_types::{BrokerId, BrokerIncarnation};

use crate::command::{BrokerLife, Command};
use crate::log_index::LogIndex;
use crate::raft_status::CONTROLLER_LEASE;
use crate::state::{Broker, Brokers, Disk};

/// The longest session. It limits how long a partition can wait for a new leader, whatever timeout a broker
/// registers.
pub const SESSION_TIMEOUT_MAX: Duration = Duration::from_mins(5);
/// A session that was extended by this much gets no further extension. So a slow controller still fences dead brokers.
const EXTENSION_MAX: Duration = Duration::from_secs(6);

/// A heartbeat of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker and its incarnation.
    pub life: BrokerLife,
    /// The last metadata entry that it has applied.
    pub applied: LogIndex,
    /// What it has measured of its disk. `None` if its software does not report that.
    pub disk: Option<Disk>,
}

/// The answer to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatAnswer {
    /// The broker keeps its leaderships for one session timeout, counted from when it sent the heartbeat.
    Alive,
    /// The heartbeat counts, but the broker is fenced. It must not lead until it is unfenced.
    Fenced,
    /// The broker has started again since. This incarnation is over.
    Superseded,
    /// The broker was removed from the cluster.
    Removed,
    /// This server cannot decide: ask the controller.
    NotController,
}

/// The sessions of all brokers.
#[derive(Debug)]
pub(crate) struct Sessions {
    /// How long every broker may be silent, at least.
    timeout: Duration,
    heard: BTreeMap<BrokerId, Heard>,
    /// The brokers that are about to be fenced.
    fencing: BTreeSet<BrokerId>,
    /// The previous controller, as long as nothing was heard of it.
    silent_predecessor: Option<BrokerId>,
}

#[derive(Debug)]
struct Heard {
    incarnation: BrokerIncarnation,
    last: Duration,
    /// For how long since then this server could accept no heartbeat.
    extension: Duration,
    /// How much metadata it has applied, as reported since it was fenced. `None` if it has reported nothing since. A
    /// heartbeat from before does not bring back a broker that announced its shutdown.
    applied: Option<LogIndex>,
    /// How much metadata it must have applied before it is unfenced. Then it knows which partitions others have led
    /// since. `None` while it is not fenced.
    needed: Option<LogIndex>,
}

impl Heard {
    fn new(incarnation: BrokerIncarnation, now: Duration) -> Self {
        Self { incarnation, last: now, extension: Duration::ZERO, applied: None, needed: None }
    }
}

impl Sessions {
    /// Creates an empty set of sessions.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { timeout, heard: BTreeMap::new(), fencing: BTreeSet::new(), silent_predecessor: None }
    }

    /// Starts every session anew, because this server has become the controller after `predecessor`.
    pub(crate) fn begin(&mut self, now: Duration, brokers: &Brokers, predecessor: Option<&BrokerId>) {
        self.heard.clear();
        self.fencing.clear();
        self.silent_predecessor = predecessor.cloned();
        for (id, broker) in brokers.iter() {
            self.heard.insert(id.clone(), Heard::new(broker.incarnation, now));
        }
    }

    /// Extends all sessions. Otherwise a slow controller would blame the brokers, and make more work for all.
    pub(crate) fn extend(&mut self, time: Duration) {
        for heard in self.heard.values_mut().filter(|heard| heard.extension < EXTENSION_MAX) {
            heard.extension = heard.extension.saturating_add(time);
        }
    }

    /// Gives the previous controller a whole session if it was only slow.
    pub(crate) fn on_raft_message(&mut self, from: &BrokerId) {
        self.silent_predecessor.take_if(|id| id == from);
    }

    /// Records a heartbeat and returns the answer.
    pub(crate) fn on_heartbeat(&mut self, now: Duration, beat: &Heartbeat, brokers: &Brokers) -> HeartbeatAnswer {
        let BrokerLife { id, incarnation } = &beat.life;
        let Some(broker) = brokers.in_life(&beat.life) else {
            return match brokers.get(id) {
                None => HeartbeatAnswer::Removed,
                // This server may not have applied the broker's latest registration yet.
                Some(broker) if *incarnation > broker.incarnation => HeartbeatAnswer::Fenced,
                Some(_) => HeartbeatAnswer::Superseded,
            };
        };
        self.silent_predecessor.take_if(|predecessor| predecessor == id);
        let applied = broker.fenced.then_some(beat.applied);
        let before = self.heard.get(id).filter(|before| before.incarnation == *incarnation);
        let needed = before.and_then(|before| before.needed);
        let heard = Heard { applied, needed, ..Heard::new(*incarnation, now) };
        self.heard.insert(id.clone(), heard);
        match broker.fenced || self.fencing.contains(id) {
            true => HeartbeatAnswer::Fenced,
            false => HeartbeatAnswer::Alive,
        }
    }

    /// Returns the commands to propose now. `applied` is the last entry applied here. Silent brokers are fenced. A
    /// fenced broker is unfenced when it sends heartbeats again and has applied its registration and what others have
    /// led since. Every command proposed by an earlier call must be applied or lost by now.
    pub(crate) fn due(&mut self, now: Duration, applied: LogIndex, brokers: &Brokers) -> Vec<Command> {
        self.heard.retain(|id, _| brokers.get(id).is_some());
        self.silent_predecessor.take_if(|id| brokers.get(id).is_none());
        self.fencing.clear();
        let mut commands = Vec::new();
        for (id, broker) in brokers.iter() {
            let mut timeout = self.timeout_of(broker);
            let heard = self.heard.entry(id.clone()).or_insert(Heard::new(broker.incarnation, now));
            if heard.incarnation != broker.incarnation {
                *heard = Heard::new(broker.incarnation, now);
                self.silent_predecessor.take_if(|predecessor| predecessor == id);
            }
            if self.silent_predecessor.as_ref() == Some(id) {
                timeout = timeout.min(CONTROLLER_LEASE);
            }
            let life = BrokerLife { id: id.clone(), incarnation: broker.incarnation };
            let is_silent = now.saturating_sub(heard.last) >= timeout.saturating_add(heard.extension);
            heard.needed = broker.fenced.then(|| heard.needed.unwrap_or(applied));
            let knows_itself = heard.needed.is_some_and(|needed| heard.applied >= Some(needed));
            if !broker.fenced && is_silent {
                self.fencing.insert(id.clone());
                commands.push(Command::FenceBroker(life));
            } else if broker.fenced && !is_silent && knows_itself {
                commands.push(Command::UnfenceBroker(life));
            }
        }
        commands
    }

    /// How long a broker may be silent: as long as it relies on the last answer.
    fn timeout_of(&self, broker: &Broker) -> Duration {
        let registered = broker.session_timeout.unwrap_or_default();
        self.timeout.max(registered.min(SESSION_TIMEOUT_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Load;
    use crate::test_commands::{broker, life};

    const TIMEOUT: Duration = Duration::from_secs(2);
    /// The last entry that the controller has applied.
    const HERE: LogIndex = LogIndex::new(7);

    fn brokers(listed: &[(&str, u64, bool)]) -> Brokers {
        let mut brokers = Brokers::default();
        for (id, incarnation, fenced) in listed {
            let entry = Broker {
                host: String::new(),
                port: 1,
                incarnation: BrokerIncarnation::new(*incarnation),
                fenced: *fenced,
                rack: None,
                feature_level: 2,
                in_sync_min: None,
                session_timeout: None,
                raft_id: None,
                drained: false,
                kafka_addresses: Vec::new(),
                settings: None,
                unreachable: BTreeSet::new(),
                is_in_maintenance: false,
                is_stopping: false,
                disk: Default::default(),
                load: Load::default(),
            };
            brokers.insert(broker(id), entry);
        }
        brokers
    }

    fn at(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn beat(id: &str, incarnation: u64, applied: u64) -> Heartbeat {
        Heartbeat { life: life(id, incarnation), applied: LogIndex::new(applied), disk: None }
    }

    /// Two brokers, of which the first has registered its own timeout.
    fn patient(timeout: Duration) -> Brokers {
        let mut brokers = brokers(&[("a", 5, false), ("b", 6, false)]);
        brokers.get_mut(&broker("a")).unwrap().session_timeout = Some(timeout);
        brokers
    }

    fn begun(brokers: &Brokers) -> Sessions {
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.begin(at(0), brokers, None);
        sessions
    }

    #[test]
    fn a_silent_broker_is_fenced_after_the_timeout_and_not_before() {
        let brokers = brokers(&[("a", 5, false), ("b", 6, false)]);
        let mut sessions = begun(&brokers);
        assert_eq!(sessions.on_heartbeat(at(500), &beat("a", 5, 9), &brokers), HeartbeatAnswer::Alive);
        assert_eq!(sessions.due(at(1999), HERE, &brokers), []);
        assert_eq!(sessions.due(at(2000), HERE, &brokers), [Command::FenceBroker(life("b", 6))]);
        assert_eq!(sessions.due(at(2500), HERE, &brokers).len(), 2);
    }

    #[test]
    fn a_broker_that_trusts_its_session_for_longer_is_waited_for() {
        let brokers = patient(Duration::from_secs(20));
        let mut sessions = begun(&brokers);
        sessions.on_heartbeat(at(1000), &beat("a", 5, 9), &brokers);
        assert_eq!(sessions.due(at(20_999), HERE, &brokers), [Command::FenceBroker(life("b", 6))]);
        assert_eq!(sessions.due(at(21_000), HERE, &brokers).len(), 2);
    }

    #[test]
    fn a_shorter_timeout_of_a_broker_and_an_absurd_one_do_not_count() {
        for (registered, waited_for) in [(at(500), TIMEOUT), (Duration::MAX, SESSION_TIMEOUT_MAX)] {
            let brokers = patient(registered);
            let mut sessions = begun(&brokers);
            let is_fenced = |due: Vec<Command>| due.contains(&Command::FenceBroker(life("a", 5)));
            assert!(!is_fenced(sessions.due(waited_for - at(1), HERE, &brokers)), "{registered:?}");
            assert!(is_fenced(sessions.due(waited_for, HERE, &brokers)), "{registered:?}");
        }
    }

    #[test]
    fn a_broker_that_is_about_to_be_fenced_is_promised_nothing() {
        let brokers = brokers(&[("a", 5, false)]);
        let mut sessions = begun(&brokers);
        assert_eq!(sessions.due(at(2000), HERE, &brokers), [Command::FenceBroker(life("a", 5))]);
        assert_eq!(sessions.on_heartbeat(at(2001), &beat("a", 5, 9), &brokers), HeartbeatAnswer::Fenced);
    }

    #[test]
    fn a_fenced_broker_is_unfenced_once_it_has_heard_of_what_others_lead() {
        let brokers = brokers(&[("a", 5, true)]);
        let mut sessions = begun(&brokers);
        assert_eq!(sessions.due(at(1), HERE, &brokers), [], "nothing was heard under this controller");
        assert_eq!(sessions.on_heartbeat(at(10), &beat("a", 5, 6), &brokers), HeartbeatAnswer::Fenced);
        assert_eq!(sessions.due(at(11), HERE, &brokers), [], "it may not know that it is fenced");
        sessions.on_heartbeat(at(20), &beat("a", 5, 7), &brokers);
        let later = LogIndex::new(90);
        assert_eq!(
            sessions.due(at(21), later, &brokers),
            [Command::UnfenceBroker(life("a", 5))],
            "it need not keep up"
        );
        assert_eq!(sessions.due(at(2020), HERE, &brokers), [], "it has fallen silent again");
    }

    #[test]
    fn a_heartbeat_of_a_former_life_is_told_so_and_does_not_keep_the_broker_alive() {
        let brokers = brokers(&[("a", 5, false)]);
        let mut sessions = begun(&brokers);
        assert_eq!(sessions.on_heartbeat(at(1900), &beat("a", 4, 9), &brokers), HeartbeatAnswer::Superseded);
        assert_eq!(sessions.on_heartbeat(at(1900), &beat("z", 4, 9), &brokers), HeartbeatAnswer::Removed);
        assert_eq!(sessions.on_heartbeat(at(1900), &beat("a", 6, 9), &brokers), HeartbeatAnswer::Fenced);
        assert_eq!(sessions.due(at(2000), HERE, &brokers), [Command::FenceBroker(life("a", 5))]);
    }

    #[test]
    fn a_new_controller_waits_less_for_its_predecessor() {
        let brokers = brokers(&[("a", 5, false), ("b", 6, false)]);
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.begin(at(10_000), &brokers, Some(&broker("a")));
        assert_eq!(sessions.due(at(10_799), HERE, &brokers), []);
        assert_eq!(sessions.due(at(10_800), HERE, &brokers), [Command::FenceBroker(life("a", 5))]);
    }

    #[test]
    fn a_predecessor_trusts_itself_for_no_longer_however_patient_it_is() {
        let brokers = patient(Duration::from_secs(20));
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.begin(at(30_000), &brokers, Some(&broker("a")));
        assert_eq!(sessions.due(at(30_799), HERE, &brokers), []);
        assert_eq!(sessions.due(at(30_800), HERE, &brokers), [Command::FenceBroker(life("a", 5))]);
        sessions.begin(at(30_000), &brokers, Some(&broker("b")));
        assert_eq!(sessions.due(at(49_999), HERE, &brokers), [Command::FenceBroker(life("b", 6))]);
    }

    #[test]
    fn a_broker_that_took_its_leave_is_not_brought_back_by_an_earlier_heartbeat() {
        let mut sessions = begun(&brokers(&[("a", 5, false)]));
        sessions.on_heartbeat(at(100), &beat("a", 5, 9), &brokers(&[("a", 5, false)]));
        let fenced = brokers(&[("a", 5, true)]);
        assert_eq!(sessions.due(at(200), HERE, &fenced), []);
        sessions.on_heartbeat(at(300), &beat("a", 5, 9), &fenced);
        assert_eq!(sessions.due(at(301), HERE, &fenced), [Command::UnfenceBroker(life("a", 5))]);
    }
}
