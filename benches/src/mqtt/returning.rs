//! Measures persistent sessions that return behind many messages for others, and have one message each.
//!
//! The reference is one plain read of those messages from the same server, by franz-go. A read by Paho would mostly
//! measure Paho. A return uses up its backlog, so each row has its own fleet of sessions, and is measured once.

use std::process::Command;

use super::paho::Paho;
use crate::figures::medians;
use crate::go_program::{GoProgram, run_step};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const BOUND: Bound = Bound::AtMost(5.0);
const PLAIN_READS: usize = 3;

pub(super) fn measure(paho: &Paho, scale: &Scale) -> Result<Vec<Row>, Failure> {
    let franz = GoProgram::build("franz")?;
    let directory = directory::scratch()?;
    let server = ServerProcess::with_mqtt_and_kafka(directory.path())?;
    let flags = |fleet: &str| format!("-clients={} -fleet={fleet}", scale.mqtt_subscribers);
    for fleet in ["early", "first", "second", "restarted"] {
        paho.run(&server, "leave", &flags(fleet))?;
    }
    // This shows what the connects alone cost.
    let early = paho.run(&server, "return", &flags("early"))?;
    paho.run(&server, "fill", &format!("-messages={}", scale.mqtt_backlog))?;
    let first = paho.run(&server, "return", &flags("first"))?;
    // The first fleet has filled the server's index of topics. The restart empties it.
    let second = paho.run(&server, "return", &flags("second"))?;
    let [read_seconds] = medians(PLAIN_READS, || Ok([plain_read(&franz, &server, scale.mqtt_backlog)?]))?;
    server.terminate()?;
    let server = ServerProcess::with_mqtt_and_kafka(directory.path())?;
    let restarted = paho.run(&server, "return", &flags("restarted"))?;

    let row = |what: &str, seconds| {
        Row::new(format!("mqtt: return, {} sessions, {what}", scale.mqtt_subscribers), seconds, Unit::Seconds)
    };
    let behind = format!("behind {} messages", scale.mqtt_backlog);
    let mut rows = vec![row("behind no message", early.seconds)];
    for (what, report) in [(behind.as_str(), first), ("the next fleet", second), ("after a restart", restarted)] {
        rows.push(row(&format!("{what}, beside one read"), report.seconds).beside(read_seconds).bound(BOUND));
        rows.push(row(&format!("{what}, server's processor time"), report.server_seconds));
    }
    Ok(rows)
}

/// The seconds in which one Kafka consumer reads this many messages of MQTT's default stream.
fn plain_read(franz: &GoProgram, server: &ServerProcess, messages: u64) -> Result<f64, Failure> {
    let mut command = Command::new(franz.path());
    command.arg(format!("-address={}", server.kafka_address()?));
    command.arg("-topic=mqtt").arg(format!("-messages={messages}"));
    let report = String::from_utf8(run_step(command, "read")?.stdout)?;
    Ok(report.split_whitespace().next().ok_or("the Kafka client has printed no report")?.parse()?)
}
