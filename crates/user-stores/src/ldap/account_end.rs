//! Tells whether an account has reached its end date. Its entry does not change at that moment.

use std::time::Duration;

use liftbridge_types::{Timestamp, parse_time};

use super::entry::Entry;

/// The end in OpenLDAP's `ppolicy` and in FreeIPA, as a generalized time (RFC 4517).
const END_TIMES: [&str; 2] = ["pwdEndTime", "krbPrincipalExpiration"];
/// The end in Active Directory, in ticks since 1601. Zero means that there is none.
const END_TICKS: &str = "accountExpires";
const TICKS_PER_SECOND: u64 = 10_000_000;
const FROM_1601_TO_1970: Duration = Duration::from_hours(134_774 * 24);

/// The attributes that a search has to ask for.
pub(super) fn attributes<'a>() -> impl Iterator<Item = &'a str> {
    END_TIMES.into_iter().chain([END_TICKS])
}

/// Whether the account has ended. A value that cannot be read counts as no end.
pub(super) fn has_passed(user: &Entry, now: Timestamp) -> bool {
    let times = END_TIMES.into_iter().flat_map(|attribute| user.values(attribute));
    let times = times.filter_map(|text| generalized_time(text));
    let ticks = user.values(END_TICKS).iter().filter_map(|text| time_of_ticks(text));
    times.chain(ticks).any(|end| end <= now)
}

fn time_of_ticks(text: &str) -> Option<Timestamp> {
    let ticks: u64 = text.parse().ok().filter(|ticks| *ticks > 0)?;
    Some(Timestamp::EPOCH.plus(Duration::from_secs(ticks / TICKS_PER_SECOND).saturating_sub(FROM_1601_TO_1970)))
}

/// Reads a time such as `20261231170000Z` or `2026123118+01`, without its fraction.
fn generalized_time(text: &str) -> Option<Timestamp> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    // The minutes and the seconds may be missing.
    let digits = format!("{:0<14}", local.split(['.', ',']).next().filter(|digits| digits.len() >= 10)?);
    let year = digits.get(..4)?;
    // Directories end an account for good with the year 0, which a timestamp cannot hold.
    if year.parse::<u16>().ok()? < 1970 {
        return Some(Timestamp::EPOCH);
    }
    let pair = |start: usize| digits.get(start..start + 2);
    let zone = match zone {
        "Z" => zone.to_owned(),
        _ => format!("{}:{:0<2}", zone.get(..3)?, zone.get(3..)?),
    };
    let written = format!("{year}-{}-{}T{}:{}:{}{zone}", pair(4)?, pair(6)?, pair(8)?, pair(10)?, pair(12)?);
    parse_time(&written, Timestamp::EPOCH).ok().map(|parsed| parsed.time)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-31T17:00:00Z.
    const END: Timestamp = Timestamp::from_nanos(1_798_736_400_000_000_000);

    fn has_ended(attribute: &str, value: &str, now: Timestamp) -> bool {
        let attributes = vec![(attribute.to_owned(), vec![value.to_owned()])];
        has_passed(&Entry { dn: String::new(), attributes }, now)
    }

    #[test]
    fn an_account_ends_at_its_time_in_each_form() {
        for (attribute, value) in [
            ("pwdEndTime", "20261231170000Z"),
            ("pwdendtime", "202612311700Z"),
            ("pwdEndTime", "20261231170000.0Z"),
            ("pwdEndTime", "2026123118+01"),
            ("krbPrincipalExpiration", "20261231113000-0530"),
            ("accountExpires", "134432100000000000"),
        ] {
            assert!(!has_ended(attribute, value, END.minus(Duration::from_secs(1))), "{value}");
            assert!(has_ended(attribute, value, END), "{value}");
        }
        assert!(has_ended("pwdEndTime", "000001010000Z", END));
    }

    #[test]
    fn values_for_never_and_unreadable_ones_end_nothing() {
        for value in ["0", "9223372036854775807", "-1", ""] {
            assert!(!has_ended("accountExpires", value, END), "{value}");
        }
        for value in ["99991231235959Z", "Z", "2026ä1231Z", "20261231170000", "20261231170000+ä", "20201399000000Z"] {
            assert!(!has_ended("pwdEndTime", value, END), "{value}");
        }
    }
}
