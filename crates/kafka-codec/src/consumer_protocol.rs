//! What consumers put into the opaque bytes of `JoinGroup` and `SyncGroup`. Later versions only append fields, so each
//! struct ends with the last field that its reader needs.

use bytes::Bytes;

use crate::{Field, Form, messages};

/// The protocol type of groups whose members are consumers.
pub const PROTOCOL_TYPE: &str = "consumer";
const FORM: Form = Form { version: 0, is_flexible: false };

messages! {
    struct Subscription {
        version: i16,
        topics: Vec<String>,
    }

    struct Assignment {
        version: i16,
        topics: Vec<AssignedTopic>,
    }

    /// A subscription, as far as a coordinator needs it that assigns the partitions itself.
    pub struct FullSubscription {
        version: i16,
        topics: Vec<String>,
        user_data: Bytes,
        owned_partitions: Vec<AssignedTopic> [1..],
    }

    pub struct AssignedTopic {
        name: String,
        partitions: Vec<i32>,
    }
}

/// The topics that a member has asked for, ascending. `None` if the bytes are no subscription.
pub fn subscribed_topics(metadata: &Bytes) -> Option<Vec<String>> {
    let mut topics = Subscription::decode(metadata.clone(), FORM).ok()?.topics;
    topics.sort_unstable();
    Some(topics)
}

/// The partitions of a member, by topic. None if the bytes are no assignment.
pub fn assigned_partitions(assignment: &Bytes) -> Vec<(String, Vec<i32>)> {
    let topics = Assignment::decode(assignment.clone(), FORM).unwrap_or_default().topics;
    topics.into_iter().map(|topic| (topic.name, topic.partitions)).collect()
}

/// `None` if the bytes are no subscription.
pub fn full_subscription(metadata: &Bytes) -> Option<FullSubscription> {
    let version = i16::decode(metadata.clone(), FORM).ok()?;
    FullSubscription::decode(metadata.clone(), Form { version, ..FORM }).ok()
}

/// The assignment of these partitions, with empty user data.
pub fn assignment_of(partitions: Vec<(String, Vec<i32>)>) -> Bytes {
    let topics = partitions.into_iter().map(|(name, partitions)| AssignedTopic { name, partitions }).collect();
    [Assignment { version: 0, topics }.encode(FORM), Bytes::new().encode(FORM)].concat().into()
}
