//! Bodies around 16 MiB, up to which the server checks all rows before it stores one.

use std::time::Duration;

use liftbridge_tests::server::within;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::client::post;
use super::publishing::gzip;
use super::{PUBLISH, Site, assert_has};

const CHECKED_BYTES: usize = 16 * 1024 * 1024;
/// Few long rows are fast in a debug build.
const ROW_BYTES: usize = 16 * 1024;
const CHECKED_ROWS: usize = CHECKED_BYTES / ROW_BYTES;

/// Lines of JSON with their numbers. One of them is no JSON.
fn body(row_count: usize, bad: usize) -> String {
    let padding = "x".repeat(ROW_BYTES - r#"{"n":"0000","p":""}"#.len() - 1);
    let colon = |number| if number == bad { ';' } else { ':' };
    (0..row_count).map(|number| format!("{{\"n\"{}\"{number:04}\",\"p\":\"{padding}\"}}\n", colon(number))).collect()
}

#[tokio::test]
async fn a_bad_last_row_of_16_mib_stores_nothing() {
    let site = Site::start(1).await;
    let body = body(CHECKED_ROWS, CHECKED_ROWS - 1);
    assert_eq!(body.len(), CHECKED_BYTES);
    let refusal = site.publish("/json", body).send().await.refusal(400, "bad_row");
    assert_has(&refusal, json!({"line": CHECKED_ROWS, "published": 0, "stored": "no"}));
    assert_eq!(site.stored(0).await.len(), 0);
}

#[tokio::test]
async fn a_longer_body_is_stored_exactly_up_to_its_bad_row() {
    let site = Site::start(1).await;
    let bad = CHECKED_ROWS + 70;
    let body = body(bad + 100, bad);
    // The size counts after decompression.
    let request = site.publish("/json", gzip(body.as_bytes())).header("content-encoding", "gzip");
    assert_has(
        &request.send().await.refusal(400, "bad_row"),
        json!({"line": bad + 1, "published": bad, "stored": "some", "stored_rows": [[1, bad]]}),
    );
    let stored = site.stored_values().await;
    assert!(stored.iter().eq(body.lines().take(bad)), "{} rows are stored", stored.len());
}

#[tokio::test]
async fn a_body_that_must_be_held_whole_gets_a_413() {
    let site = Site::start(1).await;
    let columns = [&b"\x81\xa1a\xdd\x01\0\0\0"[..], &vec![1; CHECKED_BYTES]].concat();
    let block = snap::raw::Encoder::new().compress_vec(&vec![b'\n'; CHECKED_BYTES + 1]).unwrap();
    for request in
        [site.publish("/msgpack-columnar", columns), site.publish("/json", block).header("content-encoding", "snappy")]
    {
        assert_has(&request.send().await.refusal(413, "too_large"), json!({"published": 0, "stored": "no"}));
    }
}

#[tokio::test]
async fn a_sender_gets_its_refusal_while_it_sends_or_before() {
    let site = Site::start(1).await;
    post(&site.server, "/v1/streams/other/publish/raw", vec![0; 1024 * 1024]).send().await.refusal(404, "not_found");

    let mut socket = TcpStream::connect(site.server.http).await.unwrap();
    let head = "host: localhost\r\ncontent-length: 1000000000\r\nexpect: 100-continue";
    socket.write_all(format!("POST {PUBLISH}/csv?partition=7 HTTP/1.1\r\n{head}\r\n\r\n").as_bytes()).await.unwrap();
    let mut start = [0; 12];
    within("an answer", socket.read_exact(&mut start)).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 404");
}

#[tokio::test]
async fn a_body_that_is_cut_off_stores_nothing() {
    let site = Site::start(1).await;
    let mut socket = TcpStream::connect(site.server.http).await.unwrap();
    let request = format!("POST {PUBLISH}/csv HTTP/1.1\r\nhost: localhost\r\ncontent-length: 12\r\n\r\ntemp\n1\n23");
    socket.write_all(request.as_bytes()).await.unwrap();
    socket.shutdown().await.unwrap();
    drop(within("the end of the connection", socket.read_to_end(&mut Vec::new())).await);
    site.fill(0, 7..8).await;
    assert_eq!(site.stored_values().await, ["7"]);
}

/// A connection on which the head of a publish was sent.
async fn begin_publish(site: &Site, rest: &str, bytes: usize) -> TcpStream {
    let mut connection = TcpStream::connect(site.server.http).await.unwrap();
    let head = format!("POST {PUBLISH}{rest} HTTP/1.1\r\ncontent-length: {bytes}\r\nexpect: 100-continue\r\n\r\n");
    connection.write_all(head.as_bytes()).await.unwrap();
    let mut interim = [0; 25];
    within("the server to read the body", connection.read_exact(&mut interim)).await.unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    connection
}

#[tokio::test]
async fn slow_senders_take_no_room_for_what_they_have_not_sent() {
    let site = Site::start(1).await;
    let mut slow = Vec::new();
    for _ in 0..12 {
        slow.push(begin_publish(&site, "/json", CHECKED_BYTES).await);
    }
    assert_has(&site.publish("/json", body(100, 100)).send().await.json(200), json!({"published": 100}));
}

#[tokio::test]
async fn a_body_that_has_arrived_is_published_although_its_sender_has_left() {
    const COUNT: usize = 20_000;
    let (site, lines) = (Site::start(1).await, "x\n".repeat(COUNT));
    let mut connection = begin_publish(&site, "/raw?lines=true", lines.len()).await;
    connection.write_all(lines.as_bytes()).await.unwrap();
    assert_eq!(site.read("wait=60&limit=1").send().await.json(200)["messages"][0]["offset"], 0);
    drop(connection);
    within("the last row", async { while newest_offset(&site).await != Some(COUNT as u64 - 1) {} }).await;
}

#[tokio::test]
async fn a_long_body_that_comes_slowly_is_stored_as_it_comes_and_ends_at_a_refused_row() {
    const PAUSE: Duration = Duration::from_millis(100);
    let site = Site::start(1).await;
    let mut connection = begin_publish(&site, "/json", 4 * CHECKED_BYTES).await;
    connection.write_all(body(CHECKED_ROWS + 8, usize::MAX).as_bytes()).await.unwrap();
    within("the rows before a pause", async { while newest_offset(&site).await <= Some(CHECKED_ROWS as u64) {} }).await;

    site.streams("set-readonly weather").await;
    let mut start = [0; 12];
    within("a refusal", async {
        while timeout(PAUSE, connection.peek(&mut start)).await.is_err() {
            // The server may have closed the connection after its answer.
            drop(connection.write_all(body(1, usize::MAX).as_bytes()).await);
        }
    })
    .await;
    connection.read_exact(&mut start).await.unwrap();
    assert_eq!(&start, b"HTTP/1.1 403");
}

async fn newest_offset(site: &Site) -> Option<u64> {
    site.read("from=latest").send().await.json(200)["messages"][0]["offset"].as_u64()
}
