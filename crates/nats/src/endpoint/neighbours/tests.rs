use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use liftbridge_broker::FrameInbox;
use parking_lot::RwLock;

use super::inbox::NeighbourInbox;
use super::*;
use crate::endpoint::authorization::Authorization;
use crate::endpoint::testing::{ADDRESS, Endpoint};

/// Links between endpoints. They deliver each frame at once, unless they are full.
#[derive(Default)]
struct Links {
    inboxes: RwLock<BTreeMap<BrokerId, Arc<dyn FrameInbox>>>,
    are_full: AtomicBool,
    /// How many more frames fit; `None` = there is no limit.
    room: Mutex<Option<usize>>,
}

/// The links as one endpoint uses them.
#[derive(Clone)]
struct LinksOf {
    own: BrokerId,
    links: Weak<Links>,
}

impl std::fmt::Debug for LinksOf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "links of {}", self.own)
    }
}

impl PeerFrames for LinksOf {
    fn open(&self, inbox: Arc<dyn FrameInbox>) {
        self.links.upgrade().unwrap().inboxes.write().insert(self.own.clone(), inbox);
    }

    fn send(&self, to: &BrokerId, frame: Bytes) -> bool {
        let links = self.links.upgrade().unwrap();
        if links.are_full.load(Ordering::Relaxed) || *links.room.lock() == Some(0) {
            return false;
        }
        if let Some(room) = &mut *links.room.lock() {
            *room -= 1;
        }
        let inbox = links.inboxes.read().get(to).cloned();
        inbox.is_some_and(|inbox| {
            inbox.on_frame(&self.own, frame);
            true
        })
    }
}

fn id(number: usize) -> BrokerId {
    BrokerId::new(&format!("server-{number}")).unwrap()
}

/// Endpoints that are all linked to each other.
fn endpoints<const N: usize>() -> (Arc<Links>, [Endpoint; N]) {
    let links = Arc::new(Links::default());
    let endpoints = std::array::from_fn(|number| {
        let frames = Arc::new(LinksOf { own: id(number), links: Arc::downgrade(&links) });
        let endpoint = Endpoint::among(Authorization::Open, Some(frames.clone()));
        frames.open(Arc::new(NeighbourInbox::new(endpoint.shared.clone(), Arc::clone(&endpoint.terms))));
        endpoint
    });
    let pairs = (0..N).flat_map(|one| (0..N).filter(move |other| *other != one).map(move |other| (one, other)));
    pairs.for_each(|(one, other)| on_link(&links, one, other, true));
    (links, endpoints)
}

/// Tells endpoint `one` that its link to `other` came up or went down.
fn on_link(links: &Links, one: usize, other: usize, is_up: bool) {
    let inbox = links.inboxes.read()[&id(one)].clone();
    inbox.on_link(&id(other), is_up);
}

#[test]
fn a_message_reaches_every_subscription_once_and_travels_no_further() {
    let (_links, mut endpoints) = endpoints::<3>();
    let mut clients = endpoints.each_mut().map(Endpoint::client);
    clients.iter_mut().for_each(|client| assert!(client.says("SUB a.* 1\r\nSUB a.> 2\r\n")));
    clients[0].says("PUB a.b 1\r\nx\r\n");
    for client in &clients {
        let heard = client.hears();
        assert_eq!((heard.matches("MSG a.b 1 1").count(), heard.matches("MSG a.b 2 1").count()), (1, 1), "{heard}");
    }
}

#[test]
fn a_queue_group_spread_over_servers_gets_a_message_once() {
    let (_links, mut endpoints) = endpoints::<3>();
    let mut clients = endpoints.each_mut().map(Endpoint::client);
    clients[1].says("SUB a q 1\r\nSUB a q 2\r\n");
    clients[2].says("SUB a q 1\r\nSUB a 2\r\n");
    let (mut of_group, mut of_others) = ([0, 0], 0);
    for _ in 0..3000 {
        clients[0].says("PUB a 0\r\n\r\n");
        let heard = [clients[1].hears(), clients[2].hears()];
        of_group[0] += heard[0].matches("MSG").count();
        of_group[1] += heard[1].matches("MSG a 1 ").count();
        of_others += heard[1].matches("MSG a 2 ").count();
    }
    assert_eq!((of_group[0] + of_group[1], of_others), (3000, 3000));
    assert!((1850..2150).contains(&of_group[0]), "the more often the more members there are: {of_group:?}");
    // A member at the publisher's own server is preferred.
    clients[0].says("SUB a q 9\r\nPUB a 0\r\n\r\n");
    assert_eq!(clients[0].hears(), "MSG a 9 0\r\n\r\n");
    assert_eq!(clients[1].hears(), "");
}

/// Example: the members for whom the message was sent lack the permission for this subject, or have left.
#[test]
fn a_message_that_no_member_takes_comes_back_and_goes_to_servers_that_were_not_tried() {
    let (links, mut endpoints) = endpoints::<4>();
    let mut clients = endpoints.each_mut().map(Endpoint::client);
    clients[2].says("SUB a q 1\r\n");
    clients[3].says("SUB a q 1\r\n");
    let message = Message { subject: "a", reply: None, headers: None, payload: b"" };
    let sent_to_the_second = |tried: &[BrokerId]| {
        let frame = frame::message(&Relayed::to_queue(&id(1), "q", tried), &message);
        let inbox = links.inboxes.read()[&id(1)].clone();
        inbox.on_frame(&id(0), frame);
    };
    let heard = || [clients[2].hears(), clients[3].hears()];
    sent_to_the_second(&[]);
    assert_eq!(heard().concat(), "MSG a 1 0\r\n\r\n");
    sent_to_the_second(&[id(2)]);
    assert_eq!(heard(), ["", "MSG a 1 0\r\n\r\n"]);
    sent_to_the_second(&[id(2), id(3)]);
    assert_eq!(heard(), ["", ""]);
}

#[test]
fn members_share_a_subject_whatever_else_their_publisher_sends() {
    let mut endpoint = Endpoint::new(Authorization::Open);
    let mut client = endpoint.client();
    for subscription in ["a q 1", "a q 2", "a r 3"] {
        client.says(&format!("SUB {subscription}\r\n"));
    }
    let mut counts = [0; 2];
    for _ in 0..1000 {
        client.says("PUB a 0\r\n\r\n");
        let heard = client.hears();
        counts[0] += heard.matches("MSG a 1 ").count();
        counts[1] += heard.matches("MSG a 2 ").count();
    }
    assert!(counts.iter().all(|count| (420..580).contains(count)), "{counts:?}");
}

#[test]
fn requests_are_answered_across_servers_and_a_responder_that_is_gone_is_not_waited_for() {
    let (links, mut endpoints) = endpoints::<2>();
    let [mut requester, mut responder] = endpoints.each_mut().map(Endpoint::client);
    responder.says("SUB a 1\r\n");
    requester.check("SUB inbox.* 1\r\nPUB a inbox.1 0\r\n\r\n", "");
    assert_eq!(responder.hears(), "MSG a 1 inbox.1 0\r\n\r\n");
    responder.says("PUB inbox.1 2\r\nhi\r\n");
    assert_eq!(requester.hears(), "MSG inbox.1 1 2\r\nhi\r\n");
    let no_responders = "HMSG inbox.1 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n";
    on_link(&links, 0, 1, false);
    requester.check("PUB a inbox.1 0\r\n\r\n", no_responders);
    on_link(&links, 0, 1, true);
    on_link(&links, 1, 0, false);
    on_link(&links, 1, 0, true);
    requester.check("PUB a inbox.1 0\r\n\r\n", "");
    drop(responder);
    requester.check("PUB a inbox.1 0\r\n\r\n", no_responders);
}

#[tokio::test(start_paused = true)]
async fn a_server_that_missed_something_is_told_everything_again() {
    let (links, mut endpoints) = endpoints::<2>();
    let [mut publisher, mut subscriber] = endpoints.each_mut().map(Endpoint::client);
    subscriber.says("SUB gone 1\r\nSUB stays q 2\r\n");
    links.are_full.store(true, Ordering::Relaxed);
    subscriber.says("UNSUB 1\r\nSUB new 3\r\n");
    links.are_full.store(false, Ordering::Relaxed);
    let (here, there) = (&endpoints[1].shared.neighbours, &endpoints[0].shared.router);
    assert!(there.has_subscriber("gone") && !there.has_subscriber("new"));
    assert!(tokio::time::timeout(REPEAT_AFTER * 2, here.tell_what_is_missing()).await.is_err(), "it never ends");
    assert!(!there.has_subscriber("gone") && there.has_subscriber("new") && there.has_subscriber("stays"));
    publisher.says("PUB new 0\r\n\r\nPUB stays 0\r\n\r\n");
    assert_eq!(subscriber.hears(), "MSG new 3 0\r\n\r\nMSG stays 2 0\r\n\r\n");
}

/// A client with more interest than there is ever room for must not hide the interest of other clients.
#[tokio::test(start_paused = true)]
async fn telling_goes_on_where_there_was_no_more_room() {
    let (links, mut endpoints) = endpoints::<2>();
    Arc::make_mut(&mut endpoints[1].config).limits.subscriptions_max = usize::MAX;
    let (mut many, mut other) = (endpoints[1].client(), endpoints[1].client());
    on_link(&links, 1, 0, false);
    on_link(&links, 0, 1, false);
    on_link(&links, 0, 1, true);
    let count = INTERESTS_PER_FRAME * 5;
    (0..count).for_each(|number| assert!(many.says(&format!("SUB s.{number} {number}\r\n"))));
    assert!(other.says("SUB a 1\r\nSUB z 2\r\n"));
    let there = &endpoints[0].shared.router;
    *links.room.lock() = Some(2);
    on_link(&links, 1, 0, true);
    assert!(there.has_subscriber("a") && !there.has_subscriber("z"));
    assert!(other.says("UNSUB 1\r\n"), "which the other server does not hear");
    let neighbours = &endpoints[1].shared.neighbours;
    let mut telling = Box::pin(neighbours.tell_what_is_missing());
    let mut rounds = 0;
    while neighbours.told.lock().servers[&id(0)] != Knowledge::Whole {
        rounds += 1;
        assert!(rounds < 20, "it is never told everything");
        *links.room.lock() = Some(2);
        assert!(tokio::time::timeout(REPEAT_AFTER, telling.as_mut()).await.is_err(), "it never ends");
    }
    assert!(there.has_subscriber("z") && !there.has_subscriber("a"));
    assert!((0..count).all(|number| there.has_subscriber(&format!("s.{number}"))));
}

#[test]
fn more_subscriptions_than_fit_one_frame_are_told_as_well() {
    let (links, mut endpoints) = endpoints::<2>();
    on_link(&links, 0, 1, false);
    let mut subscriber = endpoints[0].client();
    let config = &mut endpoints[0].config;
    Arc::make_mut(config).limits.subscriptions_max = usize::MAX;
    let mut many = endpoints[0].client();
    let count = INTERESTS_PER_FRAME * 2 + 1;
    (0..count).for_each(|number| assert!(many.says(&format!("SUB s.{number} {number}\r\n"))));
    subscriber.says("SUB t 1\r\n");
    on_link(&links, 0, 1, true);
    let there = &endpoints[1].shared.router;
    assert!((0..count).all(|number| there.has_subscriber(&format!("s.{number}"))) && there.has_subscriber("t"));
}

#[test]
fn clients_are_told_where_the_others_are_for_as_long_as_they_are_linked() {
    let (links, endpoints) = endpoints::<3>();
    let check = |expected: &[&str]| {
        let terms = endpoints[0].terms.subscribe();
        let client = std::net::Ipv4Addr::new(10, 0, 0, 9).into();
        assert_eq!(terms.known().info.connect_urls.of_use_to(client, false), expected);
    };
    check(&[ADDRESS; 2]);
    on_link(&links, 0, 1, false);
    check(&[ADDRESS]);
    on_link(&links, 1, 0, false);
    on_link(&links, 1, 0, true);
    check(&[ADDRESS; 2]);
}
