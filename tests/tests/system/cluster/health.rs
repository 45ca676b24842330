//! The verdict of `cluster health` is the one that a user of the cluster would give.

use std::fs;
use std::time::{Duration, SystemTime};

use liftbridge_tests::admin::{Ran, admin};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server, next_check, within};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::Signal;
use tempfile::TempDir;

async fn run(server: &Server, line: &str) -> Ran {
    admin(server, &Vec::from_iter(line.split_whitespace())).await
}

/// Repeats the command until it ends with this code and prints this text.
async fn until(server: &Server, line: &str, code: i32, text: &str) -> String {
    let repeated = async {
        loop {
            let ran = run(server, line).await;
            if ran.code == code && ran.stdout.contains(text) {
                return ran.stdout;
            }
            next_check().await;
        }
    };
    within(text, repeated).await
}

#[tokio::test]
async fn a_partition_below_its_minimum_makes_the_cluster_unavailable() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    run(cluster.members[0].running(), "streams create orders --replication-factor 3 --min-isr 3").await.succeeded();
    let leader = cluster.until("a full set", "node-0", "orders", |partition| partition.isr.len() == 3).await.leader;
    cluster.members.iter_mut().rfind(|member| member.id != leader).expect("a follower").kill().await;
    let server = cluster.member(&leader).running();
    until(server, "cluster health", 2, "1 partitions take no publishes under `ALL`: they are below").await;
    until_counted(server, "liftbridge_partitions_below_min_isr").await;
    assert_eq!(server.metric("liftbridge_peer_links_broken").await, 0.0, "a dead server is no broken link");
}

/// Waits until the metric is above zero.
async fn until_counted(server: &Server, metric: &str) {
    let repeated = async {
        while server.metric(metric).await < 1.0 {
            next_check().await;
        }
    };
    within(metric, repeated).await;
}

#[tokio::test]
async fn a_move_to_a_server_without_the_master_key_names_the_cause_and_only_degrades_the_cluster() {
    let directory = TempDir::new().unwrap();
    let keys = directory.path().join("keys");
    fs::write(&keys, format!("k1 {}\n", "ab".repeat(32))).unwrap();
    let with_key = Options::default().with_config(format!("encryption.key.file: {}", keys.display()));
    let mut cluster = Cluster::start(1, &with_key).await;
    for line in ["cluster balancing off", "streams create secret --encryption true", "publish secret x"] {
        run(cluster.members[0].running(), line).await.succeeded();
    }
    cluster.grow(&Options::default()).await;
    let server = cluster.members[0].running();
    until(server, "cluster health", 0, "healthy").await;
    run(server, "partitions assign secret 0 node-1").await.succeeded();
    let moves = until(server, "cluster moves list", 0, "`node-1`, whose replica is offline: ").await;
    assert!(moves.contains("key"), "{moves}");
    until(server, "cluster health --skip 100", 1, "1 partitions offline at `node-1`").await;
    run(server, "publish secret y").await.succeeded();
}

#[tokio::test]
async fn a_peer_certificate_is_a_warning_until_it_expires_and_then_degrades_the_cluster() {
    let directory = TempDir::new().unwrap();
    let file = |name: &str| directory.path().join(name);
    let mut parameters = CertificateParams::default();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
    fs::write(file("ca"), authority.pem()).unwrap();
    let issue = |seconds: u64| {
        let mut parameters = CertificateParams::new(["localhost".to_owned()]).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, "node-0");
        parameters.not_after = (SystemTime::now() + Duration::from_secs(seconds)).into();
        let key = KeyPair::generate().unwrap();
        fs::write(file("cert"), parameters.signed_by(&key, &authority).unwrap().pem()).unwrap();
        fs::write(file("key"), key.serialize_pem()).unwrap();
    };
    issue(3600);
    let setting = |name| format!("clustering.tls.{name}: {}", file(name).display());
    let options = ["cert", "key", "ca"].map(setting).into_iter().fold(Options::default(), Options::with_config);
    let cluster = Cluster::start(1, &options).await;
    let server = cluster.members[0].running();
    until(server, "cluster health", 0, "warning: `node-0`: the certificate in `clustering.tls.cert` expires").await;
    until(server, "cluster attention", 0, "Server node-0: the certificate in `clustering.tls.cert` expires").await;

    issue(5);
    server.signal(Signal::HUP);
    until(server, "cluster health", 1, "`node-0`: the certificate in `clustering.tls.cert` has expired").await;

    issue(100 * 24 * 3600);
    server.signal(Signal::HUP);
    assert_eq!(until(server, "cluster health", 0, "healthy").await.trim(), "healthy");
}
