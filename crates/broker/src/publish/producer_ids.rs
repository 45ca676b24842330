//! The id of a producer says whose it is. So every server can check a stamp without a table, also after a restart or a
//! restore.
//!
//! ```text
//!  62  61      38  37        1  0
//! | 0 | random                    |   from before feature level 10
//! | 1 | 0000, random           | n |   of a client without a name
//! | 1 | range    | counter     | n |   of a user
//! ```
//!
//! `n` is 1 for a producer with a name. The range follows from the user's name. It is no secret, because the server
//! compares it with the login.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_types::ProducerId;

// Clients and logs keep ids, so none of these numbers may change, nor the hash in `range_of`.
const MARK: u64 = 1 << 62;
const NAMED: u64 = 1;
const RANGE_SHIFT: u32 = 38;
const RANGE_COUNT: u64 = 1 << 24;
/// The ranges below this one belong to no user.
const FIRST_USER_RANGE: u64 = 1 << 20;

/// A range is too small for random ids: two equal ones would make new messages count as duplicates. So a process counts
/// on from a random start. Two processes then give out the same id only if their starts are close.
static COUNTER: LazyLock<AtomicU64> = LazyLock::new(|| AtomicU64::new(rand::random()));

/// Whether a producer has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    Named,
    Unnamed,
}

/// A new id for this user. `None` = a client without a name.
pub(super) fn new_id(user: Option<&str>, naming: Naming) -> ProducerId {
    let number = match user {
        Some(user) => (range_of(user) << RANGE_SHIFT) | (COUNTER.fetch_add(2, Ordering::Relaxed) % (1 << RANGE_SHIFT)),
        None => rand::random::<u64>() % (FIRST_USER_RANGE << RANGE_SHIFT),
    };
    let named = if naming == Naming::Named { NAMED } else { 0 };
    ProducerId::new(MARK | (number & !NAMED) | named).expect("the highest bit is not set")
}

/// A new id that no agreed name has. The coordinators of transactions keep their own names.
pub(crate) fn new_unnamed_id(user: Option<&str>) -> ProducerId {
    new_id(user, Naming::Unnamed)
}

/// `None` if the id does not tell.
pub(super) fn naming_of(id: ProducerId) -> Option<Naming> {
    (id.get() & MARK != 0).then_some(if id.get() & NAMED == 0 { Naming::Unnamed } else { Naming::Named })
}

/// Whether the id was given to a user, and not to this one.
pub(super) fn is_of_another(id: ProducerId, user: Option<&str>) -> bool {
    let range = (id.get() >> RANGE_SHIFT) % RANGE_COUNT;
    id.get() & MARK != 0 && range >= FIRST_USER_RANGE && user.map(range_of) != Some(range)
}

fn range_of(user: &str) -> u64 {
    FIRST_USER_RANGE + u64::from(crc32fast::hash(user.as_bytes())) % (RANGE_COUNT - FIRST_USER_RANGE)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_id_of_a_user_is_for_that_user_and_other_ids_are_for_all() {
        let refused = |id| [Some("ada"), Some("bob"), None].map(|user| is_of_another(id, user));
        for naming in [Naming::Named, Naming::Unnamed] {
            let (of_ada, of_stranger) = (new_id(Some("ada"), naming), new_id(None, naming));
            assert_eq!((refused(of_ada), refused(of_stranger)), ([false, true, true], [false; 3]));
            assert_eq!([of_ada, of_stranger].map(naming_of), [Some(naming); 2]);
        }
        let old = ProducerId::wrapping(u64::MAX);
        assert_eq!((refused(old), naming_of(old)), ([false; 3], None));
    }

    #[test]
    fn ids_do_not_repeat_and_the_range_of_a_user_stays() {
        let ids = BTreeSet::from_iter((0..1000).map(|_| new_id(Some("ada"), Naming::Unnamed)));
        assert_eq!((ids.len(), range_of("ada")), (1000, 14_714_728));
    }
}
