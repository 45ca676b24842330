//! No call goes around the guards. Each RPC, HTTP route, Kafka key and call of JetStream needs a row in
//! `every_call/calls.txt`, with its right and its bounds. A user without any right then makes the call of each row.
//!
//! `CALLS=Links/Copy` runs only the rows whose call has this text.
//!
//! | module | job |
//! |---|---|
//! | `table` | reads the rows |
//! | `protocol` | what the test needs of a protocol |
//! | `grpc`, `http`, `kafka`, `jetstream` | list the calls from their definitions, and make them |
//! | `input` | makes one part of an input large |
//! | `site` | the server, with data that the user must neither see nor change |

mod grpc;
mod http;
mod input;
mod jetstream;
mod kafka;
mod protocol;
mod site;
mod table;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use liftbridge_tests::server::within;

use grpc::Grpc;
use http::Http;
use input::{Part, Sizes};
use jetstream::JetStream;
use kafka::Kafka;
use protocol::{Answer, Protocol};
use site::{HIDDEN, Site, USER};
use table::{Right, Row, Table};

const MIB: usize = 1024 * 1024;
/// What one request may take beyond its pool. The manual's sum of memory has this as 4 × 16 MiB.
const BEYOND_POOL_MIB: usize = 64;
/// The processor time for all sizes of one part of an input. One request occupies only one thread, so the other user
/// may not notice it. A busy machine does not add to this time.
const WORK_MAX: Duration = Duration::from_secs(10);

/// The pool of a server, and inputs that are about as large as it admits.
struct Limits {
    /// The setting `limits.requests.bytes`.
    pool_mib: usize,
    sizes: Sizes,
}

// The sizes leave room for the rest of a request below limits that are powers of two.
const SMALL_LIMITS: Limits = Limits { pool_mib: 32, sizes: Sizes { text_bytes: 4_000_000, list_values: 60_000 } };
const DEFAULT_LIMITS: Limits = Limits { pool_mib: 768, sizes: Sizes { text_bytes: 16_000_000, list_values: 490_000 } };

#[test]
fn each_call_has_a_row_and_each_row_has_a_call() {
    assert_no_faults(
        &[unmatched(&Grpc::new()), unmatched(&Http), unmatched(&Kafka::new()), unmatched(&JetStream)].concat(),
    );
}

#[test]
fn each_bound_is_a_limit_of_the_manual() {
    let manual = read("docs/reference/limits.md");
    let mut limits = Vec::from_iter(Table::read().bounds.into_values());
    limits.retain(|limit| !manual.contains(&format!("\n| {limit} |")));
    assert!(limits.is_empty(), "the page about limits has no rows for {limits:?}");
}

#[tokio::test]
async fn each_rpc_asks_for_the_right_of_its_row() {
    check_rights(&Grpc::new()).await;
}

#[tokio::test]
async fn each_route_asks_for_the_right_of_its_row() {
    check_rights(&Http).await;
}

#[tokio::test]
async fn each_kafka_key_asks_for_the_right_of_its_row() {
    check_rights(&Kafka::new()).await;
}

#[tokio::test]
async fn each_call_of_jetstream_asks_for_the_right_of_its_row() {
    check_rights(&JetStream).await;
}

#[tokio::test]
#[ignore = "slow: sends each text and each list of each call at its largest"]
async fn the_largest_input_of_an_rpc_hurts_no_other_user() {
    assert_no_faults(&faults_of_largest(&Grpc::new(), &SMALL_LIMITS).await);
}

#[tokio::test]
#[ignore = "slow: sends each text and each list of each call at its largest"]
async fn the_largest_input_of_a_route_hurts_no_other_user() {
    assert_no_faults(&faults_of_largest(&Http, &SMALL_LIMITS).await);
}

#[tokio::test]
#[ignore = "slow: sends each text and each list of each call at its largest"]
async fn the_largest_input_of_a_kafka_key_hurts_no_other_user() {
    assert_no_faults(&faults_of_largest(&Kafka::new(), &SMALL_LIMITS).await);
}

#[tokio::test]
#[ignore = "slow: sends each text and each list of each call at its largest"]
async fn the_largest_input_of_a_call_of_jetstream_hurts_no_other_user() {
    assert_no_faults(&faults_of_largest(&JetStream, &SMALL_LIMITS).await);
}

#[tokio::test]
#[ignore = "takes minutes, and needs a release build"]
async fn no_input_hurts_another_user_with_default_limits() {
    let mut faults = faults_of_largest(&Grpc::new(), &DEFAULT_LIMITS).await;
    faults.extend(faults_of_largest(&Http, &DEFAULT_LIMITS).await);
    faults.extend(faults_of_largest(&Kafka::new(), &DEFAULT_LIMITS).await);
    assert_no_faults(&faults);
}

fn unmatched<P: Protocol>(protocol: &P) -> Vec<String> {
    let defined = protocol.calls();
    let listed = BTreeSet::from_iter(Table::read().rows_of(P::SECTION).map(|row| row.call));
    let missing = defined.difference(&listed).map(|call| format!("`{call}` has no row in {}", table::FILE));
    let stale = listed.difference(&defined).map(|call| format!("`{call}` has a row, and no definition"));
    missing.chain(stale).collect()
}

/// Compares the right of each row with the denials that the server records for a small input.
async fn check_rights<P: Protocol>(protocol: &P) {
    let site = Site::start(SMALL_LIMITS.pool_mib).await;
    let mut faults = Vec::new();
    for row in chosen_rows(P::SECTION) {
        let start = SystemTime::now();
        let answer = send_sample(protocol, &site, &row).await;
        let denied = site.rights_denied_since(start).await;
        let is_as_listed = match &row.right {
            Right::Needed(right) => denied.contains(right) && answer.is_denial,
            Right::Filtered | Right::None => denied.is_empty(),
        };
        if !is_as_listed {
            faults
                .push(format!("{}: the row has {:?}, and the server denied {denied:?}: {answer}", row.call, row.right));
        }
        if answer.contains(HIDDEN) {
            faults.push(format!("{}: the answer reveals hidden data: {answer}", row.call));
        }
    }
    faults.extend(site.changes().await);
    assert_no_faults(&faults);
}

/// Makes one part of an input large at a time. The other parts stay valid, so that the request gets as far as it can.
async fn faults_of_largest<P: Protocol>(protocol: &P, limits: &Limits) -> Vec<String> {
    let site = Site::start(limits.pool_mib).await;
    let mut faults = Vec::new();
    for row in chosen_rows(P::SECTION) {
        let usual = send_sample(protocol, &site, &row).await;
        let sample = protocol.sample(&site, &row);
        for part in Part::all_of(&sample) {
            let before_time = site.processor_time();
            let before_bytes = site.reset_peak_bytes();
            let mut found = Vec::new();
            let mut last_size = 0;
            // An input is allowed if it gets the status of the small one. So the table need not repeat each limit.
            for size in part.falling_sizes(&limits.sizes) {
                let request = protocol.encode(&row, &part.enlarged(size));
                let sent = within(&row.call, protocol.send(&site, &row, request));
                let answer = site.beside_other_user(sent, &mut found).await;
                found.extend(answer.contains(HIDDEN).then(|| format!("the answer reveals hidden data: {answer}")));
                last_size = size;
                if answer.status == usual.status {
                    break;
                }
            }
            let added_mib = site.peak_bytes().saturating_sub(before_bytes) / MIB;
            let bound_mib = limits.pool_mib + BEYOND_POOL_MIB;
            found.extend((added_mib > bound_mib).then(|| format!("it took {added_mib} MiB, and may take {bound_mib}")));
            let work = site.processor_time() - before_time;
            found.extend((work > WORK_MAX).then(|| format!("the server computed for {work:?}")));
            let name = format!("{}, {part} of size {last_size}", row.call);
            println!("{name}: {added_mib} MiB, {} ms", work.as_millis());
            faults.extend(found.iter().map(|fault| format!("{name}: {fault}")));
        }
    }
    faults.extend(site.changes().await);
    faults
}

async fn send_sample(protocol: &impl Protocol, site: &Site, row: &Row) -> Answer {
    let request = protocol.encode(row, &protocol.sample(site, row));
    within(&format!("the answer to `{}` of {USER}", row.call), protocol.send(site, row, request)).await
}

fn chosen_rows(section: &'static str) -> impl Iterator<Item = Row> {
    let wanted = std::env::var("CALLS").unwrap_or_default();
    Table::read().rows_of(section).filter(move |row| row.call.contains(&wanted))
}

#[track_caller]
fn assert_no_faults(faults: &[String]) {
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

fn in_workspace(path: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join(path)
}

fn read(path: impl AsRef<Path>) -> String {
    let path = in_workspace(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

/// The files with this extension in a folder of the workspace, at any depth.
fn files_below(folder: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(in_workspace(folder)).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_below(path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}
