//! Measures what retained messages and the saves of sessions cost, beside plain messages of the same server.

use std::path::Path;

use super::PUBLISHERS;
use super::paho::Paho;
use crate::figures::{medians, to_f64};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

/// The messages with QoS 2, and the filters of their session.
const EXACTLY_ONCE_MESSAGES: u32 = 200;
const SESSION_FILTERS: [u32; 2] = [1, 1000];

/// Many publishers with QoS 1, with and without the retain flag in turns.
pub(super) fn retained(paho: &Paho, scale: &Scale) -> Result<Vec<Row>, Failure> {
    let mut rows = Vec::new();
    for server_count in [1, 3] {
        let directory = directory::scratch()?;
        let mut servers = vec![ServerProcess::mqtt_member(&directory.path().join("0"), None)?];
        for number in 1..server_count {
            let seed = servers[0].peer_address()?;
            servers.push(ServerProcess::mqtt_member(&directory.path().join(number.to_string()), Some(seed))?);
        }
        let rate = |retain: bool| -> Result<f64, Failure> {
            let flags = format!("-clients={PUBLISHERS} -duration={:?} -retain={retain}", scale.publish_time);
            let report = paho.run(&servers[0], "publish", &flags)?;
            Ok(report.published / report.publish_seconds)
        };
        let [plain, retained] = medians(scale.rounds.max(1), || Ok([rate(false)?, rate(true)?]))?;
        let name = format!("mqtt: retained, QoS 1, {PUBLISHERS} publishers, cluster of {server_count}, beside plain");
        rows.push(Row::new(name, retained, Unit::MessagesPerSecond).beside(plain).bound(Bound::AtLeast(0.5)));
    }
    Ok(rows)
}

/// A persistent session with a will of 60 kB gets its own messages with QoS 2. So each message is saved in both
/// directions, and half of the growth of `__mqtt` counts for each.
pub(super) fn saves(paho: &Paho, _: &Scale) -> Result<Vec<Row>, Failure> {
    let mut rows = Vec::new();
    for filters in SESSION_FILTERS {
        let directory = directory::scratch()?;
        let growth_by = |messages: u32| -> Result<u64, Failure> {
            let data = directory.path().join(messages.to_string());
            let server = ServerProcess::with_mqtt(&data, 10)?;
            paho.run(&server, "exactly-once", &format!("-filters={filters} -messages={messages}"))?;
            server.terminate()?;
            session_log_bytes(&data)
        };
        let bytes = growth_by(EXACTLY_ONCE_MESSAGES)?.saturating_sub(growth_by(0)?);
        if bytes == 0 {
            return Err("the logs of `__mqtt` have not grown".into());
        }
        let kibibytes = to_f64(bytes) / f64::from(2 * EXACTLY_ONCE_MESSAGES) / 1024.0;
        let name = format!("mqtt: saves, session with {filters} filters, for each message with QoS 2");
        rows.push(Row::new(name, kibibytes, Unit::Kibibytes).bound(Bound::AtMost(1.0)));
    }
    Ok(rows)
}

/// The size of the log files of `__mqtt`.
fn session_log_bytes(data: &Path) -> Result<u64, Failure> {
    let mut bytes = 0;
    for stream in data.join("streams").read_dir()? {
        let stream = stream?;
        if !stream.file_name().to_string_lossy().ends_with("-__mqtt") {
            continue;
        }
        for partition in stream.path().read_dir()? {
            for file in partition?.path().read_dir()? {
                let file = file?;
                if file.path().extension().is_some_and(|extension| extension == "log") {
                    bytes += file.metadata()?.len();
                }
            }
        }
    }
    Ok(bytes)
}
