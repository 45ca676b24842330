//! Gives MQTT's clients their turns, connects them to any server, and makes them vanish and freeze.

use std::time::Duration;

use liftbridge_test_mqtt_client::Qos;

use super::{Fleet, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::mqtt::{Device, MqttFault, Role, Turn, Wire};

/// The longest time for which a client is frozen or away. It exceeds what the keep-alive allows.
const ABSENCE_MAX: Duration = Duration::from_secs(5);
/// No late subscriber comes while there are this many clients.
const DEVICES_MAX: usize = 8;
/// The buffers of connections. A small one splits packets, and is soon full when its client freezes.
const SMALL_BUFFER_BYTES: usize = 150;
const LARGE_BUFFER_BYTES: usize = 100_000;

/// The connection of a client that has vanished. Its server takes it for open.
#[derive(Debug)]
pub(super) struct HalfOpen {
    _wire: Wire,
    until: Duration,
}

impl Fleet {
    /// The connections of a process end with it. What their clients have not read is lost.
    pub(in crate::cluster::world) fn on_ended(&mut self, server: u64) {
        for device in self.devices.iter_mut().filter(|device| device.server() == Some(server)) {
            device.abandon_connection(&mut self.history);
        }
    }
}

impl World {
    /// Returns the index of the new client.
    pub(super) fn add_device(&mut self, role: Role) -> usize {
        self.fleet.device_count += 1;
        let id = format!("client-{}", self.fleet.device_count);
        self.trace.tell(format!("{:?} {id} is a new {role:?}", self.now));
        if role == Role::Visitor {
            self.fleet.history.visitors.insert(id.clone());
        }
        self.fleet.devices.push(Device::new(id, role));
        self.fleet.devices.len() - 1
    }

    pub(super) fn add_late_subscriber(&mut self) -> String {
        if self.fleet.devices.len() >= DEVICES_MAX {
            return self.disturb_device();
        }
        let role = if self.dice.percent(15) { Role::Subscriber(Qos::ExactlyOnce) } else { Role::Visitor };
        self.add_device(role);
        "a subscriber comes".to_owned()
    }

    pub(super) fn with_device<T>(&mut self, index: usize, act: impl FnOnce(&mut Device, &mut Turn<'_>) -> T) -> T {
        let mut turn = Turn { now: self.now, dice: &mut self.dice, history: &mut self.fleet.history };
        act(&mut self.fleet.devices[index], &mut turn)
    }

    pub(in crate::cluster::world) fn let_devices_work(&mut self) -> Verdict {
        if !self.fleet.is_on() {
            return Ok(());
        }
        self.note_read_only_stream();
        self.fleet.half_open.retain(|connection| connection.until > self.now);
        self.fleet.devices.retain(|device| !device.has_left());
        (0..self.fleet.devices.len()).try_for_each(|index| self.let_device_work(index))
    }

    fn let_device_work(&mut self, index: usize) -> Verdict {
        let device = &self.fleet.devices[index];
        if device.frozen_until > self.now {
            return Ok(());
        }
        let Some(server) = device.server() else {
            let server = self.some_serving().filter(|_| self.dice.percent(30));
            return server.map_or(Ok(()), |server| self.connect_device(index, server));
        };
        // A frozen server then wakes up with packets whose client has long gone on elsewhere.
        if self.servers[&server].paused && self.dice.percent(2) {
            self.let_device_vanish(index);
            return Ok(());
        }
        let is_stalled = |other: &Device| other.server() == Some(server) && other.frozen_until > self.now;
        let is_blocked =
            self.fleet.fault == Some(MqttFault::HeadOfLineBlocking) && self.fleet.devices.iter().any(is_stalled);
        // A process without power runs until the world notices that, but nothing that it writes leaves its machine.
        if is_blocked || self.servers[&server].power.is_off() {
            return Ok(());
        }
        match self.with_device(index, Device::exchange) {
            Err(broken) if !self.has_given_up_mqtt() => Err(format!("{}: {broken}", self.fleet.devices[index].id)),
            _ => Ok(()),
        }
    }

    pub(super) fn connect_device(&mut self, index: usize, server: u64) -> Verdict {
        let is_small = !self.healing && self.dice.percent(30);
        let (near, far) = tokio::io::duplex(if is_small { SMALL_BUFFER_BYTES } else { LARGE_BUFFER_BYTES });
        let wire = Wire::new(server, near, self.fleet.fault);
        self.with_device(index, |device, turn| device.connect(wire, turn));
        self.trace.tell(format!("{:?} {} connects to server {server}", self.now, self.fleet.devices[index].id));
        self.serve(server, |client| client.serve_mqtt(far))
    }

    pub(super) fn let_sensors_measure(&mut self) -> String {
        for index in 0..self.fleet.devices.len() {
            if self.dice.percent(60) {
                self.with_device(index, Device::measure);
            }
        }
        "the sensors measure".to_owned()
    }

    pub(super) fn disturb_device(&mut self) -> String {
        let index = self.dice.index(self.fleet.devices.len());
        let absence = if self.dice.percent(20) { self.some_time(ABSENCE_MAX) } else { Duration::ZERO };
        self.fleet.devices[index].frozen_until = self.now + absence;
        let action = match self.dice.below(4) {
            0 | 1 if !absence.is_zero() => "freezes",
            0 => {
                self.with_device(index, Device::disconnect);
                "disconnects"
            }
            1 | 2 => {
                self.let_device_vanish(index);
                "vanishes"
            }
            _ => {
                self.fleet.devices[index].abandon_connection(&mut self.fleet.history);
                "closes its connection"
            }
        };
        format!("{} {action}, and goes on after {absence:?}", self.fleet.devices[index].id)
    }

    pub(super) fn let_device_vanish(&mut self, index: usize) {
        if let Some(wire) = self.fleet.devices[index].abandon_connection(&mut self.fleet.history) {
            self.fleet.half_open.push(HalfOpen { _wire: wire, until: self.now + ABSENCE_MAX });
        }
    }
}
