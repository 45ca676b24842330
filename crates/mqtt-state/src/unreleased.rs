//! The messages with QoS 2 that a publisher has sent and not released.
//!
//! A message gets an id, and the session is saved. Then it is appended with that id, and the session is saved again
//! before PUBREC. After a crash between the two saves, the stream recognises the id.

use std::collections::BTreeMap;

use crate::message::TopicMessage;
use crate::position::PartitionKey;
use crate::window::PacketId;

/// The packet ids between PUBLISH and PUBREL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unreleased(BTreeMap<PacketId, Received>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    /// Of the topic and the payload. A device that has lost its own state uses the same packet id for another message,
    /// which must not be dropped as a duplicate.
    pub(crate) checksum: u32,
    /// `None` once the message is stored.
    pub(crate) attempt: Option<Box<AppendAttempt>>,
}

/// How a message is appended, at its first attempt and at all later ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendAttempt {
    /// Its id.
    pub message_id: String,
    /// Only this partition recognises the id, even if the topic gets another one meanwhile.
    pub partition: Option<PartitionKey>,
}

/// What to do with a PUBLISH.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Append it.
    Store(AppendAttempt),
    /// Only answer it.
    Duplicate,
}

impl Unreleased {
    /// Takes a PUBLISH. `attempt` is for the case that the message is new.
    pub fn on_publish(&mut self, packet_id: PacketId, message: &TopicMessage, attempt: AppendAttempt) -> Arrival {
        let mut hasher = crc32fast::Hasher::new_with_initial(crc32fast::hash(&message.payload));
        hasher.update(message.topic.as_bytes());
        let checksum = hasher.finalize();
        if let Some(known) = self.0.get(&packet_id).filter(|known| known.checksum == checksum) {
            return known.attempt.as_deref().cloned().map_or(Arrival::Duplicate, Arrival::Store);
        }
        self.0.insert(packet_id, Received { checksum, attempt: Some(Box::new(attempt.clone())) });
        Arrival::Store(attempt)
    }

    /// Notes that the message must not be appended again.
    pub fn on_stored(&mut self, packet_id: PacketId) {
        self.0.entry(packet_id).and_modify(|message| message.attempt = None);
    }

    /// Frees an id, after PUBREL or a refusal. Returns whether it was in use.
    pub fn release(&mut self, packet_id: PacketId) -> bool {
        self.0.remove(&packet_id).is_some()
    }

    /// Whether an id is in use.
    pub fn contains(&self, packet_id: PacketId) -> bool {
        self.0.contains_key(&packet_id)
    }

    /// How many ids are in use.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = (PacketId, &Received)> {
        self.0.iter().map(|(packet_id, message)| (*packet_id, message))
    }

    pub(crate) fn insert(&mut self, packet_id: PacketId, message: Received) {
        self.0.insert(packet_id, message);
    }

    /// About the memory that they take.
    pub fn memory_bytes(&self) -> usize {
        2 * size_of::<Received>() * self.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(number: u32) -> AppendAttempt {
        AppendAttempt { message_id: number.to_string(), partition: Some(crate::position::partition(1, number)) }
    }

    #[test]
    fn only_the_same_message_before_its_release_is_a_duplicate() {
        let publish = |unreleased: &mut Unreleased, payload: &'static str, number| {
            unreleased.on_publish(
                1,
                &TopicMessage { payload: payload.into(), ..TopicMessage::default() },
                attempt(number),
            )
        };
        let mut unreleased = Unreleased::default();
        assert_eq!(publish(&mut unreleased, "on", 1), Arrival::Store(attempt(1)));
        assert_eq!(publish(&mut unreleased, "on", 2), Arrival::Store(attempt(1)));
        unreleased.on_stored(1);
        assert_eq!(publish(&mut unreleased, "on", 3), Arrival::Duplicate);
        assert_eq!(publish(&mut unreleased, "off", 4), Arrival::Store(attempt(4)));
        assert!(unreleased.release(1));
        assert_eq!(publish(&mut unreleased, "off", 5), Arrival::Store(attempt(5)));
    }
}
