//! Converts requests that create a stream or change its settings.

use std::str::FromStr;
use std::time::Duration;

use liftbridge_broker::{AlterStream, CreateStream, ReplicationFactor};
use liftbridge_proto::api::{CreateStreamRequest, NullableBool, NullableInt32, NullableInt64};
use liftbridge_proto::v1::AlterStreamRequest;
use liftbridge_types::{InvalidSetting, NAME_BYTES_MAX, SettingOverrides, StreamName, StreamSettings, Subject};

use super::InvalidRequest;

/// Reads a request to create a stream.
pub(crate) fn create_stream(wire: CreateStreamRequest) -> Result<CreateStream, InvalidRequest> {
    Ok(CreateStream {
        name: StreamName::new(&wire.name)?,
        subject: subject(&wire.subject)?,
        partitions: partitions(wire.partitions)?,
        replication_factor: replication_factor(wire.replication_factor)?,
        overrides: overrides(&wire)?,
        group: group(wire.group)?,
    })
}

/// Reads a request to change the settings of a stream.
pub(crate) fn alter_stream(wire: AlterStreamRequest) -> Result<AlterStream, InvalidRequest> {
    let unset = wire.unset.iter().map(|name| name.parse()).collect::<Result<_, _>>()?;
    Ok(AlterStream { name: wire.name, changes: overrides(&wire.settings.unwrap_or_default())?, unset })
}

fn subject(wire: &str) -> Result<Subject, InvalidRequest> {
    let subject = Subject::new(wire)?;
    if subject.is_reachable() { Ok(subject) } else { Err(InvalidRequest::UnreachableSubject) }
}

/// Any text can name a group. An empty text means no group. The length is limited like that of names.
fn group(wire: String) -> Result<Option<String>, InvalidRequest> {
    match wire.len() {
        0 => Ok(None),
        1..=NAME_BYTES_MAX => Ok(Some(wire)),
        bytes => Err(InvalidRequest::Group { bytes }),
    }
}

fn partitions(wire: i32) -> Result<u32, InvalidRequest> {
    let partitions = u32::try_from(wire).map_err(|_| InvalidRequest::Partitions { partitions: wire })?;
    Ok(partitions.max(1))
}

fn replication_factor(wire: i32) -> Result<ReplicationFactor, InvalidRequest> {
    if wire == -1 {
        return Ok(ReplicationFactor::Max);
    }
    let factor = u32::try_from(wire).map_err(|_| InvalidRequest::ReplicationFactor { factor: wire })?;
    Ok(ReplicationFactor::Count(factor.max(1)))
}

fn overrides(wire: &CreateStreamRequest) -> Result<SettingOverrides, InvalidRequest> {
    Ok(SettingOverrides {
        retention_max_bytes: wire.retention_max_bytes.map(limit),
        retention_max_messages: wire.retention_max_messages.map(limit),
        retention_max_age: wire.retention_max_age.map(time_limit),
        cleaner_interval: wire.cleaner_interval.map(time_limit),
        segment_max_bytes: wire.segment_max_bytes.map(limit),
        segment_max_age: wire.segment_max_age.map(time_limit),
        compact_max_goroutines: wire.compact_max_goroutines.map(|set| u32::try_from(set.value).unwrap_or(0)),
        compact_enabled: flag(wire.compact_enabled),
        auto_pause_time: wire.auto_pause_time.map(time_limit),
        auto_pause_disable_if_subscribers: flag(wire.auto_pause_disable_if_subscribers),
        // Every commit needs at least one replica. So 0 can only mean the server's setting.
        min_isr: small_count("minIsr", wire.min_isr)?.filter(|n| *n > 0),
        optimistic_concurrency_control: flag(wire.optimistic_concurrency_control),
        encryption: flag(wire.encryption),
        compression: word(&wire.compression)?,
        sync: word(&wire.sync)?,
        duplicate_window: wire.duplicate_window.map(duplicate_window).transpose()?,
        tiered: flag(wire.tiered),
        local_retention: wire.local_retention.map(time_limit),
        topic_configs: Default::default(),
    })
}

fn duplicate_window(wire: NullableInt64) -> Result<Duration, InvalidSetting> {
    let window = u64::try_from(wire.value).ok().map(Duration::from_millis);
    let window = window.filter(|window| *window <= StreamSettings::DUPLICATE_WINDOW_MAX);
    window.ok_or(InvalidSetting { name: "duplicateWindow", value: wire.value, allowed: "0 to 86400000 (24 hours)" })
}

/// An empty text means that the client has not set this. Clients that do not know the setting send an empty text.
fn word<T: FromStr>(wire: &str) -> Result<Option<T>, T::Err> {
    if wire.is_empty() { Ok(None) } else { wire.parse().map(Some) }
}

/// A limit. 0 removes it or selects the server's limit. Programs that are used to Kafka send -1 for that.
fn limit(wire: NullableInt64) -> u64 {
    u64::try_from(wire.value).unwrap_or(0)
}

fn time_limit(wire: NullableInt64) -> Duration {
    Duration::from_millis(limit(wire))
}

fn small_count(name: &'static str, wire: Option<NullableInt32>) -> Result<Option<u32>, InvalidSetting> {
    let negative = |value: i32| InvalidSetting { name, value: value.into(), allowed: "0 or more" };
    wire.map(|set| u32::try_from(set.value).map_err(|_| negative(set.value))).transpose()
}

fn flag(wire: Option<NullableBool>) -> Option<bool> {
    wire.map(|set| set.value)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::InvalidName;

    use super::*;

    fn request() -> CreateStreamRequest {
        CreateStreamRequest { name: "foo".to_owned(), subject: "foo".to_owned(), ..CreateStreamRequest::default() }
    }

    #[track_caller]
    fn check_refused(change: impl FnOnce(&mut CreateStreamRequest), text: &str) {
        let mut wire = request();
        change(&mut wire);
        assert_eq!(create_stream(wire).unwrap_err().to_string(), text);
    }

    #[test]
    fn zero_partitions_and_replicas_mean_one_and_minus_one_replicas_means_all() {
        let stream = create_stream(request()).unwrap();
        assert_eq!((stream.partitions, stream.replication_factor), (1, ReplicationFactor::Count(1)));
        assert_eq!((stream.group, stream.overrides), (None, SettingOverrides::default()));
        let stream = create_stream(CreateStreamRequest { replication_factor: -1, ..request() }).unwrap();
        assert_eq!(stream.replication_factor, ReplicationFactor::Max);
    }

    #[test]
    fn the_name_is_judged_before_the_subject_and_the_subject_before_the_numbers() {
        check_refused(|wire| (wire.name, wire.subject) = Default::default(), "Name cannot be empty");
        check_refused(|wire| (wire.subject, wire.partitions) = ("a..b".to_owned(), -1), "Subject is invalid");
        let unreachable = "Subject is invalid: no message can match a subject with something behind its `>`";
        check_refused(|wire| wire.subject = "a.>.b".to_owned(), unreachable);
        check_refused(|wire| (wire.partitions, wire.replication_factor) = (-1, -2), "Invalid partitions -1");
        check_refused(|wire| wire.replication_factor = -2, "Invalid replicationFactor -2");
    }

    #[test]
    fn a_group_has_the_length_of_a_name() {
        let stream = create_stream(CreateStreamRequest { group: "any text".to_owned(), ..request() }).unwrap();
        assert_eq!(stream.group.as_deref(), Some("any text"));
        assert!(create_stream(CreateStreamRequest { group: "g".repeat(200), ..request() }).is_ok());
        check_refused(|wire| wire.group = "g".repeat(201), "Group is 201 bytes long, the limit is 200");
    }

    #[test]
    fn a_name_that_is_a_path_is_refused() {
        check_refused(|wire| wire.name = "../x".to_owned(), "Name contains '/', which is not allowed");
        assert_eq!(
            create_stream(CreateStreamRequest { name: "..".to_owned(), ..request() }).unwrap_err(),
            InvalidRequest::Name(InvalidName::Dots)
        );
    }

    #[test]
    fn a_compression_is_a_text_and_an_empty_one_is_left_to_the_server() {
        assert_eq!(create_stream(request()).unwrap().overrides.compression, None);
        let stream = create_stream(CreateStreamRequest { compression: "zstd:1".to_owned(), ..request() }).unwrap();
        assert_eq!(stream.overrides.compression.map(|compression| compression.to_string()).as_deref(), Some("zstd:1"));
        check_refused(
            |wire| wire.compression = "zip".to_owned(),
            "`zip` is no compression: it is `none`, `snappy`, `lz4`, `gzip:1` to `gzip:9` or `zstd:1` to `zstd:19`, or `producer`",
        );
    }

    #[test]
    fn durations_are_milliseconds_and_negative_limits_are_none() {
        let wire = CreateStreamRequest {
            retention_max_age: Some(NullableInt64 { value: 1500 }),
            retention_max_bytes: Some(NullableInt64 { value: 0 }),
            min_isr: Some(NullableInt32 { value: 0 }),
            ..request()
        };
        let overrides = create_stream(wire).unwrap().overrides;
        assert_eq!(overrides.retention_max_age, Some(Duration::from_millis(1500)));
        assert_eq!((overrides.retention_max_bytes, overrides.min_isr), (Some(0), None));
        let minus_one = || Some(NullableInt64 { value: -1 });
        let unlimited = CreateStreamRequest {
            retention_max_bytes: minus_one(),
            retention_max_messages: minus_one(),
            retention_max_age: minus_one(),
            auto_pause_time: minus_one(),
            cleaner_interval: minus_one(),
            compact_max_goroutines: Some(NullableInt32 { value: -1 }),
            ..request()
        };
        let overrides = create_stream(unlimited).unwrap().overrides;
        assert_eq!((overrides.retention_max_bytes, overrides.retention_max_messages), (Some(0), Some(0)));
        assert_eq!(
            (overrides.retention_max_age, overrides.auto_pause_time),
            (Some(Duration::ZERO), Some(Duration::ZERO))
        );
        assert_eq!((overrides.cleaner_interval, overrides.compact_max_goroutines), (Some(Duration::ZERO), Some(0)));
        check_refused(
            |wire| wire.min_isr = Some(NullableInt32 { value: i32::MIN }),
            "`minIsr` is -2147483648, it must be 0 or more",
        );
    }
}
