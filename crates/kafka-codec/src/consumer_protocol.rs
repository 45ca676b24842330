//! What consumers put into the opaque bytes of `JoinGroup` and `SyncGroup`. Later versions only append fields, so these
//! are the fields of version 0.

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

    struct AssignedTopic {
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
