//! The world `mqtt`: a cluster with the usual accidents, whose only clients speak MQTT.

mod devices;
mod ending;
mod judging;
mod late_saves;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{Command, CreateStream, ReplicaCount};
use liftbridge_test_mqtt_client::Qos;
use liftbridge_types::{Offset, SettingOverrides, StreamName, Subject, SyncPolicy};

use super::{FOUNDING_MAX, Step, World};
use crate::cluster::accident::Accident;
use crate::cluster::checkers::mqtt::History;
use crate::cluster::checkers::{Change, Verdict};
use crate::cluster::mqtt::{DATA_STREAM, Device, MqttFault, Role};
use crate::cluster::run::Simulated;
use crate::cluster::server::Server;
use crate::cluster::words::PartitionKey;
use crate::summary::Summary;
use crate::trace::Trace;
use devices::HalfOpen;
use late_saves::LateSaves;

/// The MQTT clients of a world, and what it knows about them. Other worlds have none.
#[derive(Debug, Default)]
pub(super) struct Fleet {
    devices: Vec<Device>,
    /// How many clients there have been.
    device_count: u64,
    half_open: Vec<HalfOpen>,
    history: History,
    /// The committed records that are in the history. Each replica shows them.
    seen: BTreeMap<PartitionKey, BTreeSet<Offset>>,
    late_saves: LateSaves,
    fault: Option<MqttFault>,
}

impl Fleet {
    pub(super) fn is_on(&self) -> bool {
        !self.devices.is_empty()
    }
}

/// The world of one seed.
pub(in crate::cluster) struct MqttWorld(World);

impl MqttWorld {
    pub(in crate::cluster) fn with_fault(mut self, fault: Option<MqttFault>) -> Self {
        self.0.fleet.fault = fault;
        self
    }
}

impl Simulated for MqttWorld {
    fn new(seed: u64) -> Self {
        let mut world = World::without_clients(seed);
        world.servers.values_mut().for_each(|server| server.settings.enable_mqtt());
        Self(world)
    }

    fn found(&mut self) -> Verdict {
        let world = &mut self.0;
        world.form_cluster()?;
        world.create_data_stream()?;
        for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
            world.add_device(Role::Sensor(qos));
            world.add_device(Role::Subscriber(qos));
        }
        world.await_idle_devices()
    }

    fn step(&mut self, step: u64) -> Verdict {
        let world = &mut self.0;
        // A message with QoS 2 needs several round trips, so the accidents are further apart than in other worlds.
        for _ in 0..3 {
            world.short_beat()?;
        }
        world.disturb_clocks();
        world.disturb_balancing()?;
        let told = world.disturb_fleet_or_cluster()?;
        world.steps = step;
        world.trace.tell(format!("{step} {:?} {told}", world.now));
        Ok(())
    }

    fn heal(&mut self) -> Verdict {
        self.0.end_faults()?;
        self.0.end_mqtt()?;
        self.0.become_well()?;
        self.0.check_end()
    }

    fn trace(&self) -> &Trace {
        &self.0.trace
    }

    fn summary(&self) -> Summary {
        let mut summary = self.0.counted();
        summary.counts.extend(self.0.fleet.counts());
        summary
    }
}

impl World {
    /// Waits until all servers know the stream, so that each topic has one stream for the whole run.
    fn create_data_stream(&mut self) -> Verdict {
        let create = CreateStream {
            name: StreamName::new(DATA_STREAM).expect("a legal name"),
            subject: Subject::new(DATA_STREAM).expect("a legal subject"),
            group: None,
            partitions: 2,
            replicas: ReplicaCount::Exactly(3),
            overrides: SettingOverrides {
                sync: Some(SyncPolicy::Commit),
                duplicate_window: Some(Duration::from_hours(1)),
                ..SettingOverrides::default()
            },
            at: self.servers[&1].wall(self.now),
        };
        self.await_all_in_sync()?;
        self.ask(Command::CreateStream(create), Some(Change::Create(DATA_STREAM.to_owned())))?;
        let knows_it = |server: &Server| server.state().is_some_and(|state| state.streams().get(DATA_STREAM).is_some());
        self.wait_until(FOUNDING_MAX, |world, _| {
            world.servers.values().all(knows_it).then_some(()).ok_or_else(|| format!("`{DATA_STREAM}` is not created"))
        })
    }

    fn disturb_fleet_or_cluster(&mut self) -> Step {
        Ok(match Accident::roll(&mut self.dice) {
            Accident::Publish => self.let_sensors_measure(),
            Accident::Read | Accident::DisturbConsumer => self.disturb_device(),
            Accident::Create | Accident::Delete => self.add_late_subscriber(),
            accident => self.disturb_cluster(accident)?,
        })
    }
}
