//! Retries and dead letters are copied with the rights and the quotas of the queue's owner.

use liftbridge_auth::{Holder, Limit};

use super::*;

const WRITE_TO_BOB: &[&str] = &["allow ada write stream:bob-in"];

async fn owner(teams: &Teams) -> Value {
    let described = teams.run("root", "--format json queues describe ada-q").await;
    serde_json::from_str::<Value>(&described).unwrap()["owner"].take()
}

#[tokio::test]
async fn a_dead_letter_waits_without_the_right_to_write_until_the_queue_has_another_owner() {
    let teams = Teams::start().await;
    teams.root.add(WRITE_TO_BOB).await;
    teams.run("ada", "queues create ada-q --streams ada-in --dead-letter bob-in").await;
    teams.root.revoke(WRITE_TO_BOB).await;
    teams.publish("ada", "ada-in", "from ada").await.json(200);
    teams.reject(1).await;

    let reason = "`ada` lacks `Publish` on `bob-in`";
    teams.until_copy_waits(reason).await;
    assert_eq!(teams.count("bob-in").await, 0);
    assert!(teams.run("ada", "queues describe ada-q").await.contains(reason));
    assert!(teams.run("root", "cluster upgrade status").await.contains(&format!("ada-q: {reason}")));
    let metrics = teams.get("root", "/metrics").await.body;
    assert!(metrics.contains(r#"liftbridge_queue_blocked{queue="ada-q",stream="ada-in"} 1"#), "{metrics}");

    assert!(teams.admin("ada", "queues give ada-q --to root").await.stderr.contains("ManageAccess"));
    assert!(teams.admin("root", "queues give ada-q --to bib").await.stderr.contains("there is no user `bib`"));
    assert!(
        teams.admin("root", "queues give ada-q --to bob").await.stderr.contains("`bob` lacks `Subscribe` on `ada-in`")
    );
    teams.root.add(&["allow bob read stream:ada-in"]).await;
    teams.run("root", "queues give ada-q --to bob").await;
    teams.until_count("bob-in", 1).await;
    let explained = teams.admin("root", "acl explain ada Publish bob-in").await.stdout;
    assert!(explained.contains("`ada-q` fail, which copies them here while its owner `bob`"), "{explained}");
}

#[tokio::test]
async fn a_report_waits_without_the_right_to_read_also_after_a_restart() {
    let mut teams = Teams::start().await;
    let read = &["allow ada read stream:bob-in"];
    teams.root.add(read).await;
    teams.root.add(&["allow ada all subject:ada-q.failed"]).await;
    teams.run("ada", "queues create ada-q --streams bob-in --reports --retry 0s").await;
    teams.root.revoke(read).await;
    teams.publish("bob", "bob-in", "secret").await.json(200);
    teams.publish("ada", "ada-q.failed", r#"{"stream":"bob-in","partition":0,"offset":0}"#).await.json(200);
    teams.server.kill().await;
    teams.server = Server::start_with(teams.data.path(), &enforcing()).await;

    teams.until_copy_waits("`ada` lacks `Subscribe` on `bob-in`").await;
    assert_eq!([teams.count("ada-q.retry").await, teams.count("ada-q.dead").await], [0, 0]);
    assert!(teams.admin("root", "acl explain ada Subscribe bob-in").await.stdout.contains("owns the queue `ada-q`"));
    Client::of(&teams.server, "root").await.add(read).await;
    teams.until_count("ada-q.retry", 1).await;
}

#[tokio::test]
async fn a_new_password_stops_no_copy_and_the_removal_of_the_owner_does() {
    let teams = Teams::start().await;
    teams.run("ada", "queues create ada-q --streams ada-in").await;
    teams.post("ada", "/v1/streams/ada-in/publish/json", json!([{}, {}])).await.json(200);
    teams.root.put_user("ada", "another password").await;
    teams.reject(1).await;
    teams.until_count("ada-q.dead", 1).await;
    teams.run("root", "users remove ada").await;
    teams.reject(1).await;
    teams.until_copy_waits("can no longer log in").await;
    assert_eq!(teams.count("ada-q.dead").await, 1);
}

#[tokio::test]
async fn the_user_who_makes_a_queue_copy_more_becomes_its_owner() {
    let teams = Teams::start().await;
    teams.run("root", "queues create ada-q --streams ada-in").await;
    for (user, change, expected) in [
        ("ada", "--tries 2", "root"),
        ("ada", "--dead-letter ada-other", "ada"),
        ("root", "--dead-letter ada-third", "ada"),
        ("root", "--dead-letter bob-in", "root"),
    ] {
        teams.run(user, &format!("queues alter ada-q {change}")).await;
        assert_eq!(owner(&teams).await, expected, "after {user}'s `{change}`");
    }
}

#[tokio::test]
async fn letters_that_do_not_fit_their_stream_hold_up_no_other_and_the_queues_own_stream_takes_them() {
    let teams = Teams::start().await;
    teams.root.add(WRITE_TO_BOB).await;
    teams.run("ada", "queues create ada-q --streams ada-in").await;
    for stream in ["bob-in", "ada-q.dead"] {
        teams.register(&format!("{stream}-value"), "JSON", json!({ "type": "integer" })).await;
        teams.run("root", &format!("streams alter {stream} --schema-check plain")).await;
    }
    teams.run("ada", "queues alter ada-q --dead-letter bob-in").await;
    let lines = "text\n".repeat(300) + "7\n";
    teams.send("ada", Method::POST, "/v1/streams/ada-in/publish/raw?lines=true", lines).await.json(200);
    teams.reject(301).await;
    teams.until_count("bob-in", 1).await;
    teams.until_copy_waits("`bob-in` refuses a copy").await;
    teams.run("ada", "queues alter ada-q --dead-letter ada-q.dead").await;
    teams.until_count("ada-q.dead", 300).await;
    assert_eq!(teams.run("bob", "subscribe bob-in --values").await, "7\n");
}

#[tokio::test]
async fn dead_letters_wait_for_the_quota_of_the_owner() {
    let teams = Teams::start().await;
    teams.run("ada", "queues create ada-q --streams ada-in").await;
    for _ in 0..3 {
        teams.publish("ada", "ada-in", "x".repeat(100_000)).await.json(200);
    }
    teams.root.limit(Holder::User("ada".into()), Limit::Produce, 100).await;
    teams.reject(3).await;
    teams.until_count("ada-q.dead", 1).await;
    assert!(teams.publish("ada", "ada-in", "x").await.assert_status(503).body.contains("`produce` is used up"));
    assert_eq!(teams.count("ada-q.dead").await, 1);
    teams.root.limit(Holder::User("ada".into()), Limit::Produce, 100_000_000).await;
    teams.until_count("ada-q.dead", 3).await;
}

#[tokio::test]
async fn a_denied_user_learns_nothing_of_the_stream_that_it_names_for_dead_letters() {
    let teams = Teams::start().await;
    teams
        .post("root", "/v1/streams", json!({ "name": "bob-table", "settings": { "compact-enabled": true } }))
        .await
        .json(201);
    let refusal = async |stream: &str| {
        let line = format!("queues create ada-q --streams ada-in --dead-letter {stream}");
        teams.admin("ada", &line).await.stderr.replace(stream, "NAME")
    };
    assert_eq!(refusal("bob-table").await, refusal("bob-nothing").await);
}

#[tokio::test]
async fn a_flag_keeps_the_password_of_a_worker_from_its_command() {
    let teams = Teams::start().await;
    teams.run("ada", "queues create ada-q --streams ada-in").await;
    teams.post("ada", "/v1/streams/ada-in/publish/json", json!([{}, {}])).await.json(200);
    assert!(teams.run("ada", "queues work ada-q --count 1 --exec env").await.contains(&password("ada")));
    let hidden = teams.run("ada", "queues work ada-q --count 1 --exec env --hide-credentials").await;
    assert!(hidden.contains("LIFTBRIDGE_OFFSET=") && !hidden.contains(&password("ada")));
}
