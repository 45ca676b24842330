//! Measures MQTT clients, beside Mosquitto with its defaults, which syncs nothing.
//!
//! One program on Paho for Go drives both servers, with MQTT 3.1.1 and payloads of 256 bytes. It shares the machine
//! with the server and can be the bottleneck. So the processor time of both is shown beside the rates.

mod paho;
mod returning;
mod storing;

use std::thread;

use tempfile::TempDir;

use self::paho::{Paho, Report};
use crate::figures::{median, to_f64};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const PUBLISHERS: u32 = 100;
/// The messages that each subscriber gets in a round. Mosquitto queues 1,000 for a client, so it need not drop any.
const BURST_MESSAGES: u32 = 200;
const NO_MOSQUITTO: &str = "mosquitto is not installed";

struct Case {
    name: &'static str,
    measure: fn(&Paho, &Scale) -> Result<Vec<Row>, Failure>,
}

const CASES: [Case; 6] = [
    Case { name: "fan-in", measure: fan_in },
    Case { name: "fan-out", measure: fan_out },
    Case { name: "idle", measure: idle },
    Case { name: "return", measure: returning::measure },
    Case { name: "retained", measure: storing::retained },
    Case { name: "saves", measure: storing::saves },
];

/// Measures the cases whose names contain `filter`.
///
/// # Errors
/// If the load generator cannot be built, or if a server does not start or disconnects a client.
pub fn measure(scale: &Scale, filter: &str) -> Result<Vec<Row>, Failure> {
    let cases: Vec<_> = CASES.iter().filter(|case| case.name.contains(filter)).collect();
    if cases.is_empty() {
        return Ok(vec![Row::left_out(
            "mqtt",
            "`--only` matches none of fan-in, fan-out, idle, return, retained and saves",
        )]);
    }
    let paho = Paho::build()?;
    let mut rows = Vec::new();
    for case in cases {
        rows.extend((case.measure)(&paho, scale)?);
    }
    Ok(rows)
}

/// Many publishers with QoS 1, and one subscriber. Mosquitto acknowledges messages that it drops for a slow
/// subscriber, so acks and deliveries have a rate each.
fn fan_in(paho: &Paho, scale: &Scale) -> Result<Vec<Row>, Failure> {
    let name = format!("mqtt: fan-in, QoS 1, {PUBLISHERS} publishers");
    let Some(servers) = Servers::start(scale)? else { return Ok(vec![Row::left_out(name, NO_MOSQUITTO)]) };
    let flags = format!("-clients={PUBLISHERS} -duration={:?}", scale.publish_time);
    let alone = servers.take_turns(name.clone(), scale, |server| paho.run(server, "publish", &flags))?;
    let rounds = servers.take_turns(name, scale, |server| paho.run(server, "fan-in", &flags))?;
    let bound = Bound::AtLeast(1.0);
    Ok(vec![
        alone.row("no subscriber", Unit::MessagesPerSecond, |it| it.published / it.publish_seconds).bound(bound),
        rounds.row("acknowledged", Unit::MessagesPerSecond, |it| it.published / it.publish_seconds).bound(bound),
        rounds.row("delivered", Unit::MessagesPerSecond, |it| it.delivered / it.seconds).bound(bound),
        rounds.row("share that arrived", Unit::Percent, |it| 100.0 * it.delivered / it.published),
        rounds.row("server's processor time per ack", Unit::Microseconds, |it| it.server_seconds * 1e6 / it.published),
        rounds.row("client's processor time per ack", Unit::Microseconds, |it| it.client_seconds * 1e6 / it.published),
    ])
}

/// One publisher with QoS 0, and many subscribers.
fn fan_out(paho: &Paho, scale: &Scale) -> Result<Vec<Row>, Failure> {
    let name = format!("mqtt: fan-out, QoS 0, {} subscribers", scale.mqtt_subscribers);
    let Some(servers) = Servers::start(scale)? else { return Ok(vec![Row::left_out(name, NO_MOSQUITTO)]) };
    let flags = format!("-clients={} -messages={BURST_MESSAGES}", scale.mqtt_subscribers);
    let rounds = servers.take_turns(name, scale, |server| paho.run(server, "fan-out", &flags))?;
    let expected = f64::from(scale.mqtt_subscribers * BURST_MESSAGES);
    let micros = Unit::Microseconds;
    Ok(vec![
        rounds.row("delivered", Unit::MessagesPerSecond, |it| it.delivered / it.seconds).bound(Bound::AtLeast(0.7)),
        rounds.row("share that arrived", Unit::Percent, |it| 100.0 * it.delivered / expected),
        rounds.row("server's processor time per delivery", micros, |it| it.server_seconds * 1e6 / it.delivered),
        rounds.row("client's processor time per delivery", micros, |it| it.client_seconds * 1e6 / it.delivered),
    ])
}

/// Connections that only ping. That takes a whole keep-alive and little work, so both servers run at the same time.
fn idle(paho: &Paho, scale: &Scale) -> Result<Vec<Row>, Failure> {
    let name = |connections: u32| format!("mqtt: idle, {connections} connections");
    let wanted = scale.mqtt_connections;
    let Some(servers) = Servers::start(scale)? else { return Ok(vec![Row::left_out(name(wanted), NO_MOSQUITTO)]) };
    let connections = capacity(paho, wanted)?;
    let ours_before = servers.ours.resident_kib()?;
    let mosquitto_before = servers.mosquitto.resident_kib()?;
    let flags = format!("-clients={connections} -keep-alive={:?}", scale.mqtt_keep_alive);
    let [ours, mosquitto] = thread::scope(|scope| {
        let runs = [&servers.ours, &servers.mosquitto].map(|server| scope.spawn(|| paho.run(server, "idle", &flags)));
        runs.map(|run| run.join().unwrap_or_else(|_| Err("a measuring thread panicked".into())))
    });
    let ours = ours?;
    let mosquitto = mosquitto?;

    let row = |what: &str, value, unit| Row::new(format!("{}, {what}", name(connections)), value, unit);
    let mebibytes = |report: Report| report.resident_kib / 1024.0;
    let core_share = |report: Report| 100.0 * report.server_seconds / report.seconds;
    let kib_each = |report: Report, before| (report.resident_kib - to_f64(before)) / f64::from(connections);
    let memory = row("memory", mebibytes(ours), Unit::Mebibytes);
    let processor = row("share of a core", core_share(ours), Unit::Percent);
    let mut rows = if connections == wanted {
        vec![memory.bound(Bound::AtMost(200.0)), processor.bound(Bound::AtMost(2.0))]
    } else {
        vec![Row::left_out(name(wanted), "the server accepts fewer: raise `ulimit -n`"), memory, processor]
    };
    rows.extend([
        row("memory of each", kib_each(ours, ours_before), Unit::Kibibytes)
            .beside(kib_each(mosquitto, mosquitto_before)),
        row("Mosquitto's memory", mebibytes(mosquitto), Unit::Mebibytes),
        row("Mosquitto's share of a core", core_share(mosquitto), Unit::Percent),
    ]);
    Ok(rows)
}

/// How many of the wanted connections the limit of open files allows. A separate server is asked, so that the
/// measured one keeps no memory from this.
fn capacity(paho: &Paho, wanted: u32) -> Result<u32, Failure> {
    let directory = directory::scratch()?;
    let server = ServerProcess::with_mqtt(directory.path(), wanted)?;
    Ok(paho.run(&server, "capacity", &format!("-clients={wanted}"))?.clients)
}

/// Each case gets new servers.
struct Servers {
    ours: ServerProcess,
    mosquitto: ServerProcess,
    _directory: TempDir,
}

impl Servers {
    /// `None` if Mosquitto is not installed.
    fn start(scale: &Scale) -> Result<Option<Self>, Failure> {
        let Some(mosquitto) = ServerProcess::mosquitto()? else { return Ok(None) };
        let directory = directory::scratch()?;
        let ours = ServerProcess::with_mqtt(directory.path(), scale.mqtt_connections)?;
        Ok(Some(Self { ours, mosquitto, _directory: directory }))
    }

    /// Each server begins every other round.
    fn take_turns(
        &self,
        name: String,
        scale: &Scale,
        run: impl Fn(&ServerProcess) -> Result<Report, Failure>,
    ) -> Result<Rounds, Failure> {
        let mut rounds = Rounds { name, ours: Vec::new(), mosquitto: Vec::new() };
        for number in 0..scale.rounds.max(1) {
            if number % 2 == 0 {
                rounds.ours.push(run(&self.ours)?);
                rounds.mosquitto.push(run(&self.mosquitto)?);
            } else {
                rounds.mosquitto.push(run(&self.mosquitto)?);
                rounds.ours.push(run(&self.ours)?);
            }
        }
        Ok(rounds)
    }
}

/// The reports of one case.
struct Rounds {
    name: String,
    ours: Vec<Report>,
    mosquitto: Vec<Report>,
}

impl Rounds {
    fn row(&self, what: &str, unit: Unit, figure: impl Fn(&Report) -> f64) -> Row {
        let median_of = |reports: &[Report]| median(reports.iter().map(&figure).collect());
        Row::new(format!("{}, {what}", self.name), median_of(&self.ours), unit).beside(median_of(&self.mosquitto))
    }
}
