//! Fits the rows of one request to the stream's schema. It encodes rows of JSON, and finds other bad rows before they
//! are published, so that their refusal has their line.

use std::time::Duration;

use liftbridge_broker::{Intake, PublishError, StreamOutline};
use liftbridge_ingest_formats::{BadRow, ColumnType, Format, JsonRow, Layout, Parser, RowEncoder, RowFault};
use liftbridge_schemas::{Encoder, EncoderChoice, RowRules};
use liftbridge_types::Message;

use super::plan::Plan;
use crate::context::Caller;
use crate::refusal::Refusal;

/// The schema of one request.
pub(super) struct Fitting {
    encoder: Option<Encoder>,
    only_counts: bool,
    /// Why the encoder may not be the latest one. Then a bad row may be a good one of a later version.
    doubt: Option<Refusal>,
    /// `None` if no row can be refused later.
    rehearsal: Option<Intake>,
}

impl Fitting {
    pub(super) async fn new(caller: &Caller, stream: &StreamOutline, plan: &Plan) -> Result<Self, Refusal> {
        let (mut intake, layout) = (caller.broker.schemas().rehearsal(stream), &plan.options.layout);
        // An outside registry is asked once a second at most. Only a field that would be dropped is worth a wait.
        let may_be_old = caller.broker.schemas().is_outside() && !plan.drops_extra;
        let age_max = if may_be_old { Duration::from_secs(1) } else { Duration::ZERO };
        let encoder = match intake.as_mut().filter(|_| layout.format() != Format::Raw) {
            Some(intake) => {
                Box::pin(intake.encoder(&plan.schema, age_max)).await.map_err(|error| Refusal::from(&error))?
            }
            None => None,
        };
        let only_counts = intake.as_ref().is_some_and(Intake::only_counts);
        if encoder.is_none() && !only_counts && (plan.schema != EncoderChoice::default() || plan.drops_extra) {
            let error = "`schema_version`, `message` and `extra` need a stream that checks its values: \
                         see `liftbridge-admin streams alter --schema-check`";
            return Err(Refusal::bad_parameter(error));
        }
        let doubt = intake.as_ref().and_then(Intake::doubt).filter(|_| !only_counts).map(|it| Refusal::from(&it));
        if let Some(doubt) = doubt.as_ref().filter(|_| plan.drops_extra) {
            return Err(doubt.clone());
        }
        let encodes_all = encoder.is_some() && !matches!(layout, Layout::Json(json) if json.as_messages);
        let rehearsal = intake.filter(|intake| !only_counts && (!encodes_all || intake.checks_keys()));
        Ok(Self { encoder, only_counts, doubt, rehearsal })
    }

    pub(super) fn schema_id(&self) -> Option<i32> {
        self.encoder.as_ref().map(Encoder::id)
    }

    pub(super) fn parser(&self, plan: &Plan) -> Parser {
        let mut options = plan.options.clone();
        let Some(encoder) = self.encoder.clone() else { return Parser::new(options) };
        let mut rules = RowRules { drops_extra: plan.drops_extra, ..RowRules::default() };
        if let Layout::Csv(csv) = &mut options.layout {
            // The schema gives the types.
            (csv.default_type, rules.is_csv) = (ColumnType::Text, true);
        }
        let only_counts = self.only_counts;
        let encode: RowEncoder = Box::new(move |JsonRow { value, headers, decimal_sign }| {
            match encoder.encode(value, headers, RowRules { decimal_sign, ..rules }) {
                Ok(encoded) => *value = encoded,
                // The check counts it.
                Err(_) if only_counts => {}
                Err(misfit) => return Err(RowFault { column: misfit.field(), reason: misfit.reason().to_owned() }),
            }
            Ok(())
        });
        Parser::new(options).encoding(Some(encode))
    }

    /// Makes the parser's last row a bad one if the stream would refuse it.
    ///
    /// # Errors
    /// When the registry does not answer.
    pub(super) async fn rehearse(
        &mut self,
        parser: &mut Parser,
        row: &mut Result<(u32, Message), BadRow>,
    ) -> Result<(), Refusal> {
        if let (Some(doubt), Err(_)) = (&self.doubt, &*row) {
            return Err(doubt.clone());
        }
        let (Some(intake), Ok((_, message))) = (&mut self.rehearsal, &*row) else { return Ok(()) };
        match Box::pin(intake.rehearse(message)).await {
            Ok(()) => {}
            Err(PublishError::Schema { reason }) => *row = Err(parser.refuse_last(reason)),
            Err(error) => return Err((&error).into()),
        }
        Ok(())
    }

    /// All rows have passed.
    pub(super) fn end_rehearsal(&mut self) {
        self.rehearsal = None;
    }
}
