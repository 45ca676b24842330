//! The types that every other crate shares: offsets, epochs, names, subjects, messages, stream settings and
//! timestamps.
//!
//! The crate defines their meaning and their valid values. Other crates encode them for the disk and the network.
//! This crate uses no clock, file, socket or async runtime.

mod ack_policy;
mod archive;
mod compression;
mod damage;
mod delay;
mod duration_text;
mod go_duration;
mod host_port;
mod jetstream;
mod key_hash;
mod links;
mod log_position;
mod message;
mod message_id;
mod name_pattern;
mod names;
mod position;
mod producer;
mod queue_settings;
mod rfc3339;
mod schema;
mod schema_settings;
mod setting_table;
mod size_text;
mod stream_settings;
mod subject;
mod sync_policy;
mod time;
mod time_text;
mod time_to_live;
mod topic_configs;
mod trace_context;
mod unprintable;

pub mod internal_streams;
pub mod span_attributes;

pub use ack_policy::AckPolicy;
pub use archive::{ArchiveId, ArchivePointer, ArchiveWriter, ObjectId, Place};
pub use compression::{Codec, Compression, InvalidCompression, InvalidStreamCompression, StreamCompression};
pub use damage::Damage;
pub use delay::{DELAY_HEADER, DELAY_MAX, DELIVER_AT_HEADER, InvalidDelay, due_time};
pub use duration_text::{
    InvalidDuration, parse as parse_duration, readable as readable_duration, write as duration_text,
};
pub use go_duration::parse as parse_go_duration;
pub use host_port::{HostPort, InvalidAddress, WrittenAddress, bracketed, is_loopback, is_wildcard, parse_host};
pub use jetstream::{DiscardPolicy, JetStreamSettings, RetentionPolicy};
pub use key_hash::KeyHash;
pub use links::{LinkFact, LinkedStream, ORIGIN_HEADER, Origin, offsets_in_gaps};
pub use log_position::{InvalidPosition, LogPosition, WrittenPosition};
pub use message::{
    ATOMIC_BYTES_MAX, ATOMIC_MESSAGES_MAX, HEADER_COUNT_MAX, Header, MESSAGE_BYTES_LIMIT, Message, REPLY_HEADER,
    SUBJECT_HEADER,
};
pub use message_id::{
    DUPLICATE_HEADER, InvalidMessageId, MESSAGE_ID_BYTES_MAX, MESSAGE_ID_HEADER, NATS_MESSAGE_ID_HEADER, message_id,
    refuses_duplicate,
};
pub use name_pattern::matches_name;
pub use names::{
    BRIDGE_GROUP_PREFIX, BrokerId, ConsumerId, GroupId, InvalidName, KAFKA_GROUPS, NAME_BYTES_MAX, PartitionId,
    ProducerName, StreamId, StreamName, cursor_of_group, group_of_cursor,
};
pub use position::{BrokerIncarnation, GroupEpoch, LeaderEpoch, Offset, PartitionEpoch};
pub use producer::{InvalidStamp, ProducerEpoch, ProducerId, Sequence, Stamp};
pub use queue_settings::{InvalidQueueSetting, QueueApi, QueueOrder, QueueSettings, QueueStart};
pub use rfc3339::TimeText;
pub use schema::{RegisteredSchema, SchemaDefinition, SchemaName, SchemaReference, SchemaType, SubjectVersion};
pub use schema_settings::{InvalidSchemaSetting, PartSettings, SCHEMA_SUBJECT_BYTES_MAX, SchemaCheck, SchemaSettings};
pub use setting_table::{
    AppliedSetting, DescribedSetting, InvalidSettingValue, SettingChanges, SettingDefinition, SettingKind,
    SettingSection, UnknownSetting,
};
pub use size_text::{InvalidSize, parse as parse_size, readable as readable_size, write as size_text};
pub use stream_settings::{InvalidSetting, SettingOverrides, StreamSetting, StreamSettings, minimum_in_sync};
pub use subject::{InvalidSubject, SUBJECT_BYTES_MAX, Subject};
pub use sync_policy::{InvalidSyncPolicy, SyncPolicy};
pub use time::Timestamp;
pub use time_text::{InvalidTime, WrittenTime, parse as parse_time};
pub use time_to_live::{InvalidTimeToLive, TIME_TO_LIVE_HEADER, time_to_live};
pub use topic_configs::TopicConfigs;
pub use trace_context::{TRACEPARENT, TRACESTATE, TraceContext, is_traceparent};
pub use unprintable::{escape_unprintable, is_unprintable};
