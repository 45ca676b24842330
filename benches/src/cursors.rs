//! Measures cursors. Setting a cursor is compared with a plain publish, and reading one with a request about a
//! partition.
//!
//! Every round uses the same number of connections, and as many consumers as publishers. Each cursor is set by a
//! separate call, so its reference is a publish that is a separate call as well. Pipelined publishes need no such
//! calls, which cost more than the work they request.
//!
//! The promised rate has a row of its own. A machine that cannot store twice as many pipelined publishes as that
//! rate only has to reach half of what it can store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use liftbridge_client::{AckPolicy, Client, NewStream, Offset, Outgoing, PartitionId};
use liftbridge_proto::api;
use liftbridge_proto::api::api_client::ApiClient;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};

use crate::figures::medians;
use crate::process::ServerProcess;
use crate::publish::{Publisher, publish_from_all};
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const STREAM: &str = "consumed";
/// The number of partitions in which cursors are stored.
const PARTITIONS: u32 = 8;
const CONSUMERS: u32 = 1000;
/// The number of consumers that read at the same time. They are few, so that the measured time does not include a long
/// wait for the others.
const ASKERS: usize = 16;
const CONNECTIONS: u32 = 16;
/// The promised number of cursors that are set per second.
const RATE_PROMISED: f64 = 10_000.0;
/// How long a publisher waits for its ack. Without a limit, this call would not wait at all.
const TIMEOUT: Duration = Duration::from_secs(30);
/// About the size of a stored cursor.
const VALUE: Bytes = Bytes::from_static(&[7; 17]);

/// Measures setting and reading cursors.
///
/// # Errors
/// If the server does not start, or refuses a request.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let server = ServerProcess::liftbridged(directory.path())?;
    let runtime = Runtime::new()?;
    let clients = runtime.block_on(connect(&server))?;
    let all = |call| -> Vec<Consumer> {
        let consumer = |(number, (client, publisher)): (u32, &(Client, ApiClient<Channel>))| Consumer {
            client: client.clone(),
            publisher: publisher.clone(),
            partition: PartitionId::new(number % PARTITIONS).unwrap_or_default(),
            cursor: format!("consumer-{number}"),
            position: Arc::default(),
            call,
        };
        (0..CONSUMERS).zip(clients.iter().cycle()).map(consumer).collect()
    };
    let calls = [Call::Commit, Call::Publish, Call::PublishPipelined, Call::LookUp, Call::Ask];
    let [commit, publish, pipeline, look_up, ask] = calls.map(all);
    let measured = medians(scale.rounds, || {
        let pace = |consumers: &[Consumer]| runtime.block_on(publish_from_all(consumers, scale.publish_time));
        let (committed, published) = (pace(&commit)?, pace(&publish)?);
        let pipelined = pace(&pipeline)?;
        let (looked_up, asked) = (pace(&look_up[..ASKERS])?, pace(&ask[..ASKERS])?);
        Ok([committed.rate, published.rate, pipelined.rate, looked_up.p99_ms, asked.p99_ms])
    })?;
    let [committed, published, pipelined, looked_up, asked] = measured;
    Ok(vec![
        Row::new(
            "cursors: set by 1,000 consumers, beside publishes by single calls",
            committed,
            Unit::MessagesPerSecond,
        )
        .beside(published)
        .bound(Bound::AtLeast(0.5)),
        Row::new(
            "cursors: the same, beside 10,000 a second, or half of pipelined publishes if that is less",
            committed,
            Unit::MessagesPerSecond,
        )
        .beside(RATE_PROMISED.min(pipelined / 2.0))
        .bound(Bound::AtLeast(1.0)),
        Row::new("cursors: looked up, p99, beside partition metadata", looked_up, Unit::Milliseconds)
            .beside(asked)
            .bound(Bound::AtMost(2.0)),
    ])
}

/// The requests that are measured.
#[derive(Clone, Copy, Debug)]
enum Call {
    Commit,
    Publish,
    PublishPipelined,
    LookUp,
    Ask,
}

/// A consumer with its own cursor.
#[derive(Clone)]
struct Consumer {
    client: Client,
    publisher: ApiClient<Channel>,
    partition: PartitionId,
    cursor: String,
    position: Arc<AtomicU64>,
    call: Call,
}

impl Publisher for Consumer {
    fn publish(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            let Self { client, publisher, partition, cursor, position, call } = self;
            match call {
                Call::Commit => {
                    let position = Offset::new(position.fetch_add(1, Ordering::Relaxed));
                    client.set_cursor(cursor, STREAM, *partition, position).await?;
                }
                Call::Publish => {
                    let mut request = tonic::Request::new(api::PublishRequest {
                        key: cursor.clone().into(),
                        value: VALUE,
                        stream: STREAM.to_owned(),
                        partition: partition.to_wire(),
                        ack_policy: api::AckPolicy::All.into(),
                        expected_offset: -1,
                        ..Default::default()
                    });
                    request.set_timeout(TIMEOUT);
                    publisher.clone().publish(request).await?.into_inner().ack.ok_or("it was not stored")?;
                }
                Call::PublishPipelined => {
                    let message = Outgoing::new(VALUE).key(cursor.clone()).partition(*partition).ack(AckPolicy::All);
                    client.publish(STREAM, message).await?;
                }
                Call::LookUp => drop(client.fetch_cursor(cursor, STREAM, *partition).await?),
                Call::Ask => drop(client.fetch_partition_metadata(STREAM, *partition).await?),
            }
            Ok(())
        })
    }
}

async fn connect(server: &ServerProcess) -> Result<Vec<(Client, ApiClient<Channel>)>, Failure> {
    let address = server.address();
    let connecting = (0..CONNECTIONS).map(async |_| {
        // The reference is a plain publish, and cursors have no stamps either.
        let client = Client::builder([address.to_string()]).without_idempotence().connect().await?;
        let publisher = Endpoint::new(format!("http://{address}"))?.tcp_nodelay(true).connect().await?;
        Ok::<_, Failure>((client, ApiClient::new(publisher)))
    });
    let clients = try_join_all(connecting).await?;
    for (client, _) in clients.iter().take(1) {
        client.create_stream(NewStream::new(STREAM).partitions(PARTITIONS)).await?;
    }
    Ok(clients)
}
