//! Measures publishing and subscribing through gRPC. The reference is a server that answers the same messages
//! without doing any work.
//!
//! Each server is a separate process. The client shares the machine with them, does very little, and does the same
//! for both. So the ratio compares whole systems: the speed for a user, and the speed that the transport would
//! allow.

pub(crate) mod connection;
pub(crate) mod publish;
pub(crate) mod subscribe;

use std::time::Instant;

use futures_util::future::try_join_all;
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second, to_f64};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};
use connection::Connection;

/// The most connections at once. Each one has its own partition.
const CONNECTIONS_MAX: i32 = 4;
const BOUND: Bound = Bound::AtLeast(0.6);

/// Measures one connection and four.
///
/// # Errors
/// If a server does not start, or refuses a request.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let servers = [ServerProcess::liftbridged(directory.path())?, ServerProcess::noop()?];
    let connections = runtime.block_on(prepare(&servers, scale.grpc_messages))?;
    let mut rows = Vec::new();
    for call in [Call::PublishAsync, Call::Subscribe] {
        for count in [1, connections.len()] {
            let measured = medians(scale.rounds, || {
                let round = |server: usize| {
                    let before = servers[server].processor_time()?;
                    let rate = runtime.block_on(call.round(&connections[..count], server, scale.grpc_messages))?;
                    let busy = servers[server].processor_time()?.saturating_sub(before);
                    Ok::<_, Failure>([rate, busy.as_secs_f64() * 1e6 / to_f64(scale.grpc_messages * count as u64)])
                };
                let ([ours, our_busy], [reference, reference_busy]) = (round(0)?, round(1)?);
                Ok([ours, reference, our_busy, reference_busy])
            })?;
            rows.extend(call.rows(count, measured));
        }
    }
    Ok(rows)
}

/// The requests that are measured.
#[derive(Clone, Copy, Debug)]
enum Call {
    PublishAsync,
    Subscribe,
}

impl Call {
    /// The number of messages that are acknowledged or received per second, over all connections.
    async fn round(self, connections: &[[Connection; 2]], server: usize, messages: u64) -> Result<f64, Failure> {
        let start = Instant::now();
        let tasks = connections.iter().map(|pair| {
            let connection = pair[server].clone();
            tokio::spawn(async move {
                match self {
                    Self::PublishAsync => publish::publish(connection, connection::WRITTEN, messages).await,
                    Self::Subscribe => subscribe::subscribe(connection, messages).await,
                }
            })
        });
        for outcome in try_join_all(tasks).await? {
            outcome?;
        }
        Ok(per_second(messages * connections.len() as u64, start.elapsed()))
    }

    /// Two rows: the messages per second, and below them the processor time of the server for each message. The
    /// second row helps to explain the first.
    fn rows(self, count: usize, [ours, reference, our_busy, reference_busy]: [f64; 4]) -> [Row; 2] {
        let plural = if count == 1 { "" } else { "s" };
        let name = format!("grpc: {self:?}, 256 B, {count} connection{plural}");
        let busy = Row::new(format!("{name}, server's processor time"), our_busy, Unit::Microseconds);
        let rate = Row::new(name, ours, Unit::MessagesPerSecond);
        [rate.beside(reference).bound(BOUND), busy.beside(reference_busy)]
    }
}

/// Connections to both servers, one pair for each partition. Also publishes the messages that will be read.
async fn prepare(servers: &[ServerProcess; 2], messages: u64) -> Result<Vec<[Connection; 2]>, Failure> {
    let mut connections = Vec::new();
    for partition in 0..CONNECTIONS_MAX {
        let [ours, noop] = servers.each_ref().map(|server| Connection::open(server.address(), partition));
        connections.push([ours.await?, noop.await?]);
    }
    for connection in connections.iter().flatten().take(2) {
        connection.create_streams(CONNECTIONS_MAX).await?;
    }
    for [ours, _] in &connections {
        publish::publish(ours.clone(), connection::READ, messages).await?;
    }
    Ok(connections)
}
