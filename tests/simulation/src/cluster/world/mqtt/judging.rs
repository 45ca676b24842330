//! Adds the committed records of MQTT's streams to the history, and holds the rules against it.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_mqtt_state::OpenSession;
use liftbridge_mqtt_state::stored::{RetainedRecord, SessionRecord};
use liftbridge_types::Offset;
use liftbridge_types::internal_streams::{MQTT_RETAINED, MQTT_SESSIONS};

use super::{Fleet, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::mqtt::{Ending, RULES, StoredCopy, TableRecord};
use crate::cluster::excuse::Excuse;
use crate::cluster::mqtt::{DEFAULT_STREAM, MqttFault, is_mqtt_stream};
use crate::cluster::parcel::number_of;
use crate::cluster::server::Server;
use crate::cluster::words::PartitionKey;
use crate::cluster::world::one_protocol::Findings;
use crate::read_back::Seen;

impl World {
    pub(in crate::cluster::world) fn on_mqtt_stored(&mut self, partition: PartitionKey, seen: &Seen) -> Verdict {
        if !self.fleet.seen.entry(partition).or_default().insert(seen.offset) {
            return Ok(());
        }
        let stream = self.stream_of(partition).to_owned();
        if [MQTT_SESSIONS.name, MQTT_RETAINED.name].contains(&stream.as_str()) {
            return self.on_table_record(partition, seen);
        }
        let number = number_of(&seen.value).ok_or_else(|| format!("nobody has published {seen:?}"))?;
        let committed_at = self.fleet.history.unread_commit_at(partition, seen.offset).unwrap_or(self.now);
        let copy = StoredCopy { stream, partition, offset: seen.offset, committed_at };
        self.fleet.history.copies.entry(number).or_default().push(copy);
        Ok(())
    }

    /// Notes the time of a commit whose records the world will read later, on any server.
    pub(in crate::cluster::world) fn on_committed_at_power_cut(
        &mut self,
        partition: PartitionKey,
        end: Offset,
    ) -> Verdict {
        if is_mqtt_stream(self.stream_of(partition)) {
            self.fleet.history.note_unread_commit(partition, end, self.now);
        }
        Ok(())
    }

    fn on_table_record(&mut self, partition: PartitionKey, seen: &Seen) -> Verdict {
        let mut record = TableRecord {
            key: seen.key.clone(),
            value: seen.value.clone().into(),
            name: None,
            placed_value: None,
            session: None,
        };
        if self.fleet.fault == Some(MqttFault::FreshKeys) {
            record.key = seen.offset.to_string().into();
        }
        match &seen.value[..] {
            [] => {}
            value if self.stream_of(partition) == MQTT_SESSIONS.name => {
                let session = SessionRecord::decode(value).map_err(|error| error.to_string())?;
                tracing::debug!("{:?} {partition} commits {session:?}", self.now);
                record.name = Some(match &session {
                    SessionRecord::Head(head) => {
                        self.repeat_replaced_save(&head.key, &head.connection, head.replaces.as_ref());
                        head.key.client_id.clone()
                    }
                    SessionRecord::Whole(whole) => {
                        let OpenSession { key, connection, replaces, .. } = &whole.opened;
                        self.repeat_replaced_save(key, connection, replaces.as_ref());
                        key.client_id.clone()
                    }
                    SessionRecord::Part(part) => format!("{:?} of {} {}", part.part.key(), part.head, part.checksum),
                });
                record.session = Some(session);
            }
            value => {
                let retained = RetainedRecord::decode(value).map_err(|error| error.to_string())?;
                tracing::debug!("{:?} {partition} commits {retained:?}", self.now);
                record.name = Some(match retained {
                    RetainedRecord::Value { value, .. } => {
                        record.placed_value = number_of(&value.routed.message.payload);
                        value.routed.message.topic
                    }
                    RetainedRecord::Unplaced(value) => value.routed.message.topic,
                    RetainedRecord::Candidate { server, number, .. } => format!("candidate {number} of {server:?}"),
                });
            }
        }
        let table = self.fleet.history.tables.entry(partition).or_default();
        if self.fleet.fault == Some(MqttFault::StaleTable)
            && let Some(first) = table.values().find(|earlier| earlier.name == record.name)
        {
            record.placed_value = first.placed_value;
        }
        table.insert(seen.offset, record);
        Ok(())
    }

    pub(super) fn note_read_only_stream(&mut self) {
        let mut states = self.servers.values().filter_map(Server::state);
        if states.any(|state| state.streams().get(DEFAULT_STREAM).is_some_and(|it| it.partitions[0].readonly)) {
            self.fleet.history.read_only_at.insert(self.now);
        }
    }

    pub(super) fn has_given_up_mqtt(&self) -> bool {
        self.excuses(Excuse::GivenUp, self.applies_to_mqtt(Excuse::GivenUp))
    }

    pub(super) fn applies_to_mqtt(&self, excuse: Excuse) -> bool {
        let is_of_mqtt = |partition: &PartitionKey| is_mqtt_stream(self.stream_of(*partition));
        let has_gap = |partition: &PartitionKey| {
            let seen_count = self.fleet.seen.get(partition).map_or(0, BTreeSet::len);
            (seen_count as u64) < self.rules.watermarks.highest(*partition).get()
        };
        match excuse {
            Excuse::GivenUp => self.given_up.iter().any(is_of_mqtt),
            Excuse::Rot => self.transacting.rotted.iter().any(|(_, partition)| is_of_mqtt(partition)),
            Excuse::Unseen => self.unseen.iter().any(is_of_mqtt) || self.fleet.seen.keys().any(has_gap),
            Excuse::WrongClock => self.clocks.were_far_off(),
            Excuse::RemovedGap => self.fleet.history.sessions().any(|session| session.state().missed > 0),
            _ => false,
        }
    }

    pub(super) fn judge_mqtt(&mut self) -> Findings {
        self.fleet.history.removed_to = self.fleet.seen.keys().map(|&key| (key, self.removed_to(key))).collect();
        Findings::of(RULES, &self.fleet.history, |excuse| self.applies_to_mqtt(excuse))
    }
}

impl Fleet {
    /// What the clients have reached, for the summary.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        let history = &self.history;
        let deliveries = || history.subscriptions.values().flat_map(|subscription| &subscription.deliveries);
        let is_calm_disconnect =
            |ending| matches!(ending, Some(Ending::Disconnected { at }) if history.calm.contains(&at));
        let counts = [
            ("MQTT messages acknowledged", history.acked_at.len()),
            ("MQTT messages stored again", history.copies.values().filter(|copies| copies.len() > 1).count()),
            ("MQTT deliveries", deliveries().count()),
            ("MQTT deliveries of retained messages", deliveries().filter(|it| it.is_retained).count()),
            ("MQTT subscriptions", history.subscriptions.len()),
            ("MQTT sessions with missed messages", history.sessions().filter(|it| it.state().missed > 0).count()),
            ("MQTT wills stored", history.wills.keys().filter(|it| history.copies.contains_key(it)).count()),
            ("MQTT wills discarded", history.wills.values().filter(|it| is_calm_disconnect(it.ending)).count()),
        ];
        counts.into_iter().map(|(name, count)| (name.to_owned(), count as u64)).collect()
    }
}
