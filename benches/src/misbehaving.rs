//! Measures how long a well-behaved user waits beside each row of misbehaving clients. The reference is the same user
//! on the same server, just before the row begins.
//!
//! The user publishes a small message and reads it back, at all listeners at once and without a pause. The misbehaving
//! clients share the machine's processors with the server and the user.

use std::time::{Duration, Instant};

use liftbridge_tests::misbehaving::{self, Crowd, LARGER_BYTES, Mode, ROWS, SMALL_BYTES, Site, User};
use liftbridge_tests::server::Options;
use tokio::runtime::Builder;

use crate::builds::start_with_all_listeners;
use crate::figures::to_f64;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const BOUND: Bound = Bound::AtMost(3.0);
/// How long the server may work for misbehaving clients that have left, before the next row begins.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(2);

/// Measures every row in every role, against a server with the default limits.
///
/// # Errors
/// If a server does not start.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let mut rows = runtime.block_on(measure_mode(Mode::Enforce, scale.misbehaving_time))?;
    rows.extend(runtime.block_on(measure_mode(Mode::Open, scale.misbehaving_time))?);
    Ok(rows)
}

async fn measure_mode(mode: Mode, time: Duration) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let store = directory::scratch()?;
    let options = misbehaving::with_store(Options::default(), store.path());
    let server = start_with_all_listeners(&directory::binaries()?.join("liftbridged"), &directory, options).await?;
    let site = Site::prepare(&[&server], None, store.path(), mode, misbehaving::Scale::full()).await?;
    let (mut user, mut rows, mut failures) = (User::new(&site), Vec::new(), Vec::new());
    waits(&mut user, time / 8, &mut failures).await;
    for (role, row) in mode.roles().iter().flat_map(|role| ROWS.iter().map(move |row| (*role, row))) {
        let name = format!("misbehaving: {role:?}, {}", row.name);
        let (quiet, before) = (waits(&mut user, time / 2, &mut failures).await, failures.len());
        let crowd = Crowd::start(&site, row, row.protocols, &[role]);
        let beside = waits(&mut user, time, &mut failures).await;
        failures.extend(user.visit(LARGER_BYTES).await.into_iter().filter_map(Result::err));
        drop(crowd);
        site.comes_to_rest(None, RECOVERY_TIME_MAX).await;
        failures[before..].iter().take(3).for_each(|failure| eprintln!("{name}: {failure}"));
        let percentile = Row::new(format!("{name}, p99"), beside.percentile_99, Unit::Milliseconds);
        rows.push(percentile.beside(quiet.percentile_99).bound(BOUND));
        rows.push(Row::new(format!("{name}, longest"), beside.longest, Unit::Milliseconds).beside(quiet.longest));
    }
    let failed =
        Row::new(format!("misbehaving: failed requests, {mode:?}"), to_f64(failures.len() as u64), Unit::Count);
    let peak = to_f64(site.take_peak_bytes()? >> 20);
    rows.push(failed.bound(Bound::AtMost(0.0)));
    rows.push(Row::new(format!("misbehaving: most memory, {mode:?}"), peak, Unit::Mebibytes));
    Ok(rows)
}

/// How long a publish and its read took, in milliseconds.
struct Waits {
    percentile_99: f64,
    /// The user sends nothing while it waits. So one long stall shows here, and hardly in the percentile.
    longest: f64,
}

/// Lets the user work for this time. Failed requests are added to `failures`.
async fn waits(user: &mut User<'_>, time: Duration, failures: &mut Vec<String>) -> Waits {
    let (start, mut times) = (Instant::now(), Vec::new());
    while start.elapsed() < time {
        for outcome in user.visit(SMALL_BYTES).await {
            match outcome {
                Ok(time) => times.push(time),
                Err(failure) => failures.push(failure),
            }
        }
    }
    times.sort_unstable();
    let millis = |time: Option<&Duration>| time.map_or(f64::NAN, |time| time.as_secs_f64() * 1e3);
    Waits { percentile_99: millis(times.get(times.len() * 99 / 100)), longest: millis(times.last()) }
}
