//! The table of the API's routes. It builds the router, and a test holds `openapi.json` against it.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use liftbridge_gate::GateSession;
use liftbridge_ingest_formats::Format;
use liftbridge_pool::SchedulerHandle;
use tokio_util::task::TaskTracker;

use super::context::Api;
use super::influx::{self, Version};
use super::parameters::Known;
use super::refusal::{Code, Refusal};
use super::{admin, browsers, iceberg, login, outage, publish, queues, read, registry};

const DESCRIPTION: &str = include_str!("openapi.json");

const PUBLISH: &[&str] =
    &["ack", "partition", "bad_rows", "ttl", "delay", "deliver_at", "expected_offset", "offsets", "timeout"];
const ROWS: &[&str] = &["key_field", "schema_version", "message", "extra", "dates", "utc_offset"];
const CSV: &[&str] = &["delimiter", "decimal", "skip", "header", "columns", "types", "short_rows", "quotes"];
const LINE_PROTOCOL: &[&str] = &["precision", "timestamp"];
const JSON: &[&str] = &["split", "items", "as"];
const RAW: &[&str] = &["lines"];
const READ: &[&str] =
    &["partition", "from", "limit", "wait", "values", "isolation", "last_event_id", "credit", "access_token"];

/// What a route does.
#[derive(Clone, Copy, Debug)]
enum Handler {
    /// `None` = the media type decides.
    Publish(Option<Format>),
    Read,
    /// With its methods.
    Admin(&'static [&'static str]),
    Take,
    Settle,
    InfluxWrite(Version),
    InfluxPing,
    InfluxQuery,
    Token,
    Description,
}

/// A path, what it does, and the names of its parameters.
type Route = (&'static str, Handler, Known);

const ROUTES: &[Route] = &[
    ("/v1/streams/{stream}/publish", Handler::Publish(None), &[PUBLISH, ROWS, CSV, LINE_PROTOCOL, JSON, RAW]),
    ("/v1/streams/{stream}/publish/csv", Handler::Publish(Some(Format::Csv)), &[PUBLISH, ROWS, CSV]),
    (
        "/v1/streams/{stream}/publish/lineprotocol",
        Handler::Publish(Some(Format::LineProtocol)),
        &[PUBLISH, ROWS, LINE_PROTOCOL],
    ),
    ("/v1/streams/{stream}/publish/msgpack", Handler::Publish(Some(Format::Msgpack)), &[PUBLISH, ROWS]),
    (
        "/v1/streams/{stream}/publish/msgpack-columnar",
        Handler::Publish(Some(Format::MsgpackColumnar)),
        &[PUBLISH, ROWS],
    ),
    ("/v1/streams/{stream}/publish/json", Handler::Publish(Some(Format::Json)), &[PUBLISH, ROWS, JSON]),
    ("/v1/streams/{stream}/publish/raw", Handler::Publish(Some(Format::Raw)), &[PUBLISH, RAW]),
    ("/v1/streams/{stream}/messages", Handler::Read, &[READ]),
    ("/v1/streams", Handler::Admin(&["GET", "POST"]), admin::STREAMS),
    ("/v1/streams/{stream}", Handler::Admin(&["GET", "PATCH", "DELETE"]), admin::STREAM),
    ("/v1/streams/{stream}/empty", Handler::Admin(&["POST"]), &[]),
    ("/v1/streams/{stream}/jobs", Handler::Admin(&["GET"]), &[]),
    ("/v1/groups", Handler::Admin(&["GET"]), admin::GROUPS),
    ("/v1/groups/{group}", Handler::Admin(&["GET", "DELETE"]), admin::GROUP),
    ("/v1/groups/{group}/move", Handler::Admin(&["POST"]), admin::MOVE),
    ("/v1/queues", Handler::Admin(&["GET", "POST"]), admin::QUEUES),
    ("/v1/queues/{queue}", Handler::Admin(&["GET", "PATCH", "DELETE"]), admin::QUEUE),
    ("/v1/queues/{queue}/dead", Handler::Admin(&["GET"]), admin::DEAD_LETTERS),
    ("/v1/queues/{queue}/replay", Handler::Admin(&["POST"]), &[]),
    ("/v1/queues/{queue}/discard", Handler::Admin(&["POST"]), &[]),
    ("/v1/queues/{queue}/take", Handler::Take, &[&["limit", "wait", "values"]]),
    ("/v1/queues/{queue}/settle", Handler::Settle, &[]),
    ("/v1/tables", Handler::Admin(&["GET", "POST"]), admin::TABLES),
    ("/v1/tables/{table}", Handler::Admin(&["GET", "PATCH", "DELETE"]), admin::TABLE),
    ("/v1/tables/{table}/seek", Handler::Admin(&["POST"]), &[]),
    ("/v1/moves", Handler::Admin(&["GET", "POST"]), admin::MOVES),
    ("/v1/moves/cancel", Handler::Admin(&["POST"]), &[]),
    ("/v1/balancing", Handler::Admin(&["GET", "PATCH"]), &[]),
    ("/v1/attention", Handler::Admin(&["GET"]), &[]),
    ("/write", Handler::InfluxWrite(Version::One), &[&["db", "rp", "precision", "consistency"]]),
    ("/api/v2/write", Handler::InfluxWrite(Version::Two), &[&["bucket", "org", "precision"]]),
    ("/api/v3/write_lp", Handler::InfluxWrite(Version::Three), &[&["db", "precision", "no_sync", "accept_partial"]]),
    ("/ping", Handler::InfluxPing, &[]),
    ("/query", Handler::InfluxQuery, &[&["q"]]),
    ("/v1/auth/token", Handler::Token, &[]),
    ("/openapi.json", Handler::Description, &[]),
];

impl Handler {
    const fn methods(self) -> &'static [&'static str] {
        match self {
            // Vector checks its address with `HEAD`.
            Self::Publish(_) => &["POST", "HEAD"],
            Self::Read | Self::Description => &["GET"],
            Self::InfluxWrite(_) | Self::Token | Self::Take | Self::Settle => &["POST"],
            Self::Admin(methods) => methods,
            Self::InfluxPing => &["GET", "HEAD"],
            Self::InfluxQuery => &["GET", "POST"],
        }
    }
}

/// The routes of the API. If it is off, they say so.
pub(super) fn routes(api: Option<Arc<Api>>) -> Router {
    let Some(api) = api else {
        let off = async || Refusal::new(Code::NotFound, "the HTTP API is off: set `http.api: on` on the server");
        let paths = ROUTES
            .iter()
            .map(|(path, ..)| (*path).to_owned())
            .chain(registry::paths())
            .chain([iceberg::PATHS.to_owned()]);
        return paths.fold(Router::new(), |router, path| router.route(&path, any(off)));
    };
    let router = ROUTES.iter().fold(registry::routes().route(iceberg::PATHS, any(iceberg::answer)), |router, route| {
        router.route(route.0, any(move |State(api): State<Arc<Api>>, request: Request| answer(api, route, request)))
    });
    let unknown = async || Refusal::new(Code::NotFound, "there is no such path: `/openapi.json` lists all of them");
    router.layer(middleware::from_fn_with_state(Arc::clone(&api), guard)).fallback(unknown).with_state(api)
}

/// The routes of a port that has only the registry of schemas.
pub(super) fn registry_routes(api: Arc<Api>) -> Router {
    registry::routes_alone().layer(middleware::from_fn_with_state(Arc::clone(&api), guard)).with_state(api)
}

async fn guard(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let (origin, mut answer) = match api.browsers.admit(&request) {
        Err(refusal) => (None, refusal.into_response()),
        Ok(origin) => match origin.as_ref().and_then(|_| browsers::answer_preflight(&request)) {
            Some(answer) => (origin, answer),
            None => (origin, next.run(request).await),
        },
    };
    browsers::add_headers(origin, answer.headers_mut());
    answer
}

async fn answer(api: Arc<Api>, &(_, handler, known): &Route, request: Request) -> Response {
    if !handler.methods().contains(&request.method().as_str()) {
        let allowed = handler.methods().join(", ");
        let refusal =
            Refusal::new(Code::MethodNotAllowed, format!("this path takes {allowed}; with `curl -T`, add `-X POST`"));
        return ([(header::ALLOW, allowed)], refusal).into_response();
    }
    let ((head, body), tasks) = (request.into_parts(), api.lifetime.tasks.clone());
    let turns = head.extensions.get().and_then(GateSession::turns);
    match handler {
        Handler::Publish(_) if head.method == Method::HEAD => publish::check(&api, &head).await.into_response(),
        Handler::Publish(format) => {
            to_its_end(&tasks, turns, async move { publish::publish(&api, format, known, &head, body).await }).await
        }
        Handler::InfluxWrite(version) => {
            to_its_end(&tasks, turns, async move { influx::write(&api, version, known, &head, body).await }).await
        }
        Handler::Read => Box::pin(read::read(api, known, head)).await,
        // Operators need the answers to their questions most during an outage.
        Handler::Admin(_) if head.method == Method::GET => {
            admin::answer_for_api(&api, &head, body).boxed().await.into_response()
        }
        Handler::Admin(_) => change(&api, admin::answer_for_api(&api, &head, body).boxed()).await,
        Handler::Take => change(&api, queues::take(&api, known, &head).boxed()).await,
        Handler::Settle => change(&api, queues::settle(&api, known, &head, body).boxed()).await,
        Handler::InfluxPing => influx::ping(),
        Handler::InfluxQuery => Box::pin(influx::query(&api, known, &head, body)).await,
        Handler::Token => Box::pin(login::token(&api, &head)).await.into_response(),
        Handler::Description => ([(header::CONTENT_TYPE, "application/json")], DESCRIPTION).into_response(),
    }
}

/// The answer to a request that changes something, or a 503 if an outage keeps it waiting.
async fn change(api: &Api, answering: BoxFuture<'_, Result<Response, Refusal>>) -> Response {
    let unknown = || Err(Refusal::unavailable(format!("{}: the request may have had its effect", outage::REASON)));
    api.outages.unless_cut_off(answering).await.unwrap_or_else(unknown).into_response()
}

/// Runs a publish as a task, which goes on if the client leaves. Otherwise a part of a whole body would be stored.
fn to_its_end(
    tasks: &TaskTracker,
    turns: Option<SchedulerHandle>,
    publish: impl Future<Output = Response> + Send + 'static,
) -> impl Future<Output = Response> {
    let failed = |_| Refusal::unacknowledged("the request has failed, see the server's log").into_response();
    let task = match turns {
        Some(turns) => tasks.spawn(turns.take(publish)),
        None => tasks.spawn(publish),
    };
    task.map(move |answer| answer.unwrap_or_else(failed))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::Value;

    use super::*;

    /// The methods and the query parameters of each path.
    type Paths = BTreeMap<String, (BTreeSet<String>, BTreeSet<String>)>;

    fn described() -> Paths {
        let description: Value = serde_json::from_str(DESCRIPTION).unwrap();
        let resolved =
            |it: &Value| it["$ref"].as_str().map_or(it, |path| description.pointer(&path[1..]).unwrap()).clone();
        let of_path = |(path, item): (&String, &Value)| {
            let item = resolved(item);
            let operations: Vec<_> =
                item.as_object().unwrap().iter().filter(|(_, it)| it.get("responses").is_some()).collect();
            let lists = operations.iter().map(|(_, operation)| *operation).chain([&item]);
            let parameters = lists.filter_map(|it| it["parameters"].as_array()).flatten().map(resolved);
            let names = parameters.filter(|it| it["in"] == "query").map(|it| it["name"].as_str().unwrap().to_owned());
            (path.clone(), (operations.iter().map(|(method, _)| method.to_uppercase()).collect(), names.collect()))
        };
        description["paths"].as_object().unwrap().iter().map(of_path).collect()
    }

    #[test]
    fn the_description_has_exactly_the_paths_methods_and_parameters_of_the_table() {
        let texts = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        let probes = [("/health", &[][..]), ("/ready", &[crate::health::CATCH_UP]), ("/metrics", &[])]
            .map(|(path, known)| (path.to_owned(), (texts(&["GET"]), texts(known))));
        let table = ROUTES
            .iter()
            .map(|(path, handler, known)| ((*path).to_owned(), (texts(handler.methods()), texts(&known.concat()))));
        assert_eq!(described(), table.chain(probes).collect::<Paths>());
    }
}
