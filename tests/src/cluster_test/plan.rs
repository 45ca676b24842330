//! The plan of a run, from the command line.

use std::path::PathBuf;
use std::time::Duration;

use super::fault::Fault;

/// The name of the weather scenario.
const WEATHER: &str = "weather";

/// The faults that a run causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Every fault that this machine allows, in an order that follows from the seed.
    All,
    /// The same faults, with little load beside the copy job. This is for long runs.
    Transactions,
    /// The same faults, with little load beside the MQTT clients. This is for long runs, too.
    Mqtt,
    /// One fault, again and again.
    Only(Fault),
    /// Leaders are killed in turn while weather readings are published. Each reading is repeated until it is
    /// acknowledged.
    Weather,
}

impl Scenario {
    /// The scenario of this name.
    pub fn of(name: &str) -> Option<Self> {
        match name {
            "all" => Some(Self::All),
            "transactions" => Some(Self::Transactions),
            "mqtt" => Some(Self::Mqtt),
            WEATHER => Some(Self::Weather),
            name => Fault::ALL.into_iter().find(|fault| fault.name() == name).map(Self::Only),
        }
    }

    /// The name of the scenario.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Transactions => "transactions",
            Self::Mqtt => "mqtt",
            Self::Only(fault) => fault.name(),
            Self::Weather => WEATHER,
        }
    }

    /// Whether all kinds of publishers and consumers take part.
    pub(super) fn has_all_clients(self) -> bool {
        matches!(self, Self::All | Self::Only(_))
    }

    pub(super) fn has_copy_job(self) -> bool {
        self.has_all_clients() || self == Self::Transactions
    }

    pub(super) fn has_mqtt_clients(self) -> bool {
        self.has_all_clients() || self == Self::Mqtt
    }

    /// The faults of the scenario.
    pub(super) fn faults(self) -> Vec<Fault> {
        match self {
            Self::All | Self::Transactions | Self::Mqtt => Fault::ALL.to_vec(),
            Self::Only(fault) => vec![fault],
            Self::Weather => vec![Fault::KillLeader],
        }
    }
}

/// Where the messages of a run are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// On the disks. So all bytes of all replicas can be compared.
    Local,
    /// In an archive. The disks keep only the last seconds.
    Tiered,
}

impl Storage {
    /// Both of them.
    pub const ALL: [Self; 2] = [Self::Local, Self::Tiered];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Tiered => "tiered",
        }
    }
}

/// The plan of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The faults and their times follow from this number.
    pub seed: u64,
    /// How long there are load and faults. Starting the cluster and reading back take additional time. The weather
    /// scenario runs until all readings are published.
    pub load: Duration,
    /// The number of servers.
    pub nodes: usize,
    /// The faults.
    pub scenario: Scenario,
    /// Where the messages are kept.
    pub storage: Storage,
    /// A file with the weather readings, plain or `.gz`; `None` = the project's sample.
    pub data: Option<PathBuf>,
}

impl Plan {
    /// The command that repeats the same schedule.
    pub fn command(&self) -> String {
        let Self { seed, load, nodes, scenario, storage, data } = self;
        let (seconds, name) = (load.as_secs(), scenario.name());
        let data = data.as_ref().map(|data| format!(" --data {}", data.display())).unwrap_or_default();
        let command =
            format!("cargo xtask cluster-test --nodes {nodes} --storage {} --scenario {name}", storage.name());
        match scenario {
            Scenario::Weather => format!("{command}{data}"),
            Scenario::All | Scenario::Transactions | Scenario::Mqtt | Scenario::Only(_) => {
                format!("{command} --seed {seed} --seconds {seconds}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_is_a_scenario_of_its_name() {
        for fault in Fault::ALL {
            assert_eq!(Scenario::of(fault.name()), Some(Scenario::Only(fault)));
        }
        for name in ["all", "transactions", "mqtt", "weather"] {
            assert_eq!(Scenario::of(name).map(Scenario::name), Some(name));
        }
        assert_eq!(Scenario::of("none"), None);
    }
}
