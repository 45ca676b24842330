//! Three servers with the same settings: which one founds the cluster, and where all of them are.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Stdio;

use liftbridge_tests::api::{Pipeline, connect, metadata, publish, stream, wire};
use liftbridge_tests::server::{Options, Output, Server, command, next_check, within};
use tempfile::TempDir;

struct Three {
    directory: TempDir,
    addresses: Vec<String>,
}

impl Three {
    fn new() -> Self {
        // Nothing else listens there, so that the ports stay free until the servers take them.
        let listeners = [2, 3, 4].map(|host| TcpListener::bind(format!("127.0.2.{host}:0")).expect("a free port"));
        let address = |listener: &TcpListener| listener.local_addr().expect("it is bound").to_string();
        Self { directory: TempDir::new().expect("a directory"), addresses: listeners.iter().map(address).collect() }
    }

    fn data(&self, id: &str) -> PathBuf {
        self.directory.path().join(id)
    }

    fn options(&self, id: &str) -> Options {
        let own = ["a", "b", "c"].iter().position(|known| *known == id).expect("one of the three");
        Options::default()
            .with_config("clustering.raft.bootstrap.peers: [a, b, c]")
            .with_config(format!("clustering.join: {:?}", self.addresses))
            .with_argument(format!("--id={id}"))
            .with_argument(format!("--cluster-listen={}", self.addresses[own]))
    }

    async fn start(&self, id: &str) -> Server {
        Server::start_with(&self.data(id), &self.options(id)).await
    }
}

/// The ids of the servers in a server's cluster, once there are so many.
async fn members(server: &Server, count: usize) -> Vec<String> {
    let mut client = connect(server).await;
    within("all members", async {
        loop {
            let told = metadata(&mut client).await.expect("metadata");
            let mut ids: Vec<String> = told.brokers.into_iter().map(|broker| broker.id).collect();
            if ids.len() == count {
                ids.sort_unstable();
                return ids;
            }
        }
    })
    .await
}

#[tokio::test]
async fn named_founders_make_one_cluster_of_one_file_for_all_as_soon_as_most_of_them_are_there() {
    let three = Three::new();
    let (b, _a) = tokio::join!(three.start("b"), three.start("a"));
    assert_eq!(members(&b, 2).await, ["a", "b"]);
    let warning = within("a warning", b.stderr().line_with("have not joined yet")).await;
    assert!(warning.is_some_and(|line| line.contains(r#"["c"]"#)), "{}", b.stderr().so_far());
    let c = three.start("c").await;
    assert_eq!(members(&c, 3).await, ["a", "b", "c"]);
}

#[tokio::test]
async fn a_server_of_a_new_cluster_waits_for_the_other_founders_or_says_that_they_are_missing() {
    let three = Three::new();
    let known_at_start = async |id| {
        let server = three.start(id).await;
        let told = metadata(&mut connect(&server).await).await.expect("metadata");
        // On a busy machine the others may take too long.
        if told.brokers.len() < 3 {
            within("a warning", server.stderr().line_with("have not joined yet")).await.expect("the server runs");
        }
        server
    };
    let _servers = tokio::join!(known_at_start("a"), known_at_start("b"), known_at_start("c"));
}

#[tokio::test]
async fn a_founder_that_lost_its_disk_waits_for_the_others_and_founds_no_second_cluster() {
    let three = Three::new();
    let servers = tokio::join!(three.start("a"), three.start("b"), three.start("c"));
    connect(&servers.1).await.create_stream(stream("kept")).await.expect("the stream is created");
    for server in <[Server; 3]>::from(servers) {
        server.kill().await;
    }
    std::fs::remove_dir_all(three.data("a")).expect("a stopped server's data can be removed");

    let mut command = command(&three.data("a"), &three.options("a"));
    let mut founder = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("liftbridged can be run");
    let said = Output::collect(founder.stderr.take().expect("it is piped"));
    let waits = within("a word about whom it waits for", said.line_with("no cluster is founded before")).await;
    assert!(waits.is_some_and(|line| line.contains("1 of `b`, `c`")), "{}", said.so_far());

    let (b, _c) = tokio::join!(three.start("b"), three.start("c"));
    let refused = within("a refusal", said.line_with("liftbridge-admin cluster remove a")).await;
    assert!(refused.is_some(), "{}", said.so_far());
    let status = within("the end of the founder", founder.wait()).await.expect("a process can be awaited");
    assert!(!status.success(), "it founds no cluster");
    let told = metadata(&mut connect(&b).await).await.expect("metadata");
    assert!(told.stream_metadata.iter().any(|stream| stream.name == "kept"), "{told:?}");
}

#[tokio::test]
async fn a_stream_that_is_created_while_the_others_join_is_published_to_at_once() {
    let three = Three::new();
    let use_founder = async {
        let founder = three.start("a").await;
        let mut client = connect(&founder).await;
        let replicated = wire::CreateStreamRequest { replication_factor: 3, ..stream("first") };
        // Refused while the cluster knows of fewer servers.
        let created = async {
            while client.create_stream(replicated.clone()).await.is_err() {
                next_check().await;
            }
        };
        within("a stream with three replicas", created).await;
        let stored = Pipeline::open(&mut client).await.publish(publish("first", 0, "at once")).await;
        assert_eq!(stored.expect("no publish is refused").offset, 0);
        founder
    };
    let _servers = tokio::join!(use_founder, three.start("b"), three.start("c"));
}
