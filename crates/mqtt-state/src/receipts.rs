//! The messages with QoS 2 that a publisher has sent and not released.
//!
//! A message gets an id, and the session is saved. Then it is appended with that id, and the session is saved again
//! before PUBREC. After a crash between the two saves, the stream recognises the id.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::message::TopicMessage;
use crate::window::{PacketId, PartitionKey};

/// The packet ids between PUBLISH and PUBREL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipts(BTreeMap<PacketId, Receipt>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Receipt {
    /// Of the topic and the payload. A device that has lost its own state uses the same packet id for another message,
    /// which must not be dropped as a duplicate.
    checksum: u32,
    /// `None` once the message is stored.
    append: Option<Box<Append>>,
}

/// How a message is appended, at its first attempt and at all later ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// Its id.
    pub message_id: String,
    /// Only this partition recognises the id, even if the topic gets another one meanwhile.
    pub partition: Option<PartitionKey>,
}

/// What to do with a PUBLISH.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Append it.
    Store(Append),
    /// Only answer it.
    Duplicate,
}

impl Receipts {
    /// Takes a PUBLISH. `append` is for the case that the message is new.
    pub fn on_publish(&mut self, packet_id: PacketId, message: &TopicMessage, append: Append) -> Arrival {
        let mut hasher = crc32fast::Hasher::new_with_initial(crc32fast::hash(&message.payload));
        hasher.update(message.topic.as_bytes());
        let checksum = hasher.finalize();
        if let Some(known) = self.0.get(&packet_id).filter(|known| known.checksum == checksum) {
            return known.append.as_deref().cloned().map_or(Arrival::Duplicate, Arrival::Store);
        }
        self.0.insert(packet_id, Receipt { checksum, append: Some(Box::new(append.clone())) });
        Arrival::Store(append)
    }

    /// Notes that the message must not be appended again.
    pub fn on_stored(&mut self, packet_id: PacketId) {
        self.0.entry(packet_id).and_modify(|receipt| receipt.append = None);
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

    fn append(number: u32) -> Append {
        Append { message_id: number.to_string(), partition: Some(PartitionKey { stream: 1, partition: number }) }
    }

    #[test]
    fn only_the_same_message_before_its_release_is_a_duplicate() {
        let publish = |receipts: &mut Receipts, payload: &'static str, number| {
            receipts.on_publish(1, &TopicMessage { payload: payload.into(), ..TopicMessage::default() }, append(number))
        };
        let mut receipts = Receipts::default();
        assert_eq!(publish(&mut receipts, "on", 1), Arrival::Store(append(1)));
        assert_eq!(publish(&mut receipts, "on", 2), Arrival::Store(append(1)));
        receipts.on_stored(1);
        assert_eq!(publish(&mut receipts, "on", 3), Arrival::Duplicate);
        assert_eq!(publish(&mut receipts, "off", 4), Arrival::Store(append(4)));
        assert!(receipts.release(1));
        assert_eq!(publish(&mut receipts, "off", 5), Arrival::Store(append(5)));
    }
}
