//! Tests how questions share their connection, with a source in memory.

use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::time::advance;

use super::*;

/// Counts connections. The tests make up the answers, so none is ever opened.
#[derive(Debug, Default)]
struct CountingDialer(AtomicUsize);

impl Dialer for CountingDialer {
    fn dial(&self, address: &str) -> Arc<dyn SourceServer> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Arc::new(GrpcSourceServer(Client::builder([address]).for_link(1 << 16).unwrap()))
    }
}

fn remote(servers: &[&str], dialer: &Arc<CountingDialer>) -> RemoteCluster {
    let mut link = Link::default();
    link.stored.address.get_or_insert_default().servers = servers.iter().map(|it| (*it).to_owned()).collect();
    RemoteCluster::new(&link, &LinksConfig::default(), Arc::default(), Some(Arc::clone(dialer) as Arc<dyn Dialer>))
}

async fn ask(remote: &RemoteCluster, code: Code) -> Result<(), CopyStatus> {
    let answer = async move {
        tokio::task::yield_now().await;
        if code == Code::Ok { Ok(()) } else { Err(Status::new(code, "no")) }
    };
    remote.ask(|_| answer.boxed()).await
}

#[tokio::test(start_paused = true)]
async fn questions_share_one_connection_and_leave_a_failing_server_once() {
    let dialer = Arc::default();
    let remote = remote(&["127.0.0.1:1", "127.0.0.1:2"], &dialer);
    for code in [Code::Ok, Code::FailedPrecondition, Code::PermissionDenied, Code::Unavailable] {
        join_all((0..128).map(|_| ask(&remote, code))).await;
    }
    assert_eq!(dialer.0.load(Ordering::Relaxed), 1);
    assert_eq!(remote.current_server(), "127.0.0.1:2");
}

#[tokio::test(start_paused = true)]
async fn a_refused_login_is_repeated_only_after_a_pause_and_its_success_wakes_the_fetchers() {
    let remote = remote(&["127.0.0.1:1"], &Arc::default());
    ask(&remote, Code::Ok).await.unwrap();
    let mut woken = Box::pin(remote.next_login());
    let refusal = ask(&remote, Code::Unauthenticated).await;
    assert_eq!(ask(&remote, Code::Ok).await, refusal);
    assert_eq!(woken.as_mut().now_or_never(), None);

    advance(LOGIN_PAUSE).await;
    ask(&remote, Code::Ok).await.unwrap();
    assert_eq!(woken.now_or_never(), Some(()));
}

#[test]
fn an_ended_login_is_known_by_the_words_of_the_gate() {
    assert!(liftbridge_gate::Refusal::LoginEnded.to_string().starts_with(crate::state::LOGIN_ENDED));
}
