//! MQTT byte by byte. `conformance/mqtt` has the tests with real clients.

use liftbridge_tests::admin::admin;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, within};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fixtures::directory_with;

/// Version 3.1.1, the client id `d`, and a session that is kept.
const CONNECT: &[u8] = b"\x10\x0D\0\x04MQTT\x04\0\0\0\0\x01d";
const NEW_SESSION: &[u8] = b"\x20\x02\0\0";
const SESSION_PRESENT: &[u8] = b"\x20\x02\x01\0";

struct Device(TcpStream);

impl Device {
    async fn connect(server: &Server, connack: &[u8]) -> Self {
        let mut device = Self(TcpStream::connect(server.mqtt.unwrap()).await.unwrap());
        device.exchange(CONNECT, connack).await;
        device
    }

    async fn exchange(&mut self, sent: &[u8], expected: &[u8]) {
        self.0.write_all(sent).await.unwrap();
        let mut received = vec![0; expected.len()];
        within("the server's packets", self.0.read_exact(&mut received)).await.unwrap();
        assert_eq!(received.escape_ascii().to_string(), expected.escape_ascii().to_string());
    }
}

fn options() -> Options {
    Options::default().with_argument("--mqtt-listen=127.0.0.1:0")
}

#[tokio::test]
async fn qos_2_goes_on_in_both_directions_after_a_kill() {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(data.path(), &options()).await;
    let mut device = Device::connect(&server, NEW_SESSION).await;
    device.exchange(b"\x34\x06\0\x01t\0\x07a", b"\x50\x02\0\x07").await;
    device.exchange(b"\x82\x06\0\x01\0\x01t\x02", b"\x90\x03\0\x01\x02").await;
    admin(&server, &["publish", "mqtt", "b", "--key", "t", "--header", "MQTT-QoS=2"]).await.succeeded();
    device.exchange(b"", b"\x34\x06\0\x01t\0\x01b").await;
    server.kill().await;

    let server = Server::start_with(data.path(), &options()).await;
    let mut device = Device::connect(&server, SESSION_PRESENT).await;
    device.exchange(b"", b"\x3C\x06\0\x01t\0\x01b").await;
    device.exchange(b"\x3C\x06\0\x01t\0\x07a", b"\x50\x02\0\x07").await;
    assert_eq!(admin(&server, &["subscribe", "mqtt", "--values"]).await.succeeded(), "a\nb\n");
}

#[tokio::test]
async fn the_session_and_the_retained_message_of_level_22_go_on() {
    let directory = directory_with("mqtt-v22");
    let options = options().with_config("streams.retention.max.age: 0").with_config("cursors.stream.partitions: 0");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    check_waiting_and_retained_messages(&server).await;
}

/// In the fixtures, a message on the topic `t` waits for the client `d`, and the topic `r` has a retained one.
pub(crate) async fn check_waiting_and_retained_messages(server: &Server) {
    let mut device = Device::connect(server, SESSION_PRESENT).await;
    device.exchange(b"", b"\x32\x0B\0\x01t\0\x01waited").await;
    device.exchange(b"\x82\x06\0\x01\0\x01r\0", b"\x90\x03\0\x01\0\x31\x07\0\x01rkept").await;
}

#[tokio::test]
async fn a_read_only_stream_takes_subscribers_and_a_will_waits_until_it_is_writable() {
    let data = TempDir::new().unwrap();
    let server = Server::start_with(data.path(), &options().with_argument("--level=debug")).await;
    let mut with_will = Device(TcpStream::connect(server.mqtt.unwrap()).await.unwrap());
    with_will.exchange(b"\x10\x16\0\x04MQTT\x04\x06\0\0\0\x01w\0\x01t\0\x04gone", NEW_SESSION).await;
    with_will.exchange(b"\x32\x06\0\x01t\0\x01a", b"\x40\x02\0\x01").await;
    admin(&server, &["streams", "set-readonly", "mqtt"]).await.succeeded();
    admin(&server, &["mqtt", "kick", "w", "--yes"]).await.succeeded();

    let mut device = Device::connect(&server, NEW_SESSION).await;
    device.exchange(b"\x82\x06\0\x01\0\x01#\0", b"\x90\x03\0\x01\0").await;
    server.stderr().line_with("the will of an MQTT client waits").await.unwrap();
    admin(&server, &["streams", "set-readonly", "mqtt", "--off"]).await.succeeded();
    device.exchange(b"", b"\x30\x07\0\x01tgone").await;
}

#[tokio::test]
async fn a_server_that_has_lost_its_cluster_closes_its_connections_and_refuses_new_ones() {
    const CONNECT_5: &[u8] = b"\x10\x0E\0\x04MQTT\x05\x02\0\0\0\0\x01e";
    let mut cluster = Cluster::start(3, &options()).await;
    let address = cluster.members[0].running().mqtt.unwrap();
    let send = async |packet: &[u8]| {
        let mut device = Device(TcpStream::connect(address).await.unwrap());
        device.0.write_all(packet).await.unwrap();
        device
    };
    let rest = async |mut device: Device| {
        let mut packets = Vec::new();
        within("the end of the connection", device.0.read_to_end(&mut packets)).await.unwrap();
        packets
    };
    let of_version_3 = Device::connect(cluster.members[0].running(), NEW_SESSION).await;
    let mut of_version_5 = send(CONNECT_5).await;
    of_version_5.exchange(b"", b"\x20").await;
    let connack_bytes = of_version_5.0.read_u8().await.unwrap();
    of_version_5.0.read_exact(&mut vec![0; connack_bytes.into()]).await.unwrap();

    cluster.member("node-1").kill().await;
    cluster.member("node-2").kill().await;
    // This client comes before the server knows of the outage. It does not wait until its session's table gives up.
    let killed_at = std::time::Instant::now();
    assert_eq!(rest(send(b"\x10\x0D\0\x04MQTT\x04\0\0\0\0\x01f").await).await, b"\x20\x02\0\x03");
    assert!(killed_at.elapsed().as_secs() < 9, "{:?}", killed_at.elapsed());
    assert_eq!(rest(of_version_3).await, b"");
    assert!(matches!(rest(of_version_5).await[..], [0xE0, _, 0x89, ..]), "a DISCONNECT with `Server busy`");
    assert_eq!(rest(send(CONNECT).await).await, b"\x20\x02\0\x03");
    assert!(matches!(rest(send(CONNECT_5).await).await[..], [0x20, _, 0, 0x88, ..]), "`Server unavailable`");
}

#[tokio::test]
async fn the_parts_of_a_session_and_the_retained_message_of_level_25_go_on() {
    let directory = directory_with("mqtt-v25");
    let options = options().with_config("streams.retention.max.age: 0").with_config("cursors.stream.partitions: 0");
    let server = Server::start_with(&directory.path().join("data"), &options).await;
    check_waiting_and_retained_messages(&server).await;
}
