//! Transactions by the calls of the API, without a client library.

use liftbridge_commitlog::{BatchBuilder, ProducerStamp};
use liftbridge_proto::v1::batches_client::BatchesClient;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_tests::api;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{next_check, within};
use tonic::{Code, Response, Status};

use super::Outcome::{Refused, Stored};
use super::atomic::{batch, send_batch};
use super::*;

/// A message of a transaction, for partition 0.
pub(crate) fn message(
    stream: &str,
    v1::TransactionalProducer { id, epoch }: v1::TransactionalProducer,
    sequence: u32,
    text: &str,
) -> wire::PublishRequest {
    let stamp = wire::ProducerStamp { id, epoch, sequence, transactional: true, ..Default::default() };
    wire::PublishRequest { producer: Some(stamp), ..publish(stream, 0, text) }
}

/// A transactional producer that writes to one stream.
pub(crate) struct Writer {
    calls: TransactionsClient<Channel>,
    name: String,
    stream: &'static str,
    producer: v1::TransactionalProducer,
    count: u32,
}

impl Writer {
    pub(crate) async fn open(server: &Server, name: &str, stream: &'static str) -> Self {
        let mut calls = TransactionsClient::connect(format!("http://{}", server.grpc)).await.unwrap();
        let request = v1::OpenTransactionalRequest { name: name.into(), timeout_ms: 0 };
        let producer = answer(async || calls.open_transactional(request.clone()).await).await;
        Self { calls, name: name.into(), stream, producer, count: 0 }
    }

    fn next_message(&mut self, text: &str) -> wire::PublishRequest {
        self.count += 1;
        message(self.stream, self.producer, self.count - 1, text)
    }

    pub(crate) async fn write(&mut self, leader: &Server, text: &str) {
        let (mut client, request) = (connect(leader).await, self.next_message(text));
        assert_eq!(answer(async || client.publish(request.clone()).await).await.async_error, None);
    }

    /// Returns when the marker is committed.
    pub(crate) async fn end(&mut self, commit: bool) -> v1::EndTransactionResponse {
        let last_messages =
            vec![v1::LastMessage { stream: self.stream.into(), partition: 0, sequence: self.count - 1 }];
        let (name, producer) = (self.name.clone(), Some(self.producer));
        let request = v1::EndTransactionRequest { name, producer, commit, last_messages };
        let ended = end_visibly(&mut self.calls, request).await;
        (self.producer, self.count) = (ended.next.unwrap(), 0);
        ended
    }

    async fn list(&mut self, request: v1::ListTransactionsRequest) -> Vec<v1::DescribedTransaction> {
        answer(async || self.calls.list_transactions(request.clone()).await).await.transactions
    }
}

/// Repeats the request until all markers are committed.
pub(crate) async fn end_visibly(
    calls: &mut TransactionsClient<Channel>,
    request: v1::EndTransactionRequest,
) -> v1::EndTransactionResponse {
    let end = async || {
        let ended = calls.end_transaction(request.clone()).await?;
        if ended.get_ref().visible { Ok(ended) } else { Err(Status::unavailable("no marker yet")) }
    };
    answer(end).await
}

/// Repeats a call after `UNAVAILABLE`, as clients must.
pub(crate) async fn answer<T>(mut call: impl AsyncFnMut() -> Result<Response<T>, Status>) -> T {
    let answered = async {
        loop {
            match call().await {
                Err(status) if status.code() == Code::Unavailable => next_check().await,
                answered => return answered.unwrap().into_inner(),
            }
        }
    };
    within("an answer about a transaction", answered).await
}

/// `highWatermark`, `newestOffset` and `lastStableOffset`.
async fn ends(server: &Server) -> [i64; 3] {
    let request = wire::FetchPartitionMetadataRequest { stream: STREAM.into(), partition: 0 };
    let found = connect(server).await.fetch_partition_metadata(request).await.unwrap().into_inner().metadata.unwrap();
    [found.high_watermark, found.newest_offset, found.last_stable_offset]
}

async fn append(server: &Server, request: wire::PublishRequest) {
    let (mut builder, stamp) = (BatchBuilder::new(), request.producer.unwrap());
    builder.push(None, &request.value, &[]).unwrap();
    let epoch = stamp.epoch.try_into().unwrap();
    builder.stamp_with(Some(ProducerStamp { id: stamp.id, epoch, base_sequence: stamp.sequence }));
    builder.set_transactional(true);
    let wire::PublishRequest { stream, ack_policy, .. } = request;
    let batch = v1::AppendRequest { stream, ack_policy, batch: builder.encode().unwrap(), ..Default::default() };
    let mut client = BatchesClient::connect(format!("http://{}", server.grpc)).await.unwrap();
    client.append(futures_util::stream::iter([batch])).await.unwrap().into_inner().message().await.unwrap().unwrap();
}

#[tokio::test]
async fn each_call_that_publishes_takes_part_and_readers_choose_their_isolation() {
    let (server, _directory) = serving(&Options::default(), "").await;
    let mut writer = Writer::open(&server, "billing", STREAM).await;
    for (commit, first, before) in [(true, 0, [-1, -1, 0]), (false, 5, [3, 3, 5])] {
        assert_eq!(send(&server, writer.next_message("a")).await, Stored(first));
        writer.write(&server, "b").await;
        let atomic = v1::PublishBatchRequest { producer: writer.next_message("").producer, ..batch(&["c"], false) };
        assert_eq!(send_batch(&server, atomic).await, Ok(Stored(first + 2)));
        append(&server, writer.next_message("d")).await;
        assert_eq!(ends(&server).await, before);
        assert_eq!(writer.end(commit).await.committed, commit);
    }
    assert_eq!((stored(&server).await.concat().as_str(), ends(&server).await), ("abcd", [3, 3, 10]));
    let mut client = connect(&server).await;
    let with = |isolation| wire::SubscribeRequest { isolation, ..api::subscribe(STREAM, 0) };
    let all = api::open(&mut client, with(wire::Isolation::ReadUncommitted.into())).await.unwrap();
    assert_eq!(values(&all.to_end().await.0).concat(), "abcdabcd");
    api::assert_refused(client.subscribe(with(7)).await, Code::InvalidArgument, "Unknown Isolation 7");
}

#[tokio::test]
async fn an_operator_finds_and_aborts_the_transaction_that_holds_a_partition_back() {
    let (server, _directory) = serving(&Options::default().with_config("transactions.timeout.max: 2m"), "").await;
    let mut writer = Writer::open(&server, "billing", STREAM).await;
    let too_long = v1::OpenTransactionalRequest { name: "slow".into(), timeout_ms: 120_001 };
    assert_eq!(writer.calls.open_transactional(too_long).await.unwrap_err().code(), Code::InvalidArgument);
    send(&server, with_id("plain")).await;
    writer.write(&server, "open").await;

    let place = v1::TransactionPartition { stream: STREAM.into(), partition: 0 };
    let open = writer.list(v1::ListTransactionsRequest { open_in: Some(place.clone()), ..Default::default() }).await;
    assert_eq!(Vec::from_iter(open.iter().map(|it| (it.name.as_str(), it.first_offset))), [("billing", Some(1))]);
    let named = writer.list(v1::ListTransactionsRequest { name: Some("billing".into()), ..Default::default() }).await;
    assert_eq!((named[0].state(), &named[0].partitions), (v1::TransactionState::Open, &vec![place]));
    assert!(server.metric("liftbridge_transactions_open").await > 0.0);
    let mut operator = v1::admin_client::AdminClient::connect(format!("http://{}", server.grpc)).await.unwrap();
    let trim = |offset| {
        let before = Some(v1::trim_partition_request::Before::Offset(offset));
        v1::TrimPartitionRequest { stream: STREAM.into(), partition: 0, before }
    };
    let refusal = "the transaction `billing` is open from offset 1: remove less, or wait for its end";
    api::assert_refused(operator.trim_partition(trim(2)).await, Code::InvalidArgument, refusal);
    operator.trim_partition(trim(1)).await.unwrap();

    writer.calls.abort_transaction(v1::TransactionalNameRequest { name: "billing".into() }).await.unwrap();
    let counted = async {
        while server.metric(r#"liftbridge_transactions_total{outcome="aborted"}"#).await < 1.0 {
            next_check().await;
        }
    };
    within("the marker", counted).await;
    assert_eq!(send(&server, writer.next_message("late")).await, Refused(ErrorCode::TransactionOver, None));
    assert_eq!(writer.end(true).await.cause(), v1::AbortCause::Operator);
    operator.trim_partition(trim(2)).await.unwrap();
    Writer::open(&server, "billing", STREAM).await;
    assert_eq!(send(&server, writer.next_message("late")).await, Refused(ErrorCode::Fenced, None));
}

#[tokio::test]
async fn any_server_reaches_each_coordinator_and_only_the_leader_takes_messages() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    run(cluster.members[0].running(), "streams create --name orders --replication-factor 3").await;
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names {
        let mut writer = Writer::open(cluster.other_than(&leader), name, STREAM).await;
        writer.write(cluster.member(&leader).running(), name).await;
        assert!(writer.end(true).await.committed);
        writer.write(cluster.member(&leader).running(), "half").await;
        let astray = connect(cluster.other_than(&leader)).await.publish(writer.next_message("astray")).await;
        assert_eq!(astray.unwrap_err().metadata().get(liftbridge_proto::REASON).unwrap(), "not-leader");
        assert_eq!(writer.end(true).await.cause(), v1::AbortCause::Incomplete);
    }
    assert_eq!(stored(cluster.member(&leader).running()).await, names);
    let mut writer = Writer::open(cluster.other_than(&leader), "a", STREAM).await;
    let listed = writer.list(v1::ListTransactionsRequest { after: "a".into(), ..Default::default() }).await;
    assert_eq!(Vec::from_iter(listed.into_iter().map(|it| it.name)), names[1..]);
}
