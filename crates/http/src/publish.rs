//! Publishes the rows of a request's body.
//!
//! A body of up to 16 MiB is checked before its first row is published, so a bad row stores nothing. It is parsed twice
//! for that, because its rows can be far larger than the body. A longer body is published as it arrives.

mod body;
mod expansion;
mod held;
mod idempotency;
mod plan;
mod quota_charge;
mod report;
mod routing;
mod row_ledger;
mod row_schema;
mod storing;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use liftbridge_auth::{Action, Limit, Owner};
use liftbridge_ingest_formats::{Format, Parser, Reach};
use liftbridge_types::AckPolicy;
use metrics::counter;
use tokio::task::coop::consume_budget;

use super::context::{Api, Caller, name_in};
use super::login::Requester;
use super::parameters::{Known, header_text};
use super::refusal::{Code, Refusal, json_line};
use crate::metric_names::HTTP_ROWS;
pub(super) use body::{RequestBody, SmallBody};
use held::HeldBody;
pub(super) use idempotency::Idempotency;
pub(super) use plan::{Plan, precision};
use quota_charge::QuotaCharge;
pub(super) use report::Report;
use routing::Routing;
pub(super) use routing::partition_of_key;
use row_schema::RowSchema;
pub(super) use row_schema::encode_message;
use storing::Storing;
pub(super) use storing::publish_of;

/// The most rows whose offsets an answer lists.
const LISTED_OFFSETS_MAX: u64 = 100_000;
/// If no more of a body comes for this long, the rows so far are published.
const PAUSE_TIME: Duration = Duration::from_millis(20);

/// Answers `HEAD`: whether the stream is there.
pub(super) async fn check(api: &Api, head: &Parts) -> Result<(), Refusal> {
    api.caller(&Requester::of(head)).await?.outline(Action::Publish, &name_in(head)).await.map(drop)
}

/// Answers `POST`. `format` is that of the path.
pub(super) async fn publish(api: &Api, format: Option<Format>, known: Known, head: &Parts, body: Body) -> Response {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let outcome = async {
        let plan = Plan::of_request(api, format, known, head)?;
        let report = ingest(api, head, &name_in(head), &plan, &mut body).await?;
        match report.refused.first.first().filter(|_| report.published == 0) {
            Some(first) => Err(first.clone()),
            None => Ok((plan.ack_policy, report)),
        }
    };
    match outcome.await {
        Ok((_, report))
            if report.refused.count == 0 && header_text(&head.headers, "prefer").contains("return=minimal") =>
        {
            report.mark(StatusCode::NO_CONTENT.into_response())
        }
        Ok((AckPolicy::None, report)) => json_line(StatusCode::ACCEPTED, &report),
        Ok((_, report)) => report.mark(json_line(StatusCode::OK, &report)),
        Err(refusal) => {
            body.discard().await;
            let published = refusal.details.published.unwrap_or_default();
            refusal.after(published).into_response()
        }
    }
}

/// Publishes a body to a stream. Everything that needs no body is checked first, so that a client which waits for
/// `100 Continue` sends nothing in vain.
pub(super) async fn ingest(
    api: &Api,
    head: &Parts,
    stream: &str,
    plan: &Plan,
    body: &mut RequestBody,
) -> Result<Report, Refusal> {
    let _server_waits = api.lifetime.publishes.token();
    let requester = Requester::of(head);
    let caller: Caller = api.caller(&requester).await?;
    let stream = caller.outline(Action::Publish, stream).await?;
    plan.check_against(&stream)?;
    let mut row_schema = RowSchema::new(&caller, &stream, plan).await?;
    caller.wait_for_turn(Limit::Produce).await?;
    let mut charge = QuotaCharge::new(&caller);
    let held = HeldBody::read(api, requester.gate_session()?, caller.gate.owner(), body)
        .await
        .and_then(|held| plan.check_start(&held).map(|()| held));
    let is_at_fault = |refusal: &Refusal| refusal.code != Code::Unavailable;
    let mut held = held.inspect_err(|it| charge.pay_refused(if is_at_fault(it) { body.plain_bytes() } else { 0 }))?;
    let count_rows = |outcome, count| {
        counter!(HTTP_ROWS, "format" => plan.options.layout.format().name(), "outcome" => outcome).increment(count);
    };
    let keyless = plan.idempotency.partition(&stream).unwrap_or_else(|| api.next_partition(&stream));
    let context = (&plan.context, api.message_bytes_max);
    let has_hashed = &AtomicBool::new(false);
    let routing =
        Routing { broker: &caller.broker, context, stream: &stream, named: plan.partition, keyless, has_hashed };
    let may_be_refused = !plan.skips_bad_rows || !stream.readonly_partitions.is_empty();
    let is_checked = plan.lists_offsets || (held.is_whole && may_be_refused);
    // A quota needs the size of the rows in advance.
    if is_checked || (held.is_whole && caller.gate.quota(Limit::Produce).is_some()) {
        let mut parser = row_schema.parser(plan);
        let sender = (body.sent_bytes(), caller.gate.owner());
        let checked = check_rows(plan, routing, &held, &mut parser, &mut row_schema, sender).await;
        let bytes = expansion::expanded_bytes(&parser).max(body.plain_bytes());
        if let Some(refusal) = checked.err().filter(|refusal| is_checked || refusal.code == Code::TooLarge) {
            charge.pay_refused(bytes);
            count_rows("bad", u64::from(refusal.code == Code::BadRow));
            return Err(refusal);
        }
        charge.pay_whole(&caller, bytes).await?;
    }
    let mut storing = Storing::new(api, &caller, &stream, plan, charge);
    let mut parser = row_schema.parser(plan);
    let passed = pass_rows(&mut parser, &mut row_schema, routing, &mut held, body, &mut storing).await;
    let (mut report, failure) = storing.finish().await;
    report.schema_id = row_schema.schema_id();
    report.describe_columns(&parser);
    count_rows("published", report.published - report.duplicates);
    count_rows("bad", report.refused.count);
    count_rows("failed", report.failed);
    // A failure to store comes first: it concerns an earlier row, and the sender must not drop its data.
    let Some(mut refusal) = failure.or(passed.err()) else {
        if has_hashed.load(Ordering::Relaxed) && stream.partition_count > 1 && report.partitions.is_some() {
            let own_start = |partition| report.first_offset_in(partition);
            let warning = caller.gate.key_warning_after(&caller.broker, &stream, &own_start).await;
            report.warnings.extend(warning);
        }
        return report.refused_duplicates().map_or(Ok(report), Err);
    };
    if refusal.code == Code::BadBody && report.published > 0 && body.is_compressed() {
        refusal.error += "; the checksum comes last, so the rows that were stored may be damaged, too";
    }
    refusal.details.rows = report.rows;
    Err(refusal.after(report.published))
}

/// Parses a whole body, and publishes nothing.
async fn check_rows(
    plan: &Plan,
    routing: Routing<'_>,
    held: &HeldBody,
    parser: &mut Parser,
    row_schema: &mut RowSchema,
    (sent_bytes, owner): (u64, &Owner),
) -> Result<(), Refusal> {
    let too_many =
        || Refusal::new(Code::TooLarge, format!("`offsets=true` takes at most 16 MiB and {LISTED_OFFSETS_MAX} rows"));
    if !held.is_whole {
        return Err(too_many());
    }
    let mut count = 0;
    for piece in held.pieces().map(Some).chain([None]) {
        feed(parser, piece);
        while let Some(row) =
            if row_schema.has_checks() { row_schema.next_row(routing, parser).await? } else { routing.next_row(parser) }
        {
            expansion::check(parser, sent_bytes, owner)?;
            match row {
                Ok((partition, _)) => {
                    routing.check_writable(partition)?;
                    count += 1;
                }
                Err(bad) if plan.skips_bad_rows && bad.reach == Reach::Row => {}
                Err(bad) => return Err(bad.into()),
            }
            consume_budget().await;
        }
    }
    if !plan.skips_bad_rows {
        row_schema.end_dry_run();
    }
    if plan.lists_offsets && count > LISTED_OFFSETS_MAX { Err(too_many()) } else { Ok(()) }
}

/// Hands the rows of the held pieces to the broker, and then those of the rest of the body.
async fn pass_rows(
    parser: &mut Parser,
    row_schema: &mut RowSchema,
    routing: Routing<'_>,
    held: &mut HeldBody,
    body: &mut RequestBody,
    storing: &mut Storing<'_>,
) -> Result<(), Refusal> {
    loop {
        let piece = match held.take_piece(body) {
            Some(piece) => Some(piece),
            None => {
                let mut coming = pin!(body.next_piece());
                match tokio::time::timeout(PAUSE_TIME, coming.as_mut()).await {
                    Ok(piece) => piece?,
                    Err(_) => {
                        storing.pass_on().await;
                        coming.await?
                    }
                }
            }
        };
        feed(parser, piece.as_deref());
        storing.follow(parser, body.sent_bytes()).await?;
        while let Some(row) =
            if row_schema.has_checks() { row_schema.next_row(routing, parser).await? } else { routing.next_row(parser) }
        {
            storing.follow(parser, body.sent_bytes()).await?;
            storing.add(row).await?;
            consume_budget().await;
        }
        if piece.is_none() {
            return Ok(());
        }
    }
}

/// `None` is the end of the body.
fn feed(parser: &mut Parser, piece: Option<&[u8]>) {
    match piece {
        Some(piece) => parser.push(piece),
        None => parser.finish(),
    }
}
