//! Limits what a body expands to. Compression hides its size, and each row repeats the names and headers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use liftbridge_auth::Owner;
use liftbridge_ingest_formats::Parser;
use metrics::counter;
use tracing::warn;

use crate::metric_names::HTTP_EXPANDED;
use crate::refusal::{Code, Refusal};

/// Any body may expand to this size.
const FREE_BYTES: u64 = 256 * 1024 * 1024;
/// Beyond that, its rows may be this many times as large as the body after decompression.
const PLAIN_RATIO_MAX: u64 = 100;
/// And this many times as large as the bytes that were sent.
const SENT_RATIO_MAX: u64 = 1000;

/// The minute in which a refusal was last logged.
static LOGGED_IN: AtomicU64 = AtomicU64::new(0);

/// The bytes of the rows so far, or of the body after decompression if they are more. A quota counts these.
pub(super) fn expanded_bytes(parser: &Parser) -> u64 {
    parser.made_bytes().max(parser.pushed_bytes())
}

/// Refuses a body whose rows so far are too large for it.
#[inline]
pub(super) fn check(parser: &Parser, sent_bytes: u64, owner: &Owner) -> Result<(), Refusal> {
    match expanded_bytes(parser) {
        bytes if bytes <= expanded_bytes_max(parser.pushed_bytes(), sent_bytes) => Ok(()),
        _ => Err(refuse(owner)),
    }
}

fn expanded_bytes_max(plain_bytes: u64, sent_bytes: u64) -> u64 {
    FREE_BYTES.max(plain_bytes.saturating_mul(PLAIN_RATIO_MAX).min(sent_bytes.saturating_mul(SENT_RATIO_MAX)))
}

#[cold]
fn refuse(owner: &Owner) -> Refusal {
    let limit = format!(
        "the body expands to more than 256 MiB, and to more than {PLAIN_RATIO_MAX} times its text or {SENT_RATIO_MAX} \
         times its compressed size"
    );
    counter!(HTTP_EXPANDED).increment(1);
    let minute = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / 60;
    if LOGGED_IN.swap(minute, Ordering::Relaxed) != minute {
        warn!(%owner, "an HTTP request is refused: {limit}");
    }
    Refusal::new(Code::TooLarge, format!("{limit}: send fewer rows at once"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn only_a_large_body_may_expand_beyond_256_mib() {
        for (plain, sent, expected) in [
            (100_000, 144, 256 * MIB),
            (2 * MIB, 2 * MIB, 256 * MIB),
            (1000 * MIB, 30_000, 256 * MIB),
            (1000 * MIB, MIB, 1000 * MIB),
            (1000 * MIB, 200 * MIB, 100_000 * MIB),
            (u64::MAX, u64::MAX, u64::MAX),
        ] {
            assert_eq!(expanded_bytes_max(plain, sent), expected, "{plain} {sent}");
        }
    }
}
