//! The client's end of a NATS connection in memory. The world polls it, so a client can outlive its server.

use futures_util::FutureExt as _;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::{Durable, JetStreamFault};
use crate::cluster::checkers::jetstream::Content;

/// The subjects to which pulled messages, and those of an ordered consumer, are delivered.
pub(super) const PULLED: &str = "pulled";
pub(super) const ORDERED: &str = "ordered";
const NO_RESPONDERS: &str = "NATS/1.0 503\r\n\r\n";

/// A connection. Dropping it closes it, after the bytes that were written.
#[derive(Debug)]
pub(in crate::cluster) struct Wire {
    pub(super) server: u64,
    /// Whether the server has closed its end.
    pub(super) is_closed: bool,
    pipe: DuplexStream,
    unwritten: Vec<u8>,
    unparsed: Vec<u8>,
    arrived: Vec<Incoming>,
    fault: Option<JetStreamFault>,
}

/// A message for a subscription.
#[derive(Clone, Debug)]
pub(super) struct Incoming {
    /// The id that the client has given its subscription.
    pub(super) subscription: String,
    pub(super) reply: Option<String>,
    pub(super) content: Content,
}

/// The numbers in the reply subject of a delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeliveryNumbers {
    pub(super) attempt: u64,
    pub(super) sequence: u64,
    pub(super) consumer_sequence: u64,
    pub(super) pending: u64,
}

impl Incoming {
    pub(super) fn status(&self) -> Option<u16> {
        self.content.headers.strip_prefix("NATS/1.0 ")?.get(..3)?.parse().ok()
    }

    /// `None` unless it is a delivery of a consumer.
    pub(super) fn numbers(&self) -> Option<DeliveryNumbers> {
        let tokens = self.reply.as_ref()?.strip_prefix("$JS.ACK.")?.split('.').skip(2);
        let numbers = Vec::from_iter(tokens.filter_map(|token| token.parse().ok()));
        let [attempt, sequence, consumer_sequence, _time, pending] = numbers[..] else { return None };
        Some(DeliveryNumbers { attempt, sequence, consumer_sequence, pending })
    }
}

impl Wire {
    pub(in crate::cluster) fn new(server: u64, pipe: DuplexStream, fault: Option<JetStreamFault>) -> Self {
        let unwritten = b"CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\n".to_vec();
        Self { server, is_closed: false, pipe, unwritten, unparsed: Vec::new(), arrived: Vec::new(), fault }
    }

    pub(super) fn subscribe(&mut self, subject: &str, id: &str) {
        self.unwritten.extend(format!("SUB {subject} {id}\r\n").bytes());
    }

    /// Subscribes for one message.
    pub(super) fn subscribe_once(&mut self, subject: &str, id: &str) {
        self.subscribe(subject, id);
        self.unwritten.extend(format!("UNSUB {id} 1\r\n").bytes());
    }

    pub(super) fn publish(&mut self, mut content: Content, reply: Option<&str>) {
        let is_dropped = match self.fault {
            Some(JetStreamFault::FalseConfirmation) => content.payload == "+ACK",
            Some(JetStreamFault::LostPurge) => content.subject.contains("PURGE"),
            _ => false,
        };
        if let Some(inbox) = reply.filter(|_| is_dropped) {
            let content = Content::without_headers(inbox, "");
            return self.arrived.push(Incoming { subscription: "answers".to_owned(), reply: None, content });
        }
        let is_plain_publish = reply.is_some() && content.subject.starts_with("orders.") && content.headers.is_empty();
        if self.fault == Some(JetStreamFault::DoublePublish) && is_plain_publish {
            self.publish(content.clone(), None);
        }
        if self.fault == Some(JetStreamFault::LostHeader) {
            content.headers = content.headers.replace("Tag: b\r\n", "");
        }
        let Content { subject, headers, payload } = content;
        let reply = reply.unwrap_or_default();
        let total = headers.len() + payload.len();
        let line = match headers.len() {
            0 => format!("PUB {subject} {reply} {total}"),
            header_bytes => format!("HPUB {subject} {reply} {header_bytes} {total}"),
        };
        self.unwritten.extend(format!("{line}\r\n{headers}{payload}\r\n").bytes());
    }

    /// Writes as much as the pipe takes, and returns the messages that have arrived.
    pub(super) fn exchange(&mut self) -> Result<Vec<Incoming>, String> {
        if !self.unwritten.is_empty()
            && let Some(Ok(count)) = self.pipe.write(&self.unwritten).now_or_never()
        {
            self.unwritten.drain(..count);
        }
        while !self.is_closed
            && let Some(read) = self.pipe.read_buf(&mut self.unparsed).now_or_never()
        {
            self.is_closed = !matches!(read, Ok(1..));
        }
        while self.parse_operation()? {}
        if self.fault == Some(JetStreamFault::Reordering) && self.arrived.iter().any(|it| it.subscription == PULLED) {
            self.arrived.reverse();
        }
        Ok(std::mem::take(&mut self.arrived))
    }

    /// Returns whether a whole operation was there.
    fn parse_operation(&mut self) -> Result<bool, String> {
        let text = str::from_utf8(&self.unparsed).map_err(|_| "the server sends bytes that no client has published")?;
        let Some((line, rest)) = text.split_once("\r\n") else { return Ok(false) };
        let unexpected = || format!("the server sends `{line}`");
        let mut words = Vec::from_iter(line.split(' '));
        let mut used = line.len() + 2;
        let mut incoming = None;
        match words[0] {
            "INFO" => {}
            "PING" => self.unwritten.extend(b"PONG\r\n"),
            operation @ ("MSG" | "HMSG") => {
                let mut size = || words.pop().and_then(|word| word.parse::<usize>().ok()).ok_or_else(unexpected);
                let total = size()?;
                let header_bytes = if operation == "HMSG" { size()? } else { 0 };
                let Some(body) = rest.get(..total + 2) else { return Ok(false) };
                let (headers, payload) = body[..total].split_at_checked(header_bytes).ok_or_else(unexpected)?;
                let [_, subject, subscription, ref reply @ ..] = words[..] else { return Err(unexpected()) };
                let content = Content { headers: headers.to_owned(), ..Content::without_headers(subject, payload) };
                let reply = reply.first().map(|reply| (*reply).to_owned());
                incoming = Some(Incoming { subscription: subscription.to_owned(), reply, content });
                used += body.len();
            }
            _ => return Err(unexpected()),
        }
        self.unparsed.drain(..used);
        incoming.into_iter().for_each(|incoming| self.pass_to_client(incoming));
        Ok(true)
    }

    fn pass_to_client(&mut self, mut incoming: Incoming) {
        let Some(fault) = self.fault else { return self.arrived.push(incoming) };
        let mut answer: Value = serde_json::from_str(&incoming.content.payload).unwrap_or_default();
        let is_chosen = incoming.numbers().is_some_and(|numbers| numbers.sequence % 3 == 0);
        let is_ordered = incoming.subscription == ORDERED;
        let reply = incoming.reply.clone().unwrap_or_default();
        match (fault, answer["seq"].as_u64(), answer["state"]["messages"].as_u64()) {
            (JetStreamFault::WrongSequence, Some(sequence), _) => {
                answer["seq"] = (sequence + 1).into();
                incoming.content.payload = answer.to_string();
            }
            (JetStreamFault::FalseRefusal, Some(_), _) => incoming.content.headers = NO_RESPONDERS.to_owned(),
            (JetStreamFault::WrongCount, _, Some(count)) => {
                answer["state"]["messages"] = (count + 1).into();
                incoming.content.payload = answer.to_string();
            }
            (JetStreamFault::LostDelivery, ..) if is_chosen && reply.contains(Durable::Pull.name()) => {
                return self.publish(Content::without_headers(&reply, "+ACK"), None);
            }
            (JetStreamFault::NonePending, ..) if is_ordered => {
                incoming.reply = reply.rsplit_once('.').map(|(others, _pending)| format!("{others}.0"));
            }
            (JetStreamFault::Gap, ..) if is_chosen && is_ordered => return,
            (JetStreamFault::Repetition, ..) if is_chosen && is_ordered => self.arrived.push(incoming.clone()),
            _ => {}
        }
        self.arrived.push(incoming);
    }
}
