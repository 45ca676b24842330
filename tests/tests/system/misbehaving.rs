//! One client cannot hurt the others. Each row of a table of misbehaving clients runs against all listeners of a
//! server, beside a user who has no failed request. The server stays below the bound on memory that the manual states,
//! and does not fill its log. Where a login is needed, clients without one and another user misbehave at the same time.
//!
//! The full form takes minutes: `cargo test --release --workspace --test system misbehaving -- --ignored --nocapture`.
//! `MISBEHAVING=stalled,Kafka,Stranger` runs only the rows with these words, at these listeners and in these roles.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use liftbridge_tests::cluster::{Cluster, Member};
use liftbridge_tests::misbehaving::{
    Crowd, LARGER_BYTES, Mode, Protocol, ROWS, Role, Row, SMALL_BYTES, Scale, Site, Tier, User, Work,
    with_all_listeners, with_store,
};
use liftbridge_tests::server::{Options, Server};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// The most lines that one row may add to the log of a server.
const LOG_LINES_MAX: usize = 100;
/// While misbehaving clients keep the server busy, the user comes again after this time.
const VISIT_INTERVAL: Duration = Duration::from_secs(1);

const SIZES: &[usize] = &[SMALL_BYTES, LARGER_BYTES];

/// The settings in the bound on memory.
const SIZE_SETTINGS: [SizeSetting; 8] = [
    SizeSetting { name: "limits.requests.bytes", factor: 1, default_mib: 768, small_mib: 48 },
    SizeSetting { name: "limits.strangers.bytes", factor: 1, default_mib: 32, small_mib: 8 },
    SizeSetting { name: "limits.http.bytes", factor: 1, default_mib: 128, small_mib: 32 },
    SizeSetting { name: "limits.read.bytes", factor: 1, default_mib: 128, small_mib: 4 },
    SizeSetting { name: "limits.admission.bytes", factor: 2, default_mib: 64, small_mib: 4 },
    SizeSetting { name: "limits.producers.bytes", factor: 1, default_mib: 64, small_mib: 1 },
    SizeSetting { name: "limits.message.ids.bytes", factor: 1, default_mib: 64, small_mib: 1 },
    SizeSetting { name: "kafka.request.max.bytes", factor: 4, default_mib: 100, small_mib: 8 },
];
const SMALL_COUNTS: [&str; 2] = ["limits.connections: 64", "limits.subscriptions: 256"];

struct SizeSetting {
    name: &'static str,
    /// How often it counts.
    factor: u64,
    default_mib: u64,
    small_mib: u64,
}

/// The size of a run.
struct Form {
    server_count: usize,
    has_tls: bool,
    has_small_limits: bool,
    scale: Scale,
    /// Only the rows of these tiers run.
    tiers: &'static [Tier],
    /// How long misbehaving clients may keep the server busy before their row ends.
    row_time_max: Duration,
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "measures memory and processor time in /proc")]
async fn no_client_hurts_another() {
    check_with_small_limits(&[Tier::Quick]).await;
}

#[tokio::test]
#[ignore = "slow: each row keeps all processors busy for seconds"]
async fn no_client_hurts_another_with_costly_work() {
    check_with_small_limits(&[Tier::Slow]).await;
}

async fn check_with_small_limits(tiers: &'static [Tier]) {
    let scale = Scale {
        connections_beyond_limit: 72,
        connections: 12,
        calls: 600,
        subscriptions: 300,
        bytes: 40 << 20,
        names: 30_000,
        backlog_bytes: 1 << 20,
        schema_items: 5000,
        expanding_messages: 200,
    };
    let form = Form {
        server_count: 1,
        has_tls: false,
        has_small_limits: true,
        scale,
        tiers,
        row_time_max: Duration::from_secs(2),
    };
    assert_no_faults(&join_all([Mode::Enforce, Mode::Open].map(|mode| faults_of(&form, mode))).await.concat());
}

#[tokio::test]
#[ignore = "takes minutes, gigabytes and all open files"]
async fn no_client_hurts_another_with_default_limits_three_servers_and_tls() {
    let (scale, row_time_max) = (Scale::full(), Duration::from_secs(15));
    let tiers = &[Tier::Quick, Tier::Slow];
    let form = Form { server_count: 3, has_tls: true, has_small_limits: false, scale, tiers, row_time_max };
    assert_no_faults(&[faults_of(&form, Mode::Enforce).await, faults_of(&form, Mode::Open).await].concat());
}

fn assert_no_faults(faults: &[String]) {
    // CI repeats a test whose first line says that it ran out of time. So wrong results come first.
    let (late, wrong): (Vec<&str>, Vec<&str>) =
        faults.iter().map(String::as_str).partition(|fault| fault.contains(" did not happen within "));
    assert!(faults.is_empty(), "{}", [wrong, late].concat().join("\n"));
}

/// Runs the table against new servers.
async fn faults_of(form: &Form, mode: Mode) -> Vec<String> {
    let folder = TempDir::new().unwrap();
    let store = TempDir::new().unwrap();
    let mut options = with_store(with_all_listeners(Options::default()), store.path());
    if form.has_small_limits {
        options.config.extend(SIZE_SETTINGS.iter().map(|it| format!("{}: {}MiB", it.name, it.small_mib)));
        options.config.extend(SMALL_COUNTS.map(str::to_owned));
        let file = folder.path().join("nats.conf");
        std::fs::write(&file, "max_connections: 64").unwrap();
        options.config.push(format!("nats.embedded.config: {}", file.display()));
    }
    let authority = form.has_tls.then(|| add_certificate(&folder, &mut options));
    let cluster = Cluster::start(form.server_count, &options).await;
    let servers: Vec<&Server> = cluster.members.iter().map(Member::running).collect();
    let site = Site::prepare(&servers, authority.as_deref(), store.path(), mode, form.scale).await.unwrap();
    let (mut user, choice) = (User::new(&site), Choice::of_environment());
    let mut faults = visit(&mut user, SIZES).await;
    assert!(faults.is_empty(), "without misbehaving clients, {}", faults.join("\n"));
    let mut rows = Vec::from_iter(ROWS.iter().filter(|row| form.tiers.contains(&row.tier)));
    // The allocator keeps freed memory. So the rows with the highest bound come last, where they count for no other.
    rows.sort_by_key(|row| row.subscribes);
    for row in rows {
        let protocols = chosen(&choice.protocols, row.protocols);
        let roles = chosen(&choice.roles, mode.roles());
        if protocols.is_empty() || roles.is_empty() || chosen(&choice.rows, &[row.name]).is_empty() {
            continue;
        }
        let (start, logged_before) = (Instant::now(), logs(&servers));
        let crowd = Crowd::start(&site, row, &protocols, &roles);
        let mut found = visit(&mut user, &[SMALL_BYTES]).await;
        while !site.comes_to_rest(Some(&crowd), VISIT_INTERVAL).await && start.elapsed() < form.row_time_max {
            found.extend(visit(&mut user, SIZES).await);
        }
        // The user needs new connections now, when the misbehaving clients hold all that they can get.
        let earlier = std::mem::replace(&mut user, User::new(&site));
        found.extend(visit(&mut user, SIZES).await);
        let (done, connections) = (crowd.to_string(), crowd.connections());
        drop((earlier, crowd));
        site.comes_to_rest(None, form.row_time_max).await;

        let (peak, bound) = (site.take_peak_bytes().unwrap() / MIB, memory_bound(form, row, connections) / MIB);
        let logged = logs(&servers).into_iter().zip(logged_before).map(|(now, before)| now[before.len()..].to_owned());
        let logged = logged.max_by_key(String::len).unwrap();
        let lines = logged.lines().count();
        found.extend((peak > bound).then(|| format!("the server took {peak} MiB, and may take {bound} MiB")));
        found.extend((lines > LOG_LINES_MAX).then(|| format!("the server logged {lines} lines")));
        found.extend((connections == 0).then(|| "no misbehaving client has connected".to_owned()));
        let name = format!("{}, {roles:?}", row.name);
        println!("{name}: {done}; {peak} of {bound} MiB, {lines} lines, {:.2?}", start.elapsed());
        if !found.is_empty() {
            found.iter().map(String::as_str).chain(logged.lines().take(10)).for_each(|line| println!("    {line}"));
        }
        faults.extend(found.iter().map(|fault| format!("{name}: {fault}")));
    }
    faults
}

fn logs(servers: &[&Server]) -> Vec<String> {
    servers.iter().map(|server| server.stderr().so_far()).collect()
}

/// The failures of a message of each size at every listener, and of a message with a schema.
async fn visit(user: &mut User<'_>, sizes: &[usize]) -> Vec<String> {
    let mut failures = Vec::new();
    for bytes in sizes {
        failures.extend(user.visit(*bytes).await.into_iter().filter_map(Result::err));
    }
    failures.extend(user.use_schemas().await.err());
    failures
}

/// The sum in the section "Memory" of `docs/reference/limits.md`, without the parts that this row has no use for.
fn memory_bound(form: &Form, row: &Row, connections: usize) -> u64 {
    // With `include_str!`, each edit of the page would compile the system tests again.
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/limits.md")).unwrap();
    let manual = page.split_once("\n## Memory\n").unwrap().1;
    let part = |words: &str, bytes: u64| {
        assert!(manual.contains(words), "the manual's sum no longer has {words:?}");
        bytes
    };
    let sizes = SIZE_SETTINGS.iter().map(|setting| {
        let factor = if setting.factor == 1 { String::new() } else { format!("{} × ", setting.factor) };
        let mebibytes = if form.has_small_limits { setting.small_mib } else { setting.default_mib };
        part(&format!("{factor}`{}`", setting.name), setting.factor * mebibytes * MIB)
    });
    let subscriptions = if row.subscribes { form.scale.subscriptions as u64 } else { 0 };
    // The table sends no more than this to the subscribers of NATS.
    let for_nats = if row.subscribes { (form.scale.bytes as u64).min(512 * MIB) } else { 0 };
    // One user gets at most as many threads as there are processors. The well-behaved user's work is small.
    let processors = std::thread::available_parallelism().unwrap().get() as u64;
    let costly_threads = if row.work == Work::Plain { 0 } else { processors };
    let for_schemas = if row.work == Work::WithSchemas { 256 * MIB } else { 0 };
    sizes.sum::<u64>()
        + part("192 MiB for each thread for costly work", costly_threads * 192 * MIB)
        + part("256 MiB for compiled schemas", for_schemas)
        + part("4 × 16 MiB", 4 * 16 * MIB)
        + part("256 KiB for each connection", (connections + 2 * Protocol::ALL.len()) as u64 * 256 * KIB)
        + part("128 KiB for each subscription", subscriptions * 128 * KIB)
        + part("with the NATS endpoint", for_nats)
        + part("the server itself: 128 MiB", 128 * MIB)
}

/// Gives the servers a certificate, and returns that of its authority.
fn add_certificate(folder: &TempDir, options: &mut Options) -> String {
    let mut parameters = CertificateParams::new([]).unwrap();
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["localhost".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
    for (setting, pem) in [("tls.cert", certificate.pem()), ("tls.key", key.serialize_pem())] {
        let file = folder.path().join(setting);
        std::fs::write(&file, pem).unwrap();
        options.config.push(format!("{setting}: {}", file.display()));
    }
    authority.pem()
}

/// The part of the table that runs. An empty list chooses all.
#[derive(Default)]
struct Choice {
    protocols: Vec<Protocol>,
    roles: Vec<Role>,
    rows: Vec<&'static str>,
}

impl Choice {
    fn of_environment() -> Self {
        let mut choice = Self::default();
        for word in std::env::var("MISBEHAVING").unwrap_or_default().split_terminator(',') {
            let count = |choice: &Self| choice.protocols.len() + choice.roles.len() + choice.rows.len();
            let (before, roles) = (count(&choice), [Mode::Enforce.roles(), Mode::Open.roles()].concat());
            choice.protocols.extend(Protocol::ALL.iter().filter(|protocol| format!("{protocol:?}") == word));
            choice.roles.extend(roles.iter().filter(|role| format!("{role:?}") == word));
            choice.rows.extend(ROWS.iter().map(|row| row.name).filter(|name| name.contains(word)));
            assert!(count(&choice) > before, "`{word}` in MISBEHAVING names no listener, role or row");
        }
        choice
    }
}

fn chosen<T: Copy + PartialEq>(choice: &[T], all: &[T]) -> Vec<T> {
    all.iter().copied().filter(|item| choice.is_empty() || choice.contains(item)).collect()
}
