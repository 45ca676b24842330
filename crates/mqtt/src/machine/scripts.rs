//! Runs the scripts in the folder `scripts` against the machine of a connection. A script has commands, each after
//! `> `, with what the machine then does on the lines below. Lines that begin with `#` are comments.
//!
//! The sessions are in a real table. A save reaches it only at the command `saved`, so `crash` can come at any step.

mod transcript;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use liftbridge_mqtt_state::{
    MqttAnswer, MqttError, OpenSession, Overlaps, Qos, RetainedPage, RoutedMessage, SessionChanges, SessionRequest,
    Sessions, SubscriptionOptions, TopicStreams,
};
use liftbridge_types::{Offset, PartitionId, StreamId};

use super::*;
use crate::config::IfRefused;
use crate::message::{Delivery, LoggedMessage};
use crate::packet::{SendRetained, Version, WantedFilter};

const PARTITION: PartitionKey = PartitionKey { stream: StreamId::new(1), partition: PartitionId::new(0).unwrap() };
const CONFIG: ConnectionConfig = ConnectionConfig {
    if_refused: IfRefused::Close,
    overlaps: Overlaps::CopyForEachId,
    filters_max: 3,
    shared_filters_max: 1,
    in_flight_max: 2,
};

/// Allows everything but the subjects that begin with `$SYS` or `secret`.
struct Lenient;

impl Server for Lenient {
    fn now(&self) -> Timestamp {
        Timestamp::EPOCH
    }

    fn may_publish(&self, subject: &str) -> bool {
        !subject.starts_with("secret") && !subject.starts_with("$SYS")
    }

    fn may_receive(&self, subject: &str) -> bool {
        self.may_publish(subject)
    }

    fn check_publish(&self, subject: &str) -> Result<(), Refusal> {
        self.may_publish(subject).then_some(()).ok_or_else(|| Reason::NotAuthorized.because("denied"))
    }

    fn check_subscribe(&self, subject: &str) -> Result<(), Refusal> {
        self.check_publish(subject)
    }

    fn reserve_filter(&mut self, _: &Filter) -> Result<(), Refusal> {
        Ok(())
    }

    fn reserve_unreleased(&mut self, _: usize) -> bool {
        true
    }

    fn partition_of(&self, _: &str) -> Option<PartitionKey> {
        Some(PARTITION)
    }

    fn granted_expiry(&self, wanted_seconds: u32) -> u32 {
        wanted_seconds
    }

    fn has_messages_before(&self, _: &Positions) -> bool {
        false
    }

    fn can_deliver(&self) -> bool {
        true
    }
}

#[derive(Default)]
struct World {
    table: Sessions,
    machine: Option<Machine>,
    connection: ConnectionId,
    running_save: Option<SessionChanges>,
    save_count: u64,
    /// The messages of the one partition, and how many of them the session has taken.
    log: Vec<Arc<LoggedMessage>>,
    position: usize,
}

fn message(qos: &str, topic: &str, payload: &str) -> TopicMessage {
    let qos = Qos::new(qos.strip_prefix("qos").unwrap().parse().unwrap()).unwrap();
    TopicMessage { topic: topic.to_owned(), payload: payload.to_owned().into(), qos, ..TopicMessage::default() }
}

fn end_at(offset: usize) -> Positions {
    [(PARTITION, Offset::new(offset as u64))].into()
}

fn packet(words: &[&str]) -> Packet {
    let id = |text: &str| text.parse().unwrap();
    match *words {
        ["PUBLISH", number, qos, topic, payload] => {
            Packet::Publish { id: id(number), alias: None, message: message(qos, topic, payload) }
        }
        ["PUBACK", number] => Packet::PubAck { id: id(number), code: 0 },
        ["PUBREC", number] => Packet::PubRec { id: id(number), code: 0 },
        ["PUBREL", number] => Packet::PubRel { id: id(number) },
        ["PUBCOMP", number] => Packet::PubComp { id: id(number) },
        ["SUBSCRIBE", qos, ref filters @ ..] => {
            let wanted = |text: &&str| {
                let (text, id) = text.split_once('=').map_or((*text, None), |(text, id)| (text, id.parse().ok()));
                let options = SubscriptionOptions { qos: message(qos, "", "").qos, id, ..Default::default() };
                let send_retained = if text.starts_with("kept") { SendRetained::Always } else { SendRetained::Never };
                WantedFilter { text: text.to_owned(), options, send_retained }
            };
            Packet::Subscribe { id: 1, filters: filters.iter().map(wanted).collect() }
        }
        ["UNSUBSCRIBE", filter] => Packet::Unsubscribe { id: 1, filters: vec![filter.to_owned()] },
        ["PINGREQ"] => Packet::PingReq,
        _ => panic!("unknown command {words:?}"),
    }
}

impl World {
    /// The earlier connection ends without a last save.
    fn connect(&mut self, options: &[&str]) {
        let replaces = Some(self.connection.clone());
        self.connection.number += 1;
        self.connection.server.id = "a".to_owned();
        let expiry_seconds = if options.contains(&"persistent") { 60 } else { 0 };
        let open = OpenSession { connection: self.connection.clone(), replaces, expiry_seconds, ..Default::default() };
        let Ok(MqttAnswer::Opened(state)) = self.table.handle(SessionRequest::Open(open)) else { panic!("not opened") };
        let state = *state.unwrap_or_default();
        self.position = state.positions.get(&PARTITION).map_or(0, |offset| offset.get().try_into().unwrap());
        self.running_save = None;
        let client = Client {
            key: SessionKey::default(),
            connection: self.connection.clone(),
            is_bridge: options.contains(&"bridge"),
            receive_max: u16::MAX,
            expiry_seconds,
            will: WillChoice::Publish,
        };
        self.machine = Some(Machine::new(CONFIG, client, Encoder::new(Version::V5), state, end_at(self.log.len())));
    }

    fn run(&mut self, words: &[&str]) -> Vec<String> {
        if let ["connect" | "crash", options @ ..] = words {
            self.connect(options);
            return self.settle();
        }
        match self.take(words) {
            Ok(()) => self.settle(),
            Err(end) => vec![format!("close: {}", transcript::of_end(&end))],
        }
    }

    fn take(&mut self, words: &[&str]) -> Result<(), End> {
        let machine = self.machine.as_mut().unwrap();
        match *words {
            ["appended", number] => machine.on_appended(number.parse().unwrap(), Ok(Stored::Now))?,
            ["failed", number, how] => {
                let reason = if how == "for-now" { Reason::Busy } else { Reason::InvalidPayload };
                machine.on_appended(number.parse().unwrap(), Err(reason.because("failed")))?;
            }
            ["saved"] => {
                self.save_count += 1;
                let changes = self.running_save.take().unwrap();
                let connection = self.connection.clone();
                let save = SessionRequest::SaveChanges { connection, sequence: self.save_count, changes };
                machine.on_saved(self.table.handle(save).map(drop))?;
            }
            ["table", "full"] => machine.on_saved(Err(MqttError::Full("full".to_owned())))?,
            ["log", qos, topic, payload, ref options @ ..] => {
                let message = TopicMessage { retain: options.contains(&"retained"), ..message(qos, topic, payload) };
                self.log.push(Arc::new(LoggedMessage {
                    delivery: Delivery::new(message, Timestamp::EPOCH).unwrap(),
                    place: PartitionOffset { partition: PARTITION, offset: Offset::new(self.log.len() as u64) },
                    publisher: options.contains(&"own").then(SessionKey::default),
                    memory_bytes: 0,
                }));
            }
            ["retained", topic, payload] => {
                let streams = TopicStreams { default: String::new() };
                let message = message("qos0", topic, payload);
                let routed = RoutedMessage { message, streams, publisher: SessionKey::default(), owner: None };
                let page = RetainedPage { messages: vec![routed], continues_after: None };
                machine.on_retained_read(page, Timestamp::EPOCH);
            }
            _ => machine.on_packet(packet(words), &mut Lenient)?,
        }
        Ok(())
    }

    /// Runs rounds until the machine waits for a command.
    fn settle(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            let machine = self.machine.as_mut().unwrap();
            machine.resume(&mut Lenient).unwrap();
            let mut effects = VecDeque::from_iter(std::iter::from_fn(|| machine.next_effect()));
            let step = if effects.is_empty() { machine.deliver(&Lenient) } else { DeliveryStep::Made };
            if let Some(logged) = self.log.get(self.position).filter(|_| step == DeliveryStep::WantsMessage) {
                self.position += 1;
                machine.send_logged(Arc::clone(logged), &Lenient);
            } else if step != DeliveryStep::Made {
                lines.extend(transcript::of_packets(&machine.end_round()));
                effects.extend(machine.next_effect());
                if effects.is_empty() && !machine.can_resume(&Lenient) {
                    return lines;
                }
            }
            lines.extend(effects.into_iter().filter_map(|effect| self.carry_out(effect)));
        }
    }

    /// Answers reads of the log at once. Other effects wait for their command.
    fn carry_out(&mut self, effect: Effect) -> Option<String> {
        let machine = self.machine.as_mut().unwrap();
        match effect {
            Effect::Save => {
                let save = machine.begin_save(Progress { positions: end_at(self.position), ..Progress::default() })?;
                return Some(transcript::of_save(self.running_save.insert(save.changes)));
            }
            Effect::AddFilters(_) => machine.on_filters_added(Ok(end_at(self.log.len()))).unwrap(),
            Effect::ReadAgain(Stale::Logged(place)) => {
                let logged = &self.log[usize::try_from(place.offset.get()).unwrap()];
                machine.on_read_again(Some(&logged.delivery), &Lenient);
            }
            other => return transcript::of_effect(&other),
        }
        None
    }
}

#[test]
fn each_command_of_each_script_has_its_expected_result() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/machine/scripts");
    let mut paths = Vec::from_iter(std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()));
    paths.retain(|path| path.extension().is_some_and(|it| it == "txt"));
    assert!(!paths.is_empty());
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        let mut lines = (1..).zip(text.lines()).filter(|(_, it)| !it.is_empty() && !it.starts_with('#')).peekable();
        let mut world = World::default();
        while let Some((number, command)) = lines.next() {
            let mut expected = Vec::new();
            while let Some((_, line)) = lines.next_if(|(_, line)| !line.starts_with('>')) {
                expected.push(line);
            }
            let words = Vec::from_iter(command.split_whitespace().skip(1));
            assert_eq!(world.run(&words), expected, "{}:{number}: {command}", path.display());
        }
    }
}
