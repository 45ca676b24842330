//! Which delays a stream accepts from clients, and what becomes of a bad one. Copies keep the headers that they have.
//!
//! The server that has the client applies these rules, because only it knows whether the client would hear a refusal.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Content;
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaBatchError, KafkaWriter};
use liftbridge_types::{DELAY_HEADER, DELIVER_AT_HEADER, InvalidDelay, Message, Timestamp, due_time};

use crate::requests::Publish;

/// The names under which bad headers are stored. They are shorter than the original ones, so that the message cannot
/// become too large.
const IGNORED_DELAY_HEADER: &[u8] = b"Ignored-Delay";
const IGNORED_DELIVER_AT_HEADER: &[u8] = b"Ignored-Deliver-At";

/// What becomes of a message with a bad delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfBadDelay {
    /// It is refused.
    Refuse,
    /// Its publisher would not hear a refusal. So its header gets another name, and queues deliver it at once.
    Ignore,
}

/// The delays that a stream accepts at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DelayRules {
    /// The time of day.
    pub now: Timestamp,
    /// How long the stream keeps messages; `None` = no limit.
    pub retention: Option<Duration>,
    /// The feature level for delays, if the cluster is below it.
    pub missing_level: Option<u32>,
}

impl DelayRules {
    /// Whether a message has a header that these rules are about.
    #[inline]
    pub fn concern(message: &Message) -> bool {
        message.headers.iter().any(|header| ignored_name(&header.name).is_some())
    }

    /// Checks the delay of a message, if it has one.
    ///
    /// # Errors
    /// When queues could not deliver the message at the time that it asks for.
    #[inline]
    pub fn check(&self, content: Content<'_>) -> Result<(), InvalidDelay> {
        if content.has_headers() { self.check_headers(content) } else { Ok(()) }
    }

    fn check_headers(&self, content: Content<'_>) -> Result<(), InvalidDelay> {
        let Some(due) = due_time(|name| content.header(name), self.now)? else { return Ok(()) };
        let delay = due.since(self.now);
        let header = if content.header(DELAY_HEADER.as_bytes()).is_some() { DELAY_HEADER } else { DELIVER_AT_HEADER };
        if let Some(level) = self.missing_level {
            return Err(InvalidDelay::FeatureLevel { header, level });
        }
        if let Some(retention) = self.retention.filter(|retention| delay > *retention) {
            return Err(InvalidDelay::BeyondRetention { header, retention });
        }
        if let Some(time_to_live) = content.time_to_live().filter(|time_to_live| delay >= *time_to_live) {
            return Err(InvalidDelay::BeyondTimeToLive { header, time_to_live });
        }
        Ok(())
    }

    /// Checks all messages of a request. Returns the number of those whose delay is ignored.
    ///
    /// # Errors
    /// The first bad delay, unless bad delays are ignored.
    pub fn apply(&self, request: &mut Publish, if_bad: IfBadDelay) -> Result<u64, InvalidDelay> {
        let rest = request.rest.as_mut().map(Arc::make_mut).unwrap_or_default();
        let mut ignored_count = 0;
        for message in std::iter::once(&mut request.message).chain(rest) {
            let Err(error) = self.check(Content::from(&*message)) else { continue };
            if if_bad == IfBadDelay::Refuse {
                return Err(error);
            }
            for header in &mut message.headers {
                if let Some(name) = ignored_name(&header.name) {
                    header.name = name.into();
                }
            }
            ignored_count += 1;
        }
        Ok(ignored_count)
    }
}

impl Publish {
    /// Whether a client asks for a delay of one of its messages.
    #[inline]
    pub fn asks_for_delay(&self) -> bool {
        !self.is_from_server && self.messages().any(DelayRules::concern)
    }
}

/// The batch in which the delays of the records at these positions are ignored. The positions ascend.
pub(super) fn ignore_in_kafka_batch(
    batch: &KafkaBatch,
    positions: &[u32],
    plain_bytes_max: usize,
) -> Result<KafkaBatch, KafkaBatchError> {
    let mut writer = KafkaWriter::default();
    batch.records(plain_bytes_max)?.visit(|index, record| {
        if positions.binary_search(&index).is_ok() {
            let renamed = record.headers().map(|(name, value)| (ignored_name(name).unwrap_or(name), value));
            let headers = Vec::from_iter(renamed);
            writer.push((record.offset_delta, record.time), (record.key, record.value), headers.iter().copied());
        } else {
            writer.copy(record.offset_delta, &record);
        }
        Ok(())
    })?;
    Ok(writer.finish(batch.base_offset, batch.leader_epoch, *batch.head()))
}

/// `None` for a header that is not about delays.
fn ignored_name(name: &[u8]) -> Option<&'static [u8]> {
    if name == DELAY_HEADER.as_bytes() {
        Some(IGNORED_DELAY_HEADER)
    } else if name == DELIVER_AT_HEADER.as_bytes() {
        Some(IGNORED_DELIVER_AT_HEADER)
    } else {
        None
    }
}
