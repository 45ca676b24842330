use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, duplex};

use super::*;

/// One end of a link between two servers. Frames arrive at once.
struct Side {
    own: BrokerId,
    inbox: OnceLock<Arc<dyn FrameInbox>>,
    other: OnceLock<Arc<dyn FrameInbox>>,
}

impl PeerFrames for Side {
    fn open(&self, inbox: Arc<dyn FrameInbox>) {
        self.inbox.get_or_init(|| inbox);
    }

    fn send(&self, _to: &BrokerId, frame: Bytes) -> bool {
        self.other.get().expect("the servers are linked").on_frame(&self.own, frame);
        true
    }
}

impl fmt::Debug for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Side").field("own", &self.own).finish_non_exhaustive()
    }
}

fn id(name: &str) -> BrokerId {
    BrokerId::new(name).unwrap()
}

fn side(own: &str) -> Arc<Side> {
    Arc::new(Side { own: id(own), inbox: OnceLock::new(), other: OnceLock::new() })
}

/// Two linked servers: `a`, which is attached, and `b`.
fn pair() -> [Arc<Tunnels>; 2] {
    let sides = ["a", "b"].map(side);
    let tunnels = [&sides[0], &sides[1]].map(|side| Tunnels::over(Arc::clone(side) as Arc<dyn PeerFrames>));
    for (side, other) in [(&sides[0], &sides[1]), (&sides[1], &sides[0])] {
        side.other.get_or_init(|| Arc::clone(other.inbox.get().unwrap()));
    }
    link(&tunnels, true);
    tunnels
}

fn link([attached, other]: &[Arc<Tunnels>; 2], is_up: bool) {
    Inbox(Arc::clone(attached)).on_link(&id("b"), is_up);
    Inbox(Arc::clone(other)).on_link(&id("a"), is_up);
}

/// Reads the stream to its end.
async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut text = String::new();
    let read = tokio::time::timeout(Duration::from_secs(30), stream.read_to_string(&mut text));
    read.await.expect("the stream ends").unwrap();
    text
}

#[tokio::test]
async fn bytes_pass_through_in_both_directions_until_one_end_closes() {
    let tunnels = pair();
    let [attached, other] = &tunnels;
    let mut requests = attached.requests(|_, _| {}).unwrap();
    assert!(attached.requests(|_, _| {}).is_none());
    assert!(attached.offer(true));
    let through = other.offered(None).await;
    assert_eq!(through, id("a"));

    let (mut client, client_side) = duplex(64);
    tokio::spawn(other.connect(&through).carry(client_side, Bytes::new()));
    let end = requests.recv().await.unwrap();
    assert_eq!(*end.server(), id("b"));
    let (mut server, server_side) = duplex(64);
    tokio::spawn(end.carry(server_side, Bytes::from_static(b"read before, ")));

    let (long, mut read) = (vec![b'x'; 200_000], vec![0; 200_000]);
    let (written, _) = tokio::join!(client.write_all(&long), server.read_exact(&mut read));
    written.unwrap();
    assert_eq!(read, long);
    server.write_all(b"and after").await.unwrap();
    drop(server);
    assert_eq!(rest(&mut client).await, "read before, and after");
    assert!(attached.open.lock().is_empty());
}

#[tokio::test]
async fn a_link_that_breaks_ends_connections_and_offers() {
    let tunnels = pair();
    let [attached, other] = &tunnels;
    let published = Arc::new(Mutex::new(Vec::new()));
    let outbox = Arc::clone(&published);
    let mut requests =
        attached.requests(move |subject, payload| outbox.lock().push((subject.to_owned(), payload))).unwrap();
    attached.offer(true);
    let through = other.offered(None).await;
    let (mut client, client_side) = duplex(64);
    tokio::spawn(other.connect(&through).carry(client_side, Bytes::new()));
    assert!(requests.recv().await.is_some());
    link(&tunnels, false);
    assert_eq!(rest(&mut client).await, "");
    assert!(other.offering.borrow().is_empty() && !other.publish("inbox", Bytes::new()));

    link(&tunnels, true);
    assert!(attached.offer(true), "a server that comes back is told again");
    assert!(other.publish("inbox", "ack".into()));
    assert_eq!(*published.lock(), [("inbox".to_owned(), "ack".into())]);
    attached.offer(false);
    assert!(other.offering.borrow().is_empty());
}

#[tokio::test]
async fn a_connection_that_is_not_made_is_closed() {
    let [attached, other] = pair();
    let mut requests = attached.requests(|_, _| {}).unwrap();
    attached.offer(true);
    let through = other.offered(None).await;
    let (mut client, client_side) = duplex(64);
    tokio::spawn(other.connect(&through).carry(client_side, Bytes::new()));
    drop(requests.recv().await);
    assert_eq!(rest(&mut client).await, "");
}

#[tokio::test]
async fn all_the_bytes_that_a_link_holds_may_come_at_once() {
    const LINK_BYTES_MAX: usize = 32 * 1024 * 1024;
    let [attached, other] = pair();
    let mut requests = attached.requests(|_, _| {}).unwrap();
    let (mut client, client_side) = duplex(64 * 1024);
    let end = other.connect(&id("a"));
    let lent = requests.recv().await.unwrap();
    let data = Bytes::from(vec![b'x'; 2048]);
    for _ in 0..LINK_BYTES_MAX / data.len() {
        assert!(lent.say(Step::Data(data.clone())));
    }
    drop(lent);
    tokio::spawn(end.carry(client_side, Bytes::new()));
    assert_eq!(rest(&mut client).await.len(), LINK_BYTES_MAX);
}

#[test]
fn no_acknowledgement_of_a_burst_waits_for_a_task() {
    let [attached, other] = pair();
    let published = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&published);
    let _requests = attached
        .requests(move |_, _| {
            count.fetch_add(1, Ordering::Relaxed);
        })
        .unwrap();
    attached.offer(true);
    for _ in 0..10_000 {
        assert!(other.publish("inbox", "ack".into()));
    }
    assert_eq!(published.load(Ordering::Relaxed), 10_000);
}

#[tokio::test]
async fn a_request_from_before_a_servers_restart_does_not_close_its_new_connection() {
    let [attached, other] = pair();
    let mut requests = attached.requests(|_, _| {}).unwrap();
    let _lost = other.connect(&id("a"));
    let old = requests.recv().await.unwrap();

    let inbox = Inbox(Arc::clone(&attached));
    inbox.on_link(&id("b"), false);
    inbox.on_link(&id("b"), true);
    let side = side("b");
    side.other.get_or_init(|| Arc::new(inbox));
    let restarted = Tunnels::over(side);
    let _end = restarted.connect(&id("a"));
    let _new = requests.recv().await.unwrap();
    drop(old);
    assert_eq!(attached.open.lock().len(), 1);
}

#[test]
fn servers_that_offer_connections_are_tried_in_turn() {
    let servers: BTreeSet<BrokerId> = ["a", "c"].map(id).into();
    for (former, next) in [(None, "a"), (Some("a"), "c"), (Some("b"), "c"), (Some("c"), "a")] {
        assert_eq!(next_behind(former.map(id).as_ref(), &servers), Some(id(next)), "{former:?}");
    }
    assert_eq!(next_behind(None, &BTreeSet::new()), None);
}
