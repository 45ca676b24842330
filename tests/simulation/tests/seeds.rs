//! The simulation in the tests: seeds that are always tried, and that a seed is one run.

use std::ops::RangeInclusive;
use std::process::{Command, Output};

use liftbridge_simulation::{ACKED, REUSED_FILES, Summary, run};

/// Seeds that are tried on every run of the tests; `cargo xtask sim` tries any number of others.
const SEEDS: u64 = 300;
const STEPS: u64 = 400;

/// Seeds that once broke a rule, with the steps it took. The bugs that they found are fixed; the seeds stay for as long
/// as the same rolls of the dice mean the same accidents. For good, tests of the log alone cover these bugs.
const ONCE_BROKEN: &[(u64, u64)] = &[(24, 220)];

/// The same for whole clusters. They take minutes, so only the full tier of CI tries them.
const CLUSTER_SEEDS: u64 = 20;
const CLUSTER_STEPS: u64 = 300;

/// Few seeds reach some cases, and any change of the servers changes which. So seeds are added until enough do.
const CLUSTER_SEEDS_MAX: u64 = 40;

#[track_caller]
fn check(seed: u64, steps: u64) -> Summary {
    run(seed, steps).unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn no_seed_breaks_a_rule() {
    let mut acked = 0;
    for seed in 0..SEEDS {
        let summary = check(seed, STEPS);
        assert!(summary.count(REUSED_FILES) > 0, "seed {seed} does not go round the journal's ring");
        acked += summary.count(ACKED);
    }
    assert!(acked > 1000, "the publishers get something done: {acked}");
}

#[test]
fn seeds_that_once_broke_a_rule_break_none_now() {
    for (seed, steps) in ONCE_BROKEN {
        check(*seed, *steps);
    }
}

#[test]
fn a_seed_is_one_run_and_another_seed_another() {
    let first = check(1, STEPS);
    assert_eq!(first, check(1, STEPS));
    assert_ne!(first.fingerprint, check(2, STEPS).fingerprint);
}

/// The sum of `count` seeds. They need the program `sim`, whose random bytes follow from the seed.
fn check_world(world: &str, first: u64, count: u64) -> Summary {
    check_steps(world, first, count, CLUSTER_STEPS)
}

fn check_steps(world: &str, first: u64, count: u64, steps: u64) -> Summary {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
    sim.args(format!("--world {world} --seed {first} --seeds {count} --steps {steps}").split(' '));
    let output = sim.output().expect("cargo has built it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Summary::parse(&String::from_utf8_lossy(&output.stdout))
}

/// How often the seeds of clusters must reach each case, or their rules would prove little.
const CLUSTER_COUNTS_MIN: &[(&str, u64)] = &[
    (ACKED, 500),
    (REUSED_FILES, 1000),
    ("messages forwarded", 500),
    ("messages from Kafka's clients", 30),
    ("duplicates", 200),
    ("positions of groups", 500),
    ("stored commits of members", 300),
    ("answers about cursors", 50),
    ("answers about Kafka's offsets", 50),
    ("records fetched", 100),
    ("records fetched by Kafka's clients", 100),
    ("records delivered", 100),
    ("activity events", 50),
    ("handovers", 4),
    ("disks that hung", 5),
    ("leaders replaced for a hung disk", 2),
    ("throttled moves finished", 2),
    ("moves ended by a cancellation", 2),
    ("moves ended by a full disk", 2),
    ("moves ended by a dead server", 2),
    ("dead servers whose replicas were rebuilt", 2),
    ("clusters at rest in their racks", 2),
    ("files cut", 10),
    ("files deleted", 10),
    ("files set back", 10),
    ("directories set back", 5),
    ("partitions that waited for lost records", 1),
    ("transactions committed", 50),
    ("transactions committed in a shared epoch", 20),
    ("transactions aborted by their producer", 30),
    ("transactions aborted for another process", 5),
    ("transactions aborted by a vote", 2),
    ("transactions timed out", 20),
    ("transactions settled by a leader", 3),
    ("positions of transactions", 200),
    ("outputs read by clients", 500),
    ("gaps of compacted outputs", 50),
    ("blocks checked in the archive", 50),
    ("outputs read before a local start", 200),
    ("names that are used once", 500),
    ("partitions given to Kafka's members", 50),
    ("acks in a queue", 300),
    ("tickets that were over", 30),
    ("dead letters", 50),
    ("retries that were timed", 10),
    ("queues drained", 5),
    ("outcomes of share sessions", 100),
    ("tickets that outlasted their leader", 1),
    ("letters replayed", 10),
    ("replays that did nothing", 5),
    ("seeks of a queue", 4),
    ("deliveries after a seek", 50),
    ("deliveries of delayed messages", 100),
    ("deliveries in the order of a key", 300),
    ("schemas registered", 30),
    ("schemas refused", 3),
    ("answers about schemas", 30),
    ("checked messages", 30),
    ("settled groups of Kafka's", 4),
    ("removals judged by their limits", 500),
    ("logs that begin inside a sealed file", 100),
    ("agreed limits that changed", 2),
    ("clocks wrong at a start", 4),
    ("restarts with the worst defaults and a wrong clock", 4),
    ("servers without Kafka's listener that lead nothing", 2),
    ("former replicas deleted", 50),
    ("last copies kept until they were discarded", 1),
    ("tombstones removed", 30),
];

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_of_a_cluster_breaks_a_rule() {
    // On one thread, this test would outlast all others.
    let half = CLUSTER_SEEDS / 2;
    let later = std::thread::spawn(move || check_world("cluster", half, half));
    let (mut sum, later) = (check_world("cluster", 0, half), later.join().unwrap());
    assert_ne!(sum.fingerprint, later.fingerprint, "other seeds are other runs");
    sum.add(later);
    for seed in CLUSTER_SEEDS..CLUSTER_SEEDS_MAX {
        if CLUSTER_COUNTS_MIN.iter().all(|&(name, least)| sum.count(name) >= least) {
            break;
        }
        sum.add(check_world("cluster", seed, 1));
    }
    for &(name, least) in CLUSTER_COUNTS_MIN {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
    assert!(sum.idle_percent() <= 25, "too many steps do nothing:\n{sum}");
    assert!(sum.count("partitions given up") * 10 <= sum.count("partitions"), "too much is excused:\n{sum}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn each_planted_fault_breaks_its_rule() {
    for (fault, expected) in [
        ("FalseConfirmation", "deletes the last copy"),
        ("ImposedDefaults", "is removed too early"),
        ("EchoedTime", "is removed too early"),
        ("EarlyTombstoneRemoval", "a deleted key returns"),
        ("UnreportedLinks", "still moves"),
    ] {
        let is_caught = |seed| {
            let output = run_one("cluster", seed, 0, &["--fault", fault]);
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected)
        };
        // Unreported links move leaderships in few outages: about one seed in 150 chooses such an outage. After a
        // change of the servers, look for another one with the simulator's optimised build.
        let seed = if fault == "UnreportedLinks" { 154 } else { 1 };
        assert!(is_caught(seed), "{fault} is not caught in the seed {seed}");
    }
    // Without a fault, the same seed passes the test of a wrong clock and wrong defaults.
    assert_eq!(check_steps("cluster", 1, 1, 0).count("restarts with the worst defaults and a wrong clock"), 1);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_of_a_federation_breaks_a_rule() {
    // Ten seeds in a row have all kinds of worlds.
    let sum = check_world("federation", 20, 10);
    for (name, least) in [
        ("messages copied", 1000),
        ("switches", 2),
        ("takeovers", 2),
        ("strays", 5),
        ("partings", 1),
        ("clusters that removed tombstones", 1),
        ("application switches", 2),
        ("application commits", 10),
        ("application positions copied", 10),
        ("application jobs done", 20),
    ] {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_with_mqtt_breaks_a_rule() {
    let sum = check_world("mqtt", 0, 5);
    for (name, least) in [
        ("MQTT messages acknowledged", 250),
        ("MQTT messages stored again", 2),
        ("MQTT deliveries", 1200),
        ("MQTT deliveries of retained messages", 200),
        ("MQTT saves after a takeover", 15),
        ("MQTT wills stored", 50),
        ("MQTT wills discarded", 6),
        ("MQTT subscribers stalled", 3),
        ("leaderships", 200),
    ] {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
}

/// Some faults need their moment, such as two messages that are sent together. Any change of the servers changes which
/// seed has it, so the next one is tried until a fault is caught.
const CALM_SEEDS: RangeInclusive<u64> = 3..=6;

/// A run with MQTT's clients and no accidents.
fn run_calm_mqtt(seed: u64, arguments: &[&str]) -> Output {
    run_one("mqtt", seed, 0, arguments)
}

fn run_one(world: &str, seed: u64, steps: u64, arguments: &[&str]) -> Output {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_sim"));
    sim.args(["--world", &format!("one-{world}"), "--seed", &seed.to_string(), "--steps", &steps.to_string()])
        .args(arguments);
    sim.output().expect("cargo has built it")
}

#[test]
fn mqtt_breaks_no_rule_in_a_calm_cluster() {
    let output = run_calm_mqtt(*CALM_SEEDS.start(), &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let summary = Summary::parse(&String::from_utf8_lossy(&output.stdout));
    assert_eq!(summary.count("MQTT subscribers stalled"), 1, "the run reaches its last phase:\n{summary}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn each_planted_fault_breaks_its_rule_about_mqtt() {
    for (fault, expected) in [
        ("FalseAck", "is acknowledged without a commit"),
        ("LostDelivery", "never gets message"),
        ("OldDelivery", "outside its subscription"),
        ("DoublePublish", "have a duplicate of message"),
        ("DoubleDelivery", "gets a duplicate of message"),
        ("Reordering", "out of order"),
        ("UnfencedSave", "has taken over"),
        ("LostWill", "is not stored before the next CONNACK"),
        ("DoubleWill", "have a duplicate of will"),
        ("LostDisconnect", "is stored despite a DISCONNECT"),
        ("LostRetain", "ends with nothing"),
        ("StaleRetain", "gets the retained"),
        ("StaleTable", "and the log ends with"),
        ("HeadOfLineBlocking", "a stalled subscriber delays"),
        ("UnboundedBuffer", "makes its server hold"),
        ("LeakedSession", "outlives its connection"),
        ("FreshKeys", "has a needless new key"),
    ] {
        let is_caught = |seed| {
            let output = run_calm_mqtt(seed, &["--fault", fault]);
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected)
        };
        assert!(CALM_SEEDS.into_iter().any(is_caught), "{fault} is not caught in the seeds {CALM_SEEDS:?}");
    }
}

/// This fault needs a subscriber that comes while the sensors publish, and a calm run has none.
#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn a_planted_value_that_goes_back_breaks_its_rule() {
    let is_caught = |seed| {
        let output = run_one("mqtt", seed, 100, &["--fault", "ValueGoesBack"]);
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("after the retained")
    };
    assert!((3..=30).any(is_caught));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_with_jetstream_breaks_a_rule() {
    let sum = check_world("jetstream", 0, 6);
    for (name, least) in [
        ("JetStream messages acknowledged", 250),
        ("JetStream messages refused", 30),
        ("JetStream messages sent again", 10),
        ("JetStream gets", 200),
        ("JetStream gets of removed messages", 10),
        ("JetStream descriptions", 20),
        ("JetStream deliveries", 300),
        ("JetStream redeliveries", 10),
        ("JetStream acks confirmed", 150),
        ("JetStream ordered deliveries", 300),
        ("JetStream consumers in a calm cluster", 3),
        ("JetStream indexes rebuilt", 4),
        ("JetStream starts with a file of the index", 3),
        ("JetStream starts without a file of the index", 3),
        ("JetStream messages that must be kept", 150),
        ("leaderships", 100),
    ] {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
    assert!(sum.count("partitions given up") * 10 <= sum.count("partitions"), "too much is excused:\n{sum}");
}

/// A push consumer once kept a processor busy in this seed, while the connection of its client was closing.
#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn a_closing_connection_keeps_no_consumer_busy() {
    check_steps("jetstream", 9_010_936, 1, 100);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn each_planted_fault_breaks_its_rule_about_jetstream() {
    for (fault, expected) in [
        ("WrongSequence", "is acknowledged as sequence"),
        ("FalseRefusal", "is refused, but stored"),
        ("DoublePublish", "is stored twice"),
        ("LostHeader", "comes back as"),
        ("SecretPurge", "is gone without a limit or a purge"),
        ("LostDelivery", "never gets sequence"),
        ("Reordering", "out of order"),
        ("FalseConfirmation", "after its ack"),
        ("WrongCount", "and a scan finds"),
        ("NonePending", "are said to follow"),
        ("LostPurge", "or removed up to"),
        ("ForgetfulRestart", "the rebuilt index has"),
        ("Gap", "an ordered consumer skips"),
        ("Repetition", "an ordered consumer gets sequence"),
    ] {
        let is_caught = |seed| {
            let output = run_one("jetstream", seed, 0, &["--fault", fault]);
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected)
        };
        assert!(CALM_SEEDS.into_iter().any(is_caught), "{fault} is not caught in the seeds {CALM_SEEDS:?}");
    }
    assert_eq!(check_steps("jetstream", *CALM_SEEDS.start(), 1, 0).count("JetStream indexes rebuilt"), 1);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_with_removals_breaks_a_rule() {
    let sum = check_world("removals", 0, 6);
    for (name, least) in [
        ("removals: conditional puts stored", 100),
        ("removals: conditional puts refused", 30),
        ("removals: gets", 400),
        ("removals: deletes and purges", 30),
        ("removals: changes of the limit", 3),
        ("removals: descriptions", 150),
        ("removals: acks", 80),
        ("removals: jobs refused", 5),
        ("removals: watchers", 12),
        ("removals: records", 100),
        ("removals: messages freed on a disk", 300),
        ("removals: indexes rebuilt", 4),
        ("leaderships", 100),
    ] {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
    assert!(sum.count("partitions given up") * 10 <= sum.count("partitions"), "too much is excused:\n{sum}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn each_planted_fault_breaks_its_rule_about_removals() {
    for (fault, expected) in [
        ("StaleGet", "which is needed"),
        ("LostCondition", "and follows"),
        ("LostDelete", "gone since"),
        ("WrongCount", "and a scan finds"),
        ("ForgetfulRestart", "the rebuilt indexes have"),
        ("EarlyAck", "which is needed"),
        ("DeafWatcher", "never gets sequence"),
        ("EarlyRefusal", "unfinished jobs"),
    ] {
        let is_caught = |seed| {
            let output = run_one("removals", seed, 0, &["--fault", fault]);
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected)
        };
        assert!(CALM_SEEDS.into_iter().any(is_caught), "{fault} is not caught in the seeds {CALM_SEEDS:?}");
    }
    assert_eq!(check_steps("removals", *CALM_SEEDS.start(), 1, 0).count("removals: indexes rebuilt"), 1);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn no_seed_with_a_table_breaks_a_rule() {
    let sum = check_world("tables", 0, 5);
    for (name, least) in [
        ("table rows", 200),
        ("table snapshots: append", 100),
        ("table snapshots: replace", 6),
        ("table snapshots: delete", 1),
        ("table epochs", 12),
        ("table objects deleted", 400),
    ] {
        assert!(sum.count(name) >= least, "the runs reach too few of `{name}`:\n{sum}");
    }
    assert!(sum.count("partitions given up") * 10 <= sum.count("partitions"), "too much is excused:\n{sum}");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn each_planted_fault_breaks_its_rule_about_tables() {
    for (fault, expected) in [
        ("SkippedOffset", "is no row"),
        ("RepeatedOffset", "will be read again"),
        ("PartialRewrite", "`replace` has changed the rows"),
        ("LostManifest", "which was never stored"),
        ("ReusedName", "is written twice"),
        ("FormerWriterCommits", "a former writer has committed"),
        ("EagerDelete", "is deleted, and a later snapshot uses it"),
        ("ReusedFieldId", "and now means"),
        ("NarrowedType", "has changed from"),
        ("WrongBound", "is out of the bounds"),
        ("RefusedUploads", "the lag does not end"),
        ("IgnoredDeletes", "the orphan"),
        ("UnreadableFiles", "too many files are left"),
    ] {
        let is_caught = |seed| {
            let output = run_one("tables", seed, 0, &["--fault", fault]);
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected)
        };
        assert!(CALM_SEEDS.into_iter().any(is_caught), "{fault} is not caught in the seeds {CALM_SEEDS:?}");
    }
}

#[test]
#[cfg(target_os = "linux")] // Other systems have another source of random bytes.
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
fn a_seed_is_one_run_of_whole_servers() {
    for world in ["cluster", "federation", "mqtt", "jetstream", "removals", "tables"] {
        assert_eq!(check_world(world, 1, 1), check_world(world, 1, 1));
    }
}
