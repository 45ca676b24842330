//! What operators see of a cluster: a server alone, and three of which some die.

use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::api::{Pipeline, connect, create, open, publish, publish_values, stream, subscribe, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::damage::{files, find, flip_bit, partition_directories};
use liftbridge_tests::server::{Options, Server, within};
use serde_json::Value;
use tempfile::TempDir;
use tonic::Code;

async fn json(server: &Server, arguments: &[&str]) -> Value {
    let mut all = vec!["--format", "json"];
    all.extend(arguments);
    json_of(&admin(server, &all).await.succeeded())
}

fn json_of(said: &str) -> Value {
    serde_json::from_str(said).expect("one line of JSON")
}

async fn health(server: &Server) -> Ran {
    admin(server, &["cluster", "health"]).await
}

/// Runs `cluster health` until it ends with this exit code. Returns the last run.
async fn until_health(server: &Server, code: i32) -> Ran {
    within("another health", async {
        loop {
            let said = health(server).await;
            if said.code == code {
                return said;
            }
        }
    })
    .await
}

/// Runs `cluster health` until this is among its reasons. Returns the last run.
async fn until_health_says(server: &Server, reason: &str) -> Ran {
    within("another reason", async {
        loop {
            let said = health(server).await;
            if said.stderr.contains(reason) {
                return said;
            }
        }
    })
    .await
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is missing in:\n{text}");
    }
}

/// So that there are only the partitions a test makes.
fn without_cursors() -> Options {
    Options::default().with_config("cursors.stream.partitions: 0")
}

#[tokio::test]
async fn a_server_alone_is_a_healthy_cluster_of_one() {
    let data = TempDir::new().unwrap();
    let options =
        without_cursors().with_argument("--id").with_argument("solo").with_argument("--rack").with_argument("r1");
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut client = connect(&server).await;
    create(&mut client, "orders", 2).await;
    publish_values(&mut client, "orders", 0, &["x"; 3]).await;

    let status = json(&server, &["cluster", "status"]).await;
    assert_eq!(
        (&status["controller"], &status["streams"], &status["partitions"]),
        (&"solo".into(), &1.into(), &2.into())
    );
    assert_eq!((&status["troubled"], &status["cut_off"]), (&Value::Array(Vec::new()), &false.into()));
    let members = json(&server, &["cluster", "members"]).await;
    let member = &members[0];
    for (field, expected) in [("id", "solo"), ("state", "live"), ("vote", "voter"), ("rack", "r1")] {
        assert_eq!(member[field], expected, "{member}");
    }
    assert_eq!(
        (&member["controller"], &member["partitions"], &member["leaders"]),
        (&true.into(), &2.into(), &2.into())
    );
    assert_eq!(member["address"].as_str().unwrap().rsplit_once(':').unwrap().1, server.grpc.port().to_string());

    let well = health(&server).await;
    assert_eq!((well.code, well.stdout.as_str(), well.stderr.as_str()), (0, "healthy\n", ""));
    let explained = admin(&server, &["partitions", "explain", "orders", "0"]).await.succeeded();
    assert_says(
        &explained,
        &["leader     solo", "in sync    1 of 1", "committed to 3, written to 3", "waits for nothing"],
    );
    for (name, expected) in [
        ("liftbridge_controller", 1.0),
        ("liftbridge_partitions_leaderless", 0.0),
        ("liftbridge_partitions_under_replicated", 0.0),
        ("liftbridge_partitions_at_min_isr", 0.0),
        ("liftbridge_partitions_offline", 0.0),
        ("liftbridge_partitions_damaged", 0.0),
    ] {
        assert_eq!(server.metric(name).await, expected, "{name}");
    }
    let (_, page) = server.http_get("/metrics").await;
    let lines = [
        "liftbridge_replication_lag_ms_count{stream=\"orders\"}",
        "liftbridge_replication_lag_seconds{stream=\"orders\"} 0",
        "liftbridge_messages_in_total{stream=\"orders\",partition=\"0\"} 3",
    ];
    assert_says(&page, &lines);
}

#[tokio::test]
async fn a_stream_that_wants_more_in_sync_replicas_than_it_has_takes_messages_and_is_healthy() {
    let data = TempDir::new().unwrap();
    let options = Options::default().with_config("clustering.min.insync.replicas: 2");
    let server = Server::start_with(&data.path().join("data"), &options).await;
    admin(&server, &["streams", "create", "--name", "careful", "--min-isr", "2"]).await.succeeded();
    let refused = admin(&server, &["streams", "alter", "careful", "--min-isr", "3"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("minIsr 3, replicationFactor 1"), "{refused:?}");
    admin(&server, &["publish", "careful", "value", "--ack", "all"]).await.succeeded();
    let (stream, cursor_id) = ("careful".to_owned(), "reader".to_owned());
    let cursor = wire::SetCursorRequest { stream, cursor_id, offset: 0, ..wire::SetCursorRequest::default() };
    connect(&server).await.set_cursor(cursor).await.expect("the stream of the cursors has one replica, too");
    assert_eq!(health(&server).await.code, 0);
    assert_eq!(server.metric("liftbridge_partitions_at_min_isr").await, 0.0);
}

/// Only the server itself knows that its files failed: the metadata that the servers agree on does not say it.
#[tokio::test]
async fn damage_degrades_the_cluster_and_a_log_that_cannot_be_written_makes_it_unavailable() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    let server = Server::start(&data).await;
    let mut client = connect(&server).await;
    let segment_max_bytes = Some(wire::NullableInt64 { value: 200 });
    let request = wire::CreateStreamRequest { partitions: 2, segment_max_bytes, ..stream("orders") };
    client.create_stream(request).await.unwrap();
    for partition in [0, 1] {
        publish_values(&mut client, "orders", partition, &["here it is"; 3]).await;
    }
    server.stop().await;
    let [first, second] = &partition_directories(&data)[..] else { panic!("two partitions") };
    let segment = files(first, "log").remove(0);
    flip_bit(&segment, find(&segment, b"here it is").expect("the first value"));

    let server = Server::start(&data).await;
    let mut client = connect(&server).await;
    std::fs::remove_dir_all(second).unwrap();
    std::fs::write(second, "in the way of the next segment").unwrap();
    let refused = Pipeline::open(&mut client).await.publish(publish("orders", 1, "here it is")).await.unwrap_err();
    assert_says(&refused.message, &["cannot create"]);
    let (_, end) = open(&mut client, subscribe("orders", 0)).await.unwrap().to_end().await;
    assert_eq!(end.code(), Code::DataLoss);
    let unavailable = until_health_says(&server, "1 partitions damaged").await;
    assert_eq!(unavailable.code, 2);
    assert_says(&unavailable.stdout, &["unavailable\n", "1 partitions offline at", "offline: ", "damaged: offsets 0"]);
    let troubles = &json_of(&admin(&server, &["--format", "json", "cluster", "health"]).await.stdout)["servers"][0];
    assert_eq!((&troubles["partitions_offline"], &troubles["partitions_damaged"]), (&1.into(), &1.into()));
    let described = json(&server, &["streams", "describe", "orders"]).await;
    assert!(described["partitions"][1]["offline"].is_string() && described["partitions"][0]["offline"].is_null());
    let settings = described["settings"].as_array().unwrap();
    let own: Vec<_> = settings.iter().filter(|setting| setting["own"] == true).map(|own| &own["value"]).collect();
    let shown = liftbridge_types::StreamSettings::default().describe(&Default::default());
    let general = shown.iter().filter(|it| it.definition.section == liftbridge_types::SettingSection::General);
    assert_eq!((settings.len(), own), (general.count(), vec![&"200".into()]));
    let described = admin(&server, &["streams", "describe", "orders"]).await.succeeded();
    assert_says(&described, &["active", "offline", "segment-max-bytes", "majority"]);
    let explained = admin(&server, &["partitions", "explain", "orders", "0"]).await.succeeded();
    assert_says(&explained, &["damaged: offsets 0"]);
    for name in ["liftbridge_partitions_offline", "liftbridge_partitions_damaged"] {
        assert_eq!(server.metric(name).await, 1.0, "{name}");
    }
}

#[tokio::test]
async fn impossible_commands_are_refused_with_advice() {
    let data = TempDir::new().unwrap();
    let server =
        Server::start_with(&data.path().join("data"), &Options::default().with_argument("--id").with_argument("a"))
            .await;
    for (arguments, text) in [
        (&["cluster", "remove", "a"][..], "broker `a` is running: stop it first"),
        (&["cluster", "remove", "b"][..], "the cluster has no member `b` (`liftbridge-admin cluster members` shows"),
        (&["partitions", "explain", "orders", "0"][..], "no known stream `orders` (`liftbridge-admin streams list`"),
    ] {
        let refused = admin(&server, arguments).await;
        assert_eq!(refused.code, 1, "{arguments:?}: {}", refused.stderr);
        assert_says(&refused.stderr, &[text]);
    }
}

#[tokio::test]
async fn a_dead_member_degrades_the_cluster_and_one_that_was_removed_is_missed() {
    let mut cluster = Cluster::start(3, &without_cursors()).await;
    let request = wire::CreateStreamRequest { replication_factor: 3, ..stream("orders") };
    connect(cluster.members[0].running()).await.create_stream(request).await.expect("a stream");
    let well = until_health(cluster.members[0].running(), 0).await;
    assert_says(&well.stdout, &["healthy"]);
    let members = json(cluster.members[1].running(), &["cluster", "members"]).await;
    assert_eq!(members.as_array().map(Vec::len), Some(3), "{members}");

    let leader = cluster.until("a leader", "node-0", "orders", |partition| !partition.leader.is_empty()).await.leader;
    let dead = cluster.members.iter().find(|member| member.id != leader).expect("three members").id.clone();
    cluster.member(&dead).kill().await;
    let survivor = cluster.other_than(&dead);
    let degraded = until_health_says(survivor, &format!("not heard of: `{dead}`")).await;
    assert_eq!(degraded.code, 1);
    assert_says(&degraded.stderr, &["1 partitions under-replicated"]);
    let status = admin(survivor, &["cluster", "status"]).await.succeeded();
    assert_says(&status, &["fenced", "orders", "at minimum, under-replicated"]);
    // Wherever it is asked, the leader answers.
    let explained = admin(survivor, &["partitions", "explain", "orders", "0"]).await.succeeded();
    assert_says(&explained, &["in sync    2 of 3", "out of sync, fenced", "down", "waits for nothing"]);

    admin(survivor, &["cluster", "remove", &dead]).await.succeeded();
    let without = admin(survivor, &["cluster", "health"]).await;
    assert_eq!(without.code, 1, "no server is left to keep the third replica");
    assert_says(&without.stdout, &["1 partitions under-replicated"]);
    assert!(!without.stdout.contains("not heard of"), "{}", without.stdout);
    let members = json(survivor, &["cluster", "members"]).await;
    let left = members.as_array().expect("a list").iter().filter(|member| member["state"] == "live").count();
    assert_eq!(left, 2, "{members}");
}

#[tokio::test]
async fn a_server_left_alone_says_that_nothing_is_decided_any_more() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let request = wire::CreateStreamRequest { replication_factor: 3, ..stream("orders") };
    connect(cluster.members[0].running()).await.create_stream(request).await.expect("a stream");
    until_health(cluster.members[2].running(), 0).await;
    for dead in ["node-0", "node-1"] {
        cluster.member(dead).kill().await;
    }
    let alone = cluster.members[2].running();
    let unavailable = until_health(alone, 2).await;
    assert_says(&unavailable.stdout, &["unavailable", "controller"]);
    // If this server leads the empty partition, it has no reason to wait until its session times out.
    within("a reason to wait", async {
        loop {
            let explained = json(alone, &["partitions", "explain", "orders", "0"]).await;
            if explained["waits_for"].as_array().is_some_and(|reasons| !reasons.is_empty()) {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn activity_tail_shows_the_events_of_the_cluster() {
    let data = TempDir::new().unwrap();
    let silent = Server::start_with(&data.path().join("silent"), &without_cursors()).await;
    let refused = admin(&silent, &["activity", "tail"]).await;
    assert_says(&refused.stderr, &["does not publish activity events", "`activity.stream.enabled: true`"]);
    let options = without_cursors().with_config("activity.stream.enabled: true").with_argument("--id=solo");
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut client = connect(&server).await;
    create(&mut client, "orders", 2).await;
    admin(&server, &["streams", "pause", "orders", "--partition", "1"]).await.succeeded();
    let told = within("all three events", async {
        loop {
            let told = admin(&server, &["activity", "tail", "--last", "3"]).await.succeeded();
            if told.lines().count() == 3 {
                return told;
            }
        }
    });
    let told = told.await;
    let events: Vec<&str> = told.lines().filter_map(|line| line.splitn(3, ' ').nth(2)).collect();
    let expected = [
        "stream-created __activity partitions 0",
        "stream-created orders partitions 0,1",
        "paused orders partitions 1",
    ];
    assert_eq!(events, expected);
    assert_eq!(admin(&server, &["activity", "tail", "--last", "0"]).await.succeeded(), "");
    let last = json(&server, &["activity", "tail", "--last", "1"]).await;
    assert_eq!(
        (&last["event"], &last["stream"], &last["partitions"][0]),
        (&"paused".into(), &"orders".into(), &1.into())
    );
    server.stop().await;
    silent.stop().await;
}

#[tokio::test]
async fn the_names_of_two_backups_must_differ_in_more_than_case() {
    let directory = TempDir::new().unwrap();
    let store = directory.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let remote = format!("storage.tiered.remote: {{type: local, path: {}}}", store.display());
    let server = Server::start_with(&directory.path().join("data"), &Options::default().with_config(remote)).await;
    admin(&server, &["backup", "create", "nightly"]).await.succeeded();
    let refused = admin(&server, &["backup", "create", "Nightly"]).await;
    assert_eq!(refused.code, 1);
    assert_says(&refused.stderr, &["the backup `nightly` exists"]);
}
