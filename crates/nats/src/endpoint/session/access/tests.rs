use bytes::Bytes;
use liftbridge_auth::{AccessChange, AccessMode, Holder, Limit, Password, Quota, Rule, UserWrite, Verifiers};
use liftbridge_broker::Broker;
use liftbridge_gate::Gate;

use super::*;
use crate::endpoint::testing::{Caller as Client, Endpoint, users};
use crate::testing::{allowing, broker_with_orders, change};

const VIOLATION: &str = "-ERR 'Authorization Violation'\r\n";
const ADA: &str = r#""user":"ada","pass":"a long secret""#;

async fn start(authorization: Authorization) -> (Broker, Endpoint) {
    let broker = broker_with_orders(1024 * 1024).await;
    let endpoint = Endpoint::behind(Gate::in_front_of(&broker), authorization, None);
    (broker, endpoint)
}

async fn put_ada(broker: &Broker, password: &str) {
    let verifiers = Verifiers::new(&Password::new(password).unwrap(), &[7; _], 4096);
    change(broker, AccessChange::PutUser { name: "ada".into(), verifiers, write: UserWrite::Any }).await;
}

async fn enforce(broker: &Broker, rules: Vec<Rule>) {
    change(broker, AccessChange::AddRules { rules, if_version: None }).await;
    change(broker, AccessChange::SetMode(AccessMode::Enforce)).await;
}

async fn limit(broker: &Broker, holder: Holder, limit: Limit, value: u64) {
    let mut quota = Quota::default();
    quota.set(limit, Some(value));
    change(broker, AccessChange::PutQuota(holder, quota)).await;
}

/// A client that has sent a CONNECT with these options and a PING, and has got this answer.
async fn connect(endpoint: &mut Endpoint, options: &str, answer: &str) -> Client {
    let mut client = endpoint.stranger();
    client.says_slowly(&format!("CONNECT {{\"verbose\":false,{options}}}\r\nPING\r\n")).await;
    assert_eq!(client.hears(), answer, "{options}");
    client
}

fn refused(what: &str) -> String {
    format!("-ERR 'Permissions Violation for {what}'\r\n")
}

#[tokio::test]
async fn credentials_are_ignored_until_there_is_a_user_and_then_they_are_asked_for() {
    let (broker, mut endpoint) = start(Authorization::Open).await;
    let info = |it: &Endpoint| it.terms.subscribe().known().info.line(1, ([127, 0, 0, 1], 1).into(), &it.config.gate);
    connect(&mut endpoint, ADA, "PONG\r\n").await;
    assert!(!info(&endpoint).contains("auth_required"));
    put_ada(&broker, "a long secret").await;
    assert!(info(&endpoint).contains("\"auth_required\":true"));
    for right in [ADA, r#""auth_token":"ada:a long secret""#, r#""name":"no\ncredentials""#] {
        connect(&mut endpoint, right, "PONG\r\n").await;
    }
    for wrong in [r#""user":"ada","pass":"wrong""#, r#""auth_token":"a.b.c""#, r#""user":"ada""#, r#""pass":"p""#] {
        connect(&mut endpoint, wrong, VIOLATION).await;
    }
}

#[tokio::test]
async fn with_the_clusters_users_no_anonymous_client_gets_in() {
    let (broker, mut endpoint) = start(Authorization::Cluster).await;
    connect(&mut endpoint, ADA, VIOLATION).await;
    put_ada(&broker, "a long secret").await;
    connect(&mut endpoint, ADA, "PONG\r\n").await;
    connect(&mut endpoint, r#""name":"n""#, VIOLATION).await;
    endpoint.stranger().check_last("SUB a 1\r\n", VIOLATION);
}

#[tokio::test]
async fn the_time_for_logging_in_ends_with_the_connect() {
    let (broker, mut endpoint) = start(Authorization::Cluster).await;
    put_ada(&broker, "a long secret").await;
    let mut client = endpoint.stranger();
    let Step::Suspend(login) = client.session.on_input(&mut Bytes::from(format!("CONNECT {{{ADA}}}\r\n"))) else {
        panic!("the gate checks the password");
    };
    assert!(client.session.on_tick() && client.session.on_resume(login.await));
    client.check("PING\r\n", "+OK\r\nPONG\r\n");
}

#[tokio::test]
async fn a_user_with_a_new_password_hears_nothing_more_and_is_disconnected() {
    let (broker, mut endpoint) = start(Authorization::Open).await;
    put_ada(&broker, "a long secret").await;
    let (mut ada, mut publisher) = (connect(&mut endpoint, ADA, "PONG\r\n").await, endpoint.client());
    ada.says("SUB a 1\r\n");
    publisher.says("PUB a 0\r\n\r\n");
    assert_eq!(ada.hears(), "MSG a 1 0\r\n\r\n");
    put_ada(&broker, "another secret").await;
    publisher.says("PUB a 0\r\n\r\n");
    ada.session.until_rules_change().await;
    assert!(!ada.session.on_rules());
    assert_eq!(ada.hears(), VIOLATION);
}

#[tokio::test]
async fn rules_hold_for_the_endpoints_own_users_with_or_without_a_stream() {
    let (broker, mut endpoint) = start(users([("ada", "a long secret"), ("bob", "two")])).await;
    let hidden = Rule { denies: true, ..allowing("bob", "read", "b.hidden") };
    let of_bob = [allowing("bob", "write", "a"), allowing("bob", "read", "b.>"), hidden];
    enforce(&broker, [&[allowing("ada", "read", ">")][..], &of_bob].concat()).await;
    let mut ada = connect(&mut endpoint, ADA, "PONG\r\n").await;
    let mut bob = connect(&mut endpoint, r#""user":"bob","pass":"two""#, "PONG\r\n").await;
    ada.check("SUB > 1\r\n", "");
    bob.check("PUB c 0\r\n\r\n", &refused("Publish to \"c\""));
    bob.check("PUB stream.a 0\r\n\r\n", &refused("Publish to \"stream.a\""));
    bob.check("SUB a 1\r\n", &refused("Subscription to \"a\""));
    bob.check("SUB b.* 1\r\n", &refused("Subscription to \"b.*\""));
    bob.check("SUB b.c 1\r\nPUB a 0\r\n\r\n", "");
    assert_eq!(ada.hears(), "MSG a 1 0\r\n\r\n");
    assert!(endpoint.streams.stored.lock().is_empty());
}

#[tokio::test]
async fn a_subscription_gets_no_message_after_it_has_lost_its_right() {
    let (broker, mut endpoint) = start(Authorization::Open).await;
    let lost = allowing("anonymous", "read", "a.*");
    enforce(&broker, vec![lost.clone(), allowing("anonymous", "read", "b"), allowing("anonymous", "write", ">")]).await;
    let (mut publisher, mut subscriber) = (endpoint.client(), endpoint.client());
    subscriber.check("SUB a.* q 1\r\nSUB b 2\r\n", "");
    publisher.says("PUB a.x 0\r\n\r\n");
    assert_eq!(subscriber.hears(), "MSG a.x 1 0\r\n\r\n");
    change(&broker, AccessChange::RevokeRules { rules: vec![lost], if_version: None }).await;
    // The subscriber's session has not noticed the change yet.
    publisher.says("PUB a.x 0\r\n\r\nPUB b 0\r\n\r\n");
    assert_eq!(subscriber.hears(), "MSG b 2 0\r\n\r\n");
    subscriber.session.until_rules_change().await;
    assert!(subscriber.session.on_rules());
    assert_eq!(subscriber.hears(), refused("Subscription to \"a.*\" using queue \"q\""));
    assert!(!endpoint.shared.router.has_subscriber("a.x") && endpoint.shared.router.has_subscriber("b"));
}

#[tokio::test]
async fn connections_and_subscriptions_beyond_a_quota_are_refused_until_others_end() {
    let (broker, mut endpoint) = start(Authorization::Open).await;
    limit(&broker, Holder::Default, Limit::Connections, 1).await;
    limit(&broker, Holder::Default, Limit::Subscriptions, 1).await;
    let mut first = connect(&mut endpoint, r#""name":"n""#, "PONG\r\n").await;
    connect(&mut endpoint, r#""name":"n""#, "-ERR 'maximum connections exceeded'\r\n").await;
    first.check("SUB a 1\r\nSUB b 2\r\n", "-ERR 'maximum subscriptions exceeded'\r\n");
    first.check("UNSUB 1 1\r\nPUB a 0\r\n\r\nSUB b 2\r\nUNSUB 2\r\nSUB c 3\r\n", "MSG a 1 0\r\n\r\n");
    drop(first);
    connect(&mut endpoint, r#""name":"n""#, "PONG\r\n").await.check("SUB a 1\r\n", "");
}
