//! Encodes the rows of `publish --csv` and `publish --encode` by the schema of the stream.

use liftbridge_client::Client;
use liftbridge_ingest_formats::{BadRow, FileError, FileMessage, InputLocation, JsonRow, Reach, RowEncoder, RowFault};
use liftbridge_schemas::{DateRules, Dates, Encoder, EncoderChoice, PartRule, RowRules};

use super::PublishArguments;
use crate::failure::{self, Failure};
use crate::known_schemas::{KnownSchemas, checks_of};

#[derive(Debug, clap::Args)]
pub(super) struct SchemaArguments {
    /// Each message is JSON, as from `subscribe --decode --values`: encode it by the schema of the stream. CSV needs
    /// no flag: it is encoded if the stream has a `--schema-check`.
    #[arg(long, conflicts_with = "exported")]
    encode: bool,
    /// Encode by this version of the stream's subject. Default: the latest one.
    #[arg(long, conflicts_with = "exported", value_parser = clap::value_parser!(u32).range(1..), value_name = "NUMBER")]
    schema_version: Option<u32>,
    /// Encode as this record or Protobuf message. Default: the first one of the schema.
    #[arg(long, conflicts_with = "exported", value_name = "NAME")]
    schema_message: Option<String>,
    /// With `drop`, a column or field that the schema lacks is left out. Otherwise its row is bad.
    #[arg(long, conflicts_with = "exported", value_parser = ["refuse", "drop"], value_name = "RULE")]
    extra: Option<String>,
    /// How to read doubtful dates: `dmy`, `mdy` or `ymd` for their order, and `spreadsheet` or `unix` for bare numbers.
    #[arg(long, conflicts_with = "exported", value_name = "FORM")]
    #[arg(value_parser = |text: &str| Dates::named(text).ok_or(Dates::NAMES))]
    dates: Option<Dates>,
    /// The offset of the timestamps that name none, such as `Z` or `+01:00`.
    #[arg(long, conflicts_with = "exported", allow_hyphen_values = true, value_name = "OFFSET")]
    #[arg(value_parser = |text: &str| DateRules::parse_utc_offset(text).ok_or(DateRules::OFFSETS))]
    utc_offset: Option<i32>,
}

/// Encodes all rows of one command by the same version.
#[derive(Clone, Debug)]
pub(super) struct SchemaEncoding {
    encoder: Encoder,
    rules: RowRules,
}

impl SchemaEncoding {
    /// `None` if the messages are published as they are.
    pub(super) async fn of(arguments: &PublishArguments, client: &Client) -> Result<Option<Self>, Failure> {
        let PublishArguments { stream, csv, schema, .. } = arguments;
        let choice = EncoderChoice { version: schema.schema_version, message: schema.schema_message.clone() };
        let dates = DateRules { dates: schema.dates, utc_offset: schema.utc_offset };
        let is_asked_for = schema.encode
            || dates != DateRules::default()
            || schema.extra.is_some()
            || choice != EncoderChoice::default();
        let checks = match is_asked_for {
            true if !schema.encode && !csv.csv => {
                return Err(Failure::usage(
                    "--schema-version, --schema-message, --dates, --utc-offset and --extra need --encode or --csv",
                ));
            }
            true => Some(client.stream_checks(stream).await?),
            false if csv.has_rows() => checks_of(client, stream).await?,
            false => None,
        };
        let only_counts = checks.as_ref().is_some_and(|checks| checks.only_counts);
        let cannot = |reason| Failure::NotEncoded { stream: stream.clone(), reason };
        let Some(rule) = checks.and_then(|checks| PartRule::of_values(stream, &checks.value)) else {
            let reason = "it has no schema check: see `liftbridge-admin streams alter --schema-check`";
            return if is_asked_for { Err(cannot(reason.to_owned())) } else { Ok(None) };
        };
        let encoder = KnownSchemas::new(client).give_to(|answers| Encoder::new(&rule, &choice, answers)).await;
        let encoder = match encoder {
            Ok(encoder) => encoder.keeping_mismatches(only_counts),
            Err(reason) if only_counts && !is_asked_for => {
                failure::warn(&cannot(reason).to_string());
                return Ok(None);
            }
            Err(reason) => return Err(cannot(with_flags(&reason))),
        };
        let drops_extra = schema.extra.as_deref() == Some("drop");
        Ok(Some(Self { encoder, rules: RowRules { is_csv: csv.csv, decimal_sign: None, drops_extra, dates } }))
    }

    pub(super) fn field_names(&self) -> Vec<String> {
        self.encoder.field_names()
    }

    /// The last step of the parser of CSV.
    pub(super) fn for_rows(&self) -> RowEncoder {
        let own = self.clone();
        Box::new(move |row| own.encode_row(row))
    }

    /// Encodes a message whose value is JSON.
    pub(super) fn encode_line(&self, mut entry: FileMessage) -> Result<FileMessage, FileError> {
        let (mut value, line) = (entry.message.value.to_vec(), entry.line.unwrap_or(1));
        let row = JsonRow { value: &mut value, headers: &mut entry.message.headers, decimal_sign: None };
        self.encode_row(row).map_err(|RowFault { column, reason }| {
            let reason = if let Some(field) = column { format!("field `{field}`: {reason}") } else { reason };
            BadRow { place: InputLocation::Line(line), number: line, column: None, reason, reach: Reach::Row }
        })?;
        entry.message.value = value.into();
        Ok(entry)
    }

    fn encode_row(&self, JsonRow { value, headers, decimal_sign }: JsonRow<'_>) -> Result<(), RowFault> {
        let encoded = self.encoder.encode(value, headers, RowRules { decimal_sign, ..self.rules });
        encoded.map_err(|mismatch| RowFault { column: mismatch.field(), reason: with_flags(mismatch.reason()) })
    }
}

/// The encoder's advice names the parameters of the HTTP API.
fn with_flags(reason: &str) -> String {
    let flags = [
        ["message", "--schema-message"],
        ["decimal", "--decimal"],
        ["extra=drop", "`--extra drop`"],
        ["dates", "--dates"],
        ["utc_offset", "--utc-offset"],
        ["skip", "--header-line"],
    ];
    flags.iter().fold(reason.to_owned(), |text, [option, flag]| text.replace(&format!("the option `{option}`"), flag))
}
