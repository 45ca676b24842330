//! Administration of streams, groups, queues, tables and moves under `/v1`. The console has the same routes below
//! `/console/api`.

mod attention;
mod balancing;
mod dead_letter_changes;
mod dead_letters;
mod group_changes;
mod groups;
mod moves;
mod queue_changes;
mod queues;
mod settings;
mod stream_changes;
mod stream_description;
mod stream_jobs;
mod stream_list;
mod survey;
mod tables;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_auth::{Action, Kind};
use liftbridge_gate::Need;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::dead_letters::{LetterPage, LetterQuery, LetterRow, cursor_text};
pub(crate) use self::group_changes::{MoveRequest, Moved};
pub(crate) use self::survey::{Survey, summed};
use crate::context::{Api, Caller};
use crate::login::Requester;
use crate::parameters::{Known, Parameters};
use crate::publish::RequestBody;
use crate::refusal::{Code, Refusal, json_line};

const PAGE: &[&str] = &["skip", "limit"];
pub(crate) const STREAMS: Known = &[PAGE, &["find", "sort", "internal"]];
pub(crate) const STREAM: Known = &[PAGE];
pub(crate) const GROUPS: Known = &[PAGE, &["find"]];
pub(crate) const GROUP: Known = &[PAGE, &["protocol"]];
pub(crate) const MOVE: Known = &[&["protocol"]];
pub(crate) const QUEUES: Known = &[PAGE, &["find"]];
pub(crate) const QUEUE: Known = &[PAGE];
pub(crate) const DEAD_LETTERS: Known = &[&["from", "limit", "reason", "values"]];
pub(crate) const MOVES: Known = &[PAGE];
pub(crate) const TABLES: Known = &[PAGE, &["find"]];
pub(crate) const TABLE: Known = &[&["keep_files"]];

const ROWS_DEFAULT: u64 = 100;
const ROWS_MAX: u64 = 10_000;
const BODY_BYTES_MAX: usize = 64 * 1024;

/// A request to the API. A change needs more than the gate asks for, because a server whose HTTP port was opened only
/// for publishing and reading must not let strangers delete its streams.
pub(crate) async fn answer_for_api(api: &Api, head: &Parts, body: Body) -> Result<Response, Refusal> {
    let is_change = head.method != Method::GET;
    // A browser would send its user's login along with the request of any page.
    if is_change && head.headers.contains_key(header::ORIGIN) {
        return Err(Refusal::new(
            Code::Forbidden,
            "a web page cannot change streams, groups, queues, tables or moves: use the console",
        ));
    }
    let caller = api.caller(&Requester::of(head)).await?;
    if is_change && !api.is_on_loopback && caller.gate.identity().is_anonymous() {
        let error = "`http.listen` is not on loopback, so a change needs a login: see `liftbridge-admin users add`";
        return Err(Refusal::new(Code::Unauthorized, error));
    }
    answer(api, &caller, head, head.uri.path().strip_prefix("/v1/").unwrap_or_default(), body).await
}

/// `path` is the part after `/v1/`.
pub(crate) async fn answer(
    api: &Api,
    caller: &Caller,
    head: &Parts,
    path: &str,
    body: Body,
) -> Result<Response, Refusal> {
    let parts = Vec::from_iter(path.split('/'));
    let name = percent_decode_str(parts.get(1).unwrap_or(&"")).decode_utf8_lossy();
    let query = |known| Parameters::parse(head.uri.query(), known);
    let check_no_query = || query(&[]).map(drop);
    let done = |()| StatusCode::NO_CONTENT.into_response();
    Ok(match (head.method.as_str(), &parts[..]) {
        ("GET", ["streams"]) => json_answer(StatusCode::OK, stream_list::list(caller, query(STREAMS)?).await?),
        ("GET", ["streams", _]) => {
            json_answer(StatusCode::OK, stream_description::describe(caller, &name, query(STREAM)?).await?)
        }
        ("GET", ["streams", _, "jobs"]) => {
            check_no_query()?;
            json_answer(StatusCode::OK, stream_jobs::count(caller, &name).await?)
        }
        ("GET", ["groups"]) => json_answer(StatusCode::OK, groups::list(caller, query(GROUPS)?).await?),
        ("GET", ["groups", _]) => json_answer(StatusCode::OK, groups::describe(caller, &name, query(GROUP)?).await?),
        ("POST", ["streams"]) => {
            check_no_query()?;
            json_answer(StatusCode::CREATED, stream_changes::create(caller, read(api, head, body).await?).await?)
        }
        ("PATCH", ["streams", _]) => {
            check_no_query()?;
            done(stream_changes::alter(caller, &name, read(api, head, body).await?).await?)
        }
        ("DELETE", ["streams", _]) => {
            check_no_query()?;
            done(stream_changes::delete(caller, &name).await?)
        }
        ("POST", ["streams", _, "empty"]) => {
            check_no_query()?;
            caller.gate.confirm(&Need::on(Action::TrimPartition, &name))?;
            check_no_fields(api, head, body).await?;
            json_answer(StatusCode::OK, stream_changes::empty(caller, &name).await?)
        }
        ("DELETE", ["groups", _]) => done(group_changes::delete(caller, &name, query(MOVE)?).await?),
        ("POST", ["groups", _, "move"]) => {
            let parameters = query(MOVE)?;
            let request = read(api, head, body).await?;
            json_answer(StatusCode::OK, group_changes::move_group(caller, &name, parameters, request).await?)
        }
        _ if parts.first() == Some(&"tables") => Box::pin(answer_about_tables(api, caller, head, &parts, body)).await?,
        _ => Box::pin(answer_about_queues(api, caller, head, &parts, body)).await?,
    })
}

async fn answer_about_queues(
    api: &Api,
    caller: &Caller,
    head: &Parts,
    parts: &[&str],
    body: Body,
) -> Result<Response, Refusal> {
    let name = percent_decode_str(parts.get(1).unwrap_or(&"")).decode_utf8_lossy();
    let query = |known| Parameters::parse(head.uri.query(), known);
    if head.method != Method::GET {
        query(&[])?;
    }
    let done = |()| StatusCode::NO_CONTENT.into_response();
    Ok(match (head.method.as_str(), parts) {
        ("GET", ["queues"]) => json_answer(StatusCode::OK, queues::list(caller, query(QUEUES)?).await?),
        ("GET", ["queues", _]) => json_answer(StatusCode::OK, queues::describe(caller, &name, query(QUEUE)?).await?),
        ("GET", ["queues", _, "dead"]) => {
            // Sorting the keys would parse the values, and round their numbers.
            json_line(StatusCode::OK, &dead_letters::list(caller, head, &name, query(DEAD_LETTERS)?).await?)
        }
        ("POST", ["queues"]) => {
            json_answer(StatusCode::CREATED, queue_changes::create(caller, read(api, head, body).await?).await?)
        }
        ("PATCH", ["queues", _]) => done(queue_changes::alter(caller, &name, read(api, head, body).await?).await?),
        ("DELETE", ["queues", _]) => done(queue_changes::delete(caller, &name).await?),
        ("POST", ["queues", _, "replay"]) => {
            let choice = read(api, head, body).await?;
            json_answer(StatusCode::OK, dead_letter_changes::replay(caller, &name, choice).await?)
        }
        ("POST", ["queues", _, "discard"]) => {
            let choice = read(api, head, body).await?;
            json_answer(StatusCode::OK, dead_letter_changes::discard(caller, &name, choice).await?)
        }
        _ => Box::pin(answer_about_cluster(api, caller, head, parts, body)).await?,
    })
}

async fn answer_about_tables(
    api: &Api,
    caller: &Caller,
    head: &Parts,
    parts: &[&str],
    body: Body,
) -> Result<Response, Refusal> {
    let name = percent_decode_str(parts.get(1).unwrap_or(&"")).decode_utf8_lossy();
    let known = match (head.method.as_str(), parts) {
        ("GET", ["tables"]) => TABLES,
        ("DELETE", ["tables", _]) => TABLE,
        _ => &[],
    };
    let parameters = Parameters::parse(head.uri.query(), known)?;
    Ok(match (head.method.as_str(), parts) {
        ("GET", ["tables"]) => json_answer(StatusCode::OK, tables::list(caller, parameters).await?),
        ("GET", ["tables", _]) => json_answer(StatusCode::OK, tables::describe(caller, &name).await?),
        ("POST", ["tables"]) => {
            json_answer(StatusCode::CREATED, tables::create(caller, read(api, head, body).await?).await?)
        }
        ("PATCH", ["tables", _]) => {
            tables::alter(caller, &name, read(api, head, body).await?).await?;
            StatusCode::NO_CONTENT.into_response()
        }
        ("POST", ["tables", _, "seek"]) => {
            json_answer(StatusCode::OK, tables::seek(caller, &name, read(api, head, body).await?).await?)
        }
        ("DELETE", ["tables", _]) => {
            tables::delete(caller, &name, parameters).await?;
            StatusCode::NO_CONTENT.into_response()
        }
        _ => return Err(no_such_path()),
    })
}

fn no_such_path() -> Refusal {
    Refusal::new(Code::NotFound, "there is no such path: `/openapi.json` lists all of them")
}

async fn answer_about_cluster(
    api: &Api,
    caller: &Caller,
    head: &Parts,
    parts: &[&str],
    body: Body,
) -> Result<Response, Refusal> {
    let query = |known| Parameters::parse(head.uri.query(), known);
    Ok(match (head.method.as_str(), parts) {
        ("GET", ["moves"]) => json_answer(StatusCode::OK, moves::list(caller, query(MOVES)?).await?),
        ("POST", ["moves"]) => json_answer(StatusCode::OK, moves::start(caller, read(api, head, body).await?).await?),
        ("POST", ["moves", "cancel"]) => {
            json_answer(StatusCode::OK, moves::cancel(caller, read(api, head, body).await?).await?)
        }
        ("GET", ["attention"]) => {
            query(&[])?;
            json_answer(StatusCode::OK, attention::list(caller).await?)
        }
        ("GET", ["balancing"]) => {
            query(&[])?;
            json_answer(StatusCode::OK, balancing::describe(caller)?)
        }
        ("PATCH", ["balancing"]) => {
            balancing::alter(caller, read(api, head, body).await?).await?;
            StatusCode::NO_CONTENT.into_response()
        }
        _ => return Err(no_such_path()),
    })
}

/// The keys are sorted, so that the text of an answer does not depend on the order of a struct's fields.
fn json_answer(status: StatusCode, answer: impl Serialize) -> Response {
    json_line(status, &serde_json::json!(answer))
}

/// The body is JSON whatever its `Content-Type`, so `curl -d` works.
async fn read<T: DeserializeOwned>(api: &Api, head: &Parts, body: Body) -> Result<T, Refusal> {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let body = body.read_small(Requester::of(head).gate_session()?, BODY_BYTES_MAX).await?;
    let wrong = |reason: String| {
        Refusal::new(Code::BadBody, format!("the body is not as `/openapi.json` has it: {reason:.300}"))
    };
    if !body.text().trim_ascii_start().starts_with(b"{") {
        return Err(wrong("it is no JSON object".to_owned()));
    }
    serde_json::from_slice(body.text()).map_err(|error| wrong(error.to_string()))
}

/// A client that sends `partition` or `preview`, as for a move, must not lose the whole stream.
async fn check_no_fields(api: &Api, head: &Parts, body: Body) -> Result<(), Refusal> {
    let mut body = RequestBody::new(head, body, api.lifetime.stopping.clone());
    let body = body.read_small(Requester::of(head).gate_session()?, BODY_BYTES_MAX).await?;
    let without_blanks: Vec<u8> = body.text().iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    if matches!(&without_blanks[..], b"" | b"{}" | b"[]" | b"\"\"" | b"null") {
        return Ok(());
    }
    Err(Refusal::new(Code::BadBody, "this empties all partitions at once, and takes no fields: nothing was removed"))
}

/// The part of a list that a client wants.
#[derive(Clone, Copy)]
struct Page {
    skip: usize,
    limit: usize,
}

impl Page {
    fn of(parameters: &mut Parameters) -> Result<Self, Refusal> {
        let skip = parameters.number("skip", 0..=u32::MAX.into())?.unwrap_or_default();
        let limit = parameters.number("limit", 1..=ROWS_MAX)?.unwrap_or(ROWS_DEFAULT);
        Ok(Self { skip: skip.try_into().unwrap_or(usize::MAX), limit: limit.try_into().unwrap_or(usize::MAX) })
    }

    fn rows<T, R>(self, all: impl IntoIterator<Item = T>, row: impl FnMut(T) -> R) -> Vec<R> {
        all.into_iter().skip(self.skip).take(self.limit).map(row).collect()
    }
}

/// The names of the actions that the client may do on a stream or a group.
fn allowed(caller: &Caller, kind: Kind, name: &str) -> Vec<&'static str> {
    let may = |action: &&Action| action.kinds()[0] == kind && caller.gate.may(Need::on(**action, name));
    Action::ALL.iter().filter(may).map(|action| action.name()).collect()
}

/// Whether the name contains `wanted`, whatever the case of their letters.
pub(crate) fn is_found(name: &str, wanted: &str) -> bool {
    // A long text must not cost its length for each name. Another case makes no letter five times as long.
    wanted.is_empty() || wanted.len() <= 5 * name.len() && name.to_lowercase().contains(&wanted.to_lowercase())
}
