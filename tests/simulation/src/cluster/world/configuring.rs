//! Servers whose configurations differ, and change at a restart. Rules: the cluster agrees on values that its servers
//! have, no server goes by others, and one without Kafka's listener leads only what no other can lead.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_metadata_raft::{AgreedSettings, Applied, ClusterEvent, ClusterState, ReplicaCount};
use liftbridge_types::SettingOverrides;

use super::World;
use super::balancing::BALANCING_MAX;
use crate::cluster::checkers::Verdict;
use crate::cluster::defaults::{CAREFUL_SERVERS, Defaults, LONGER_THAN_RUN, Retention, Variety};
use crate::cluster::fault::ClusterFault;
use crate::cluster::words::broker;

const BYTES_SETTING: &str = "streams.retention.max.bytes";
pub(super) const MESSAGES_SETTING: &str = "streams.retention.max.messages";
const AGE_SETTING: &str = "streams.retention.max.age";
/// How often a server has other defaults after a restart during the faults.
const CHANGE_PERCENT: u64 = 40;
/// The server that lacks Kafka's listener in some worlds.
const WITHOUT_KAFKA: u64 = 3;
/// The stream that the odd server must leave alone, and for how long it gets messages before and after the restart.
const EXPOSED: &str = "exposed";
const PUBLISHING: Duration = Duration::from_secs(2);
const PUBLISHING_PAUSE: Duration = Duration::from_millis(90);

/// What a world knows about the defaults of its servers.
#[derive(Debug)]
pub(super) struct Configuring {
    dice: Dice,
    has_server_without_kafka: bool,
    tries_odd_server: bool,
    /// The tightest limits that each running process has had a reason to go by. It may lag behind the metadata.
    known: BTreeMap<u64, Retention>,
    /// The tightest limits that a careful server was ever configured with. The agreed ones are never tighter.
    floor: Retention,
    has_agreed: bool,
}

impl Configuring {
    pub(super) fn of_seed(seed: u64) -> Self {
        Self {
            dice: Dice::new(seed.rotate_left(24)),
            has_server_without_kafka: seed % 4 == 3,
            tries_odd_server: seed % 4 == 1,
            known: BTreeMap::new(),
            floor: Retention::default(),
            has_agreed: false,
        }
    }
}

fn retention_of(agreed: &AgreedSettings) -> Retention {
    let limit = |name| agreed.rank_of(name).filter(|rank| *rank != u64::MAX);
    Retention {
        bytes: limit(BYTES_SETTING),
        messages: limit(MESSAGES_SETTING),
        age: limit(AGE_SETTING).map(Duration::from_millis),
    }
}

impl World {
    fn variety(&self) -> Variety {
        if self.upgrade.is_some() {
            Variety::BeforeUpgrade
        } else if self.transacting.is_on() || self.queueing.is_on || self.servers[&1].settings.has_mqtt {
            Variety::CarefulAlike
        } else {
            Variety::All
        }
    }

    /// Chooses the configuration with which a server starts.
    pub(super) fn configure(&mut self, number: u64) {
        let variety = self.variety();
        let configuring = &mut self.configuring;
        let Some(settings) = self.servers.get_mut(&number).map(|server| &mut server.settings) else { return };
        if settings.defaults.is_none() || self.mended_at.is_zero() && configuring.dice.percent(CHANGE_PERCENT) {
            settings.defaults = Some(Defaults::roll(&mut configuring.dice, number, variety, settings.messages_kept));
        }
        settings.has_kafka_listener = !(configuring.has_server_without_kafka && number == WITHOUT_KAFKA);
        let own = settings.defaults.unwrap_or_default().retention;
        let goes_by_own = variety == Variety::BeforeUpgrade && !configuring.has_agreed;
        if number <= CAREFUL_SERVERS || goes_by_own {
            configuring.floor = configuring.floor.tighter(own);
        }
        configuring.known.insert(number, if goes_by_own { own } else { Retention::default() });
    }

    /// Notes the agreements that a server has learnt.
    pub(super) fn note_agreements(&mut self, number: u64, applied: &Applied, state: Option<&ClusterState>) {
        let of_events = applied.events.iter().filter_map(|event| match event {
            ClusterEvent::SettingsAgreed(agreed) => Some(agreed),
            _ => None,
        });
        for agreed in of_events.chain(state.and_then(ClusterState::agreed_settings)) {
            self.configuring.has_agreed = true;
            let known = self.configuring.known.entry(number).or_default();
            *known = known.tighter(retention_of(agreed));
        }
    }

    /// The tightest defaults that a server may go by.
    pub(super) fn tightest_defaults(&self, number: u64) -> Retention {
        let known = self.configuring.known.get(&number).copied().unwrap_or_default();
        let agreed = self.servers[&number].state().and_then(|state| Some(retention_of(state.agreed_settings()?)));
        known.tighter(agreed.unwrap_or_default()).looser(self.configuring.floor)
    }

    /// Checks that most servers are configured with no more than each agreed limit, and one with no less.
    pub(super) fn check_agreement(&self, state: &ClusterState) -> Verdict {
        let agreed = state.agreed_settings().ok_or("the servers have not agreed on their settings")?;
        let changes = [BYTES_SETTING, MESSAGES_SETTING, AGE_SETTING].into_iter();
        changes.filter(|name| agreed.changed.contains(*name)).for_each(|_| self.count("agreed limits that changed"));
        let agreed = retention_of(agreed);
        let all = Vec::from_iter(self.servers.values().filter_map(|it| Some(it.settings.defaults?.retention)));
        let ranks =
            |it: &Retention| [it.bytes, it.messages, it.age.map(|age| age.as_secs())].map(|it| it.unwrap_or(u64::MAX));
        for (index, rank) in ranks(&agreed).into_iter().enumerate() {
            let higher_count = all.iter().filter(|it| ranks(it)[index] > rank).count();
            if 2 * higher_count > all.len() || all.iter().all(|it| ranks(it)[index] < rank) {
                return Err(format!("the cluster goes by {agreed:?}, but its servers have {all:?}"));
            }
        }
        Ok(())
    }

    /// Waits until the server without Kafka's listener has given away what another server can lead.
    pub(super) fn let_kafka_reach_leaders(&mut self) -> Verdict {
        // A partition without a readable whole copy holds up the planner.
        if !self.configuring.has_server_without_kafka || self.rotten.is_some() || !self.given_up.is_empty() {
            return Ok(());
        }
        let id = broker(WITHOUT_KAFKA);
        self.wait_until(BALANCING_MAX, |_, state| {
            let can_lead = |other| other != &id && state.brokers().get(other).is_some_and(|it| !it.drained);
            let mut partitions = state.streams().iter().flat_map(|stream| &stream.partitions);
            match partitions.find(|it| it.leader.as_ref() == Some(&id) && it.isr.iter().any(can_lead)) {
                Some(agreed) => Err(format!("server {id} leads without a listener for Kafka's clients: {agreed:?}")),
                None => Ok(()),
            }
        })?;
        self.count("servers without Kafka's listener that lead nothing");
        Ok(())
    }

    fn restart_with(&mut self, number: u64, defaults: Defaults) -> Verdict {
        self.end(number);
        self.servers.entry(number).and_modify(|server| server.settings.defaults = Some(defaults));
        self.start(number)?;
        self.wait_until(BALANCING_MAX, |world, _| {
            world.servers[&number].serves().then_some(()).ok_or_else(|| format!("server {number} does not serve"))
        })
    }

    /// Gives all servers the same new limits, one after the other. Restarts by chance hardly ever change the agreed
    /// ones. Returns `false` if this world does not allow the test.
    pub(super) fn try_rolling_restart(&mut self) -> Result<bool, String> {
        if self.variety() != Variety::All {
            return Ok(false);
        }
        let defaults = Defaults::roll(&mut self.configuring.dice, CAREFUL_SERVERS, Variety::All, None);
        self.trace.tell(format!("{:?} all servers restart with {defaults:?}", self.now));
        self.numbers(|_| true).into_iter().try_for_each(|number| self.restart_with(number, defaults))?;
        Ok(true)
    }

    /// Restarts a server with the worst defaults and a clock that is far ahead, while it has young messages. Returns
    /// `false` if this world does not have the test.
    pub(super) fn try_odd_server(&mut self) -> Result<bool, String> {
        let is_planted = matches!(self.fault, Some(ClusterFault::ImposedDefaults | ClusterFault::EchoedTime));
        if !self.configuring.tries_odd_server && !is_planted {
            return Ok(false);
        }
        let overrides = SettingOverrides {
            retention_max_age: Some(LONGER_THAN_RUN),
            cleaner_interval: Some(Duration::from_millis(300)),
            ..SettingOverrides::default()
        };
        let key = self.create_and_await(EXPOSED, ReplicaCount::EveryBroker, overrides)?.key;
        let publish = |world: &mut Self| {
            let end = world.now + PUBLISHING;
            while world.now < end {
                if let Some((leader, _)) = world.some_replica(|it| it.sight.leads && it.target().key == key) {
                    world.publish_to(leader, key, false)?;
                }
                world.hold_for(PUBLISHING_PAUSE, |_, _| Ok(()))?;
            }
            Ok::<(), String>(())
        };
        publish(self)?;
        let number = self.one_of(|server| server.number > CAREFUL_SERVERS).expect("a world has three servers");
        self.trace.tell(format!("{:?} server {number} restarts with the worst defaults", self.now));
        self.set_clock_ahead(number);
        self.restart_with(number, Defaults::worst())?;
        if self.fault == Some(ClusterFault::ImposedDefaults) {
            self.impose_defaults()?;
        }
        publish(self)?;
        self.set_clocks_right();
        self.count("restarts with the worst defaults and a wrong clock");
        Ok(true)
    }
}
