//! Publishes the rows of a request's body.
//!
//! A body of up to 16 MiB is checked before its first row is published, so a bad row stores nothing. It is parsed twice
//! for that, because its rows can be far larger than the body. A longer body is published as it arrives.

mod body;
mod held;
mod idempotency;
mod plan;
mod report;
mod routing;
mod row_ledger;
mod storing;

use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use liftbridge_auth::{Action, Limit};
use liftbridge_ingest_formats::{Format, Parser, Reach};
use liftbridge_types::AckPolicy;
use metrics::counter;
use tokio::task::coop::consume_budget;

use super::context::{Api, Caller, stream_of};
use super::login::Asker;
use super::parameters::{Known, header_text};
use super::refusal::{Code, Refusal, json_line};
use crate::metrics::HTTP_ROWS;
pub(super) use body::RequestBody;
use held::HeldBody;
pub(super) use idempotency::Idempotency;
pub(super) use plan::{Plan, precision};
pub(super) use report::Report;
use routing::Routing;
pub(super) use routing::partition_of_key;
use storing::Storing;
pub(super) use storing::publish_of;

/// The most rows whose offsets an answer lists.
const LISTED_OFFSETS_MAX: u64 = 100_000;
/// If no more of a body comes for this long, the rows so far are published.
const PAUSE_TIME: Duration = Duration::from_millis(20);

/// Answers `HEAD`: whether the stream is there.
pub(super) async fn check(api: &Api, head: &Parts) -> Result<(), Refusal> {
    api.caller(&Asker::of(head)).await?.outline(Action::Publish, &stream_of(head)).await.map(drop)
}

/// Answers `POST`. `format` is that of the path.
pub(super) async fn publish(api: &Api, format: Option<Format>, known: Known, head: &Parts, body: Body) -> Response {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let outcome = async {
        let plan = Plan::of_request(api, format, known, head)?;
        let report = ingest(api, head, &stream_of(head), &plan, &mut body).await?;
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
    let caller: Caller = api.caller(&Asker::of(head)).await?;
    let stream = caller.outline(Action::Publish, stream).await?;
    plan.check_against(&stream)?;
    caller.wait_for_turn(Limit::Produce).await?;
    let mut held = HeldBody::read(api, body).await?;
    plan.check_start(&held)?;
    let count_rows = |outcome, count| {
        counter!(HTTP_ROWS, "format" => plan.options.layout.format().name(), "outcome" => outcome).increment(count);
    };
    let keyless = plan.idempotency.partition(&stream).unwrap_or_else(|| api.next_partition(&stream));
    let routing =
        Routing { context: (&plan.context, api.message_bytes_max), stream: &stream, named: plan.partition, keyless };
    let may_be_refused = !plan.skips_bad_rows || !stream.readonly_partitions.is_empty();
    if plan.lists_offsets || (held.is_whole && may_be_refused) {
        let checked = check_rows(plan, routing, &held).await;
        checked.inspect_err(|refusal| count_rows("bad", u64::from(refusal.code == Code::BadRow)))?;
    }
    let mut storing = Storing::new(api, &caller, &stream, plan, held.is_whole);
    let mut parser = Parser::new(plan.options.clone());
    let passed = pass_rows(&mut parser, routing, &mut held, body, &mut storing).await;
    let (mut report, failure) = storing.finish().await;
    report.columns = parser.columns().map(<[String]>::to_vec);
    count_rows("published", report.published - report.duplicates);
    count_rows("bad", report.refused.count);
    count_rows("failed", report.failed);
    // A failure to store comes first: it concerns an earlier row, and the sender must not drop its data.
    let Some(mut refusal) = failure.or(passed.err()) else {
        return report.refused_duplicates().map_or(Ok(report), Err);
    };
    if refusal.code == Code::BadBody && report.published > 0 && body.is_compressed() {
        refusal.error += "; the checksum comes last, so the rows that were stored may be damaged, too";
    }
    refusal.details.rows = report.rows;
    Err(refusal.after(report.published))
}

/// Parses a whole body, and publishes nothing.
async fn check_rows(plan: &Plan, routing: Routing<'_>, held: &HeldBody<'_>) -> Result<(), Refusal> {
    let too_many =
        || Refusal::new(Code::TooLarge, format!("`offsets=true` takes at most 16 MiB and {LISTED_OFFSETS_MAX} rows"));
    if !held.is_whole {
        return Err(too_many());
    }
    let (mut parser, mut count) = (Parser::new(plan.options.clone()), 0);
    for piece in held.pieces().map(Some).chain([None]) {
        feed(&mut parser, piece);
        while let Some(row) = routing.next_row(&mut parser) {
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
    if plan.lists_offsets && count > LISTED_OFFSETS_MAX { Err(too_many()) } else { Ok(()) }
}

/// Hands the rows of the held pieces to the broker, and then those of the rest of the body.
async fn pass_rows(
    parser: &mut Parser,
    routing: Routing<'_>,
    held: &mut HeldBody<'_>,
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
        while let Some(row) = routing.next_row(parser) {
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
