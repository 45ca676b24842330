//! The lines in which a script expects what the machine does.

use liftbridge_mqtt_state::SessionChanges;
use liftbridge_mqtt_state::stored::{Part, PartKey};

use crate::machine::{Append, Effect, End, Event};

pub(super) fn of_end(end: &End) -> String {
    match end {
        End::ByClient => "by the client".to_owned(),
        End::ByServer(refusal) => format!("{:?}", refusal.reason),
    }
}

pub(super) fn of_effect(effect: &Effect) -> Option<String> {
    Some(match effect {
        Effect::Append(Append { number, message, attempt, .. }) => {
            let id = attempt.as_ref().map(|attempt| format!(" as {}", attempt.message_id)).unwrap_or_default();
            format!("append {number}: {} {}{id}", message.topic, message.payload.escape_ascii())
        }
        Effect::AwaitChangesQuota(count) => format!("await the quota for {count} changes"),
        Effect::ReadRetained { filter, .. } => format!("read retained {}", filter.as_str()),
        Effect::Count(Event::MessageRefused(refusal) | Event::FilterRefused(refusal)) => {
            format!("count: {}", refusal.text.split(':').next_back()?.trim())
        }
        _ => return None,
    })
}

pub(super) fn of_save(changes: &SessionChanges) -> String {
    let name = |key: &PartKey| match key {
        PartKey::InFlight(id) => Some(format!("in-flight-{id}")),
        PartKey::Unreleased(id) => Some(format!("unreleased-{id}")),
        PartKey::Position(_) => Some("position".to_owned()),
        PartKey::Subscription(filter) => Some(filter.as_str().to_owned()),
        _ => None,
    };
    let written = changes.written.iter().map(Part::key).filter_map(|key| name(&key)).map(|name| format!(" {name}"));
    let removed = changes.removed.iter().filter_map(name).map(|name| format!(" -{name}"));
    format!("save{}", String::from_iter(written.chain(removed)))
}

/// All packets of the scripts are shorter than 128 bytes.
pub(super) fn of_packets(mut bytes: &[u8]) -> Vec<String> {
    let mut lines = Vec::new();
    while let [first, length, rest @ ..] = bytes {
        let (body, later) = rest.split_at((*length).into());
        lines.push(format!("send {}", of_packet(*first, body)));
        bytes = later;
    }
    lines
}

fn of_packet(first: u8, body: &[u8]) -> String {
    let ack = |name| format!("{name} {}{}", body[1], body.get(2).map(|code| format!(" {code:#x}")).unwrap_or_default());
    match first >> 4 {
        3 => of_publish(first, body),
        4 => ack("PUBACK"),
        5 => ack("PUBREC"),
        6 => ack("PUBREL"),
        7 => ack("PUBCOMP"),
        9 => format!("SUBACK {:x?}", &body[3 + usize::from(body[2])..]),
        11 => "UNSUBACK".to_owned(),
        13 => "PINGRESP".to_owned(),
        _ => panic!("unexpected packet {first:#x}"),
    }
}

fn of_publish(first: u8, body: &[u8]) -> String {
    let qos = first >> 1 & 3;
    let (topic, rest) = body[2..].split_at(body[1].into());
    let (id, rest) = rest.split_at(if qos == 0 { 0 } else { 2 });
    let (properties, payload) = rest[1..].split_at(rest[0].into());
    let mut line =
        format!("PUBLISH {} qos{qos} {} {}", id.last().unwrap_or(&0), topic.escape_ascii(), payload.escape_ascii());
    line.extend(properties.chunks(2).map(|subscription_id| format!(" id={}", subscription_id[1])));
    line.extend((first & 1 == 1).then_some(" retained"));
    line.extend((first & 8 == 8).then_some(" dup"));
    line
}
