//! SetCursor and FetchCursor.

use liftbridge_tests::api::{Client, assert_refused, connect, wire};
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;
use tonic::Code::{Internal, InvalidArgument, NotFound};
use tonic::Status;

use super::Fixture;

async fn set(client: &mut Client, cursor: &str, stream: &str, offset: i64) -> Result<(), Status> {
    let (stream, cursor_id) = (stream.to_owned(), cursor.to_owned());
    let request = wire::SetCursorRequest { stream, cursor_id, offset, ..wire::SetCursorRequest::default() };
    client.set_cursor(request).await.map(drop)
}

async fn fetch(client: &mut Client, cursor: &str, stream: &str) -> Result<i64, Status> {
    let (stream, cursor_id) = (stream.to_owned(), cursor.to_owned());
    let fetched =
        client.fetch_cursor(wire::FetchCursorRequest { stream, partition: 0, cursor_id, consumer: None }).await?;
    Ok(fetched.into_inner().offset)
}

#[tokio::test]
async fn a_cursor_is_kept_with_no_configuration_through_a_crash_also_for_a_stream_that_is_not_there() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let mut client = connect(&server).await;
    assert_eq!(fetch(&mut client, "c", "missing").await.unwrap(), -1);
    set(&mut client, "c", "missing", 7).await.unwrap();
    set(&mut client, "c", "missing", 5).await.unwrap();
    server.kill().await;
    let server = Server::start(data.path()).await;
    assert_eq!(fetch(&mut connect(&server).await, "c", "missing").await.unwrap(), 5);
}

#[tokio::test]
async fn a_cursor_without_a_stream_or_an_id_or_with_a_long_id_is_refused() {
    let mut fixture = Fixture::start().await;
    let client = &mut fixture.client;
    assert_refused(set(client, "", "", 0).await, InvalidArgument, "No stream provided");
    assert_refused(set(client, "", "s", 0).await, InvalidArgument, "No cursorId provided");
    assert_refused(fetch(client, "c", "").await, InvalidArgument, "No stream provided");
    let long = "c".repeat(1000);
    assert_refused(fetch(client, &long, "s").await, InvalidArgument, "cursorId is 1000 bytes long, the limit is 256");
}

#[tokio::test]
async fn a_cursor_in_a_partition_that_does_not_exist_is_refused_and_can_be_deleted() {
    let mut fixture = Fixture::start().await;
    let mut set = async |stream: &str, partition, offset| {
        let (stream, cursor_id) = (stream.to_owned(), "c".to_owned());
        let request = wire::SetCursorRequest { stream, partition, cursor_id, offset, ..Default::default() };
        fixture.client.set_cursor(request).await.map(drop)
    };
    assert_refused(set("__cursors", 999, 0).await, NotFound, "stream `__cursors` has no partition 999");
    assert_refused(set("missing", -1, 0).await, NotFound, "stream `missing` has no partition -1");
    set("__cursors", 999, -1).await.unwrap();
}

#[tokio::test]
async fn cursors_can_be_switched_off() {
    let data = TempDir::new().unwrap();
    let options = Options::default().with_config("cursors.stream.partitions: 0");
    let server = Server::start_with(&data.path().join("data"), &options).await;
    let mut client = connect(&server).await;
    assert_refused(set(&mut client, "c", "s", 0).await, Internal, "Cursors stream does not exist");
    assert_refused(fetch(&mut client, "c", "s").await, Internal, "Cursors stream does not exist");
}
