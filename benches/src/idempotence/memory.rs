//! Measures the memory that a server takes when more producers or message ids come than it has room for.

use futures_util::StreamExt;
use liftbridge_client::{Client, NewStream, PartitionId};
use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::api::{AckPolicy, ProducerStamp, PublishRequest};
use liftbridge_types::MESSAGE_ID_HEADER;
use tokio::runtime::Runtime;

use crate::figures::to_f64;
use crate::process::ServerProcess;
use crate::publish::STREAM;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

/// An id takes less memory than a producer, so it needs more of them to reach the limit.
const IDS_FOR_EACH_PRODUCER: u64 = 3;
/// The default of `limits.producers.bytes`, in MiB.
const PRODUCERS_BOUND: Bound = Bound::AtMost(64.0);

/// Makes the message with a number.
type Numbered = fn(u64) -> PublishRequest;

/// Each row says how much more memory the server has than after the same number of plain messages.
pub(super) fn measure(scale: &Scale, runtime: &Runtime) -> Result<Vec<Row>, Failure> {
    let of_own_producer = |number| {
        let producer = Some(ProducerStamp { id: number, ..ProducerStamp::default() });
        PublishRequest { producer, ..plain(number) }
    };
    let with_id = |number: u64| {
        let headers = [(MESSAGE_ID_HEADER.to_owned(), number.to_string().into())].into();
        PublishRequest { headers, ..plain(number) }
    };
    let cases: [(&str, u64, Numbered, Option<Bound>); 2] = [
        ("producers", scale.producers, of_own_producer, Some(PRODUCERS_BOUND)),
        // The process takes more for ids than their limit counts: see docs/internals/benchmarks.md.
        ("message ids", scale.producers * IDS_FOR_EACH_PRODUCER, with_id, None),
    ];
    let mut rows = Vec::new();
    for (what, count, message, bound) in cases {
        let (usual, _) = runtime.block_on(weigh(count, plain))?;
        let (resident, known) = runtime.block_on(weigh(count, message))?;
        let name = |figure| format!("idempotent: {count} {what}, {figure}");
        let memory = Row::new(name("memory"), resident - usual, Unit::Mebibytes);
        rows.push(bound.into_iter().fold(memory, Row::bound));
        rows.push(Row::new(name("kept"), to_f64(known), Unit::Count));
    }
    Ok(rows)
}

fn plain(_number: u64) -> PublishRequest {
    PublishRequest { stream: STREAM.to_owned(), ack_policy: AckPolicy::All.into(), ..PublishRequest::default() }
}

/// Publishes to a new server. Returns its resident memory in MiB, and how many producers and ids it knows.
async fn weigh(count: u64, message: Numbered) -> Result<(f64, u64), Failure> {
    let directory = directory::scratch()?;
    let server = ServerProcess::liftbridged(directory.path())?;
    let client = Client::builder([server.address().to_string()]).connect().await?;
    client.create_stream(NewStream::new(STREAM)).await?;
    let mut api = ApiClient::connect(format!("http://{}", server.address())).await?;
    let mut answers = api.publish_async(futures_util::stream::iter(0..count).map(message)).await?.into_inner();
    // A refusal is an answer, too: new producers wait when the memory is full.
    for _ in 0..count {
        answers.message().await?.ok_or("the server has ended the call")?;
    }
    let known = client.describe_producers(STREAM, PartitionId::default()).await?;
    Ok((to_f64(server.resident_kib()?) / 1024.0, known.producer_count + known.message_id_count))
}
