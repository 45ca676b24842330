//! Decides which parts of the server log at which level.

use std::time::{Duration, Instant};

use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

use crate::config::Logging;

/// Libraries that log more than an operator of this server needs.
const CHATTY: &[&str] = &["h2", "hyper", "hyper_util", "rustls", "tonic", "tower"];
/// The crates and modules that open partitions.
const RECOVERY: &[&str] = &["liftbridge_commitlog", "liftbridge_partition::state"];
/// The crates that agree on metadata.
const RAFT: &[&str] = &["liftbridge_metadata_raft", "raft"];

/// The crates that connect streams with NATS.
const NATS: &[&str] = &["liftbridge_nats", "async_nats"];

/// The crates of gRPC, HTTP and the wire between servers.
const API: &[&str] = &["liftbridge_server_api", "liftbridge_http", "liftbridge_peer", "liftbridge_listener"];

/// The parts that `debug level` knows.
const PARTS: &[(&str, &[&str])] = &[
    ("api", API),
    ("broker", &["liftbridge_broker"]),
    ("commitlog", &["liftbridge_commitlog"]),
    ("gate", &["liftbridge_gate"]),
    ("kafka", &["liftbridge_kafka"]),
    ("nats", NATS),
    ("partition", &["liftbridge_partition"]),
    ("raft", RAFT),
];
/// The longest time of a change. A forgotten one must not fill the disk.
const TIME_MAX: Duration = Duration::from_hours(24);

/// The configured levels, and the changes that are in force.
#[derive(Debug, Default)]
pub(super) struct Levels {
    pub(super) configured: Logging,
    /// At most one for each part.
    changes: Vec<Change>,
}

#[derive(Debug)]
struct Change {
    /// Empty = the general level.
    targets: &'static [&'static str],
    level: Level,
    until: Instant,
}

impl Levels {
    /// Makes all changes or none. Without any, it ends those in force.
    pub(super) fn change(&mut self, written: &[String], time: Duration, now: Instant) -> Result<(), String> {
        if written.is_empty() {
            self.changes.clear();
        } else if time.is_zero() || time > TIME_MAX {
            return Err("the time must be from 1s to 24h".to_owned());
        }
        for change in written.iter().map(|text| Change::parse(text, now + time)).collect::<Result<Vec<_>, _>>()? {
            self.changes.retain(|earlier| earlier.targets != change.targets);
            self.changes.push(change);
        }
        Ok(())
    }

    /// Drops the changes that are over, and returns when the next one is.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        self.changes.retain(|change| change.until > now);
        self.changes.iter().map(|change| change.until).min()
    }

    pub(super) fn targets(&self) -> Targets {
        let general =
            self.changes.iter().find(|change| change.targets.is_empty()).map(|change| change.level.to_string());
        let level = general.unwrap_or_else(|| self.configured.level.clone());
        let of_parts =
            self.changes.iter().flat_map(|change| change.targets.iter().map(|target| (*target, change.level)));
        targets(&Logging { level, ..self.configured.clone() }).with_targets(of_parts)
    }
}

impl Change {
    fn parse(text: &str, until: Instant) -> Result<Self, String> {
        let (part, level) = text.split_once('=').map_or((None, text), |(part, level)| (Some(part), level));
        let mut levels = [Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR].into_iter();
        let level = levels.find(|known| known.as_str().eq_ignore_ascii_case(level));
        let level = level.ok_or("a level is `debug`, `info`, `warn` or `error`")?;
        let targets =
            part.map_or(Some(&[][..]), |part| PARTS.iter().find(|(name, _)| *name == part).map(|(_, it)| *it));
        let unknown =
            || format!("a part is one of `{}`", Vec::from_iter(PARTS.iter().map(|(name, _)| *name)).join("`, `"));
        Ok(Self { targets: targets.ok_or_else(unknown)?, level, until })
    }
}

fn targets(logging: &Logging) -> Targets {
    let level = logging.level.parse().unwrap_or(Level::INFO);
    let mut targets = Targets::new().with_default(level);
    targets = targets.with_targets(CHATTY.iter().map(|target| (*target, level.min(Level::INFO))));
    // `liftbridge_nats` logs more about each of these events, and does not repeat it every two seconds.
    targets = targets.with_target("async_nats", LevelFilter::OFF);
    // Raft logs every message. Only the setting `logging.raft` turns that on, whatever the general level is.
    targets = targets.with_targets(RAFT.iter().map(|target| (*target, level.min(Level::INFO))));
    for (wanted, parts) in [(logging.recovery, RECOVERY), (logging.raft, RAFT), (logging.nats, NATS)] {
        if wanted {
            targets = targets.with_targets(parts.iter().map(|target| (*target, Level::DEBUG)));
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logging(level: &str, raft: bool) -> Targets {
        targets(&Logging { level: level.to_owned(), raft, ..Logging::default() })
    }

    #[test]
    fn the_level_applies_to_the_server_and_debug_not_to_its_libraries() {
        assert!(logging("debug", false).would_enable("liftbridge_broker", &Level::DEBUG));
        assert!(!logging("debug", false).would_enable("h2", &Level::DEBUG));
        assert!(!logging("error", false).would_enable("h2", &Level::INFO));
        assert!(!logging("warn", false).would_enable("liftbridge_broker", &Level::INFO));
    }

    #[test]
    fn one_part_can_be_heard_in_detail() {
        assert!(logging("info", true).would_enable("liftbridge_metadata_raft::raft_node", &Level::DEBUG));
        assert!(!logging("info", false).would_enable("liftbridge_metadata_raft::raft_node", &Level::DEBUG));
        assert!(!logging("debug", false).would_enable("raft", &Level::DEBUG));
        assert!(logging("debug", false).would_enable("raft", &Level::INFO));
    }

    #[test]
    fn two_changes_at_once_end_each_at_its_own_time() {
        let (mut levels, now, minute) = (Levels::default(), Instant::now(), Duration::from_mins(1));
        levels.change(&["broker=debug".to_owned()], minute, now).unwrap();
        levels.change(&["kafka=debug".to_owned()], 2 * minute, now).unwrap();
        assert!(levels.change(&["debug".to_owned(), "disk=debug".to_owned()], minute, now).is_err());
        let heard = [0, 1, 2].map(|minutes| {
            levels.expire(now + minutes * minute);
            ["liftbridge_broker", "liftbridge_kafka"].map(|target| levels.targets().would_enable(target, &Level::DEBUG))
        });
        assert_eq!(heard, [[true, true], [false, true], [false, false]]);
    }
}
