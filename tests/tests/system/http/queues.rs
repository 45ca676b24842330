//! Members of a queue that have no connection.

use liftbridge_tests::cluster::Cluster;
use serde_json::json;

use super::*;

async fn create_queue(server: &Server, flags: &str) {
    let line = format!("queues create billing --streams {STREAM} {flags}");
    admin(server, &Vec::from_iter(line.split_whitespace())).await.succeeded();
}

async fn take(server: &Server, query: &str) -> Vec<Value> {
    let mut taken = post(server, &format!("/v1/queues/billing/take?{query}"), "").send().await.json(200);
    serde_json::from_value(taken["messages"].take()).unwrap()
}

async fn settle(server: &Server, messages: &[Value], outcome: &str) -> Value {
    let outcomes = Value::from_iter(messages.iter().map(|it| json!({ "ticket": it["ticket"], "outcome": outcome })));
    post(server, "/v1/queues/billing/settle", outcomes.to_string()).send().await.json(200)["results"].take()
}

#[tokio::test]
async fn only_its_lock_frees_a_message_and_a_late_ack_counts_until_it_is_given_again() {
    let site = Site::start(1).await;
    let server = &site.server;
    create_queue(server, "--lock 1s --retry 1ms").await;
    site.fill(0, 0..2).await;
    let first = take(server, "limit=10&wait=20").await;
    assert_eq!(Vec::from_iter(first.iter().map(|it| it["value"].as_str().unwrap())), ["0", "1"]);
    let again = take(server, "limit=1&wait=60").await;
    assert_eq!((&again[0]["offset"], &again[0]["tries"]), (&json!(0), &json!(2)));
    assert_eq!(settle(server, &first, "ack").await, json!(["over", "ok"]));
    assert_eq!(settle(server, &again, "ack").await, json!(["ok"]));
    assert!(take(server, "wait=2").await.is_empty());
}

#[tokio::test]
async fn any_server_takes_no_more_than_the_limit_from_all_leaders_and_settles_any_ticket() {
    let cluster = Cluster::start(3, &Options::default()).await;
    let [a, b, c] = [0, 1, 2].map(|index| cluster.members[index].running());
    admin(a, &["streams", "create", "--name", STREAM, "--partitions", "3"]).await.succeeded();
    create_queue(a, "").await;
    for partition in 0..3 {
        post(a, &format!("{PUBLISH}/raw?lines=true&partition={partition}"), lines(0..3)).send().await.json(200);
    }
    let mut all = Vec::new();
    while all.len() < 9 {
        let taken = take(b, "limit=4&wait=20").await;
        assert!((1..=4).contains(&taken.len()));
        all.extend(taken);
    }
    assert_eq!(settle(c, &all, "ack").await, json!(vec!["ok"; 9]));
}

#[tokio::test]
async fn a_wrong_request_says_what_is_wrong_and_changes_nothing() {
    let site = Site::start(1).await;
    let server = &site.server;
    create_queue(server, "").await;
    site.fill(0, 0..1).await;
    post(server, "/v1/queues/biling/take", "").send().await.refusal(404, "not_found");
    post(server, "/v1/queues/billing/take?limit=0", "").send().await.refusal(400, "bad_parameter");
    let taken = take(server, "wait=20").await;
    let ack = json!({ "ticket": taken[0]["ticket"], "outcome": "ack" });
    let wrong =
        [("ticket", json!("7"), "no ticket"), ("outcome", json!("done"), "`ack`"), ("delay_ms", json!(1), "delay")];
    for (name, value, reason) in wrong {
        let mut second = ack.clone();
        second[name] = value;
        let refused = post(server, "/v1/queues/billing/settle", json!([ack, second]).to_string()).send().await;
        assert!(refused.refusal(400, "bad_body").to_string().contains(reason));
    }
    assert_eq!(settle(server, &taken, "release").await, json!(["ok"]));
    assert_eq!(take(server, "wait=20").await[0]["tries"], 1);
}
