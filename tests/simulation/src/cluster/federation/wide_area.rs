//! The network between the clusters. Like TCP, it keeps the order of a connection, and holds its bytes during a cut.
//! So a request can arrive long after its caller has given up.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, poll_fn};
use futures_util::{FutureExt as _, StreamExt as _};
use liftbridge_broker::LinkError;
use liftbridge_dice::Dice;
use liftbridge_links::port::{Dialer, PieceStream, ResponseFuture, SourceServer};
use liftbridge_proto::v1::{
    ChangeLinkResponse, CopyRequest, DemoteRequest, DemoteResponse, DescribeSourceRequest, PositionsRequest,
    PositionsResponse, ReturnStraysRequest, SourceDescription,
};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use crate::cluster::process::Client;

/// The quality of the way from one cluster to another.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Route {
    pub(super) delay_max_ms: u64,
    /// How long each byte of a batch takes.
    pub(super) byte_time: Duration,
    pub(super) is_cut: bool,
}

pub(super) enum Payload {
    /// It begins a task on a server.
    Call { site: usize, server: u64, serve: Box<dyn FnOnce(Client) -> BoxFuture<'static, ()> + Send> },
    /// It wakes a task that waits for it.
    Data(Box<dyn FnOnce() + Send>),
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
struct HalfConnection {
    connection: u64,
    from: usize,
    to: usize,
    last_due: Duration,
}

struct InFlight {
    line: HalfConnection,
    payload: Payload,
}

pub(super) struct WideArea(Mutex<State>);

struct State {
    now: Duration,
    dice: Dice,
    routes: BTreeMap<(usize, usize), Route>,
    flights: Vec<InFlight>,
    connection_count: u64,
    /// The connections that have lost a part. They take nothing more in either direction.
    broken: BTreeSet<u64>,
    batch_bytes: u64,
}

impl WideArea {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State {
            now: Default::default(),
            dice: Dice::new(seed),
            routes: Default::default(),
            flights: Default::default(),
            connection_count: Default::default(),
            broken: Default::default(),
            batch_bytes: Default::default(),
        })))
    }

    pub(super) fn change(&self, from: usize, to: usize, change: impl FnOnce(&mut Route)) {
        change(self.0.lock().routes.entry((from, to)).or_default());
    }

    /// Ends the connections that have something on its way.
    pub(super) fn reset(&self) {
        let lost = std::mem::take(&mut self.0.lock().flights);
        self.0.lock().broken.extend(lost.iter().map(|flight| flight.line.connection));
    }

    /// The bytes of all batches that were sent.
    pub(super) fn batch_bytes(&self) -> u64 {
        self.0.lock().batch_bytes
    }

    pub(super) fn arrivals(&self, now: Duration) -> Vec<Payload> {
        let State { now: known, routes, flights, .. } = &mut *self.0.lock();
        *known = now;
        let is_due = |InFlight { line, .. }: &mut InFlight| {
            line.last_due <= now && !routes.get(&(line.from, line.to)).is_some_and(|route| route.is_cut)
        };
        flights.extract_if(.., is_due).map(|flight| flight.payload).collect()
    }

    /// The lines there and back.
    fn connect(&self, near: usize, far: usize) -> [HalfConnection; 2] {
        let mut state = self.0.lock();
        state.connection_count += 1;
        let line = |from, to| HalfConnection { connection: state.connection_count, from, to, last_due: Duration::ZERO };
        [line(near, far), line(far, near)]
    }

    /// Returns false if the line is broken.
    fn send(&self, line: &mut HalfConnection, batch_bytes: usize, payload: Payload) -> bool {
        let mut state = self.0.lock();
        if state.broken.contains(&line.connection) {
            return false;
        }
        let route = state.routes.get(&(line.from, line.to)).copied().unwrap_or_default();
        let delay = Duration::from_millis(state.dice.below(route.delay_max_ms + 1));
        line.last_due =
            line.last_due.max(state.now + delay) + route.byte_time * u32::try_from(batch_bytes).expect("it is small");
        state.batch_bytes += batch_bytes as u64;
        state.flights.push(InFlight { line: *line, payload });
        true
    }

    /// Sends an item to the receiver of a channel.
    fn send_item<T: Send + 'static>(
        &self,
        line: &mut HalfConnection,
        bytes: usize,
        item: T,
        to: &mpsc::UnboundedSender<T>,
    ) -> bool {
        let to = to.clone();
        !to.is_closed() && self.send(line, bytes, Payload::Data(Box::new(move || drop(to.send(item)))))
    }
}

impl fmt::Debug for WideArea {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WideArea").finish_non_exhaustive()
    }
}

/// The address that a server advertises.
pub(super) fn address(site: usize, server: u64) -> String {
    format!("{}:{server}", super::name_of(site))
}

/// The way of a cluster into the network.
#[derive(Clone, Debug)]
pub(super) struct Gateway {
    pub(super) area: Arc<WideArea>,
    pub(super) site: usize,
}

impl Dialer for Gateway {
    fn dial(&self, address: &str) -> Arc<dyn SourceServer> {
        let (site, server) = address.trim_start_matches("site-").split_once(':').expect("it is a simulated address");
        let site = site.parse().expect("it is a number");
        let server = server.parse().expect("it is a number");
        Arc::new(RemoteServer { near: self.clone(), site, server })
    }
}

#[derive(Debug)]
struct RemoteServer {
    near: Gateway,
    site: usize,
    server: u64,
}

fn status_of(error: LinkError) -> Status {
    match error {
        LinkError::Refused(_, text) => Status::failed_precondition(text),
        error => Status::unavailable(error.to_string()),
    }
}

impl RemoteServer {
    /// Begins a task there, which gets the line back. Returns the line to it.
    fn call<F: Future<Output = ()> + Send + 'static>(
        &self,
        serve: impl FnOnce(Client, HalfConnection) -> F + Send + 'static,
    ) -> HalfConnection {
        let Self { near: Gateway { area, site: near }, site, server } = self;
        let [mut out, back] = area.connect(*near, *site);
        let serve = Box::new(move |client| serve(client, back).boxed());
        area.send(&mut out, 0, Payload::Call { site: *site, server: *server, serve });
        out
    }

    fn ask<T: Send + 'static, F>(&self, serve: impl FnOnce(Client) -> F + Send + 'static) -> ResponseFuture<T>
    where
        F: Future<Output = Result<T, LinkError>> + Send + 'static,
    {
        let (reply, answer) = oneshot::channel();
        let area = Arc::clone(&self.near.area);
        self.call(|client, mut back| async move {
            let outcome = serve(client).await.map_err(status_of);
            area.send(&mut back, 0, Payload::Data(Box::new(move || drop(reply.send(outcome)))));
        });
        answer.map(|answer| answer.unwrap_or_else(|_| Err(Status::unavailable("the connection is lost")))).boxed()
    }
}

impl SourceServer for RemoteServer {
    fn describe(&self, request: DescribeSourceRequest) -> ResponseFuture<SourceDescription> {
        self.ask(|it| async move { it.links.describe(&it.caller, request).await })
    }

    fn positions(&self, request: PositionsRequest) -> ResponseFuture<PositionsResponse> {
        self.ask(|it| async move { it.links.positions(&it.caller, request).await })
    }

    fn demote(&self, request: DemoteRequest) -> ResponseFuture<DemoteResponse> {
        self.ask(|it| async move { Ok(DemoteResponse { generation: it.links.demote(request).await? }) })
    }

    fn return_strays(&self, request: ReturnStraysRequest) -> ResponseFuture<ChangeLinkResponse> {
        self.ask(|it| async move {
            it.links.return_strays(&it.caller, request).await.map(|()| ChangeLinkResponse::default())
        })
    }

    fn copy(&self, mut requests: BoxStream<'static, CopyRequest>) -> ResponseFuture<PieceStream> {
        let (to_source, mut arrived) = mpsc::unbounded_channel();
        let (to_caller, mut pieces) = mpsc::unbounded_channel();
        let area = Arc::clone(&self.near.area);
        let far_area = Arc::clone(&self.near.area);
        let mut out = self.call(|Client { links, caller, .. }, mut back| async move {
            let (answers, mut sent) = mpsc::channel(1);
            let copying = links.copy(caller, poll_fn(move |context| arrived.poll_recv(context)), answers);
            let sending = async {
                while let Some(piece) = sent.recv().await
                    && far_area.send_item(&mut back, piece.as_ref().map_or(0, |it| it.batches.len()), piece, &to_caller)
                {
                }
            };
            tokio::select! {
                _ = copying => {}
                () = sending => {}
            }
        });
        tokio::spawn(async move {
            while let Some(request) = requests.next().await
                && area.send_item(&mut out, 0, Ok(request), &to_source)
            {}
        });
        std::future::ready(Ok(poll_fn(move |context| pieces.poll_recv(context)).boxed())).boxed()
    }
}
