//! What the calls of links, and the queues that they copy, may do.

use std::time::Duration;

use liftbridge_auth::{Holder, Limit};
use liftbridge_commitlog::{Batch, Record};
use liftbridge_proto::v1::{self, links_client::LinksClient};
use liftbridge_tests::admin::admin;
use liftbridge_types::{Offset, Timestamp};

use super::*;

#[tokio::test]
async fn a_copied_queue_has_only_the_rights_of_its_link() {
    let data = TempDir::new().unwrap();
    let source = Server::start(data.path()).await;
    for line in
        ["streams create ada-far", "publish ada-far job", "queues create ada-q --streams ada-far --dead-letter bob-in"]
    {
        admin(&source, &Vec::from_iter(line.split(' '))).await.succeeded();
    }
    let teams = Teams::start().await;
    teams.root.add(&["allow link:eu read stream:ada-far"]).await;
    teams.run("root", &format!("links add eu --servers {}", source.grpc)).await;
    teams.run("root", "links mirror eu ada-far").await;
    teams.until_output("queues describe ada-q", "link:eu").await;
    teams.reject(1).await;
    teams.until_copy_waits("`link:eu` lacks `Publish` on `bob-in`").await;
    assert_eq!(teams.count("bob-in").await, 0);
    teams.root.add(&["allow link:eu write stream:bob-in"]).await;
    teams.until_count("bob-in", 1).await;
}

#[tokio::test]
async fn returned_strays_wait_for_the_quota_of_their_sender() {
    let teams = Teams::start().await;
    teams.root.limit(Holder::User("ada".into()), Limit::Produce, 100).await;
    let mut links = LinksClient::new(Client::of(&teams.server, "ada").await.connection());
    let value = vec![0; 100_000].into();
    let record = Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key: None, value, headers: Vec::new() };
    let request = |id_prefix: &str| {
        let batches = Batch::of_record(&record, 0).unwrap().bytes().clone();
        tonic::Request::new(v1::ReturnStraysRequest {
            stream: "ada-in".into(),
            partition: 0,
            id_prefix: id_prefix.into(),
            batches,
            schemas: Vec::new(),
        })
    };
    links.return_strays(request("first/")).await.unwrap();
    let mut second = request("second/");
    second.set_timeout(Duration::from_secs(1));
    links.return_strays(second).await.unwrap_err();
    assert_eq!(teams.count("ada-in").await, 1);
}

#[tokio::test]
async fn a_stream_that_is_demoted_to_a_made_up_cluster_leaves_this_one_healthy() {
    let teams = Teams::start().await;
    let mut links = LinksClient::new(Client::of(&teams.server, "ada").await.connection());
    let question = v1::DescribeSourceRequest { patterns: vec!["ada-in".into()], ..Default::default() };
    let identity = links.describe(question).await.unwrap().into_inner().streams[0].identity;
    let request = v1::DemoteRequest {
        stream: "ada-in".into(),
        identity,
        generation: 1,
        cluster_id: "made-up".into(),
        callers_stream: "ada-in".into(),
        ..Default::default()
    };
    links.demote(v1::DemoteRequest { generation: u64::MAX, ..request.clone() }).await.unwrap_err();
    links.demote(request).await.unwrap();
    let health = teams.until_output("cluster health", "links need attention").await;
    assert!(health.starts_with("healthy"), "{health}");
}

#[tokio::test]
async fn a_stray_schema_needs_the_rights_of_an_import() {
    let teams = Teams::start().await;
    let links = LinksClient::new(Client::of(&teams.server, "ada").await.connection());
    let send = async |subject: &str| {
        let stray = json!({
            "subject": subject, "id": 7, "guid": "00000000-0000-0000-0000-000000000007", "version": 1,
            "deleted": false, "reference_ids": [], "schema": { "schema": "\"int\"" },
        });
        let schemas = vec![stray.to_string()];
        let request = v1::ReturnStraysRequest { stream: "__schemas".into(), schemas, ..Default::default() };
        links.clone().return_strays(request).await.map(drop).map_err(|status| status.message().to_owned())
    };
    assert!(send("ada-in-value").await.is_err());
    teams.root.add(&["allow ada all stream:__schemas"]).await;
    assert!(send("bob-in-value").await.unwrap_err().contains("schema 7 of `bob-in-value`"));
    assert_eq!(send("ada-in-value").await, Ok(()));
}
