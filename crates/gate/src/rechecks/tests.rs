use std::sync::atomic::{AtomicU32, Ordering};

use liftbridge_audit::AuditLog;
use liftbridge_auth::{AccessChange, Action, Authorized, Member, Password, StoreAnswer, UserStore};
use liftbridge_broker::{Broker, BrokerConfig};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::*;
use crate::{Caller, ConnectionInfo, Credentials, GateConfig, GateSession, Need, Protocol, RefusalKind, Transport};

const REVOCATION_TIME: Duration = Duration::from_secs(10);
const READ: Need<'_> = Need::on(Action::Subscribe, "orders");

/// A directory with the same answer for every name and password.
#[derive(Debug)]
struct Directory {
    answer: Mutex<Result<Found, StoreError>>,
    questions: AtomicU32,
}

impl UserStore for Directory {
    fn source(&self) -> Source {
        Source::Ldap
    }

    fn find<'a>(&'a self, _name: &'a str, _password: Option<&'a Password>) -> StoreAnswer<'a, Found> {
        self.questions.fetch_add(1, Ordering::Relaxed);
        Box::pin(std::future::ready(self.answer.lock().clone()))
    }
}

/// A gate at which the group `staff` may read, and a token of `ada`. The time is paused.
struct Scene {
    gate: Gate,
    directory: Arc<Directory>,
    token: Credentials,
    _broker: Broker,
    _rechecks: JoinSet<()>,
}

fn user(group: &str, version: u64) -> Found {
    Found::Accepted { groups: vec![group.to_owned()], version }
}

fn gate_session(gate: &Gate) -> GateSession {
    gate.visit(ConnectionInfo { protocol: Protocol::Grpc, transport: Transport::Plain(([127, 0, 0, 1], 1).into()) })
}

fn password() -> Credentials {
    Credentials::password("ada", "right")
}

impl Scene {
    async fn new() -> Self {
        let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap());
        let broker = Broker::start(config).await.unwrap();
        let directory = Arc::new(Directory { answer: Mutex::new(Ok(user("staff", 1))), questions: 0.into() });
        let gate = Gate::new(GateConfig {
            is_required: true,
            store_order: vec![Source::Ldap],
            stores: vec![Arc::clone(&directory) as _],
            revocation_time: REVOCATION_TIME,
            ..GateConfig::default()
        });
        gate.attach(&broker, AuditLog::off());
        let rules = vec!["allow role:readers read stream:orders".parse().unwrap()];
        let added = vec![Member::Group("staff".into())];
        for change in [
            AccessChange::AddRules { rules, if_version: None },
            AccessChange::PutRole { name: "readers".into(), added, removed: Vec::new() },
        ] {
            broker.access().change_access(Authorized::internal(change)).await.unwrap();
        }
        let login = gate_session(&gate).log_in(&password()).await.unwrap();
        let token = Credentials::Token(gate_session(&gate).token_for(&login).await.unwrap().text);
        tokio::time::pause();
        let (mut rechecks, rechecking) = (JoinSet::new(), gate.clone());
        rechecks.spawn(async move { rechecking.recheck_users().await });
        Self { gate, directory, token, _broker: broker, _rechecks: rechecks }
    }

    async fn caller(&self, credentials: &Credentials) -> Result<Caller, Refusal> {
        gate_session(&self.gate).caller(Some(credentials), None).await
    }

    fn answer(&self, answer: Result<Found, StoreError>) {
        *self.directory.answer.lock() = answer;
    }
}

async fn end_within(time: Duration, caller: &Caller) -> Option<RefusalKind> {
    timeout(time, caller.until_refused(&READ)).await.ok().map(|refusal| refusal.kind())
}

#[tokio::test]
async fn running_calls_end_when_the_store_has_changed_their_user_and_not_before() {
    let scene = Scene::new().await;
    for (changed, expected) in [
        (Found::Unknown, Some(RefusalKind::Unauthenticated)),
        (Found::Refused, Some(RefusalKind::Unauthenticated)),
        (user("staff", 2), Some(RefusalKind::Unauthenticated)),
        (user("guests", 1), Some(RefusalKind::Denied)),
        (Found::Accepted { groups: vec!["admins".to_owned(), "staff".to_owned()], version: 1 }, None),
    ] {
        scene.answer(Ok(user("staff", 1)));
        let callers = [scene.caller(&scene.token).await.unwrap(), scene.caller(&password()).await.unwrap()];
        assert_eq!(end_within(3 * REVOCATION_TIME, &callers[0]).await, None);
        scene.answer(Ok(changed.clone()));
        assert_eq!(end_within(REVOCATION_TIME, &callers[0]).await, expected, "{changed:?}");
        assert_eq!(end_within(Duration::ZERO, &callers[1]).await, expected, "{changed:?}");
        scene.answer(Ok(user("staff", 1)));
        sleep(REVOCATION_TIME).await;
    }
}

#[tokio::test]
async fn an_unused_token_ends_with_its_user_and_an_idle_user_causes_no_questions() {
    let scene = Scene::new().await;
    sleep(2 * REVOCATION_TIME).await;
    let questions = || scene.directory.questions.load(Ordering::Relaxed);
    let before = questions();
    scene.answer(Ok(Found::Unknown));
    sleep(2 * REVOCATION_TIME).await;
    assert_eq!(questions(), before);
    let refused = async || assert_eq!(scene.caller(&scene.token).await.unwrap_err(), Refusal::LoginEnded);
    tokio::join!(refused(), refused(), refused(), refused());
    assert!(questions() <= before + 2, "tokens that come together share their questions");
}

#[tokio::test]
async fn logins_hold_for_an_hour_while_the_store_is_away() {
    let scene = Scene::new().await;
    let caller = scene.caller(&password()).await.unwrap();
    scene.answer(Err(StoreError("connection refused".to_owned())));
    tokio::time::advance(ANSWER_AGE_MAX - 3 * REVOCATION_TIME).await;
    assert_eq!(end_within(REVOCATION_TIME, &caller).await, None);
    scene.caller(&scene.token).await.unwrap();
    assert_eq!(end_within(3 * REVOCATION_TIME, &caller).await, Some(RefusalKind::Unavailable));
    assert_eq!(scene.caller(&scene.token).await.unwrap_err().kind(), RefusalKind::Unavailable);
    scene.answer(Ok(user("staff", 1)));
    scene.caller(&scene.token).await.unwrap();
    assert!(caller.is_logged_in());
}
