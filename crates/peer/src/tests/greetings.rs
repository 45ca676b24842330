//! Tests which servers are accepted.

use std::time::Duration;

use std::path::Path;
use std::sync::Arc;

use http::Uri;
use hyper_util::rt::TokioIo;
use liftbridge_broker::Peers;
use liftbridge_diagnostics::MetricsPage;
use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_client::PeerClient;
use liftbridge_proto::v1::peer_greeting_client::PeerGreetingClient;
use liftbridge_types::BrokerId;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;

use crate::dial::DialError;
use crate::pairs::LinkEvent;
use crate::secret::{ClusterSecret, Greeting, Nonce, Side};
use crate::testing::{Means, Node, id, pair, within};
use crate::{PeerTls, PeerTlsFiles};
use liftbridge_listener::testing::Authority;

const SECRET: &str = "correct horse battery staple";

/// Waits until the servers of a test have refused this many others.
async fn disbelieved(count: usize, page: &MetricsPage) {
    let line = format!("liftbridge_peer_greetings_refused_total {count}");
    let told = async {
        let mut looks = tokio::time::interval(Duration::from_millis(2));
        while !page.render().lines().any(|found| found == line) {
            looks.tick().await;
        }
    };
    within(&line, told).await;
}

/// The result of one server's call to another.
async fn dial(from: &Node, to: &Node, expected: Option<&BrokerId>) -> Result<BrokerId, DialError> {
    let connected = from.peers.links.dialer.dial(&to.address(), expected).await;
    connected.map(|connection| connection.id)
}

#[tokio::test]
async fn servers_with_the_same_secret_know_each_other() {
    let (a, b) = pair(Means::secret(SECRET)).await;
    assert_eq!(dial(&a, &b, Some(&id("b"))).await.unwrap(), id("b"));
}

#[tokio::test]
async fn a_server_with_another_secret_or_none_is_not_let_in() {
    let (good, other) = (Means::secret(SECRET), Means::secret("another horse battery staple"));
    let server = Node::start("server", good.clone()).await;
    let wrong = dial(&Node::start("wrong", other).await, &server, None).await;
    assert!(matches!(&wrong, Err(DialError::Refused(reason)) if reason.contains("`wrong`")), "{wrong:?}");
    let none = Node::start("none", Means::default()).await;
    let without = dial(&none, &server, None).await;
    assert!(matches!(without, Err(DialError::SecretRequired)), "{without:?}");
    // A server with a secret does not talk to one without.
    let open = dial(&Node::start("good", good).await, &none, None).await;
    assert!(matches!(open, Err(DialError::NotProven)), "{open:?}");
}

#[tokio::test]
async fn another_server_than_the_expected_one_is_not_talked_to() {
    let (a, b) = (Node::start("a", Means::default()).await, Node::start("b", Means::default()).await);
    let other = dial(&a, &b, Some(&id("c"))).await;
    assert!(matches!(other, Err(DialError::OtherServer { .. })), "{other:?}");
    let twin = dial(&Node::start("b", Means::default()).await, &b, None).await;
    assert!(matches!(&twin, Err(DialError::Refused(reason)) if reason.contains("`clustering.server.id`")), "{twin:?}");
    a.peers.introduce(&id("a"), Some("one"));
    b.peers.introduce(&id("b"), Some("another"));
    let foreign = dial(&a, &b, None).await;
    assert!(matches!(&foreign, Err(DialError::Refused(reason)) if reason.contains("cluster")), "{foreign:?}");
}

/// A plain gRPC client, which can send calls that this server's own client never sends.
async fn channel(node: &Node) -> Channel {
    let address = node.network.address();
    let connect = service_fn(move |_: Uri| async move { TcpStream::connect(address).await.map(TokioIo::new) });
    Endpoint::from_static("http://peer").connect_with_connector(connect).await.unwrap()
}

fn hello(nonce: &Nonce) -> v1::PeerHello {
    v1::PeerHello {
        broker_id: "intruder".to_owned(),
        namespace: "namespace".to_owned(),
        nonce: nonce.as_bytes().to_vec().into(),
        ..v1::PeerHello::default()
    }
}

/// The proof of an honest caller for this challenge.
fn proof(nonce: &Nonce, answer: &v1::PeerHelloAnswer) -> v1::PeerProof {
    let (caller, called) = (id("intruder"), BrokerId::new(&answer.broker_id).unwrap());
    let called_nonce = Nonce::from_wire(&answer.nonce).unwrap();
    let greeting = Greeting {
        namespace: "namespace",
        caller: &caller,
        called: &called,
        caller_nonce: nonce,
        called_nonce: &called_nonce,
    };
    let proof = ClusterSecret::new(SECRET).unwrap().prove(Side::Caller, &greeting);
    v1::PeerProof { proof: proof.into() }
}

async fn heartbeat(channel: &Channel) -> Result<(), Code> {
    let answered = PeerClient::new(channel.clone()).heartbeat(v1::HeartbeatRequest::default()).await;
    answered.map(drop).map_err(|status| status.code())
}

#[tokio::test]
async fn no_call_is_answered_before_the_greeting_is_done() {
    let server = Node::start("server", Means::secret(SECRET)).await;
    let channel = channel(&server).await;
    assert_eq!(heartbeat(&channel).await, Err(Code::Unauthenticated));
    let nonce = Nonce::fresh().unwrap();
    let mut greeting = PeerGreetingClient::new(channel.clone());
    let answer = greeting.hello(hello(&nonce)).await.unwrap().into_inner();
    assert_eq!(heartbeat(&channel).await, Err(Code::Unauthenticated), "half a greeting");
    greeting.prove(proof(&nonce, &answer)).await.unwrap();
    assert_eq!(heartbeat(&channel).await, Ok(()));
}

#[tokio::test]
async fn an_overheard_proof_opens_no_other_connection() {
    let server = Node::start("server", Means::secret(SECRET)).await;
    let nonce = Nonce::fresh().unwrap();
    let overheard = {
        let mut honest = PeerGreetingClient::new(channel(&server).await);
        let answer = honest.hello(hello(&nonce)).await.unwrap().into_inner();
        let proof = proof(&nonce, &answer);
        honest.prove(proof.clone()).await.unwrap();
        proof
    };
    let channel = channel(&server).await;
    let mut intruder = PeerGreetingClient::new(channel.clone());
    intruder.hello(hello(&nonce)).await.unwrap();
    assert_eq!(intruder.prove(overheard.clone()).await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(intruder.prove(overheard).await.unwrap_err().code(), Code::FailedPrecondition, "there is one try");
    assert_eq!(heartbeat(&channel).await, Err(Code::Unauthenticated));
}

#[tokio::test]
async fn a_greeting_larger_than_any_is_not_read() {
    let server = Node::start("server", Means::default()).await;
    let mut greeting = PeerGreetingClient::new(channel(&server).await);
    let huge = v1::PeerHello { namespace: "n".repeat(8192), ..hello(&Nonce::fresh().unwrap()) };
    assert_eq!(greeting.hello(huge).await.unwrap_err().code(), Code::OutOfRange);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_greet_is_hung_up_on() {
    let server = Node::start("server", Means::default()).await;
    let mut silent = TcpStream::connect(server.network.address()).await.unwrap();
    let mut said = Vec::new();
    within("the end of a silent connection", silent.read_to_end(&mut said)).await.unwrap();
}

/// The certificate files of a server called `name`. `authority` has signed its certificate, and the server trusts
/// `believes`.
fn certified(directory: &Path, name: &str, authority: &Authority, believes: &Authority) -> PeerTlsFiles {
    let folder = directory.join(name);
    std::fs::create_dir_all(&folder).unwrap();
    let files = authority.write(&folder, &authority.certify(name), None);
    let authorities = folder.join("authorities.pem");
    std::fs::write(&authorities, believes.certificate()).unwrap();
    PeerTlsFiles { certificate: files.certificate, key: files.key, authorities }
}

fn means(files: &PeerTlsFiles) -> Means {
    Means { secret: None, tls: Some(Arc::new(PeerTls::load(files.clone()).unwrap())) }
}

#[tokio::test]
async fn certificates_of_the_cluster_name_its_servers() {
    let (recorder, page) = MetricsPage::with_recorder();
    let _counting = metrics::set_default_local_recorder(&recorder);
    let (directory, cluster) = (tempfile::tempdir().unwrap(), Authority::new());
    let of = |name: &str| means(&certified(directory.path(), name, &cluster, &cluster));
    let (a, b) = (Node::start("a", of("a")).await, Node::start("b", of("b")).await);
    a.know(&[("b", &b)]);
    b.know(&[("a", &a)]);
    a.until("b", LinkEvent::Up).await;
    // With its certificate a server cannot pretend to be another one, neither as caller nor as called server.
    let posing = Node::start("a", of("c")).await;
    let posed = dial(&posing, &b, None).await;
    assert!(matches!(&posed, Err(DialError::Refused(reason)) if reason.contains("not to `a`")), "{posed:?}");
    disbelieved(1, &page).await;
    let fooled = dial(&b, &posing, Some(&id("a"))).await;
    assert!(matches!(fooled, Err(DialError::WrongCertificate { .. })), "{fooled:?}");
    disbelieved(2, &page).await;
}

#[tokio::test]
async fn certificates_of_another_authority_are_worth_nothing() {
    let (recorder, page) = MetricsPage::with_recorder();
    let _counting = metrics::set_default_local_recorder(&recorder);
    let (directory, cluster, stranger) = (tempfile::tempdir().unwrap(), Authority::new(), Authority::new());
    let server = Node::start("server", means(&certified(directory.path(), "server", &cluster, &cluster))).await;
    // The caller trusts the server, but the server does not trust the caller.
    let unbelieved = Node::start("unbelieved", means(&certified(directory.path(), "u", &stranger, &cluster))).await;
    dial(&unbelieved, &server, None).await.unwrap_err();
    disbelieved(1, &page).await;
    // The server would trust the caller, but the caller does not trust the server.
    let wary = Node::start("wary", means(&certified(directory.path(), "wary", &cluster, &stranger))).await;
    let distrusted = dial(&wary, &server, None).await;
    assert!(matches!(distrusted, Err(DialError::Tls(_))), "{distrusted:?}");
    disbelieved(2, &page).await;
    // A caller without TLS is refused as well.
    dial(&Node::start("plain", Means::default()).await, &server, None).await.unwrap_err();
}

#[tokio::test]
async fn reloaded_certificates_are_used_for_connections_to_come() {
    let (directory, old, new) = (tempfile::tempdir().unwrap(), Authority::new(), Authority::new());
    let [a_files, b_files] = ["a", "b"].map(|name| certified(directory.path(), name, &old, &old));
    let (a_means, b_means) = (means(&a_files), means(&b_files));
    let (a, b) = (Node::start("a", a_means.clone()).await, Node::start("b", b_means.clone()).await);
    dial(&a, &b, None).await.unwrap();
    certified(directory.path(), "b", &new, &new);
    b_means.tls.unwrap().reload(&id("b")).unwrap();
    dial(&a, &b, None).await.unwrap_err();
    std::fs::write(&a_files.key, "garbage").unwrap();
    a_means.tls.as_ref().unwrap().reload(&id("a")).unwrap_err();
    certified(directory.path(), "a", &new, &new);
    a_means.tls.unwrap().reload(&id("a")).unwrap();
    dial(&a, &b, None).await.unwrap();
}

#[test]
fn a_certificate_of_an_unknown_authority_is_taken_and_noted() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = Authority::new();
    let tls = PeerTls::load(certified(directory.path(), "a", &cluster, &cluster)).unwrap();
    assert!(!tls.has_unknown_issuer());
    certified(directory.path(), "a", &Authority::named("another"), &cluster);
    tls.reload(&id("a")).unwrap();
    assert!(tls.has_unknown_issuer());
}

#[test]
fn a_certificate_that_others_would_refuse_is_not_taken_into_use() {
    let (directory, cluster) = (tempfile::tempdir().unwrap(), Authority::new());
    let tls = PeerTls::load(certified(directory.path(), "a", &cluster, &cluster)).unwrap();
    tls.reload(&id("a")).unwrap();
    let of_another = tls.reload(&id("b")).unwrap_err().to_string();
    assert!(of_another.contains("the certificate is `a`'s, and this server is `b`"), "{of_another}");
}
