//! What the head of a request says about its body: the format, its options, and how the rows are published.

use std::time::Duration;

use axum::http::request::Parts;
use bytes::Bytes;
use liftbridge_broker::StreamOutline;
use liftbridge_ingest_formats::{
    Charset, ColumnTypes, CsvOptions, Format, HeaderRow, JsonOptions, Layout, LineProtocolOptions, Options, Precision,
    Quotes,
};
use liftbridge_listener::StoredContext;
use liftbridge_schemas::{DateRules, Dates, EncoderChoice};
use liftbridge_types::{AckPolicy, DELAY_HEADER, DELIVER_AT_HEADER, Header, TIME_TO_LIVE_HEADER, time_to_live};

use super::held::HeldBody;
use super::idempotency::Idempotency;
use crate::context::Api;
use crate::parameters::{ACK_POLICIES, Known, Parameters, ack_policy, header_text};
use crate::refusal::{Code, Refusal, quoted};

/// The media type that `curl -d` sends by itself. It says nothing about the body.
const FORM: &str = "application/x-www-form-urlencoded";
/// How long the server waits for acks, in seconds, unless the request says otherwise.
const TIMEOUT_DEFAULT: u64 = 30;
const TIMEOUT_MAX: u64 = 300;

/// How one body is published.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(super) options: Options,
    /// For a stream with a schema: what encodes the rows, and whether fields that it lacks are left out.
    pub(super) schema: EncoderChoice,
    pub(super) drops_extra: bool,
    pub(super) dates: DateRules,
    pub(crate) ack_policy: AckPolicy,
    pub(crate) skips_bad_rows: bool,
    pub(super) partition: Option<u32>,
    pub(super) expected_offset: Option<u64>,
    pub(super) lists_offsets: bool,
    pub(crate) idempotency: Idempotency,
    pub(crate) context: StoredContext,
    /// How long the server waits for the next ack.
    pub(super) timeout: Duration,
    pub(crate) may_be_empty: bool,
    /// Whether the request names no format, so that the body must look like JSON.
    is_format_guessed: bool,
    is_from_curl_data: bool,
}

impl Plan {
    /// The defaults. The policy is `ALL`, because senders delete their copy when they get a 2xx.
    pub(crate) fn new(api: &Api, layout: Layout) -> Self {
        Self {
            options: Options { message_bytes_max: api.message_bytes_max, ..Options::new(layout) },
            schema: EncoderChoice::default(),
            drops_extra: false,
            dates: DateRules::default(),
            ack_policy: AckPolicy::All,
            skips_bad_rows: false,
            partition: None,
            expected_offset: None,
            lists_offsets: false,
            idempotency: Idempotency::default(),
            context: StoredContext::default(),
            timeout: Duration::from_secs(TIMEOUT_DEFAULT),
            may_be_empty: false,
            is_format_guessed: false,
            is_from_curl_data: false,
        }
    }

    /// The plan of a request to a publish path. `of_path` is the format that the path names.
    pub(super) fn of_request(api: &Api, of_path: Option<Format>, known: Known, head: &Parts) -> Result<Self, Refusal> {
        let mut parameters = Parameters::parse(head.uri.query(), known)?;
        parameters.add_header("key_field", &head.headers, "X-Liftbridge-Key-Field")?;
        parameters.add_header("ack", &head.headers, "X-Liftbridge-Ack-Policy")?;
        let media = MediaType::parse(header_text(&head.headers, "content-type"));
        let is_format_guessed = of_path.is_none() && media.says_nothing();
        let format =
            of_path.or_else(|| Format::of_media_type(&media.name)).or(is_format_guessed.then_some(Format::Json));
        let format = format.ok_or_else(|| unknown_format(&format!("`Content-Type` is {}", quoted(&media.name))))?;
        let mut plan = Self {
            ack_policy: parameters.value("ack", ACK_POLICIES, ack_policy)?.unwrap_or(AckPolicy::All),
            skips_bad_rows: parameters.is("bad_rows", "skip", "refuse")?,
            partition: parameters.partition()?,
            expected_offset: parameters.number("expected_offset", 0..=i64::MAX.unsigned_abs())?,
            lists_offsets: parameters.is("offsets", "true", "false")?,
            timeout: Duration::from_secs(parameters.number("timeout", 1..=TIMEOUT_MAX)?.unwrap_or(TIMEOUT_DEFAULT)),
            idempotency: Idempotency::of_request(&head.headers)?,
            context: StoredContext::of(&head.headers),
            may_be_empty: of_path == Some(Format::Raw),
            is_format_guessed,
            is_from_curl_data: media.name == FORM,
            ..Self::new(api, layout(format, &media, &mut parameters)?)
        };
        let options = &mut plan.options;
        if format != Format::Raw {
            let name = |name: &str| (!name.is_empty()).then(|| name.to_owned());
            options.key_field = parameters.value("key_field", "the name of a field", name)?;
            let version = |text: &str| text.parse().ok().filter(|version| *version > 0);
            plan.schema.version = parameters.value("schema_version", "a number from 1", version)?;
            plan.schema.message = parameters.value("message", "the name of a record or message", name)?;
            plan.drops_extra = parameters.is("extra", "drop", "refuse")?;
            plan.dates.dates = parameters.value("dates", Dates::NAMES, Dates::named)?;
            plan.dates.utc_offset = parameters.value("utc_offset", DateRules::OFFSETS, DateRules::parse_utc_offset)?;
        }
        if options.layout == Layout::Whole {
            let content_type = head.headers.get("content-type").filter(|_| !media.says_nothing());
            options.headers.extend(content_type.map(|value| header("Content-Type", value.as_bytes())));
        } else if !matches!(format, Format::Msgpack | Format::MsgpackColumnar) {
            options.charset = media.charset()?;
        }
        let ttl = |text: &str| {
            time_to_live([(TIME_TO_LIVE_HEADER.as_bytes(), text.as_bytes())])
                .ok()
                .map(|_| header(TIME_TO_LIVE_HEADER, text.as_bytes()))
        };
        options.headers.extend(parameters.value("ttl", "seconds, a duration such as `1h30m`, or `never`", ttl)?);
        options.headers.extend(delay_headers(&mut parameters, head)?);
        match parameters.left_over() {
            Some(_) if is_format_guessed => Err(unknown_format("the request names no format")),
            Some(name) => {
                Err(Refusal::bad_parameter(format!("`{name}` does not belong to the format `{}`", format.name())))
            }
            None => Ok(plan),
        }
    }

    /// Refuses what this stream cannot do.
    pub(super) fn check_against(&self, stream: &StreamOutline) -> Result<(), Refusal> {
        if let Some(partition) = self.partition.filter(|partition| *partition >= stream.partition_count) {
            return Err(Refusal::no_partition(partition, stream.partition_count));
        }
        self.idempotency.check_against(stream)?;
        let (expects_offset, is_unacknowledged) = (self.expected_offset.is_some(), self.ack_policy == AckPolicy::None);
        let error = match () {
            () if stream.readonly_partitions.len() == stream.partition_count as usize => {
                return Err(Refusal::new(Code::Readonly, "the stream is read-only"));
            }
            () if expects_offset && !stream.expects_offsets => {
                "`expected_offset` needs a stream with concurrency control"
            }
            () if expects_offset && self.partition.is_none() && stream.partition_count > 1 => {
                "`expected_offset` needs `partition`"
            }
            () if is_unacknowledged && stream.expects_offsets => {
                "a stream with concurrency control does not take `ack=none`"
            }
            () if is_unacknowledged && self.lists_offsets => "with `ack=none` the answer has no offsets",
            () => return Ok(()),
        };
        Err(Refusal::bad_parameter(error))
    }

    /// Refuses a body that is empty, or that cannot be what the sender meant.
    pub(super) fn check_start(&self, held: &HeldBody) -> Result<(), Refusal> {
        if held.pieces().next().is_none() && !self.may_be_empty {
            return Err(Refusal::new(Code::EmptyBody, "the body is empty"));
        }
        let first =
            || held.pieces().flatten().find(|byte| !byte.is_ascii_whitespace() && !b"\xef\xbb\xbf".contains(byte));
        if self.is_format_guessed && !matches!(first(), Some(b'{' | b'[')) {
            return Err(unknown_format("the request names no format"));
        }
        let has_header = matches!(&self.options.layout, Layout::Csv(csv) if csv.columns.is_none());
        if has_header && self.is_from_curl_data && !held.pieces().flatten().any(|byte| matches!(byte, b'\r' | b'\n')) {
            let error = "the body has only one line: sent with `curl -d`? use `--data-binary` or `-T`";
            return Err(Refusal::new(Code::BadBody, error));
        }
        Ok(())
    }
}

/// The headers for all messages that the request's parameters or its own headers ask for. The broker's rules check
/// them.
fn delay_headers(parameters: &mut Parameters, head: &Parts) -> Result<Vec<Header>, Refusal> {
    let mut headers = Vec::new();
    for (parameter, name) in [("delay", DELAY_HEADER), ("deliver_at", DELIVER_AT_HEADER)] {
        parameters.add_header(parameter, &head.headers, name)?;
        // The other headers of this API have the prefix, and a delay that is overlooked runs a job early.
        parameters.add_header(parameter, &head.headers, &format!("X-{name}"))?;
        headers.extend(parameters.text(parameter).map(|text| header(name, text.as_bytes())));
    }
    Ok(headers)
}

/// The value of `Content-Type`, in lower case.
struct MediaType {
    name: String,
    parameters: Vec<(String, String)>,
}

impl MediaType {
    fn parse(text: &str) -> Self {
        let text = text.to_ascii_lowercase();
        let mut parts = text.split(';');
        let name = parts.next().unwrap_or_default().trim().to_owned();
        let clean = |text: &str| text.trim().trim_matches('"').to_owned();
        Self {
            name,
            parameters: parts
                .filter_map(|part| part.split_once('='))
                .map(|(name, value)| (clean(name), clean(value)))
                .collect(),
        }
    }

    fn says_nothing(&self) -> bool {
        self.name.is_empty() || self.name == FORM
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    fn charset(&self) -> Result<Option<Charset>, Refusal> {
        let unknown = |label| {
            let error = format!(
                "the character set {} is not known: common ones are utf-8, utf-16le and windows-1252",
                quoted(label)
            );
            Refusal::new(Code::UnsupportedFormat, error)
        };
        self.parameter("charset").map(|label| Charset::named(label).ok_or_else(|| unknown(label))).transpose()
    }
}

fn layout(format: Format, media: &MediaType, parameters: &mut Parameters) -> Result<Layout, Refusal> {
    Ok(match format {
        Format::Csv => Layout::Csv(csv_options(media, parameters)?),
        Format::LineProtocol => Layout::LineProtocol(LineProtocolOptions {
            precision: precision(parameters)?.unwrap_or_default(),
            timestamp_in_value: parameters.is("timestamp", "value", "header")?,
        }),
        Format::Msgpack => Layout::Msgpack,
        Format::MsgpackColumnar => Layout::MsgpackColumnar,
        Format::Json => Layout::Json(JsonOptions {
            keeps_arrays: parameters.is("split", "false", "true")?,
            items: parameters.text("items"),
            as_messages: parameters.is("as", "messages", "values")?,
        }),
        Format::Raw if parameters.is("lines", "true", "false")? => Layout::Lines,
        Format::Raw => Layout::Whole,
    })
}

/// The unit of timestamps in line protocol. Some senders leave the value empty.
pub(crate) fn precision(parameters: &mut Parameters) -> Result<Option<Precision>, Refusal> {
    let read = |name: &str| if name.is_empty() { Some(None) } else { Precision::named(name).map(Some) };
    Ok(parameters.value("precision", "`ns`, `us`, `ms`, `s`, `m`, `h` or `auto`", read)?.flatten())
}

fn csv_options(media: &MediaType, parameters: &mut Parameters) -> Result<CsvOptions, Refusal> {
    let delimiter = |text: &str| match *text.as_bytes() {
        [b't', b'a', b'b'] => Some(b'\t'),
        [byte] if !matches!(byte, b'"' | b'\r' | b'\n') => Some(byte),
        _ => None,
    };
    let delimiter = parameters.value("delimiter", "one ASCII character that is no quote, or `tab`", delimiter)?;
    let header =
        parameters.value("header", "`none` or `first`", |text| ["none", "first"].iter().position(|it| *it == text))?;
    let header = header.or_else(|| ["absent", "present"].iter().position(|it| Some(*it) == media.parameter("header")));
    let columns = parameters.text("columns").map(|names| names.split(',').map(|name| name.trim().to_owned()).collect());
    if header == Some(0) && columns.is_none() {
        return Err(Refusal::bad_parameter("a body without a header needs `columns=`"));
    }
    let types = parameters.value("types", ColumnTypes::ALLOWED, ColumnTypes::parse)?.unwrap_or_default();
    let has_tabs = media.name == "text/tab-separated-values";
    let quotes = parameters.value("quotes", "`double` or `none`", Quotes::named)?;
    Ok(CsvOptions {
        delimiter: delimiter.or(has_tabs.then_some(b'\t')),
        decimal: parameters
            .value("decimal", "`.` or `,`", |text| text.bytes().next().filter(|_| matches!(text, "." | ",")))?,
        skipped_lines: parameters.number("skip", 0..=u32::MAX.into())?.unwrap_or_default(),
        header: if header == Some(1) { HeaderRow::First } else { HeaderRow::Detected },
        columns,
        default_type: types.of_all,
        types: types.named,
        quotes: quotes.unwrap_or(if has_tabs { Quotes::Unlikely } else { Quotes::Detected }),
        fills_short_rows: parameters.is("short_rows", "null", "refuse")?,
        ..CsvOptions::default()
    })
}

fn header(name: &'static str, value: &[u8]) -> Header {
    Header { name: Bytes::from_static(name.as_bytes()), value: Bytes::copy_from_slice(value) }
}

fn unknown_format(fault: &str) -> Refusal {
    let types = Format::ALL.map(|format| format.media_types()[0]).join(", ");
    let names = Format::ALL.map(Format::name).join(", /");
    Refusal::new(
        Code::UnsupportedFormat,
        format!("{fault}: set `Content-Type` to one of {types}, or end the path with /{names}"),
    )
}
