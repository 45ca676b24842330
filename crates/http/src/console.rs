//! The web console below `/console/`: its files, and the calls that its pages make.
//!
//! Every call passes `foreign_pages` and the gate. The calls below `api/v1/` are those of the HTTP API. The others
//! have 64-bit numbers as text, because an older browser would round them.

mod access;
mod backups;
mod buckets;
mod call;
mod changes;
mod clients;
mod cluster;
mod cookies;
mod export;
mod foreign_pages;
mod history;
mod links;
mod live;
mod message_view;
mod messages;
mod mqtt;
mod partitions;
mod queues;
mod schemas;
mod session;
mod transactions;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any, get};
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::Gate;
use liftbridge_pool::{Pool, Purpose};

use super::admin;
use super::context::Api;
use super::refusal::{Code, Refusal, json_line};
use call::Call;

/// How many live views there may be at once.
const LIVE_VIEWS_MAX: usize = 16;
const LIVE_VIEWS: Purpose = Purpose { label: "live_views", refusal: "too many live views are open: close one" };

/// How many searches and exports there may be at once.
const SEARCHES_MAX: usize = 16;
const SEARCHES: Purpose = Purpose { label: "searches", refusal: "too many searches and exports are running" };

macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("console/pages/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "console.css",
    "icon.svg",
    "app.js",
    "api.js",
    "dom.js",
    "text.js",
    "overview.js",
    "streams.js",
    "stream.js",
    "stream_changes.js",
    "buckets.js",
    "figures.js",
    "chart.js",
    "history.js",
    "clients.js",
    "moves.js",
    "mqtt.js",
    "users.js",
    "backups.js",
    "balancing.js",
    "messages.js",
    "jobs_at_stake.js",
    "links.js",
    "message.js",
    "groups.js",
    "queues.js",
    "queue_changes.js",
    "dead_letters.js",
    "tables.js",
    "schemas.js",
    "difference.js",
    "cluster.js",
    "transactions.js",
    "access.js",
    "publish.js"
];

/// The settings of the console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// The names by which browsers reach it, besides `localhost` and addresses.
    pub hosts: Vec<String>,
}

/// The state of the console.
#[derive(Debug)]
pub(crate) struct Console {
    hosts: Vec<String>,
    api: Api,
    gate: Gate,
    inspector: Arc<Inspector>,
    is_encrypted: bool,
    live_views: Pool,
    searches: Pool,
}

impl Console {
    pub(crate) fn new(
        ConsoleConfig { hosts }: ConsoleConfig,
        api: Api,
        is_encrypted: bool,
        gate: Gate,
        inspector: Arc<Inspector>,
    ) -> Self {
        let live_views = Pool::of_places(LIVE_VIEWS, LIVE_VIEWS_MAX);
        Self {
            hosts,
            api,
            gate,
            inspector,
            is_encrypted,
            live_views,
            searches: Pool::of_places(SEARCHES, SEARCHES_MAX),
        }
    }
}

/// The routes of the console. If it is off, they say so.
pub(super) fn routes(console: Option<Console>) -> Router {
    let Some(console) = console else {
        let off =
            async || Refusal::new(Code::NotFound, "the console is off: set `console.enabled: true` on the server");
        return Router::new().route("/console", any(off)).route("/console/", any(off));
    };
    let entrance = get(async || Redirect::to("/console/"));
    let router = Router::new().route("/", entrance.clone()).route("/console", entrance);
    router.route("/console/", any(answer)).route("/console/{*rest}", any(answer)).with_state(Arc::new(console))
}

async fn answer(State(console): State<Arc<Console>>, request: Request) -> Response {
    let mut answer = Box::pin(try_answer(&console, request)).await.into_response();
    // The page has its own form. With this header, the browser would ask for a password itself.
    answer.headers_mut().remove(header::WWW_AUTHENTICATE);
    foreign_pages::add_headers(answer.headers_mut());
    answer
}

async fn try_answer(console: &Console, request: Request) -> Result<Response, Refusal> {
    let (mut head, body) = request.into_parts();
    foreign_pages::admit(&head, &console.hosts)?;
    session::use_cookie(&mut head.headers);
    let path = head.uri.path().trim_start_matches("/console/");
    let value = match (&head.method, path.strip_prefix("api/")) {
        (&Method::GET, None) => return file(path),
        (_, Some(name)) if let Some(path) = name.strip_prefix("v1/") => {
            let caller = Call::new(console, &head).await?.client();
            return admin::answer(&console.api, &caller, &head, path, body).await;
        }
        (&Method::POST, Some("login")) => return session::log_in(console, &head, body).await,
        (&Method::POST, Some("renew")) => return session::renew(console, &head, body).await,
        (&Method::POST, Some("logout")) => return Ok(session::log_out(console, &head, body).await),
        (&Method::POST, Some(name)) => changes::change(&Call::new(console, &head).await?, name, body).await?,
        (&Method::GET, Some(name)) => {
            let call = Call::new(console, &head).await?;
            match name {
                "session" => session::describe(&call),
                "overview" => cluster::overview(&call).await?,
                "history" => history::chart(&call)?,
                "clients" => clients::list(&call).await?,
                "cluster" => cluster::servers(&call).await?,
                "log" => cluster::log(&call)?,
                "settings" => cluster::settings(&call).await?,
                "backups" => backups::list(&call).await?,
                "explain" => partitions::explain(&call).await?,
                "messages" => messages::search(&call).await?,
                "buckets" => buckets::list(&call)?,
                "keys" => buckets::keys(&call).await?,
                "export" => return export::export(&call).await,
                "live" => return live::live(&call).await,
                "value" => return messages::download(&call).await,
                "dead" => queues::dead_letters(&call).await?,
                "subjects" => schemas::list(&call).await?,
                "schema" => schemas::describe(&call).await?,
                "mqtt" => mqtt::sessions(&call).await?,
                "links" => links::list(&call).await?,
                "transactions" => transactions::open(&call).await?,
                "access" => access::rules(&call)?,
                "users" => access::users(&call)?,
                "roles" => access::roles(&call)?,
                "quotas" => access::quotas(&call)?,
                "decision" => access::decision(&call)?,
                _ => return Err(call::unknown()),
            }
        }
        _ => return Err(Refusal::new(Code::MethodNotAllowed, "the console takes GET and POST")),
    };
    Ok(json_line(StatusCode::OK, &value))
}

fn file(path: &str) -> Result<Response, Refusal> {
    let wanted = if path.is_empty() { "index.html" } else { path };
    let (name, content) = FILES.iter().find(|(name, _)| *name == wanted).ok_or_else(call::unknown)?;
    let kind = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    Ok(([(header::CONTENT_TYPE, kind)], served(content)).into_response())
}

/// A file without its indentation, and without the comments that have a line to themselves. Line numbers stay.
/// No file may have a string of several lines.
fn served(content: &str) -> String {
    let is_comment =
        |line: &str| line.starts_with("// ") || line.starts_with("/** ") && line.find("*/") == Some(line.len() - 2);
    content.lines().map(str::trim_start).flat_map(|line| [if is_comment(line) { "" } else { line }, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_files_together_are_small() {
        assert!(super::FILES.iter().map(|(_, content)| super::served(content).len()).sum::<usize>() < 120 * 1024);
    }
}
