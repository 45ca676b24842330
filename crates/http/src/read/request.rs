//! What a reader asks for.

use std::time::{Duration, SystemTime};

use axum::http::HeaderMap;
use axum::http::request::Parts;
use liftbridge_broker::{Isolation, StartPosition};
use liftbridge_types::LogPosition;

use super::item::Values;
use super::position::Position;
use crate::context::name_in;
use crate::login::Requester;
use crate::parameters::{Known, Parameters, header_text};
use crate::refusal::Refusal;

const PAGE_MESSAGES_DEFAULT: u64 = 100;
const PAGE_MESSAGES_MAX: u64 = 1000;
const WAIT_SECONDS_MAX: u64 = 60;

/// How the messages are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseMode {
    /// Some of them, as one JSON object.
    Page,
    /// All that there are, one on each line.
    Export,
    Events,
    WebSocket,
}

impl ResponseMode {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let has = |header: &str, word: &str| header_text(headers, header).to_ascii_lowercase().contains(word);
        match () {
            () if has("upgrade", "websocket") => Self::WebSocket,
            () if has("accept", "text/event-stream") => Self::Events,
            () if has("accept", "ndjson") || has("accept", "application/jsonl") => Self::Export,
            () => Self::Page,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Page => "JSON",
            Self::Export => "NDJSON",
            Self::Events => "an event stream",
            Self::WebSocket => "a WebSocket",
        }
    }
}

/// Where reading begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    At(StartPosition),
    /// Where an earlier answer has ended.
    After(Position),
}

/// The parameters of a read.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    pub(super) requester: Requester,
    pub(super) stream: String,
    /// `None` = all partitions.
    pub(super) partition: Option<u32>,
    pub(super) start: Start,
    pub(super) isolation: Isolation,
    /// Whether a value that is JSON is sent as itself.
    pub(super) values: Values,
    /// The most messages of a page or an export.
    pub(super) limit: u64,
    /// How long a page waits for its first message.
    pub(super) wait: Duration,
    /// How many messages a WebSocket gets before it asks for more; `None` = it need not ask.
    pub(super) credit: Option<u64>,
}

impl ReadRequest {
    /// A read without limits, for the console. `from`, and `isolation` in the query, are as in the API.
    pub(crate) fn new(head: &Parts, stream: &str, partition: Option<u32>, from: &str) -> Result<Self, Refusal> {
        let invalid =
            || Refusal::bad_parameter("the start must be an offset, or a time such as 2026-12-24T10:00:00Z or -1h");
        let requester = Requester::of(head);
        let stream = stream.to_owned();
        let start = start(from).ok_or_else(invalid)?;
        let query = head.uri.query().unwrap_or_default().as_bytes();
        Ok(Self {
            requester,
            stream,
            partition,
            start,
            isolation: isolation(&mut Parameters::parse_ignoring_others(query, &[&["isolation"]])?)?,
            values: Values::Text,
            limit: u64::MAX,
            wait: Duration::ZERO,
            credit: None,
        })
    }

    pub(super) fn parse(way: ResponseMode, known: Known, head: &Parts) -> Result<Self, Refusal> {
        let mut parameters = Parameters::parse(head.uri.query(), known)?;
        parameters.text("access_token");
        let from = parameters.value(
            "from",
            "`earliest` or `start`, `latest`, `new` or `end`, an offset, a time in RFC 3339, or a `next`",
            start,
        )?;
        if !header_text(&head.headers, "last-event-id").is_empty() {
            // A browser repeats its first URL when it connects again.
            parameters.text("last_event_id");
            parameters.add_header("last_event_id", &head.headers, "Last-Event-ID")?;
        }
        let resumed = parameters.value("last_event_id", "the id of an event", Position::parse)?.map(Start::After);
        let usual = if matches!(way, ResponseMode::Page | ResponseMode::Export) {
            StartPosition::Earliest
        } else {
            StartPosition::NewOnly
        };
        let mut request = Self {
            requester: Requester::of(head),
            stream: name_in(head),
            partition: parameters.partition()?,
            start: resumed.or(from).unwrap_or(Start::At(usual)),
            isolation: isolation(&mut parameters)?,
            values: Values::of(&mut parameters)?,
            limit: u64::MAX,
            wait: Duration::ZERO,
            credit: None,
        };
        match way {
            ResponseMode::Page => {
                request.limit = parameters.number("limit", 1..=PAGE_MESSAGES_MAX)?.unwrap_or(PAGE_MESSAGES_DEFAULT);
                request.wait =
                    Duration::from_secs(parameters.number("wait", 0..=WAIT_SECONDS_MAX)?.unwrap_or_default());
            }
            ResponseMode::Export => request.limit = parameters.number("limit", 1..=u64::MAX)?.unwrap_or(u64::MAX),
            ResponseMode::WebSocket => request.credit = parameters.number("credit", 0..=u64::MAX)?,
            ResponseMode::Events => {}
        }
        let misplaced = |name| Refusal::bad_parameter(format!("`{name}` has no meaning for {}", way.name()));
        parameters.left_over().map_or(Ok(request), |name| Err(misplaced(name)))
    }
}

fn isolation(parameters: &mut Parameters) -> Result<Isolation, Refusal> {
    let reads_all = parameters.is("isolation", "read_uncommitted", "read_committed")?;
    Ok(if reads_all { Isolation::ReadUncommitted } else { Isolation::ReadCommitted })
}

fn start(text: &str) -> Option<Start> {
    if let Some(next) = Position::parse(text) {
        return Some(Start::After(next));
    }
    // A `+` before the time zone arrives as a blank, unless the client has escaped it.
    let text = if text.contains('T') { text.replace(' ', "+") } else { text.to_owned() };
    Some(Start::At(match LogPosition::parse(&text, SystemTime::now().into()).ok()?.position {
        LogPosition::Earliest => StartPosition::Earliest,
        LogPosition::Latest => StartPosition::Latest,
        LogPosition::End => StartPosition::NewOnly,
        LogPosition::Offset(offset) => StartPosition::Offset(offset.get().cast_signed()),
        LogPosition::Time(time) => StartPosition::Timestamp(time),
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Timestamp;

    use super::*;

    #[test]
    fn a_start_is_a_word_an_offset_a_time_or_a_position() {
        let time = Start::At(StartPosition::Timestamp(Timestamp::from_nanos(1_705_305_600_000_000_000)));
        for text in ["2024-01-15T08:00:00Z", "2024-01-15T09:00:00+01:00", "2024-01-15T09:00:00 01:00"] {
            assert_eq!(start(text).as_ref(), Some(&time), "{text}");
        }
        assert_eq!(start("17"), Some(Start::At(StartPosition::Offset(17))));
        assert!(matches!(start("s1.0.11"), Some(Start::After(_))));
        assert_eq!(["", "-1", "oldest", "99999999999999999999"].map(start), [None, None, None, None]);
    }
}
