use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use liftbridge_types::Subject;

use super::*;
use crate::endpoint::authorization::{Authorization, EndpointSecret, EndpointUser};
use crate::endpoint::outbox::Closed;
use crate::endpoint::permissions::{Permissions, SubjectRules};
use crate::endpoint::testing::{Caller, Endpoint, FORBIDDEN, users};

#[test]
fn before_connect_a_client_has_everything_confirmed() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut telnet = endpoint.stranger();
    telnet.check("SUB a 1\r\n", "+OK\r\n");
    telnet.check("PUB a 2\r\nhi\r\n", "MSG a 1 2\r\nhi\r\n+OK\r\n");
    telnet.check("PUB a..b 0\r\n\r\n", "-ERR 'Invalid Publish Subject'\r\n+OK\r\n");
    telnet.check("UNSUB 1\r\n", "+OK\r\n");
    telnet.check("PING\r\n", "PONG\r\n");
    telnet.check("CONNECT {\"verbose\":false}\r\nPUB a 0\r\n\r\n", "");
}

#[test]
fn messages_reach_every_subscription_that_matches_and_no_other() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut publisher, mut subscriber) = (endpoint.client(), endpoint.client());
    subscriber.says("SUB a.* 1\r\nSUB a.> 2\r\nSUB b 3\r\n");
    publisher.says("PUB a.b 1\r\n1\r\nPUB a.b.c reply 1\r\n2\r\nPUB c 1\r\n3\r\n");
    let heard = subscriber.hears();
    for part in ["MSG a.b 1 1\r\n1\r\n", "MSG a.b 2 1\r\n1\r\n", "MSG a.b.c 2 reply 1\r\n2\r\n"] {
        assert!(heard.contains(part), "{part:?} in {heard:?}");
    }
    assert_eq!(heard.matches("MSG").count(), 3);
    subscriber.says("UNSUB 2\r\n");
    publisher.says("PUB a.b.c 0\r\n\r\n");
    assert_eq!(subscriber.hears(), "");
}

#[test]
fn a_subscription_ends_after_as_many_messages_as_were_asked_for() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut publisher, mut subscriber) = (endpoint.client(), endpoint.client());
    subscriber.says("SUB a 1\r\n");
    publisher.says("PUB a 1\r\n1\r\n");
    subscriber.says("UNSUB 1 3\r\n");
    publisher.says("PUB a 1\r\n2\r\nPUB a 1\r\n3\r\nPUB a 1\r\n4\r\n");
    assert_eq!(subscriber.hears(), "MSG a 1 1\r\n1\r\nMSG a 1 1\r\n2\r\nMSG a 1 1\r\n3\r\n");
    assert!(!endpoint.shared.router.has_subscriber("a"), "no subscriber is left");
    // The client can use the name again.
    subscriber.says("SUB a 1\r\nUNSUB 1 1\r\n");
    publisher.says("PUB a 0\r\n\r\n");
    assert_eq!(subscriber.hears(), "MSG a 1 0\r\n\r\n");
}

#[test]
fn of_a_queue_group_one_member_gets_each_message() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut publisher = endpoint.client();
    let mut members = [(); 3].map(|()| endpoint.client());
    members.iter_mut().for_each(|member| assert!(member.says("SUB a workers 1\r\n")));
    let mut listener = endpoint.client();
    listener.says("SUB a others 1\r\n");
    (0..300).for_each(|_| assert!(publisher.says("PUB a 0\r\n\r\n")));
    let heard = members.each_ref().map(|member| member.hears().matches("MSG").count());
    assert_eq!(heard.iter().sum::<usize>(), 300);
    // The expected count is 100 with a standard deviation of eight. A count below 50 cannot be chance.
    assert!(heard.iter().all(|heard| *heard >= 50), "uneven: {heard:?}");
    assert_eq!(listener.hears().matches("MSG").count(), 300, "another group gets all of them too");
    drop(members);
    publisher.check("SUB r 9\r\nPUB a r 0\r\n\r\n", "");
}

#[test]
fn a_client_that_wants_no_echo_does_not_get_its_own_messages() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client_with("\"echo\":false");
    let mut other = endpoint.client();
    other.says("SUB a 1\r\n");
    client.check("SUB a 1\r\nSUB a q 2\r\nPUB a 0\r\n\r\n", "");
    assert_eq!(other.hears(), "MSG a 1 0\r\n\r\n");
    other.says("PUB a 0\r\n\r\n");
    assert_eq!(client.hears().matches("MSG").count(), 2);
}

#[test]
fn headers_reach_only_clients_that_understand_them() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut publisher, mut modern, mut old) = (endpoint.client(), endpoint.client(), endpoint.stranger());
    old.check("CONNECT {\"verbose\":false}\r\nSUB a 1\r\n", "");
    modern.says("SUB a 1\r\n");
    publisher.says("HPUB a 12 14\r\nNATS/1.0\r\n\r\nhi\r\n");
    assert_eq!(modern.hears(), "HMSG a 1 12 14\r\nNATS/1.0\r\n\r\nhi\r\n");
    assert_eq!(old.hears(), "MSG a 1 2\r\nhi\r\n");
    old.check_last("HPUB a 0 0\r\n\r\n", "");
}

#[test]
fn a_requester_is_told_when_neither_a_subscriber_nor_a_stream_takes_its_request() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut requester, mut responder) = (endpoint.client(), endpoint.client());
    let no_responders = "HMSG inbox.1 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n";
    requester.check("SUB inbox.* 1\r\nPUB a inbox.1 0\r\n\r\n", no_responders);
    requester.check("PUB a 0\r\n\r\n", "");
    requester.check("PUB stream.a inbox.1 0\r\n\r\n", "");
    responder.says("SUB a 1\r\n");
    requester.check("PUB a inbox.1 0\r\n\r\n", "");
    responder.says("PUB inbox.1 2\r\nhi\r\n");
    assert_eq!(requester.hears(), "MSG inbox.1 1 2\r\nhi\r\n");
    drop(responder);
    requester.check("PUB a inbox.1 0\r\n\r\n", no_responders);
    let mut careless = endpoint.client_with("\"no_responders\":false");
    careless.check("SUB inbox.* 1\r\nPUB a inbox.1 0\r\n\r\n", "");
}

#[test]
fn streams_get_every_message_on_a_literal_subject_in_order() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut publisher = endpoint.client();
    endpoint.streams.is_full.store(true, Ordering::Relaxed);
    publisher.says("PUB stream.a 1\r\n1\r\nHPUB stream.a r 12 13\r\nNATS/1.0\r\n\r\n2\r\nPUB stream.* 1\r\n3\r\nPUB stream.b 0\r\n\r\n");
    let expected =
        ["stream.a None None 1", "stream.a Some(\"r\") Some(\"NATS/1.0\\r\\n\\r\\n\") 2", "stream.b None None "];
    assert_eq!(*endpoint.streams.stored.lock(), expected);
}

#[test]
fn strangers_are_sent_away() {
    let mut endpoint = Endpoint::new(users([("ada", "secret")]));
    let violation = "-ERR 'Authorization Violation'\r\n";
    endpoint.stranger().check_last("SUB a 1\r\n", violation);
    endpoint.stranger().check_last("PING\r\n", violation);
    endpoint.stranger().check_last("PUB a 50\r\nthe beginning of", violation);
    endpoint.stranger().check_last("CONNECT {\"user\":\"ada\",\"pass\":\"wrong\"}\r\n", violation);
    endpoint.stranger().check("CONNECT {\"user\":\"ada\",\"pass\":\"secret\"}\r\nPING\r\n", "+OK\r\nPONG\r\n");
    let mut silent = endpoint.stranger();
    assert!(!silent.session.on_tick());
    assert_eq!(silent.hears(), "-ERR 'Authentication Timeout'\r\n");
}

#[test]
fn some_mistakes_are_only_reported_and_others_end_the_connection() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client();
    client.check("SUB a..b 1\r\n", "-ERR 'Invalid Subject'\r\n");
    client.check("SUB a 1\r\nSUB b 2\r\nSUB c 3\r\nSUB d 4\r\n", "-ERR 'maximum subscriptions exceeded'\r\n");
    client.check_last("HELLO\r\n", "-ERR 'Unknown Protocol Operation'\r\n");
    endpoint.client().check_last("PUB a 101\r\n", "-ERR 'Maximum Payload Violation'\r\n");
    endpoint.client().check_last(&"PUB ".repeat(2000), "-ERR 'maximum control line exceeded'\r\n");
    endpoint.client().check_last("SUB a b c d\r\n", "");
    endpoint.client().check_last("PUB a b c d 0\r\n\r\n", "");
    endpoint.client().check_last("CONNECT {\r\n", "");
    endpoint.client().check_last("CONNECT {\"protocol\":2}\r\n", "-ERR 'invalid client protocol'\r\n");
    let without_headers = "CONNECT {\"no_responders\":true}\r\n";
    endpoint.client().check_last(without_headers, "-ERR 'no responders requires headers support'\r\n");
}

#[test]
fn a_silent_client_is_asked_whether_it_is_there() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client();
    assert!(client.session.on_tick());
    assert_eq!(client.hears(), "", "it was heard");
    assert!(client.session.on_tick() && client.session.on_tick());
    assert_eq!(client.hears(), "PING\r\nPING\r\n");
    client.says("PONG\r\n");
    assert!((0..3).all(|_| client.session.on_tick()));
    assert!(!client.session.on_tick());
    assert!(client.hears().ends_with("-ERR 'Stale Connection'\r\n"));
}

#[test]
fn a_client_that_reads_nothing_is_cut_off_and_others_go_on() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut publisher, mut slow, mut fast) = (endpoint.client(), endpoint.client(), endpoint.client());
    slow.says("SUB a 1\r\n");
    fast.says("SUB a 1\r\n");
    let payload = "x".repeat(100);
    for _ in 0..100 {
        publisher.says(&format!("PUB a 100\r\n{payload}\r\n"));
        assert_ne!(fast.hears(), "");
    }
    assert_eq!(slow.client.outbox.next().now_or_never(), Some(Err(Closed::Slow)));
}

#[test]
fn nothing_is_left_of_a_client_that_is_gone() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client();
    client.says("SUB a 1\r\nSUB a.> q 2\r\nSUB * 3\r\n");
    drop(client);
    assert!(!endpoint.shared.router.has_subscriber("a") && !endpoint.shared.router.has_subscriber("a.b"));
}

#[test]
fn names_of_subscriptions_that_are_over_are_not_kept_for_ever() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut config = (*endpoint.config).clone();
    config.limits.subscriptions_max = 1000;
    endpoint.config = Arc::new(config);
    let mut client = endpoint.client();
    for number in 0..10_000 {
        client.check(
            &format!("SUB a {number}\r\nUNSUB {number} 1\r\nPUB a 0\r\n\r\n"),
            &format!("MSG a {number} 0\r\n\r\n"),
        );
    }
}

#[test]
fn a_client_with_the_most_subscriptions_allowed_is_refused_more_at_no_cost() {
    const COUNT: usize = 65_536;
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut config = (*endpoint.config).clone();
    config.limits.subscriptions_max = COUNT;
    endpoint.config = Arc::new(config);
    let mut client = endpoint.client();
    let subscribe = |number| format!("SUB a.{number} {number}\r\n");
    client.says(&(0..COUNT).map(subscribe).collect::<String>());
    for _ in 0..COUNT {
        client.check("SUB b more\r\n", "-ERR 'maximum subscriptions exceeded'\r\n");
    }
    client.check(
        "UNSUB 7 1\r\nPUB a.7 0\r\n\r\nSUB b 7\r\nSUB b 8b\r\n",
        "MSG a.7 7 0\r\n\r\n-ERR 'maximum subscriptions exceeded'\r\n",
    );
}

#[test]
fn subscriptions_are_counted_by_the_memory_they_take_for_each_client_and_for_all() {
    let refusal = "-ERR 'maximum subscriptions exceeded'\r\n";
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut config = (*endpoint.config).clone();
    config.limits.subscriptions_max = 1_000_000;
    config.limits.subscription_bytes_max = 4 * 1024 * 1024;
    // One user gets 6 MiB of it.
    config.subscription_budget = crate::endpoint::shared_budget::for_subscriptions(8 * 1024 * 1024);
    endpoint.config = Arc::new(config);
    // Many short tokens that no other subscription has take the most memory.
    let subscribe = |number: usize| format!("SUB {number}{} {number}\r\n", ".a".repeat(60));
    let fill = |client: &mut Caller| {
        let mut subscriptions = 0..;
        subscriptions.find(|number| client.says(&subscribe(*number)) && client.hears() == refusal).unwrap_or_default()
    };
    let [mut first, mut second, mut third] = [(); 3].map(|()| endpoint.client());
    let (of_first, of_second) = (fill(&mut first), fill(&mut second));
    assert!((200..300).contains(&of_first), "{of_first} of 4 MiB");
    assert!((100..of_first).contains(&of_second), "{of_second} of the 2 MiB that are left");
    third.check("SUB inbox.1 1\r\n", "");
    third.says(&(2..100).map(|number| format!("SUB inbox.{number} {number}\r\n")).collect::<String>());
    assert!(third.hears().contains(refusal), "beyond a little there is nothing left");
    first.check("UNSUB 7\r\nSUB a 7\r\n", "");
    drop((first, third));
    assert_eq!(fill(&mut endpoint.client()), of_first);
}

fn now(endpoint: &Endpoint) -> Arc<Terms> {
    Arc::clone(endpoint.terms.subscribe().known())
}

#[test]
fn news_of_the_server_come_after_the_first_pong_and_only_to_clients_that_take_them() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let (mut client, mut old) = (endpoint.client_with("\"protocol\":1"), endpoint.client());
    endpoint.terms.change(|terms| {
        terms.info.is_stopping = true;
        true
    });
    assert!(client.session.on_terms(now(&endpoint)) && old.session.on_terms(now(&endpoint)));
    assert_eq!(client.hears(), "");
    client.says("PING\r\n");
    let heard = client.hears();
    assert!(heard.starts_with("PONG\r\nINFO {") && heard.contains("\"ldm\":true"), "{heard}");
    client.check("PING\r\n", "PONG\r\n");
    old.check("PING\r\n", "PONG\r\n");
}

#[test]
fn a_client_that_would_not_be_let_in_again_is_disconnected() {
    let mut endpoint = Endpoint::new(users([("ada", "one"), ("bob", "two")]));
    let [mut ada, mut bob, mut late] = [(); 3].map(|()| endpoint.stranger());
    ada.check("CONNECT {\"verbose\":false,\"user\":\"ada\",\"pass\":\"one\"}\r\n", "");
    bob.check("CONNECT {\"verbose\":false,\"user\":\"bob\",\"pass\":\"two\"}\r\n", "");
    endpoint.terms.change(|terms| {
        terms.authorization = users([("ada", "one"), ("bob", "new")]);
        true
    });
    assert!(ada.session.on_terms(now(&endpoint)) && late.session.on_terms(now(&endpoint)));
    assert!(!bob.session.on_terms(now(&endpoint)));
    assert_eq!(bob.hears(), "-ERR 'Authorization Violation'\r\n");
    ada.check("PING\r\n", "PONG\r\n");
    late.check("CONNECT {\"verbose\":false,\"user\":\"bob\",\"pass\":\"new\"}\r\nPING\r\n", "PONG\r\n");
}

#[test]
fn a_client_may_have_a_name_in_any_encoding() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut stranger = endpoint.stranger();
    let mut input = Bytes::from_static(b"CONNECT {\"verbose\":false,\"name\":\"caf\xe9\"}\r\nPING\r\n");
    assert!(matches!(stranger.session.on_input(&mut input), Step::Read { .. }));
    assert_eq!(stranger.hears(), "PONG\r\n");
}

#[test]
fn a_subject_in_another_encoding_is_refused_and_the_client_goes_on() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client();
    let mut input = Bytes::from_static(b"PUB caf\xe9 2\r\nhi\r\nSUB caf\xe9 1\r\nPING\r\n");
    assert!(matches!(client.session.on_input(&mut input), Step::Read { .. }));
    let [publish, subscribe] =
        ["Publish", "Subscription"].map(|what| format!("-ERR 'Permissions Violation for {what} to \"caf\\xe9\"'\r\n"));
    assert_eq!(client.hears(), format!("{publish}{subscribe}PONG\r\n"));
}

/// A user `ada` without a password, with these permissions.
fn ada(permissions: Permissions) -> Authorization {
    let user = EndpointUser { password: EndpointSecret::new(""), permissions: Arc::new(permissions) };
    Authorization::Users([("ada".to_owned(), user)].into())
}

fn subjects(subjects: &[&str]) -> Vec<Subject> {
    subjects.iter().map(|text| Subject::new(text).unwrap()).collect()
}

#[test]
fn a_user_publishes_and_hears_where_it_may_and_is_told_where_it_may_not() {
    let publish = SubjectRules { allow: Some(subjects(&["a.*", "stream.*"])), deny: subjects(&["a.secret"]) };
    let subscribe = SubjectRules { allow: Some(subjects(&["a.*", "b.*"])), deny: subjects(&["*.hidden"]) };
    let mut endpoint = Endpoint::new(ada(Permissions { publish, subscribe }));
    let [mut client, mut other] = [(); 2].map(|()| endpoint.stranger());
    for client in [&mut client, &mut other] {
        client.check("CONNECT {\"verbose\":false,\"user\":\"ada\"}\r\n", "");
    }
    let refused = |what: &str| format!("-ERR 'Permissions Violation for {what}'\r\n");
    client.check("PUB b 2\r\nhi\r\n", &refused("Publish to \"b\""));
    client.check("PUB a.secret 0\r\n\r\n", &refused("Publish to \"a.secret\""));
    client.check("SUB c 1\r\n", &refused("Subscription to \"c\""));
    client.check("SUB a.hidden q 1\r\n", &refused("Subscription to \"a.hidden\" using queue \"q\""));
    client.check("PUB stream.a 2\r\nhi\r\nPUB stream.a.b 0\r\n\r\n", &refused("Publish to \"stream.a.b\""));
    assert_eq!(endpoint.streams.stored.lock().len(), 1);
    // The wildcards also match denied subjects, whose messages must not be delivered.
    client.check("SUB a.* 1\r\nSUB a.> 2\r\n", "");
    other.check("PUB a.hidden 0\r\n\r\n", "");
    assert_eq!(client.hears(), "");
    other.says("PUB a.b 0\r\n\r\n");
    assert_eq!(client.hears().matches("MSG a.b").count(), 2);
}

#[test]
fn a_message_that_streams_may_not_have_reaches_no_subscriber() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let [mut publisher, mut subscriber] = [(); 2].map(|()| endpoint.client());
    subscriber.check("SUB stream.* 1\r\n", "");
    let refused = "-ERR 'Permissions Violation for Publish with Reply of \"secret\"'\r\n";
    publisher.check(&format!("PUB {FORBIDDEN} 2\r\nhi\r\n"), refused);
    assert_eq!(subscriber.hears(), "");
}

#[test]
fn a_client_whose_permissions_changed_has_to_connect_again() {
    let mut endpoint = Endpoint::new(ada(Permissions::default()));
    let mut client = endpoint.stranger();
    client.check("CONNECT {\"verbose\":false,\"user\":\"ada\"}\r\n", "");
    let mut change = |authorization: Authorization| {
        endpoint.terms.change(|terms| {
            terms.authorization = authorization;
            true
        });
        client.session.on_terms(now(&endpoint))
    };
    assert!(change(ada(Permissions::default())));
    let subscribe = SubjectRules { allow: None, deny: subjects(&["a"]) };
    assert!(!change(ada(Permissions { subscribe, ..Permissions::default() })));
    // Client libraries reconnect by themselves, unless the server sends an error first.
    assert_eq!(client.hears(), "");
}

/// The subscriptions of the connection were allowed for its first user.
#[test]
fn a_client_cannot_become_another_user_on_the_same_connection() {
    let mut endpoint = Endpoint::new(users([("ada", "one"), ("bob", "two")]));
    let mut client = endpoint.stranger();
    let ada = "CONNECT {\"verbose\":false,\"user\":\"ada\",\"pass\":\"one\"}\r\n";
    client.check(ada, "");
    client.check(ada, "");
    let bob = "CONNECT {\"verbose\":false,\"user\":\"bob\",\"pass\":\"two\"}\r\n";
    client.check_last(bob, "-ERR 'Authorization Violation'\r\n");
}

#[tokio::test]
async fn closing_gives_way_to_other_tasks_and_leaves_no_subscription_if_it_is_cut_short() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    Arc::get_mut(&mut endpoint.config).unwrap().limits.subscriptions_max = 1000;
    let mut subscriber = endpoint.client();
    for sid in 0..1000 {
        subscriber.says(&format!("SUB a {sid}\r\n"));
    }
    let mut closing = Box::pin(subscriber.session.close());
    assert!(closing.as_mut().now_or_never().is_none());
    assert!(endpoint.shared.router.has_subscriber("a"));
    drop(closing);
    assert!(!endpoint.shared.router.has_subscriber("a"));
}
