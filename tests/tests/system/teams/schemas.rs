//! A schema check shows no schema to a publisher who has chosen it without the right to read it.

use liftbridge_proto::v1::producers_client::ProducersClient;
use liftbridge_proto::{api, v1};
use tonic::Code;

use super::*;

#[tokio::test]
async fn with_a_subject_of_the_record_a_hidden_schema_looks_like_a_missing_one() {
    let teams = Teams::start().await;
    teams.run("ada", "streams alter ada-in --schema-check full --schema-subject @").await;
    let by_id = async || teams.publish("ada", "ada-in", &b"\0\0\0\0\x01\x02x"[..]).await;
    let by_name =
        async || teams.post("ada", "/v1/streams/ada-in/publish/json?message=billing.Account", json!({})).await;
    let missing = [by_id().await.json(400), by_name().await.json(400)];

    let fields = json!([{ "name": "plan", "type": "string", "default": "hidden" }]);
    teams
        .register("billing.Account", "AVRO", json!({ "type": "record", "name": "billing.Account", "fields": fields }))
        .await;
    assert_eq!([by_id().await.json(400), by_name().await.json(400)], missing);

    let read = &["allow ada FetchMetadata stream:billing.*"];
    teams.root.add(read).await;
    assert_eq!([by_id().await.status, by_name().await.status], [200, 200]);
    teams.root.revoke(read).await;
    assert_eq!([by_id().await.json(400), by_name().await.json(400)], missing);
    teams.get("ada", "/console/api/schema?subject=billing.Account").await.assert_status(403);
}

#[tokio::test]
async fn a_batch_whose_check_takes_several_jobs_is_checked_to_its_end() {
    let teams = Teams::start().await;
    let id = teams.register("ada-in-value", "AVRO", json!({ "type": "array", "items": "null" })).await;
    teams.run("ada", "streams alter ada-in --schema-check full").await;
    let publish = async |last: &[u8]| {
        // Each of these is an array of 999,000 nulls.
        let values = [&[0xb0, 0xf9, 0x79, 0][..]; 12].into_iter().chain([last]);
        let messages =
            values.map(|value| v1::BatchedMessage { value: [&id, value].concat().into(), ..Default::default() });
        let request =
            v1::PublishBatchRequest { stream: "ada-in".into(), messages: messages.collect(), ..Default::default() };
        ProducersClient::new(teams.root.connection()).publish_batch(request).await
    };
    assert_eq!(publish(&[0, 0]).await.unwrap_err().code(), Code::InvalidArgument);
    publish(&[0]).await.unwrap();
    teams.until_count("ada-in", 13).await;
}

#[tokio::test]
async fn a_copy_by_a_subject_needs_the_right_of_its_publisher_only_in_a_stream_of_its_own() {
    let options = enforcing().with_config("nats.embedded: true").with_config("nats.listen: 127.0.0.1:0");
    let teams = Teams::start_with(options).await;
    let id = teams.register("Deal", "JSON", json!({ "title": "Deal", "type": "integer" })).await;
    for name in ["ada-copy", "archive"] {
        let line = format!("streams create {name} --subject ada-in --schema-check full --schema-subject @");
        teams.run("root", &line).await;
    }

    teams.publish("ada", "ada-in", [&id[..], b"1"].concat()).await.json(200);
    teams.root.add(&["allow ada FetchMetadata stream:Deal"]).await;
    teams.publish("ada", "ada-in", [&id[..], b"2"].concat()).await.json(200);
    teams.until_count("archive", 2).await;
    teams.until_count("ada-copy", 1).await;
    teams.until_logged("a message from the stream's subject is not stored", "ada-copy").await;
    let page = teams.get("root", "/v1/streams/ada-copy/messages?from=earliest&values=decoded").await.json(200);
    assert_eq!(page["messages"][0]["json"], 2, "{page}");
}

#[tokio::test]
async fn a_fixed_subject_ends_with_the_right_of_whoever_may_choose_it() {
    let teams = Teams::start().await;
    let fields = json!([{ "name": "plan", "type": "string", "default": "hidden" }]);
    let id = teams.register("accounts", "AVRO", json!({ "type": "record", "name": "Account", "fields": fields })).await;
    let read = &["allow ada FetchMetadata stream:accounts"];
    teams.root.add(read).await;
    teams.root.add(&["allow bob write stream:ada-in"]).await;
    teams.run("ada", "streams alter ada-in --schema-check full --schema-subject accounts").await;
    let row = async |user| teams.post(user, "/v1/streams/ada-in/publish/json", json!({})).await;
    row("ada").await.json(200);

    teams.root.revoke(read).await;
    // The large value is checked in the compute pool.
    let large = teams.publish("ada", "ada-in", [id, vec![1; 100_000]].concat()).await;
    for refused in [row("ada").await, large] {
        assert!(refused.assert_status(400).body.contains("may not read its subject `accounts`"));
    }
    let explained = teams.admin("root", "acl explain ada Publish ada-in").await.stdout;
    assert!(explained.contains("without `FetchMetadata` on `accounts`"), "{explained}");

    row("bob").await.json(200);
    let explained = teams.admin("root", "acl explain bob FetchMetadata accounts").await.stdout;
    assert!(explained.contains("may publish to `ada-in`, whose schema check shows"), "{explained}");
}

#[tokio::test]
async fn by_a_subject_another_teams_stream_takes_a_hidden_schema_and_its_refusal_does_not_show_it() {
    let teams = Teams::start().await;
    let id = teams.register("Deal", "JSON", json!({ "title": "Deal", "enum": ["hidden"] })).await;
    teams.run("root", "streams create archive --schema-check full --schema-subject @").await;
    teams.root.add(&["allow ada PublishToSubject subject:archive"]).await;
    let ada = Client::of(&teams.server, "ada").await;
    let publish = async |value: &[u8]| {
        let value = [&id, value].concat().into();
        let message = api::PublishToSubjectRequest { subject: "archive".into(), value, ..Default::default() };
        let mut request = tonic::Request::new(message);
        request.set_timeout(std::time::Duration::from_mins(1));
        format!("{:?}", api::api_client::ApiClient::new(ada.connection()).publish_to_subject(request).await)
    };
    let refusal = publish(b"1").await;
    assert!(!refusal.contains("hidden") && !refusal.contains("Deal"), "{refusal}");
    teams.until_logged("a message from the stream's subject is not stored", "Deal version 1").await;
    publish(br#""hidden""#).await;
    teams.until_count("archive", 1).await;
}
