//! The settings of the log output and of reports about usage.

use super::declaration::{ANY_TIME, COUNT, idle, works};
use crate::config::key::{Key, Kind, Status};

const SILENT: Status = Status::NoEffect("nothing is ever sent anywhere");

pub(super) const KEYS: &[Key] = &[
    works("logging.level", Kind::OneOf(&["debug", "info", "warn", "error"]), "info", "How much is logged."),
    works("logging.format", Kind::OneOf(&["text", "json"]), "text", "With `json`, each line of the log is one object."),
    works(
        "logging.slow.requests",
        ANY_TIME,
        "1s",
        "Calls and batches that take this long are logged, at most once a second for each kind. 0 = none.",
    ),
    works("logging.recovery", Kind::Flag, "false", "Log in detail how partitions are opened."),
    works("logging.raft", Kind::Flag, "false", "Log in detail how metadata is agreed on."),
    works("logging.nats", Kind::Flag, "false", "Log in detail what happens between NATS and streams."),
    idle("telemetry.enabled", Kind::Flag, "false", SILENT, "Report usage."),
    idle("telemetry.interval.seconds", COUNT, "86400", SILENT, "How often usage is reported."),
];
