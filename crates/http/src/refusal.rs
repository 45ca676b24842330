//! Why a request is refused, and its answer. Each kind of error of the broker gets its status code here.
//!
//! A request that can succeed later gets a 503, and one that never can gets a 4xx: senders keep their data after the
//! first and drop it after the second. There is no 429, because some senders drop their data at any 4xx.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_broker::{Classified, ErrorKind, FetchError, PublishError};
use liftbridge_gate::RefusalKind;
use liftbridge_ingest_formats::{BadRow, DecompressError, InputLocation, Reach};
use serde::Serialize;

/// How many characters of a client's text an error repeats.
const QUOTED_CHARACTERS_MAX: usize = 100;

/// The kind of a refusal, for programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Code {
    BadRow,
    BadParameter,
    BadBody,
    EmptyBody,
    Unauthorized,
    Forbidden,
    /// A 403, because Telegraf then keeps its data, and the stream can become writable.
    Readonly,
    NotFound,
    MethodNotAllowed,
    Timeout,
    Duplicate,
    /// The state of a stream or a group does not allow a change.
    Conflict,
    WrongOffset,
    TooLarge,
    UnsupportedFormat,
    UnsupportedEncoding,
    BeyondEnd,
    Unavailable,
}

impl From<ErrorKind> for Code {
    fn from(kind: ErrorKind) -> Self {
        use ErrorKind as K;
        match kind {
            K::Invalid | K::BadName | K::WrongState | K::Unsupported => Self::BadParameter,
            // One large message is no 413. Telegraf would halve its batch until that message is left, and keep it.
            K::BadMessage | K::TooLarge | K::OutOfSequence | K::Fenced => Self::BadRow,
            K::NotFound => Self::NotFound,
            K::Exists => Self::Duplicate,
            K::Denied => Self::Forbidden,
            K::Readonly => Self::Readonly,
            K::WrongOffset => Self::WrongOffset,
            K::OutOfRange | K::End => Self::BeyondEnd,
            K::Full | K::Damaged | K::Internal | K::NotLeader | K::Busy | K::Storage | K::Unavailable => {
                Self::Unavailable
            }
        }
    }
}

impl Code {
    pub(super) const fn status(self) -> StatusCode {
        match self {
            Self::BadRow | Self::BadParameter | Self::BadBody | Self::EmptyBody => StatusCode::BAD_REQUEST,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden | Self::Readonly => StatusCode::FORBIDDEN,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Self::Timeout => StatusCode::REQUEST_TIMEOUT,
            Self::Duplicate | Self::Conflict => StatusCode::CONFLICT,
            Self::WrongOffset => StatusCode::PRECONDITION_FAILED,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::UnsupportedFormat | Self::UnsupportedEncoding => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::BeyondEnd => StatusCode::RANGE_NOT_SATISFIABLE,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// Whether sending a refused request again would store messages twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stored {
    No,
    Some,
    Unknown,
}

/// A refused request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Refusal {
    /// It comes first, because Telegraf logs only the start of an answer.
    pub(super) error: String,
    pub(super) code: Code,
    #[serde(flatten)]
    pub(super) details: Box<Details>,
}

/// Marks an answer as a refusal, for the list of clients.
#[derive(Clone, Debug)]
pub(super) struct RefusalText(pub(super) String);

/// What only some refusals have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Details {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) line: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) byte: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) row: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) column: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next_offset: Option<u64>,
    /// Where the first copy of a duplicate is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) end: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) published: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stored: Option<Stored>,
    #[serde(flatten)]
    pub(super) rows: RowLists,
}

/// What became of the rows of a body, as ranges with their first and last row. Other rows are not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct RowLists {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) stored_rows: Vec<[u64; 2]>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) unknown_rows: Vec<[u64; 2]>,
}

impl Refusal {
    pub(super) fn new(code: Code, error: impl Into<String>) -> Self {
        Self { error: error.into(), code, details: Box::default() }
    }

    pub(super) fn bad_parameter(error: impl Into<String>) -> Self {
        Self::new(Code::BadParameter, error)
    }

    pub(super) fn unavailable(error: impl Into<String>) -> Self {
        Self::new(Code::Unavailable, error)
    }

    pub(super) fn stopping() -> Self {
        Self::unavailable("the server is stopping")
    }

    pub(super) fn cut_off() -> Self {
        Self::unavailable(crate::outage::REASON)
    }

    /// `count` messages were stored before, the first of them at `offset`.
    pub(super) fn duplicate(offset: u64, count: u64) -> Self {
        let what = if count == 1 { "a message was".to_owned() } else { format!("{count} messages were") };
        let mut refusal = Self::new(Code::Duplicate, format!("{what} stored before with the same id"));
        refusal.details.offset = Some(offset);
        refusal
    }

    /// Messages were handed to the broker, and their outcome is not known.
    pub(super) fn unacknowledged(why: &str) -> Self {
        let mut refusal = Self::unavailable(format!("{why}: messages may have been stored"));
        refusal.details.stored = Some(Stored::Unknown);
        refusal
    }

    pub(super) fn deleted() -> Self {
        Self::new(Code::NotFound, "the stream was deleted")
    }

    pub(super) fn no_partition(partition: u32, count: u32) -> Self {
        Self::new(Code::NotFound, format!("there is no partition {partition}: the stream has {count}, from 0"))
    }

    pub(super) fn no_stream(name: &str) -> Self {
        Self::new(Code::NotFound, format!("there is no stream {}", quoted(name)))
    }

    /// The broker has refused an operator's change.
    pub(super) fn of_change(error: &(impl Classified + ToString)) -> Self {
        let code = match error.class().kind {
            ErrorKind::WrongState | ErrorKind::Exists | ErrorKind::Fenced => Code::Conflict,
            kind => kind.into(),
        };
        Self::new(code, error.to_string())
    }

    pub(super) fn of_stream(name: &str, error: &FetchError) -> Self {
        match error {
            FetchError::NotFound => Self::no_stream(name),
            FetchError::Unavailable { reason } => Self::unavailable(reason),
        }
    }

    /// Says what a publish has stored before it was refused.
    pub(super) fn after(mut self, published: u64) -> Self {
        self.details.published = Some(published);
        self.details.stored.get_or_insert(if published == 0 { Stored::No } else { Stored::Some });
        self
    }

    /// The answer, with this body.
    pub(super) fn answer_with(&self, body: &impl Serialize) -> Response {
        let mut answer = json_line(self.code.status(), body);
        answer.extensions_mut().insert(RefusalText(self.error.clone()));
        let (name, value) = match self.code {
            Code::Unavailable => (header::RETRY_AFTER, "1"),
            Code::Unauthorized => (header::WWW_AUTHENTICATE, r#"Basic realm="liftbridge", Bearer"#),
            Code::UnsupportedEncoding => (header::ACCEPT_ENCODING, "gzip, zstd, deflate, snappy"),
            _ => return answer,
        };
        answer.headers_mut().insert(name, HeaderValue::from_static(value));
        answer
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        self.answer_with(&self)
    }
}

impl From<liftbridge_gate::Refusal> for Refusal {
    fn from(refusal: liftbridge_gate::Refusal) -> Self {
        // A quota gives no 429, because Telegraf's output for InfluxDB 1 drops its data at any 4xx.
        let code = match refusal.kind() {
            RefusalKind::Unauthenticated => Code::Unauthorized,
            RefusalKind::Denied => Code::Forbidden,
            RefusalKind::Unavailable => Code::Unavailable,
        };
        match refusal {
            // The gate's text is for gRPC clients, which compare it with that of the Go server.
            liftbridge_gate::Refusal::NoCredentials => {
                Self::new(code, "log in: this cluster needs a user and a password, a token or a client certificate")
            }
            _ => Self::new(code, refusal.to_string()),
        }
    }
}

impl From<liftbridge_pool::Full> for Refusal {
    fn from(full: liftbridge_pool::Full) -> Self {
        Self::unavailable(full.to_string())
    }
}

impl From<DecompressError> for Refusal {
    fn from(error: DecompressError) -> Self {
        match error {
            DecompressError::Invalid(_) => Self::new(Code::BadBody, error.to_string()),
            DecompressError::TooLarge => Self::new(Code::TooLarge, error.to_string()),
        }
    }
}

impl From<BadRow> for Refusal {
    fn from(bad: BadRow) -> Self {
        let mut refusal =
            Self::new(if bad.reach == Reach::Size { Code::TooLarge } else { Code::BadRow }, bad.to_string());
        match bad.place {
            InputLocation::Line(line) => refusal.details.line = Some(line),
            InputLocation::Byte(byte) => refusal.details.byte = Some(byte),
        }
        (refusal.details.row, refusal.details.column) = (Some(bad.number), bad.column);
        refusal
    }
}

impl From<&PublishError> for Refusal {
    fn from(error: &PublishError) -> Self {
        let mut refusal = Self::new(error.class().kind.into(), error.to_string());
        // The texts of these errors are those of the Go server, which name no numbers.
        match error {
            PublishError::IncorrectOffset { expected, next } => {
                refusal.error = format!("the next offset is {next}, not {expected}");
                refusal.details.next_offset = Some(next.get());
            }
            PublishError::TooLarge { bytes, limit } => {
                refusal.error = format!("the message has {bytes} bytes, the limit is {limit}");
            }
            _ => {}
        }
        refusal.details.stored = error.may_be_stored().then_some(Stored::Unknown);
        refusal
    }
}

/// An answer of one line of JSON.
pub(super) fn json_line(status: StatusCode, body: &impl Serialize) -> Response {
    let mut line = serde_json::to_vec(body).expect("answers have only text as names");
    line.push(b'\n');
    (status, [(header::CONTENT_TYPE, "application/json")], line).into_response()
}

/// A client's text in backticks, cut to a length for an error.
pub(super) fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS_MAX) {
        Some((end, _)) => format!("`{}…`", &text[..end]),
        None => format!("`{text}`"),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_broker::testing::{assert_recorded, publish_errors};

    use super::*;

    #[test]
    fn each_refusal_of_a_message_keeps_its_status_and_body() {
        let line = |it: Refusal| format!("{} {}", it.code.status().as_u16(), serde_json::to_string(&it).unwrap());
        assert_recorded("tests/refusals.txt", publish_errors().iter().map(Refusal::from).map(line));
    }
}
