//! The messages with QoS 2 that a publisher has sent and not released.
//!
//! A message gets an id, and the session is saved. Then it is appended with that id, and the session is saved again
//! before PUBREC. After a crash between the two saves, the stream recognises the id.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::message::TopicMessage;
use crate::window::PacketId;

/// The packet ids between PUBLISH and PUBREL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipts(BTreeMap<PacketId, Receipt>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Receipt {
    /// Of the topic and the payload. A device that has lost its own state uses the same packet id for another message,
    /// which must not be dropped as a duplicate.
    checksum: u32,
    /// `None` once the message is stored.
    message_id: Option<String>,
}

/// What to do with a PUBLISH.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Append it with this message id.
    Store(String),
    /// Only answer it.
    Duplicate,
}

impl Receipts {
    /// Takes a PUBLISH. `unused_id` is for the case that the message is new.
    pub fn on_publish(&mut self, packet_id: PacketId, message: &TopicMessage, unused_id: String) -> Arrival {
        let mut hasher = crc32fast::Hasher::new_with_initial(crc32fast::hash(&message.payload));
        hasher.update(message.topic.as_bytes());
        let checksum = hasher.finalize();
        if let Some(known) = self.0.get(&packet_id).filter(|known| known.checksum == checksum) {
            return known.message_id.clone().map_or(Arrival::Duplicate, Arrival::Store);
        }
        self.0.insert(packet_id, Receipt { checksum, message_id: Some(unused_id.clone()) });
        Arrival::Store(unused_id)
    }

    /// Notes that the message must not be appended again.
    pub fn on_stored(&mut self, packet_id: PacketId) {
        self.0.entry(packet_id).and_modify(|receipt| receipt.message_id = None);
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

    /// About the memory that they take.
    pub fn memory_bytes(&self) -> usize {
        2 * size_of::<Receipt>() * self.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_message_before_its_release_is_a_duplicate() {
        let publish = |receipts: &mut Receipts, payload: &'static str, id: &str| {
            receipts.on_publish(1, &TopicMessage { payload: payload.into(), ..TopicMessage::default() }, id.to_owned())
        };
        let mut receipts = Receipts::default();
        assert_eq!(publish(&mut receipts, "on", "a"), Arrival::Store("a".to_owned()));
        assert_eq!(publish(&mut receipts, "on", "b"), Arrival::Store("a".to_owned()));
        receipts.on_stored(1);
        assert_eq!(publish(&mut receipts, "on", "c"), Arrival::Duplicate);
        assert_eq!(publish(&mut receipts, "off", "d"), Arrival::Store("d".to_owned()));
        assert!(receipts.release(1));
        assert_eq!(publish(&mut receipts, "off", "e"), Arrival::Store("e".to_owned()));
    }
}
