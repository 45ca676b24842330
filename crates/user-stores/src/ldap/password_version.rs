//! Tells from a user's entry whether its password has changed. The server keeps no password that it could try again.
//!
//! `modifyTimestamp` does not count: a new telephone number must not end a user's calls.

use liftbridge_types::Timestamp;
use ring::digest::{Context, SHA256};

use super::account_end;
use super::entry::Entry;

/// The time of the last change in OpenLDAP's `ppolicy`, Active Directory, FreeIPA and 389 Directory Server.
const CHANGE_TIMES: [&str; 4] = ["pwdChangedTime", "pwdLastSet", "krbLastPwdChange", "pwdUpdateTime"];
/// It counts only without a time, because some directories hash the same password anew at a login.
const HASH: &str = "userPassword";
/// It differs for a new entry with the name of a removed one. It also salts the version.
const ENTRY_ID: &str = "entryUUID";
const ACCOUNT_CONTROL: &str = "userAccountControl";
const ACCOUNT_IS_DISABLED: u32 = 2;
const ACCOUNT_LOCK: &str = "nsAccountLock";
const LOCK_TIME: &str = "pwdAccountLockedTime";
/// The time of a lock by an administrator. Other locks follow wrong passwords, which any client can send.
const LOCKED_FOR_GOOD: &str = "000001010000Z";
/// A token shows the version. With so few bytes, it cannot confirm a guess of the password.
const VERSION_BYTES: usize = 3;

/// The attributes that a search has to ask for.
pub(super) fn attributes<'a>() -> impl Iterator<Item = &'a str> {
    CHANGE_TIMES
        .into_iter()
        .chain([HASH, ENTRY_ID, ACCOUNT_CONTROL, ACCOUNT_LOCK, LOCK_TIME])
        .chain(account_end::attributes())
}

/// Whether the values of this attribute may be any bytes.
pub(super) fn is_binary(attribute: &str) -> bool {
    attribute.eq_ignore_ascii_case(HASH)
}

/// Whether a new password would change the version.
pub(super) fn shows_password(user: &Entry) -> bool {
    !password_marks(user).is_empty()
}

/// A number that changes when the user gets a new password, is disabled, expires, or is made anew. It is never 0.
pub(super) fn of(user: &Entry, now: Timestamp) -> u64 {
    let mut digest = Context::new(&SHA256);
    digest.update(&[(is_disabled(user) || account_end::has_passed(user, now)).into()]);
    for value in user.values(ENTRY_ID).iter().chain(password_marks(user)) {
        digest.update(value.as_bytes());
        digest.update(&[0]);
    }
    digest.finish().as_ref().iter().take(VERSION_BYTES).fold(1, |number, byte| number << 8 | u64::from(*byte))
}

fn password_marks(user: &Entry) -> Vec<&String> {
    let mut marks = Vec::from_iter(CHANGE_TIMES.into_iter().flat_map(|attribute| user.values(attribute)));
    if marks.is_empty() {
        marks.extend(user.values(HASH));
    }
    marks.sort_unstable();
    marks
}

fn is_disabled(user: &Entry) -> bool {
    let has = |attribute, is_so: fn(&str) -> bool| user.values(attribute).iter().any(|value| is_so(value));
    has(ACCOUNT_CONTROL, |flags| flags.parse::<u32>().is_ok_and(|flags| flags & ACCOUNT_IS_DISABLED != 0))
        || has(ACCOUNT_LOCK, |lock| lock.eq_ignore_ascii_case("true"))
        || has(LOCK_TIME, |time| time == LOCKED_FOR_GOOD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_password_a_new_entry_a_lock_for_good_or_the_end_of_the_account_changes_the_version() {
        let version = |text: &str| {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            let attributes = pairs.map(|(name, value)| (name.to_owned(), vec![value.to_owned()])).collect();
            of(&Entry { dn: String::new(), attributes }, Timestamp::from_nanos(1_800_000_000_000_000_000))
        };
        for (before, after, is_same) in [
            ("userPassword=a", "userPassword=b", false),
            ("pwdLastSet=1", "pwdlastset=2", false),
            ("pwdChangedTime=1 userPassword=a", "pwdChangedTime=1 userPassword=b", true),
            ("entryUUID=1", "entryUUID=2", false),
            ("userAccountControl=512", "userAccountControl=514", false),
            ("userAccountControl=512", "userAccountControl=66048", true),
            ("", "pwdEndTime=20200101000000Z", false),
            ("", "pwdEndTime=20400101000000Z", true),
            ("", "nsAccountLock=TRUE", false),
            ("", "pwdAccountLockedTime=000001010000Z", false),
            ("", "pwdAccountLockedTime=20260101000000Z modifyTimestamp=1", true),
        ] {
            assert_eq!(version(before) == version(after), is_same, "{before} -> {after}");
        }
    }
}
