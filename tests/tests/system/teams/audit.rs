//! Each way to move or delete a group leaves a record of the change.

use liftbridge_kafka_codec::messages::{delete_groups, offset_delete};
use liftbridge_tests::misbehaving::{KafkaLink, Listeners, with_all_listeners};

use super::*;

/// The call and the details of each change of a group.
fn changes(teams: &Teams, group: &str) -> Vec<String> {
    changes_on(teams, &format!("group:{group}"))
}

fn changes_on(teams: &Teams, resource: &str) -> Vec<String> {
    let files = liftbridge_tests::damage::files(&teams.data.path().join("audit"), "jsonl");
    let text: String = files.iter().map(|file| std::fs::read_to_string(file).unwrap()).collect();
    let records = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let made = records.filter(|it| it["class"] == "change" && it["outcome"] == "ok" && it["on"] == resource);
    made.map(|it| format!("{} {}", it["call"].as_str().unwrap(), it["after"].as_str().unwrap())).collect()
}

async fn move_to_end(teams: &Teams, group: &str, protocol: &str) {
    let path = format!("/v1/groups/{group}/move?protocol={protocol}");
    within("the move", async {
        while teams.post("ada", &path, json!({ "stream": "ada-in", "to": "end" })).await.status != 200 {
            next_check().await;
        }
    })
    .await;
}

#[tokio::test]
async fn http_and_the_command_line_record_the_new_positions() {
    let teams = Teams::start_with(with_all_listeners(enforcing())).await;
    teams.publish("ada", "ada-in", "x").await.json(200);
    for protocol in ["kafka", "liftbridge"] {
        let group = format!("ada-{protocol}");
        move_to_end(&teams, &group, protocol).await;
        teams.run("ada", &format!("groups seek {group} --stream ada-in --to earliest")).await;
        teams.send("ada", Method::DELETE, &format!("/v1/groups/{group}"), "").await.assert_status(204);
        let expected = [("MoveGroup", "1"), ("MoveGroup", "0"), ("DeleteGroupPositions", "deleted")];
        assert_eq!(
            changes(&teams, &group),
            expected.map(|(call, to)| format!("{call} protocol={protocol} stream=ada-in 0={to}"))
        );
    }
}

#[tokio::test]
async fn kafkas_deletions_are_recorded() {
    let teams = Teams::start_with(with_all_listeners(enforcing())).await;
    teams.root.add(&["allow anonymous all group:ada-g", "allow anonymous read stream:ada-in"]).await;
    let mut kafka = KafkaLink::open(&Listeners::of(&teams.server, None), None).await.unwrap();
    move_to_end(&teams, "ada-g", "kafka").await;
    let topic = offset_delete::OffsetDeleteRequestTopic { name: "ada-in".into(), partitions: vec![Default::default()] };
    kafka.call(&offset_delete::Request { group_id: "ada-g".into(), topics: vec![topic] }).await.unwrap();
    move_to_end(&teams, "ada-g", "kafka").await;
    kafka.call(&delete_groups::Request { groups_names: vec!["ada-g".into()] }).await.unwrap();
    let recorded = changes(&teams, "ada-g");
    assert_eq!(recorded[1], "DeleteGroupPositions protocol=kafka stream=ada-in 0=deleted");
    assert_eq!(recorded[3], "DeleteGroup protocol=kafka");
}

#[tokio::test]
async fn an_operators_cursors_and_log_levels_are_recorded() {
    let teams = Teams::start().await;
    teams.run("ada", "cursors set reader ada-in 7").await;
    teams.run("ada", "cursors delete reader ada-in").await;
    let expected = ["7", "deleted"].map(|offset| format!("SetCursor partition=0 offset={offset} cursor=reader"));
    assert_eq!(changes_on(&teams, "stream:ada-in")[1..], expected);

    teams.run("root", "debug level error").await;
    let last = changes_on(&teams, "cluster").pop().unwrap();
    assert!(last.starts_with("SetLogLevels") && last.ends_with("levels=error"), "{last}");
}
