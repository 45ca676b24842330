//! The defaults for streams whose creator does not choose a value, and the keys that encrypt streams.

use super::declaration::{ANY, ANY_SIZE, ANY_TIME, COUNT, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works("streams.retention.max.bytes", ANY_SIZE, "0", "Most bytes a partition keeps; 0 = no limit."),
    works("streams.retention.max.messages", ANY, "0", "Most messages a partition keeps; 0 = no limit."),
    works("streams.retention.max.age", ANY_TIME, "168h", "How long a message is kept; 0 = no limit."),
    works("streams.cleaner.interval", ANY_TIME, "5m", "How often retention is enforced, at least 1s; 0 = the default."),
    works(
        "streams.segment.max.bytes",
        ANY_SIZE,
        "256MiB",
        "Size at which a new segment file is begun; 0 = the default.",
    ),
    unset(
        "streams.segment.max.age",
        ANY_TIME,
        "Age at which a new segment file is begun, at least 1s. Unset or 0 = `streams.retention.max.age`, and at most \
         24h where a stream is compacted.",
    ),
    works("streams.concurrency.control", Kind::Flag, "false", "Publishers must name the offset they expect."),
    works(
        "streams.compact.enabled",
        Kind::Flag,
        "false",
        "Keep only the newest message of each key, and every message without one. What that means is in \
         docs/compaction.md.",
    ),
    works(
        "streams.compact.max.goroutines",
        COUNT,
        "0",
        "Most partitions that are compacted at the same time, each with up to 96 MiB for its keys, and never more than \
         64; 0 = 1.",
    ),
    works(
        "streams.compact.min.lag",
        ANY_TIME,
        "0s",
        "How long a message stays at least, even when a newer one has its key.",
    ),
    unset(
        "streams.compact.max.lag",
        ANY_TIME,
        "How long a message may stay when a newer one has its key, at least 1s. Unset or 0 = until half of what can be \
         compacted is new.",
    ),
    works(
        "streams.duplicate.window",
        ANY_TIME,
        "2m",
        "For how long a message with the id of a stored one is not stored again, at most 24h; 0 = ids are not compared.",
    ),
    works(
        "streams.key.hash",
        Kind::OneOf(liftbridge_types::KeyHash::NAMES),
        "crc32",
        "How a key chooses its partition in the streams that clients create from now on. Kafka's Java client has \
         `murmur2`, which needs feature level 26.",
    ),
    works(
        "streams.auto.pause.time",
        ANY_TIME,
        "0s",
        "Time without a publish after which a partition pauses itself, at least 1s; 0 = never. A message published to \
         it, or to its subject, resumes it.",
    ),
    works(
        "streams.auto.pause.disable.if.subscribers",
        Kind::Flag,
        "false",
        "Subscribers keep a partition from pausing itself. Else they are told that it is paused.",
    ),
    works(
        "streams.compression",
        Kind::Compression,
        "none",
        "How messages are compressed, at rest and between servers, by the leader that stores them. `producer`: as \
         their publisher says in the gRPC header `liftbridge-compression`, and without it not at all.",
    ),
    works(
        "streams.encryption",
        Kind::Flag,
        "false",
        "Streams are encrypted at rest, and with them cursors and metadata. It needs a key: see docs/encryption.md.",
    ),
    unset(
        "encryption.key.file",
        Kind::Path,
        "File with master keys, one a line: a name, a blank, 32 or 64 hexadecimal digits. The last key is used for new \
         data. Instead or in addition, `LIFTBRIDGE_ENCRYPTION_KEY` holds a key of 16 or 32 bytes.",
    ),
    unset(
        "encryption.key.command",
        Kind::Text,
        "Command for `sh` that prints master keys, in the form of `encryption.key.file`.",
    ),
];
