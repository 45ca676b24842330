#![allow(unsafe_code, reason = "an allocator that counts")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use liftbridge_audit::{AuditConfig, AuditLog};
use liftbridge_auth::*;
use liftbridge_broker::{Broker, BrokerConfig, QueueOwner};
use liftbridge_commitlog::MemoryVolume;
use liftbridge_types::BrokerId;

use super::*;

thread_local!(static ALLOCATIONS: Cell<u64> = const { Cell::new(0) });

struct Counting;

// SAFETY: both functions pass their arguments on to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the pointer is from `System.alloc` with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// A store that knows `ada` with one password.
#[derive(Debug)]
struct Directory {
    source: Source,
    password: &'static str,
    is_away: AtomicBool,
    questions: AtomicU32,
}

impl Directory {
    fn new(source: Source, password: &'static str) -> Arc<Self> {
        Arc::new(Self { source, password, is_away: false.into(), questions: 0.into() })
    }
}

impl UserStore for Directory {
    fn source(&self) -> Source {
        self.source
    }

    fn find<'a>(&'a self, name: &'a str, password: Option<&'a Password>) -> StoreAnswer<'a, Found> {
        self.questions.fetch_add(1, Ordering::Relaxed);
        Box::pin(std::future::ready(match password.map(Password::expose) {
            _ if self.is_away.load(Ordering::Relaxed) => Err(StoreError("connection refused".to_owned())),
            _ if name != "ada" => Ok(Found::Unknown),
            Some(given) if given == self.password => {
                Ok(Found::Accepted { groups: vec!["staff".to_owned()], version: 1 })
            }
            _ => Ok(Found::Refused),
        }))
    }
}

async fn gate_with(stores: &[&Arc<Directory>], audit: AuditLog) -> (Gate, Broker) {
    let broker =
        Broker::start(BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap())).await.unwrap();
    let gate = Gate::new(GateConfig {
        is_required: true,
        store_order: stores.iter().map(|store| store.source).collect(),
        stores: stores.iter().map(|store| Arc::clone(store) as _).collect(),
        scram_iterations: 4096,
        ..GateConfig::default()
    });
    gate.attach(&broker, audit);
    (gate, broker)
}

/// Logs `ada` in on a new connection from the address that ends with `host`.
async fn log_in(gate: &Gate, host: u8, password: &str) -> Result<Caller, Refusal> {
    let gate_session = gate.visit(ConnectionInfo {
        protocol: Protocol::Grpc,
        transport: Transport::Tls(([10, 0, 0, host], 1).into(), None),
    });
    gate_session.caller(Some(&Credentials::password("ada", password)), None).await
}

#[tokio::test]
async fn a_store_that_is_away_fails_the_login_and_the_next_store_is_not_asked() {
    let (first, second) = (Directory::new(Source::Ldap, "right"), Directory::new(Source::Sql, "other"));
    let (gate, _broker) = gate_with(&[&first, &second], AuditLog::off()).await;
    assert_eq!(log_in(&gate, 1, "right").await.unwrap().identity().source, Source::Ldap);
    first.is_away.store(true, Ordering::Relaxed);
    assert_eq!(log_in(&gate, 1, "other").await.unwrap_err().kind(), RefusalKind::Unavailable);
    log_in(&gate, 2, "right").await.expect("a right password is remembered");
    assert_eq!(second.questions.load(Ordering::Relaxed), 0);
}

#[tokio::test]
async fn guesses_lock_out_their_address_but_one_outdated_password_does_not() {
    let store = Directory::new(Source::Ldap, "right");
    let (gate, _broker) = gate_with(&[&store], AuditLog::off()).await;
    tokio::time::pause();
    for _ in 0..200 {
        assert_eq!(log_in(&gate, 1, "outdated").await.unwrap_err(), Refusal::WrongPassword);
    }
    log_in(&gate, 1, "right").await.unwrap();
    let asked = store.questions.load(Ordering::Relaxed);
    for guess in 0..12 {
        assert_eq!(log_in(&gate, 2, &guess.to_string()).await.unwrap_err(), Refusal::WrongPassword);
    }
    assert_eq!(log_in(&gate, 2, "right").await.unwrap_err(), Refusal::WrongPassword);
    assert_eq!(store.questions.load(Ordering::Relaxed) - asked, 10);
    log_in(&gate, 3, "right").await.unwrap();
}

#[tokio::test]
async fn credentials_from_another_machine_need_tls() {
    let (gate, _broker) = gate_with(&[&Directory::new(Source::Ldap, "right")], AuditLog::off()).await;
    let from = |address: [u8; 4]| {
        gate.visit(ConnectionInfo { protocol: Protocol::Http, transport: Transport::Plain((address, 1).into()) })
    };
    let credentials = Credentials::password("ada", "right");
    from([127, 0, 0, 1]).caller(Some(&credentials), None).await.unwrap();
    assert_eq!(from([10, 0, 0, 1]).caller(Some(&credentials), None).await.unwrap_err(), Refusal::Plaintext);
    assert_eq!(from([10, 0, 0, 1]).begin_sasl("SCRAM-SHA-256", b"n,,n=ada,r=a").await.unwrap_err(), Refusal::Plaintext);
}

#[tokio::test]
async fn a_warm_decision_allocates_nothing_with_rules_quotas_and_the_audit_log() {
    let directory = tempfile::tempdir().unwrap();
    let audit = AuditLog::start(AuditConfig::new(directory.path().to_owned()), "a");
    let (gate, broker) = gate_with(&[&Directory::new(Source::Ldap, "right")], audit).await;
    let rules =
        (0..1000).map(|number| format!("allow role:writers write stream:s{number}*").parse().unwrap()).collect();
    for change in [
        AccessChange::AddRules { rules, if_version: None },
        AccessChange::PutRole {
            name: "writers".into(),
            added: vec![Member::Group("staff".into())],
            removed: Vec::new(),
        },
        AccessChange::PutQuota(
            Holder::Default,
            Quota::from_iter([(Limit::Produce, 1 << 30), (Limit::Requests, 1 << 30)]),
        ),
    ] {
        broker.access().change_access(Authorized::internal(change)).await.unwrap();
    }
    let caller = log_in(&gate, 1, "right").await.unwrap();
    let mut pass = caller.pass();
    let mut allocations_of_round = || {
        let before = ALLOCATIONS.get();
        for stream in ["s1", "s1", "s22-a", "s333"] {
            caller.admit(Need::on(Action::Publish, stream)).unwrap();
            pass.admit(Need::on(Action::Publish, stream)).unwrap();
            assert!(pass.spend(10 << 20).is_none());
        }
        ALLOCATIONS.get() - before
    };
    assert_ne!(allocations_of_round(), 0, "the allocator counts");
    assert_eq!(allocations_of_round(), 0);
}

#[tokio::test]
async fn client_ids_share_the_quota_of_their_user_and_amounts_that_come_together_pass_one_by_one() {
    let (gate, broker) = gate_with(&[&Directory::new(Source::Ldap, "right")], AuditLog::off()).await;
    let of_id = |id: &str| Holder::UserClient("ada".into(), id.into());
    for (holder, rate) in [(Holder::User("ada".into()), 100), (of_id("slow"), 50), (of_id("fast"), 1 << 30)] {
        let quota = Quota::from_iter([(Limit::Produce, rate), (Limit::Subscriptions, rate / 50)]);
        broker.access().change_access(Authorized::internal(AccessChange::PutQuota(holder, quota))).await.unwrap();
    }
    tokio::time::pause();
    let gate_session = gate
        .visit(ConnectionInfo { protocol: Protocol::Grpc, transport: Transport::Plain(([127, 0, 0, 1], 1).into()) });
    let caller = async |id| gate_session.caller(Some(&Credentials::password("ada", "right")), id).await.unwrap();
    let (slow, fast, plain) = (caller(Some("slow")).await, caller(Some("fast")).await, caller(None).await);
    let seconds_until_turn =
        |caller: &Caller| caller.meter(Limit::Produce).take_turn(1100).map_or(0, |delay| delay.expected().as_secs());
    assert_eq!([&slow, &fast, &slow, &plain].map(seconds_until_turn), [0, 10, 21, 32]);
    assert_eq!([slow.quotas().len(), fast.quotas().len()], [4, 2]);
    let slots = [&slow, &slow, &fast, &fast].map(Caller::open_subscription);
    assert_eq!(slots.each_ref().map(Result::is_ok), [true, false, true, false]);
}

#[tokio::test]
async fn the_owner_of_an_old_queue_counts_as_removed_if_no_store_has_its_name() {
    let (gate, _broker) = gate_with(&[], AuditLog::off()).await;
    let find = async |name: &str| gate.clone().caller_for(&QueueOwner::Name(name.into())).await;
    assert_eq!(find("ada").await.unwrap_err(), liftbridge_broker::AbsentOwner::Removed);
    for name in ["link:eu", "oidc:ada"] {
        assert_eq!(&*find(name).await.unwrap().identity().name, name);
    }
}

/// Logs `ada` in by SCRAM from the address that ends with `host`.
async fn prove(gate: &Gate, host: u8, password: &str) -> Result<(), Refusal> {
    let transport = Transport::Tls(([10, 0, 0, host], 1).into(), None);
    let gate_session = gate.visit(ConnectionInfo { protocol: Protocol::Kafka, transport });
    let (mut client, first) = ScramClient::begin(ScramHash::Sha256, "ada", "nonce");
    let SaslStep::Challenge(round, challenge) = gate_session.begin_sasl("SCRAM-SHA-256", first.as_bytes()).await?
    else {
        panic!("SCRAM has two rounds");
    };
    round.finish(client.prove(&Password::new(password).unwrap(), &challenge).unwrap().as_bytes()).await.map(drop)
}

#[tokio::test]
async fn scram_guesses_lock_out_their_address_but_former_passwords_do_not() {
    let (_, broker) = gate_with(&[], AuditLog::off()).await;
    let gate = Gate::in_front_of(&broker);
    for password in ["first", "second", "right"] {
        let verifiers = Verifiers::new(&Password::new(password).unwrap(), &[1; SALT_BYTES], 4096);
        let change = AccessChange::PutUser { name: "ada".into(), verifiers, write: UserWrite::Any };
        broker.access().change_access(Authorized::internal(change)).await.unwrap();
    }
    tokio::time::pause();
    for password in ["first", "second"].repeat(12) {
        assert_eq!(prove(&gate, 1, password).await, Err(Refusal::WrongPassword));
    }
    prove(&gate, 1, "right").await.unwrap();
    for guess in 0..10 {
        assert_eq!(prove(&gate, 2, &guess.to_string()).await, Err(Refusal::WrongPassword));
    }
    assert_eq!(prove(&gate, 2, "right").await, Err(Refusal::WrongPassword));
}
