//! Which servers are let into a cluster, and what is refused at start.

use std::process::Stdio;

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, stream, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Output, Server, command, next_check, within};
use tempfile::TempDir;

#[tokio::test]
async fn a_server_with_another_secret_is_not_let_in_and_says_why() {
    let secret = |text: &str| Options::default().with_config(format!("clustering.secret: {text}"));
    let cluster = Cluster::start(2, &secret("correct horse battery staple")).await;
    let seed = cluster.members[0].running().peer.expect("it listens to others");
    let stranger = secret("another horse battery staple").with_config(format!("clustering.join: \"{seed}\""));
    let directory = TempDir::new().unwrap();
    let options = stranger.with_argument("--cluster-listen").with_argument("127.0.0.1:0");
    let mut command = command(&directory.path().join("data"), &options);
    let mut process = command.stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let said = Output::collect(process.stderr.take().unwrap());
    let line = within("the reason", said.line_with("clustering.secret")).await;
    assert!(line.is_some(), "{}", said.so_far());
    let mut client = connect(cluster.members[1].running()).await;
    client.create_stream(stream("undisturbed")).await.expect("the cluster goes on");
    within("the end of the stranger", process.kill()).await.unwrap();
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn servers_that_have_all_moved_find_each_other_again() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let replicated = wire::CreateStreamRequest { replication_factor: 3, ..stream("before") };
    connect(cluster.members[0].running()).await.create_stream(replicated).await.unwrap();
    for member in &mut cluster.members {
        member.stop().await;
    }
    cluster.move_all();
    within("a cluster at other addresses", cluster.restart_all()).await;
    cluster.until("all replicas in sync", "node-1", "before", |partition| partition.isr.len() == 3).await;
}

#[tokio::test]
async fn an_open_peer_listener_is_refused_with_what_to_do() {
    let directory = TempDir::new().unwrap();
    let options = Options::default().with_config("clustering.listen: 0.0.0.0:0");
    let refusal = Server::try_start(&directory.path().join("data"), &options).await;
    let line = refusal.expect_err("a refusal").stderr;
    assert!(line.contains("clustering.secret") && line.contains("clustering.tls.cert"), "{line}");
}

#[tokio::test]
async fn a_server_that_lost_its_disk_is_let_in_again_once_the_dead_one_is_removed() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let request = wire::CreateStreamRequest { replication_factor: 3, ..stream("kept") };
    connect(cluster.members[0].running()).await.create_stream(request).await.expect("the stream can be created");
    cluster.member("node-2").kill().await;
    within("a fenced server", async {
        while !admin(cluster.members[0].running(), &["cluster", "members"]).await.stdout.contains("fenced") {
            next_check().await;
        }
    })
    .await;

    let refusal = cluster.member("node-2").restart_without_data().await.expect_err("a lost disk is not believed");
    assert!(refusal.stderr.contains("liftbridge-admin cluster remove node-2"), "{}", refusal.stderr);
    admin(cluster.members[0].running(), &["cluster", "remove", "node-2"]).await.succeeded();
    cluster.member("node-2").restart_without_data().await.expect("it is a new server now");
    let mut client = connect(cluster.member("node-2").running()).await;
    client.create_stream(stream("anew")).await.expect("it is a member again");
}

#[tokio::test]
async fn a_server_with_a_cluster_of_its_own_says_that_it_joins_no_other() {
    let cluster = Cluster::start(1, &Options::default()).await;
    let folder = TempDir::new().unwrap();
    let data = folder.path().join("data");
    let alone = Server::start(&data).await;
    connect(&alone).await.create_stream(stream("kept")).await.expect("the stream can be created");
    alone.stop().await;
    let seed = cluster.members[0].running().peer.expect("a member listens to others").to_string();
    let joining = ["--join", &seed, "--cluster-listen", "127.0.0.1:0"].into_iter();
    let options = joining.fold(Options::default(), |options, argument| options.with_argument(argument));
    let server = Server::start_with(&data, &options).await;
    let said = within("a word about it", server.stderr().line_with("`clustering.join` is ignored")).await;
    let said = said.expect("the server runs");
    assert!(said.contains("streams=1") && said.contains("start it with an empty data directory"), "{said}");
    server.stop().await;
}
