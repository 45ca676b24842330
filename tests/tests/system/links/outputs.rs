//! What a source tells its mirrors about positions: their outputs, their transactions, and whether some are missing.

use liftbridge_client::{ConsumerOptions, Outgoing, Start};
use liftbridge_proto::v1::links_client::LinksClient;
use liftbridge_proto::v1::transactions_client::TransactionsClient;
use liftbridge_proto::v1::{self, GroupPositions, PositionsRequest};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, within};

use super::{Site, client_of, run, until};
use crate::exactly_once::transactions::{answer, end_visibly};
use crate::fixtures::directory_with;

/// The positions in these streams, once all can be read.
pub(super) async fn positions_in(site: &Site, streams: &str) -> Vec<GroupPositions> {
    let client = LinksClient::connect(format!("http://{}", site.server.grpc)).await.unwrap();
    let request = PositionsRequest { streams: streams.split(' ').map(str::to_owned).collect(), ..Default::default() };
    let found = until(async || client.clone().positions(request.clone()).await, Result::is_ok).await;
    found.unwrap().into_inner().groups
}

async fn until_outputs(site: &Site, wanted: &[&str]) {
    let found = async || positions_in(site, "orders invoices mails").await;
    until(found, |groups| groups.iter().any(|group| group.outputs == wanted && !group.has_any_output)).await;
}

#[tokio::test]
async fn outputs_add_up_outlast_a_crash_reach_the_mirror_and_end_with_their_streams() {
    let eu = Site::start().await;
    for stream in ["orders", "invoices", "mails"] {
        eu.run(&format!("streams create {stream}")).await;
    }
    eu.publish("orders", "a b").await;
    let options = ConsumerOptions::new(["orders"]).start(Start::Earliest).commit_on_request();
    let mut source = eu.client.join_group("billing", options).await.unwrap();
    let mut producer = eu.client.transactional("billing").open().await.unwrap();
    for output in ["invoices", "mails"] {
        within("an order", source.next()).await.unwrap();
        let mut transaction = producer.begin();
        transaction.publish(output, Outgoing::new("result")).await.unwrap();
        transaction.commit_with(&mut source).await.unwrap();
    }
    let eu = eu.killed_and_started().await;
    until_outputs(&eu, &["invoices", "mails"]).await;

    let us = Site::start().await;
    us.link("eu", &eu).await;
    us.run("links mirror eu *").await;
    until_outputs(&us, &["invoices", "mails"]).await;

    eu.run("streams delete mails --yes").await;
    eu.run("streams create mails").await;
    until_outputs(&eu, &["invoices"]).await;
}

#[tokio::test]
async fn a_cursor_and_a_kafka_group_name_their_open_transaction_and_then_its_outputs() {
    let config = "{kafka.groups.offsets.retention: 876000h, transactions.timeout.max: 876000h}";
    let site = Site::start_in(directory_with("transactions-v12"), Options::default().with_config(config)).await;
    let [cursor, group] = positions_in(&site, "weather").await.try_into().unwrap();
    assert_eq!(cursor.open_transactions.len(), 1);
    assert_eq!(cursor.open_transactions, group.open_transactions);

    let mut calls = TransactionsClient::connect(format!("http://{}", site.server.grpc)).await.unwrap();
    let named = v1::ListTransactionsRequest { name: Some("billing".into()), ..Default::default() };
    let open = answer(async || calls.list_transactions(named.clone()).await).await.transactions.remove(0);
    let last_messages = vec![v1::LastMessage { stream: "weather".into(), partition: 0, sequence: 0 }];
    let commit = v1::EndTransactionRequest { name: open.name, producer: open.producer, commit: true, last_messages };
    assert!(end_visibly(&mut calls, commit).await.committed);
    let committed: [_; 2] = positions_in(&site, "weather").await.try_into().unwrap();
    for positions in committed {
        assert!(positions.open_transactions.is_empty());
        assert_eq!(positions.outputs, ["weather"]);
    }
}

#[tokio::test]
async fn cursors_without_a_server_hide_no_queue() {
    let mut cluster = Cluster::start(3, &Options::default().with_config("cursors.stream.replication.factor: 1")).await;
    let first = cluster.members[0].running();
    run(first, "streams create orders --replication-factor 3").await;
    run(first, "queues create billing --streams orders").await;
    run(first, "cursors set reader orders 0").await;
    let metadata = client_of([first.grpc]).await.fetch_metadata(&["__cursors"]).await.unwrap();
    let gone = metadata.streams[0].partitions[0].leader.clone().unwrap();
    cluster.member(&gone).kill().await;

    let mut client = LinksClient::connect(format!("http://{}", cluster.other_than(&gone).grpc)).await.unwrap();
    let whole = PositionsRequest { streams: vec!["orders".to_owned()], ..Default::default() };
    let partial = PositionsRequest { accepts_partial: true, ..whole.clone() };
    let ask = async || client.clone().positions(partial.clone()).await.unwrap().into_inner();
    let found = until(ask, |found| found.groups.iter().any(|group| group.name == "billing")).await;
    assert!(!found.failure.is_empty());
    client.positions(whole).await.unwrap_err();
}
