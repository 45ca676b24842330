//! The end of a run with MQTT: the clients catch up, and then meet the cases whose rules need a calm cluster.

use std::time::Duration;

use liftbridge_test_mqtt_client::{Message, Qos};

use super::World;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::mqtt::{check_memory, check_not_delayed};
use crate::cluster::excuse::Excuse;
use crate::cluster::mqtt::{Device, MqttFault, Role};
use crate::cluster::process::Process;
use crate::cluster::world::one_protocol::SETTLING_MAX;

/// After this time without a delivery, none is expected. It exceeds the servers' timeouts and pauses.
const SILENCE_MAX: Duration = Duration::from_secs(25);
/// The same in a run without accidents, where no server waits for a timeout.
const CALM_SILENCE_MAX: Duration = Duration::from_secs(2);
const BEATS_PER_JUDGEMENT: usize = 10;
/// The backlog of a stalled subscriber is twice as large as the memory of a session.
const BULK_MESSAGES: usize = 32;
const BULK_BYTES: usize = 64 * 1024;
/// The shortest stall. It is longer than any delivery to another subscriber may take.
const STALL_MIN: Duration = Duration::from_secs(2);

impl World {
    pub(super) fn end_mqtt(&mut self) -> Verdict {
        self.fleet.devices.iter_mut().for_each(|device| device.frozen_until = self.now);
        self.become_well()?;
        // New values would hide the wrong retained messages that the accidents have left.
        self.settle_with_new_subscribers()?;
        if self.fleet.devices.iter().all(Device::is_idle) {
            self.await_calm()?;
            self.reconnect_calmly()?;
            self.settle_with_new_subscribers()?;
            self.stall_subscriber()?;
            self.settle()?;
        }
        // Saves would keep the logs from coming to rest.
        self.fleet.devices.clear();
        Ok(())
    }

    /// Rule: without faults, each client gets its connection and all its answers.
    pub(super) fn await_idle_devices(&mut self) -> Verdict {
        let end = self.now + SETTLING_MAX;
        while let Some(device) = self.fleet.devices.iter().find(|device| !device.is_idle()) {
            if self.now > end {
                let is_excused =
                    self.has_given_up_mqtt() || self.excuses(Excuse::Rot, self.applies_to_mqtt(Excuse::Rot));
                return if is_excused { Ok(()) } else { Err(format!("{} waits for ever", device.id)) };
            }
            self.calm_beat()?;
        }
        Ok(())
    }

    fn settle_with_new_subscribers(&mut self) -> Verdict {
        self.add_device(Role::Subscriber(Qos::AtLeastOnce));
        self.add_device(Role::Visitor);
        self.await_idle_devices()?;
        self.fleet.devices.retain(|device| device.role != Role::Visitor);
        self.settle()
    }

    /// Waits until all rules hold, or until the clients get nothing more.
    fn settle(&mut self) -> Verdict {
        let began = self.now;
        let silence_max = if self.steps == 0 { CALM_SILENCE_MAX } else { SILENCE_MAX };
        loop {
            (0..BEATS_PER_JUDGEMENT).try_for_each(|_| self.calm_beat())?;
            let findings = self.judge_mqtt();
            let end = (began.max(self.fleet.history.last_event_at) + silence_max).min(began + SETTLING_MAX);
            if self.now > end || findings.is_empty() {
                return self.conclude(&findings);
            }
        }
    }

    /// All clients vanish and return. Then they disconnect normally, and return at once.
    fn reconnect_calmly(&mut self) -> Verdict {
        let began = self.now;
        let upheavals = self.upheaval_count();
        let disconnect = |world: &mut Self, index| world.with_device(index, Device::disconnect);
        for leave in [Self::let_device_vanish, disconnect] {
            for _ in 0..4 {
                self.let_sensors_measure();
                self.calm_beat()?;
            }
            self.await_idle_devices()?;
            (0..self.fleet.devices.len()).for_each(|index| leave(self, index));
            self.await_idle_devices()?;
        }
        if upheavals == self.upheaval_count() {
            self.fleet.history.calm = began..self.now;
        }
        Ok(())
    }

    /// One of two subscribers on a server stops reading while large messages arrive for both.
    fn stall_subscriber(&mut self) -> Verdict {
        let Some(server) = self.some_serving() else { return Ok(()) };
        let upheavals = self.upheaval_count();
        let stalled = self.add_device(Role::BulkSubscriber);
        let reader = self.add_device(Role::BulkSubscriber);
        let publisher = self.add_device(Role::BulkPublisher);
        let other_server = self.another_server(server);
        self.connect_device(stalled, server)?;
        self.connect_device(reader, server)?;
        self.connect_device(publisher, other_server)?;
        self.await_idle_devices()?;
        if !self.fleet.devices.iter().all(Device::is_idle) {
            return Ok(());
        }

        self.fleet.devices[stalled].frozen_until = Duration::MAX;
        let peak_bytes = self.publish_bulk(publisher, server)?;
        self.fleet.devices[stalled].frozen_until = self.now;
        if upheavals != self.upheaval_count() || self.has_given_up_mqtt() {
            return Ok(());
        }
        self.count("MQTT subscribers stalled");
        check_not_delayed(&self.fleet.history, &self.fleet.devices[reader].id, self.now)?;
        check_memory(peak_bytes)
    }

    /// Returns the most memory that the subscribers' server has held for deliveries meanwhile.
    fn publish_bulk(&mut self, publisher: usize, server: u64) -> Result<usize, String> {
        let began = self.now;
        let mut published = 0;
        let mut peak_bytes = 0;
        while self.now < began + if published < BULK_MESSAGES { SETTLING_MAX } else { STALL_MIN } {
            if published < BULK_MESSAGES && self.fleet.devices[publisher].is_idle() {
                published += 1;
                let message = Message::new("bulk/data", vec![0; BULK_BYTES], Qos::AtLeastOnce);
                self.with_device(publisher, |device, turn| device.publish(message, turn));
                if self.fleet.fault == Some(MqttFault::UnboundedBuffer) {
                    self.serve(server, |client| client.hold_delivery_memory(BULK_BYTES))?;
                }
            }
            self.calm_beat()?;
            peak_bytes = peak_bytes.max(self.servers[&server].process.as_ref().map_or(0, Process::delivery_bytes));
        }
        Ok(peak_bytes)
    }
}
