//! Fits the rows of one request to the stream's schema. It encodes rows of JSON, and finds other bad rows before they
//! are published, so that their refusal has their line.

use std::time::Duration;

use liftbridge_broker::{PublishError, SchemaChecker, StreamOutline};
use liftbridge_ingest_formats::{BadRow, ColumnType, Format, JsonRow, Layout, Parser, Row, RowEncoder, RowFault};
use liftbridge_schemas::{DateRules, Encoder, EncoderChoice, RowRules};
use liftbridge_types::Message;

use super::plan::Plan;
use super::routing::Routing;
use crate::context::Caller;
use crate::refusal::{Code, Refusal};

/// How old the latest version of an outside registry may be. A younger one would need a wait.
const VERSION_AGE_MAX: Duration = Duration::from_secs(1);

type RoutedRow = Result<(u32, Message), BadRow>;

/// The schema of one request.
pub(super) struct RowSchema {
    checker: Option<SchemaChecker>,
    encoder: Option<Encoder>,
    /// The choice of an encoder that may be outdated. The registry is asked about it at the first bad row.
    unconfirmed: Option<EncoderChoice>,
    /// Why the encoder may not be the latest one. Then a bad row may be a good one of a later version.
    lookup_failure: Option<Refusal>,
    /// Whether a row can be refused later.
    is_dry_run: bool,
    /// Set if the encoder is costly. It stands in for the request's parser while a job of the compute pool has that.
    spare_parser: Option<Parser>,
}

impl RowSchema {
    pub(super) async fn new(caller: &Caller, stream: &StreamOutline, plan: &Plan) -> Result<Self, Refusal> {
        let mut checker = caller.broker.schemas().dry_run_checker(stream, caller.gate.owner());
        let layout = &plan.options.layout;
        // A field that would be dropped is worth a wait.
        let may_be_old = caller.broker.schemas().is_outside() && !plan.drops_extra;
        let age_max = if may_be_old { VERSION_AGE_MAX } else { Duration::ZERO };
        let encoder = match checker.as_mut().filter(|_| layout.format() != Format::Raw) {
            Some(checker) => checker.encoder(&plan.schema, age_max).await.map_err(|error| Refusal::from(&error))?,
            None => None,
        };
        let only_counts = checker.as_ref().is_some_and(SchemaChecker::only_counts);
        let has_options =
            plan.schema != EncoderChoice::default() || plan.drops_extra || plan.dates != DateRules::default();
        if encoder.is_none() && !only_counts && has_options {
            let error = "`schema_version`, `message`, `dates`, `utc_offset` and `extra` need a stream that checks its values: \
                         see `liftbridge-admin streams alter --schema-check`";
            return Err(Refusal::bad_parameter(error));
        }
        let lookup_failure = checker
            .as_ref()
            .and_then(SchemaChecker::lookup_failure)
            .filter(|_| !only_counts)
            .map(|it| Refusal::from(&it));
        if let Some(lookup_failure) = lookup_failure.as_ref().filter(|_| plan.drops_extra) {
            return Err(lookup_failure.clone());
        }
        let encodes_all = encoder.is_some() && !matches!(layout, Layout::Json(json) if json.as_messages);
        let is_dry_run = !only_counts && (!encodes_all || checker.as_ref().is_some_and(SchemaChecker::checks_keys));
        let unconfirmed = (may_be_old && !only_counts && encoder.is_some()).then(|| plan.schema.clone());
        let spare_parser = encoder.as_ref().is_some_and(Encoder::is_costly).then(|| Parser::new(plan.options.clone()));
        Ok(Self { checker, encoder, unconfirmed, lookup_failure, is_dry_run, spare_parser })
    }

    pub(super) fn schema_id(&self) -> Option<i32> {
        self.encoder.as_ref().map(Encoder::id)
    }

    pub(super) fn parser(&self, plan: &Plan) -> Parser {
        let mut options = plan.options.clone();
        let Some(encoder) = self.encoder.clone() else { return Parser::new(options) };
        let mut rules = RowRules { drops_extra: plan.drops_extra, dates: plan.dates, ..RowRules::default() };
        if let Layout::Csv(csv) = &mut options.layout {
            // The schema gives the types.
            (csv.default_type, rules.is_csv) = (ColumnType::Text, true);
            csv.field_names = encoder.field_names();
        }
        let encode: RowEncoder = Box::new(move |JsonRow { value, headers, decimal_sign }| {
            let encoded = encoder.encode(value, headers, RowRules { decimal_sign, ..rules });
            encoded.map_err(|mismatch| RowFault { column: mismatch.field(), reason: mismatch.reason().to_owned() })
        });
        Parser::new(options).encoding(Some(encode))
    }

    /// Whether the stream has checks. If not, [`Self::next_row`] would only cost time.
    pub(super) fn has_checks(&self) -> bool {
        self.checker.is_some()
    }

    /// The parser's next row with its partition. It is a bad one if the stream would refuse it.
    ///
    /// # Errors
    /// When the registry does not answer.
    pub(super) async fn next_row(
        &mut self,
        routing: Routing<'_>,
        parser: &mut Parser,
    ) -> Result<Option<RoutedRow>, Refusal> {
        let mut row = match self.spare_parser {
            Some(_) => Box::pin(self.next_costly_row(parser)).await?.map(|row| routing.route(row, parser)),
            None => routing.next_row(parser),
        };
        if let Some(row) = row.as_mut().filter(|row| self.is_dry_run || row.is_err()) {
            self.dry_run(parser, row).await?;
        }
        Ok(row)
    }

    /// Not cancel safe, because the job has the parser. A publish runs to its end.
    async fn next_costly_row(&mut self, parser: &mut Parser) -> Result<Option<Result<Row, BadRow>>, Refusal> {
        let Some((checker, spare)) = self.checker.as_mut().zip(self.spare_parser.take()) else {
            return Ok(parser.next_row());
        };
        let mut lent = std::mem::replace(parser, spare);
        let (row, lent) = checker.compute(move || (lent.next_row(), lent)).await;
        self.spare_parser = Some(std::mem::replace(parser, lent));
        let bytes = if let Some(Ok(row)) = &row { row.message.payload_bytes() } else { 0 };
        checker.allow_time_for(bytes).map_err(|reason| Refusal::new(Code::TooLarge, reason))?;
        Ok(row)
    }

    async fn dry_run(&mut self, parser: &mut Parser, row: &mut RoutedRow) -> Result<(), Refusal> {
        let Some(checker) = &mut self.checker else { return Ok(()) };
        let Ok((_, message)) = &*row else { return Box::pin(self.confirm_encoder()).await };
        match checker.dry_run(message).await {
            Ok(()) => {}
            Err(PublishError::Schema { reason }) => *row = Err(parser.refuse_last(reason)),
            Err(error) => return Err((&error).into()),
        }
        Ok(())
    }

    /// A row is bad for good only if the latest version refuses it.
    async fn confirm_encoder(&mut self) -> Result<(), Refusal> {
        if let Some((choice, checker)) = self.unconfirmed.take().zip(self.checker.as_mut()) {
            let latest = checker.encoder(&choice, Duration::ZERO).await.map_err(|error| Refusal::from(&error))?;
            let is_outdated = latest.as_ref().map(Encoder::id) != self.encoder.as_ref().map(Encoder::id);
            let outdated = || PublishError::SchemaUnknown { reason: "the subject has just got a new version".into() };
            self.lookup_failure = checker.lookup_failure().or(is_outdated.then(outdated)).map(|it| Refusal::from(&it));
        }
        self.lookup_failure.clone().map_or(Ok(()), Err)
    }

    /// All rows have passed.
    pub(super) fn end_dry_run(&mut self) {
        self.is_dry_run = false;
    }
}

/// Encodes a single message by the version at hand. If it does not fit, the registry is asked for a later one.
pub(crate) async fn encode_message(
    mut checker: SchemaChecker,
    is_outside: bool,
    message: Message,
) -> Result<Message, Refusal> {
    let mut asks = false;
    loop {
        let age_max = if !asks {
            Duration::MAX
        } else if is_outside {
            VERSION_AGE_MAX
        } else {
            Duration::ZERO
        };
        let encoder = checker.encoder(&EncoderChoice::default(), age_max).await.map_err(|it| Refusal::from(&it))?;
        let Some(encoder) = encoder.map(|it| it.keeping_mismatches(asks && checker.only_counts())) else {
            return Ok(message);
        };
        let schema_id = encoder.id();
        let is_costly = encoder.is_costly();
        let mut row = message.clone();
        let encode = move || {
            let mut value = row.value.to_vec();
            let encoded = encoder.encode(&mut value, &mut row.headers, RowRules::default());
            encoded.map(|()| Message { value: value.into(), ..row })
        };
        let encoded = if is_costly { checker.compute(encode).await } else { encode() };
        match encoded {
            Ok(encoded) => return Ok(encoded),
            Err(_) if !asks => asks = true,
            Err(_) if let Some(lookup_failure) = checker.lookup_failure() => return Err((&lookup_failure).into()),
            Err(mismatch) => {
                return Err(Refusal::new(Code::BadRow, mismatch.under(format_args!("schema {schema_id}"))));
            }
        }
    }
}
