//! The records of `__kafka_groups` in the format of Kafka's topic `__consumer_offsets`, which lag monitors read.

use bytes::Bytes;
use liftbridge_commitlog::kafka::KafkaRecord;
use liftbridge_kafka_codec::{Field, Form, consumer_protocol, messages};

use super::record::{Committed, GroupRecord, PENDING_HEADER, StoredGroup, StoredMember};

/// Kafka writes these versions without tagged fields. Each begins with its number, which is a field here.
const FORM: Form = Form { version: 0, is_flexible: false };

messages! {
    struct OffsetKey {
        version: i16 = 1,
        group: String,
        topic: String,
        partition: i32,
    }

    struct OffsetValue {
        version: i16 = 3,
        offset: i64,
        leader_epoch: i32,
        metadata: String,
        commit_timestamp: i64,
    }

    struct GroupKey {
        version: i16 = 2,
        group: String,
    }

    struct GroupValue {
        version: i16 = 3,
        protocol_type: String,
        generation: i32,
        protocol: Option<String>,
        leader: Option<String>,
        current_state_timestamp: i64,
        members: Vec<Member>,
    }

    struct Member {
        member_id: String,
        group_instance_id: Option<String>,
        client_id: String,
        client_host: String,
        rebalance_timeout: i32,
        session_timeout: i32,
        subscription: Bytes,
        assignment: Bytes,
    }
}

/// What a reader of the topic may see.
pub trait OffsetsReader {
    /// Whether it may ask for the offsets and the members of this group.
    fn sees_group(&self, id: &str) -> bool;

    /// Whether it may learn of this topic.
    fn sees_topic(&self, name: &str) -> bool;

    /// Whether an offset is one of the topic that has this name now.
    fn is_current(&self, topic: &str, committed: &Committed) -> bool;
}

/// A record of `__consumer_offsets`.
#[derive(Debug, PartialEq, Eq)]
pub struct OffsetsRecord {
    pub key: Vec<u8>,
    /// `None` deletes the key.
    pub value: Option<Vec<u8>>,
}

impl OffsetsRecord {
    /// `None` if the reader may not see the record, or monitors have no use for it.
    pub fn of(stored: &KafkaRecord<'_>, reader: &dyn OffsetsReader) -> Option<Self> {
        let has_pending = stored.headers().any(|(name, _)| name == PENDING_HEADER.as_bytes());
        match GroupRecord::decode(stored.key?, stored.value.unwrap_or_default()).ok()?? {
            // An offset of an open transaction does not count yet. Its commit writes another record.
            GroupRecord::Offset(_, _, None) if has_pending => None,
            record => Self::translate(record, reader),
        }
    }

    fn translate(record: GroupRecord, reader: &dyn OffsetsReader) -> Option<Self> {
        match record {
            GroupRecord::Offset(group, (topic, partition), committed)
                if reader.sees_group(&group) && reader.sees_topic(&topic) =>
            {
                // Kafka deletes the offsets of a topic with it.
                let value = committed.filter(|committed| reader.is_current(&topic, committed)).map(offset_value);
                Some(Self { key: OffsetKey { group, topic, partition, ..Default::default() }.encode(FORM), value })
            }
            GroupRecord::Group(group, stored) if reader.sees_group(&group) => Some(Self {
                key: GroupKey { group, ..Default::default() }.encode(FORM),
                value: stored.map(|stored| group_value(stored, reader)),
            }),
            _ => None,
        }
    }
}

fn offset_value(Committed { offset, leader_epoch, metadata, at, .. }: Committed) -> Vec<u8> {
    OffsetValue { offset, leader_epoch, metadata, commit_timestamp: at, ..Default::default() }.encode(FORM)
}

/// Whether the reader may learn of all topics in a member's subscription and assignment.
fn sees_topics_of(member: &StoredMember, reader: &dyn OffsetsReader) -> bool {
    let subscribed = consumer_protocol::subscribed_topics(&member.subscription).unwrap_or_default();
    let assigned = consumer_protocol::assigned_partitions(&member.assignment).into_iter().map(|(topic, _)| topic);
    subscribed.into_iter().chain(assigned).all(|topic| reader.sees_topic(&topic))
}

fn group_value(stored: StoredGroup, reader: &dyn OffsetsReader) -> Vec<u8> {
    let StoredGroup { protocol_type, generation, protocol, leader, at, mut members } = stored;
    if protocol_type == consumer_protocol::PROTOCOL_TYPE {
        members.retain(|member| sees_topics_of(member, reader));
    }
    let member = |member: StoredMember| Member {
        member_id: member.id,
        group_instance_id: member.instance_id,
        client_id: member.client_id,
        client_host: member.host,
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: member.subscription,
        assignment: member.assignment,
    };
    let members = members.into_iter().map(member).collect();
    GroupValue {
        protocol_type,
        generation,
        protocol,
        leader,
        current_state_timestamp: at,
        members,
        ..Default::default()
    }
    .encode(FORM)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It sees the group `g` and the topic `t`, whose stream has the id 7.
    struct Monitor;

    impl OffsetsReader for Monitor {
        fn sees_group(&self, id: &str) -> bool {
            id == "g"
        }

        fn sees_topic(&self, name: &str) -> bool {
            name == "t"
        }

        fn is_current(&self, _: &str, committed: &Committed) -> bool {
            committed.stream_id == 7
        }
    }

    fn offset(group: &str, topic: &str, stream_id: i64) -> Option<OffsetsRecord> {
        let committed = Committed { stream_id, offset: 5, leader_epoch: -1, metadata: "m".to_owned(), at: 9 };
        OffsetsRecord::translate(
            GroupRecord::Offset(group.to_owned(), (topic.to_owned(), 2), Some(committed)),
            &Monitor,
        )
    }

    #[test]
    fn an_offset_has_the_bytes_that_kafka_writes() {
        let OffsetsRecord { key, value } = offset("g", "t", 7).unwrap();
        assert_eq!(key, b"\0\x01\0\x01g\0\x01t\0\0\0\x02");
        assert_eq!(value.unwrap(), b"\0\x03\0\0\0\0\0\0\0\x05\xff\xff\xff\xff\0\x01m\0\0\0\0\0\0\0\x09");
    }

    #[test]
    fn other_groups_and_topics_are_left_out_and_an_offset_of_a_deleted_topic_is_deleted() {
        assert_eq!([offset("other", "t", 7), offset("g", "other", 7)], [None, None]);
        assert_eq!(OffsetsRecord::translate(GroupRecord::Group("other".to_owned(), None), &Monitor), None);
        assert_eq!(offset("g", "t", 6).unwrap().value, None);
    }
}
