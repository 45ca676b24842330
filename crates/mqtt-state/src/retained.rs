//! The machine of `__mqtt_retained`: the retained message of each topic.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::{Effects, Machine, Millis, SharedTable, TableUse};
use serde::{Deserialize, Serialize};

use crate::calls::{MqttAnswer, MqttError, RetainedPage, RetainedRequest};
use crate::filter::Filter;
use crate::message::RoutedMessage;
use crate::table::{EXPIRED_AT_ONCE_MAX, Entry, Table};

/// A page ends when it has this many bytes, or has looked at this many topics.
const PAGE_BYTES: usize = 64 * 1024;
const PAGE_TOPICS: usize = 4096;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredMessage {
    routed: RoutedMessage,
    stored_at: Millis,
}

impl Entry for StoredMessage {
    type Key = String;
    const MEMORY: &'static SharedTable = &SharedTable {
        label: "mqtt_retained",
        name: "the memory for retained messages",
        unit: "bytes",
        remedy: "delete some by publishing an empty retained message to their topics",
    };
    const TABLE_BYTES_MAX: u64 = 256 << 20;

    fn key(&self) -> &String {
        &self.routed.message.topic
    }

    fn owner(&self) -> Option<&Owner> {
        self.routed.owner.as_ref()
    }

    fn stored_time(&mut self) -> Option<&mut Millis> {
        Some(&mut self.stored_at)
    }

    fn memory_bytes(&self) -> u64 {
        (size_of::<Self>() + self.routed.message.memory_bytes()) as u64
    }
}

impl StoredMessage {
    fn deadline(&self) -> Option<(Millis, String)> {
        let lifetime = Millis::try_from(self.routed.message.lifetime()?.as_millis()).ok()?;
        Some((self.stored_at.saturating_add(lifetime), self.key().clone()))
    }

    /// The message with what is left of its expiry interval. `None` if nothing is.
    fn at(&self, now: Millis) -> Option<RoutedMessage> {
        let age = Duration::from_millis(now.saturating_sub(self.stored_at).try_into().unwrap_or(0));
        let mut routed = self.routed.clone();
        routed.message.properties.expiry_seconds = routed.message.seconds_left(age);
        self.routed.message.lifetime().is_none_or(|lifetime| age < lifetime).then_some(routed)
    }
}

/// All retained messages.
#[derive(Debug, Default)]
pub struct Retained {
    table: Table<StoredMessage>,
    deadlines: BTreeSet<(Millis, String)>,
    now: Millis,
}

impl Machine for Retained {
    type Answer = ();
    const TABLE: &'static SharedTable = StoredMessage::MEMORY;
    const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
    const FOLLOWS_LOG: bool = false;
    const NEEDS_ALL_RECORDS: bool = true;
    const NEEDS_ORDER: bool = true;

    fn replay(&mut self, record: &Record) -> Result<(), String> {
        self.table.replay(record)
    }

    fn begin(&mut self, now: Millis) {
        self.now = now;
        self.table.begin();
        self.deadlines = self.table.range(..).filter_map(StoredMessage::deadline).collect();
    }

    fn pass_time(&mut self, now: Millis) {
        self.now = now;
        for (_, topic) in self.deadlines.extract_if(..(now + 1, String::new()), |_| true).take(EXPIRED_AT_ONCE_MAX) {
            self.table.remove(&topic);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        self.deadlines.first().map(|(time, _)| *time)
    }

    fn effects(&mut self) -> &mut Effects<()> {
        &mut self.table.effects
    }

    fn table_use(&self) -> TableUse {
        self.table.table_use()
    }
}

impl Retained {
    /// Carries out a request.
    ///
    /// # Errors
    /// When the publisher has used up its share.
    pub fn handle(&mut self, request: RetainedRequest) -> Result<MqttAnswer, MqttError> {
        match request {
            RetainedRequest::Read { filter, after } => return Ok(MqttAnswer::Retained(self.read(&filter, &after))),
            RetainedRequest::Restore(routed) if self.table.get(&routed.message.topic).is_some() => {}
            RetainedRequest::Put(routed) | RetainedRequest::Restore(routed) => self.put(routed)?,
        }
        Ok(MqttAnswer::Done)
    }

    /// All messages that have not expired at this time. A table from a backup does not know the time.
    pub fn messages_at(&self, now: Millis) -> impl Iterator<Item = RoutedMessage> {
        self.table.range(..).filter_map(move |stored| stored.at(now))
    }

    fn put(&mut self, routed: RoutedMessage) -> Result<(), MqttError> {
        let deletes = routed.message.payload.is_empty();
        let stored = StoredMessage { routed, stored_at: self.now };
        if !deletes {
            self.table.check_room(&stored)?;
        }
        if let Some(deadline) = self.table.get(stored.key()).and_then(StoredMessage::deadline) {
            self.deadlines.remove(&deadline);
        }
        if deletes {
            self.table.remove(stored.key());
        } else {
            self.deadlines.extend(stored.deadline());
            self.table.put(stored);
        }
        Ok(())
    }

    fn read(&self, filter: &Filter, after: &str) -> RetainedPage {
        let prefix = filter.literal_prefix();
        let has_wildcard = prefix != filter.pattern();
        let can_match = |topic: &str| if has_wildcard { topic.starts_with(prefix) } else { topic == prefix };
        let later = self.table.range(prefix.max(after).to_owned()..).skip_while(|stored| stored.key() == after);
        let mut page = RetainedPage::default();
        let mut bytes = 0;
        for (count, stored) in (1..).zip(later.take_while(|stored| can_match(stored.key()))) {
            if filter.matches(stored.key()) {
                bytes += stored.routed.message.memory_bytes();
                page.messages.extend(stored.at(self.now));
            }
            if bytes >= PAGE_BYTES || count == PAGE_TOPICS {
                page.continues_after = Some(stored.key().clone());
                break;
            }
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::table::testing::reloaded;
    use crate::{SessionKey, TopicMessage, TopicStreams};

    fn message(topic: &str, payload: impl Into<Bytes>) -> RoutedMessage {
        RoutedMessage {
            message: TopicMessage { topic: topic.to_owned(), payload: payload.into(), ..TopicMessage::default() },
            streams: TopicStreams { default: "m".to_owned() },
            publisher: SessionKey::default(),
            owner: Some(Owner::user("u")),
        }
    }

    #[test]
    fn a_record_keeps_its_bytes() {
        let mut retained = Retained { now: 3, ..Retained::default() };
        retained.put(message("t", "p")).unwrap();
        let record = &retained.effects().records[0];
        assert_eq!(record.key.as_deref().unwrap(), [0; 4]);
        assert_eq!(record.value, b"\x01\x01t\x01p\0\0\0\0\0\0\0\0\x01m\0\0\x01\x06user:u\x06"[..]);
    }

    #[test]
    fn pages_have_each_matching_topic_once() {
        let mut retained = Retained::default();
        let wanted = BTreeSet::from_iter((0..500).map(|number| format!("a/{number}")).chain(["a".to_owned()]));
        for topic in wanted.iter().map(String::as_str).chain(["A", "a!", "ab", "b"]) {
            retained.put(message(topic, "p")).unwrap();
        }
        let mut found = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = retained.read(&"a/#".to_owned().try_into().unwrap(), &after);
            assert!(page.messages.len() < wanted.len());
            found.extend(page.messages.into_iter().map(|routed| routed.message.topic));
            next = page.continues_after;
        }
        assert_eq!(found, Vec::from_iter(wanted));
    }

    #[test]
    fn the_next_leader_has_only_what_is_neither_deleted_nor_expired() {
        let mut retained = Retained::default();
        for topic in ["deleted", "expired", "replaced"] {
            let mut expiring = message(topic, "old");
            expiring.message.properties.expiry_seconds = Some(5);
            retained.put(expiring).unwrap();
        }
        retained.put(message("deleted", "")).unwrap();
        retained.put(message("replaced", "new")).unwrap();
        let left =
            Vec::from_iter(reloaded(&mut retained, 0).messages_at(2000).map(|it| it.message.properties.expiry_seconds));
        assert_eq!(left, [Some(3), None]);
        retained.pass_time(5000);
        assert_eq!(Vec::from_iter(reloaded(&mut retained, 0).messages_at(0)), [message("replaced", "new")]);
    }

    #[test]
    fn one_user_gets_half_of_the_memory() {
        let mut retained = Retained::default();
        assert!(matches!(retained.put(message("t", vec![0; 128 << 20])), Err(MqttError::Full(_))));
        assert!(retained.effects().records.is_empty());
    }
}
