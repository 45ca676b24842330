//! Slows down clients that guess passwords.
//!
//! Failures count for a name at one address, and for the address. So an attacker cannot lock a user out from
//! elsewhere. Only guesses lead to a lockout, so programs that retry a former password lock no other client out.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use crate::quotas::Network;

const DELAY_FIRST: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(5);
/// After this many failures for one name, its passwords are not checked for [`LOCKOUT`].
const NAME_FAILURES_MAX: u32 = 10;
/// The same for the failures of an address within [`LOCKOUT`].
const ADDRESS_FAILURES_MAX: u32 = 20;
/// From this many failures of an address, names that have failed there are locked out already. The rest of the
/// allowance is kept for other users, so programs that retry an unrecognized password do not use it up.
const ADDRESS_FAILURES_FOR_RETRIES: u32 = 15;
const LOCKOUT: Duration = Duration::from_secs(60);
/// The failures for a name are forgotten this long after the last one.
const MEMORY: Duration = Duration::from_secs(600);
/// The most entries of each table.
const ENTRIES_MAX: usize = 50_000;

#[derive(Clone, Copy, Debug, Default)]
struct Failures {
    count: u32,
    /// The last failure for a name, and the first of its minute for an address.
    at: Duration,
}

/// What a client with a wrong password has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// A password that the server does not recognize.
    Guess,
    /// A password that the name has had.
    FormerPassword,
}

/// The recent failures. All times are since the same moment.
#[derive(Debug, Default)]
pub struct FailedLogins {
    /// They decide the lockouts.
    guesses: Counts,
    /// They decide the delays. So a delay does not tell an attacker that it has hit a former password.
    all: Counts,
}

impl FailedLogins {
    /// Whether a login must fail without a look at its password.
    pub fn is_locked_out(&self, name: &str, address: Network, now: Duration) -> bool {
        self.guesses.is_locked_out(name, address, now)
    }

    /// Notes a failure. Returns how long its answer waits.
    pub fn on_failure(&mut self, name: &str, address: Network, mistake: Mistake, now: Duration) -> Duration {
        if mistake == Mistake::Guess {
            self.guesses.on_failure(name, address, now);
        }
        self.all.on_failure(name, address, now)
    }

    /// Forgets the failures for a name whose password was right.
    pub fn on_success(&mut self, name: &str, address: Network) {
        let key = (name.into(), address);
        self.guesses.of_names.remove(&key);
        self.all.of_names.remove(&key);
    }
}

#[derive(Debug, Default)]
struct Counts {
    of_names: HashMap<(Arc<str>, Network), Failures>,
    of_addresses: HashMap<Network, Failures>,
}

impl Counts {
    fn is_locked_out(&self, name: &str, address: Network, now: Duration) -> bool {
        let is_over =
            |failures: Option<&Failures>, max| failures.is_some_and(|it| it.count >= max && now < it.at + LOCKOUT);
        let of_name = self.of_names.get(&(name.into(), address));
        let has_failed = of_name.is_some_and(|it| now < it.at + MEMORY);
        let address_max = if has_failed { ADDRESS_FAILURES_FOR_RETRIES } else { ADDRESS_FAILURES_MAX };
        is_over(self.of_addresses.get(&address), address_max) || is_over(of_name, NAME_FAILURES_MAX)
    }

    /// Returns the delay. A login during a lockout does not prolong the lockout: otherwise one client with a wrong
    /// password would lock its address out forever.
    fn on_failure(&mut self, name: &str, address: Network, now: Duration) -> Duration {
        if self.is_locked_out(name, address, now) {
            return DELAY_MAX;
        }
        entry(&mut self.of_addresses, address, LOCKOUT, now).count += 1;
        let failures = entry(&mut self.of_names, (name.into(), address), MEMORY, now);
        *failures = Failures { count: failures.count.saturating_add(1), at: now };
        DELAY_FIRST.saturating_mul(2_u32.saturating_pow(failures.count - 1)).min(DELAY_MAX)
    }
}

/// The failures of a key. They begin again when they are older than `memory`.
fn entry<K: Eq + Hash>(table: &mut HashMap<K, Failures>, key: K, memory: Duration, now: Duration) -> &mut Failures {
    if table.len() >= ENTRIES_MAX {
        // Half of the table goes, so that a full table is not searched for each failure.
        let mut times: Vec<Duration> = table.values().map(|failures| failures.at).collect();
        let middle = *times.select_nth_unstable(ENTRIES_MAX / 2).1;
        table.retain(|_, failures| failures.at > middle);
    }
    let failures = table.entry(key).or_default();
    if failures.count == 0 || now >= failures.at + memory {
        *failures = Failures { count: 0, at: now };
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> Network {
        Network::of_client([10, 0, 0, last].into())
    }

    #[test]
    fn delays_double_and_end_in_a_lockout_for_one_name_at_one_address() {
        let (mut failed, now) = (FailedLogins::default(), Duration::ZERO);
        let delays: Vec<u128> =
            (0..10).map(|_| failed.on_failure("ada", address(1), Mistake::Guess, now).as_millis()).collect();
        assert_eq!(delays, [100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000, 5000]);
        assert!(failed.is_locked_out("ada", address(1), now));
        assert!(!failed.is_locked_out("ada", address(2), now) && !failed.is_locked_out("bob", address(1), now));
        failed.on_failure("ada", address(1), Mistake::Guess, LOCKOUT / 2);
        assert!(!failed.is_locked_out("ada", address(1), LOCKOUT));
        assert_eq!(failed.on_failure("ada", address(1), Mistake::Guess, MEMORY), DELAY_FIRST);
    }

    #[test]
    fn an_address_that_tries_many_names_is_locked_out_for_a_minute() {
        let mut failed = FailedLogins::default();
        (0..20).for_each(|name| _ = failed.on_failure(&name.to_string(), address(1), Mistake::Guess, Duration::ZERO));
        assert!(failed.is_locked_out("ada", address(1), LOCKOUT / 2));
        assert!(!failed.is_locked_out("ada", address(1), LOCKOUT));
    }

    #[test]
    fn retries_of_a_few_names_lock_no_other_user_out() {
        let mut failed = FailedLogins::default();
        for now in (0..1000).map(Duration::from_secs) {
            // A program with the new password runs beside those with the old one.
            if !failed.is_locked_out("ada", address(1), now) {
                failed.on_success("ada", address(1));
            }
            for name in ["ada", "bob", "carl", "dora"] {
                failed.on_failure(name, address(1), Mistake::Guess, now);
                assert!(!failed.is_locked_out("other", address(1), now));
            }
        }
    }

    #[test]
    fn former_passwords_wait_like_guesses_and_lock_nobody_out() {
        let mut guessing = FailedLogins::default();
        let mut outdated = FailedLogins::default();
        let now = Duration::ZERO;
        for name in ["ada", "bob", "carl"].into_iter().flat_map(|name| [name; 12]) {
            let delay = guessing.on_failure(name, address(1), Mistake::Guess, now);
            assert_eq!(outdated.on_failure(name, address(1), Mistake::FormerPassword, now), delay);
            assert!(!outdated.is_locked_out(name, address(1), now));
        }
        for _ in 0..NAME_FAILURES_MAX {
            outdated.on_failure("ada", address(1), Mistake::Guess, now);
            outdated.on_failure("ada", address(1), Mistake::FormerPassword, now);
        }
        assert!(outdated.is_locked_out("ada", address(1), now));
    }

    #[test]
    fn the_tables_stay_bounded() {
        let mut failed = FailedLogins::default();
        for number in 0..60_000_u32 {
            failed.on_failure(
                "ada",
                Network::of_client(number.to_be_bytes().into()),
                Mistake::Guess,
                Duration::from_micros(number.into()),
            );
        }
        for counts in [failed.guesses, failed.all] {
            assert!(counts.of_names.len() < ENTRIES_MAX && counts.of_addresses.len() < ENTRIES_MAX);
        }
    }
}
