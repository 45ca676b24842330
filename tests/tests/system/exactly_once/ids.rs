//! Message ids in a header, on one server.

use liftbridge_tests::admin::admin_offline;
use liftbridge_tests::damage;
use liftbridge_tests::server::{next_check, within};

use super::Outcome::{Duplicate, Refused, Stored};
use super::*;

fn with_header(mut request: wire::PublishRequest, name: &str, value: &'static str) -> wire::PublishRequest {
    request.headers.insert(name.to_owned(), value.into());
    request
}

#[tokio::test]
async fn a_known_id_gets_the_ack_of_the_first_message_and_an_error_only_on_request() {
    let (server, _directory) = serving(&Options::default(), "").await;
    let cases = [
        (with_id("a"), Stored(0)),
        (with_id("b"), Stored(1)),
        (with_id("a"), Duplicate(0, false)),
        (with_header(publish(STREAM, 0, "other content"), "Nats-Msg-Id", "b"), Duplicate(1, false)),
        (with_header(with_id("a"), "Liftbridge-Duplicate", "refuse"), Duplicate(0, true)),
        (with_id(&"x".repeat(257)), Refused(ErrorCode::BadRequest, None)),
    ];
    let (requests, expected): (Vec<_>, Vec<_>) = cases.into_iter().unzip();
    assert_eq!(send_all(&server, requests).await, expected);
    assert_eq!(stored(&server).await, ["a", "b"]);
    assert!(run(&server, "partitions producers orders 0").await.contains("message ids  2, each kept for 2m"));
}

#[tokio::test]
async fn ids_outlast_a_crash_also_in_an_encrypted_and_compressed_log() {
    let keys = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/data-v1.keys");
    let options = Options::default().with_config(format!("encryption.key.file: {keys}"));
    let (server, directory) = serving(&options, "--encryption true --compression zstd").await;
    assert_eq!(send_all(&server, [with_id("a"), with_id("b")]).await, [Stored(0), Stored(1)]);
    let server = killed_and_started(server, &directory, &options).await;
    assert_eq!(send_all(&server, [with_id("b"), with_id("c")]).await, [Duplicate(1, false), Stored(2)]);
}

#[tokio::test]
async fn an_id_is_forgotten_after_the_window_and_with_a_truncation() {
    let (server, _directory) = serving(&Options::default(), "--duplicate-window 1h").await;
    assert_eq!(send(&server, with_id("a")).await, Stored(0));
    run(&server, "streams truncate orders --before 1 --yes").await;
    assert_eq!(send_all(&server, [with_id("a"), with_id("a")]).await, [Stored(1), Duplicate(1, false)]);
    run(&server, "streams alter orders --duplicate-window 100ms").await;
    let forgotten = async {
        while send(&server, with_id("a")).await != Stored(2) {
            next_check().await;
        }
    };
    within("the end of the window", forgotten).await;
    run(&server, "streams alter orders --duplicate-window 0").await;
    assert_eq!(send_all(&server, [with_id("b"), with_id("b")]).await, [Stored(3), Stored(4)]);
    let too_long = admin(&server, &["streams", "alter", STREAM, "--duplicate-window", "25h"]).await;
    assert!(too_long.code == 1 && too_long.stderr.contains("at most 24h"), "{too_long:?}");
}

#[tokio::test]
async fn the_command_line_refuses_ids_for_a_stream_that_does_not_compare_them() {
    let (server, directory) = serving(&Options::default(), "--duplicate-window 0").await;
    let file = directory.path().join("orders.csv");
    std::fs::write(&file, "id,item\n1,tea\n").unwrap();
    let ran =
        admin(&server, &["publish", STREAM, "--csv", "--id-column", "id", "--file", file.to_str().unwrap()]).await;
    assert!(ran.stderr.contains("does not compare ids"), "{ran:?}");
    assert_eq!(stored(&server).await, [""; 0]);
}

#[tokio::test]
async fn an_export_says_which_messages_their_ids_kept_out_and_verify_reads_the_file_of_ids() {
    let (server, directory) = serving(&Options::default(), "--duplicate-window 0").await;
    send_all(&server, ["a", "b", "a"].map(with_id)).await;
    run(&server, "streams create --name copy").await;
    let data = directory.path().join("data");
    let line = format!("log export {} --stream orders --publish copy", data.display());
    let ran = admin(&server, &line.split(' ').collect::<Vec<_>>()).await;
    assert!(ran.stdout.starts_with("2 stored, 1 was there") && ran.stderr.contains("--duplicate-window 0"), "{ran:?}");
    server.stop().await;
    let copy = damage::partition_directories(&data).into_iter().find(|log| log.join("producers").exists()).unwrap();
    std::fs::write(copy.join("producers"), "this is not what the server wrote").unwrap();
    let verdict = admin_offline(&["log", "verify", copy.to_str().unwrap()]).await.succeeded();
    assert!(verdict.contains("`producers` is damaged") && !verdict.contains("every checksum"), "{verdict}");
}
