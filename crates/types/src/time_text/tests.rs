use std::time::Duration;

use proptest::prelude::*;

use super::*;

/// 2026-12-24T10:23:00Z.
const NOW: Timestamp = Timestamp::from_nanos(1_798_107_780_000_000_000);

#[track_caller]
fn check_time(text: &str, expected: Timestamp) {
    assert_eq!(parse(text, NOW).map(|written| written.time), Ok(expected), "{text:?}");
}

#[track_caller]
fn check_refused(text: &str, expected: InvalidTime) {
    assert_eq!(parse(text, NOW), Err(expected), "{text:?}");
}

#[test]
fn a_date_may_have_any_zone() {
    for text in [
        "2026-12-24T10:23:00Z",
        "2026-12-24T10:23:00+00:00",
        "2026-12-24T15:53:00+05:30",
        "2026-12-24T15:53:00+0530",
        "2026-12-24T05:23:00-05",
        "2026-12-24t10:23:00.000z",
        "2026-12-24T10:23+00:00",
        "2026-12-24 10:23:00 UTC",
        "2026-12-24 11:23:00 +0100",
        "2026/12/24 11:23 CET",
        "2026-12-25T00:23:00+14:00",
        "2026-12-24T11:23:00+01:00[Europe/Berlin]",
        "2026-12-24T10:23:00Z[UTC]",
        "20261224T102300Z",
        "20261224T1123+0100",
        "20261224T102300.000Z",
    ] {
        check_time(text, NOW);
    }
}

#[test]
fn the_output_of_the_date_command_is_understood() {
    for text in [
        "Thu Dec 24 10:23:00 UTC 2026",
        "Thu Dec 24 10:23:00 AM UTC 2026",
        "Thu 24 Dec 2026 10:23:00 AM UTC",
        "Thu, 24 Dec 2026 15:53:00 +0530",
        "Thu 24 Dec 11:23:00 CET 2026",
        "2026-12-24T10:23:00,000000000+00:00",
        "2026-12-24 10:23:00+00:00",
    ] {
        check_time(text, NOW);
    }
    check_time("Thu Dec 24 10:23:00 PM UTC 2026", NOW.plus(Duration::from_hours(12)));
    check_time("2026-12-24T10+00:00", NOW.minus(Duration::from_mins(23)));
    // RFC 2822, section 4.3.
    for (clock, zone) in
        [("06:23", "EDT"), ("05:23", "EST"), ("05:23", "CDT"), ("04:23", "MDT"), ("03:23", "MST"), ("03:23", "PDT")]
    {
        check_time(&format!("Thu Dec 24 {clock}:00 {zone} 2026"), NOW);
    }
    for zone in ["IST", "CST", "PST"] {
        check_refused(&format!("Thu Dec 24 15:53:00 {zone} 2026"), InvalidTime::ZoneName);
    }
    check_refused("2026-12-24T10:23:00[Europe/Berlin]", InvalidTime::ZoneName);
    check_refused("Thu Dec 24 13:23:00 AM UTC 2026", InvalidTime::Unreadable);
}

#[test]
fn without_a_zone_utc_is_assumed_and_that_is_told() {
    let midnight = NOW.minus(Duration::from_mins(10 * 60 + 23));
    assert_eq!(parse("2026-12-24", NOW), Ok(WrittenTime { time: midnight, is_zone_assumed: true }));
    assert_eq!(parse("2026-12-24 10:23", NOW), Ok(WrittenTime { time: NOW, is_zone_assumed: true }));
    assert_eq!(parse("2026-12-24 10:23Z", NOW), Ok(WrittenTime { time: NOW, is_zone_assumed: false }));
}

#[test]
fn unix_time_is_taken_for_the_unit_that_makes_it_a_near_time() {
    for text in [
        "1798107780",
        "1798107780s",
        "@1798107780",
        "1798107780.000",
        "1798107780000",
        "1798107780000 ms",
        "1798107780000000",
        "1798107780000000µs",
        "1798107780000000000",
        "1798107780000000000ns",
    ] {
        check_time(text, NOW);
    }
    check_time("1798107780.5", NOW.plus(Duration::from_millis(500)));
    check_time("0", Timestamp::EPOCH);
}

#[test]
fn a_number_that_fits_no_unit_or_another_one_is_refused() {
    for text in
        ["7", "2026", "20261224", "10s", "5000000000", "179810778000", "17981077800000000000", "9".repeat(30).as_str()]
    {
        check_refused(text, InvalidTime::Distant);
    }
    check_refused("1798107780000s", InvalidTime::WrongUnit { written: "s", fitting: "ms" });
    check_refused("1798107780ns", InvalidTime::WrongUnit { written: "ns", fitting: "s" });
}

#[test]
fn relative_times_need_a_direction() {
    let hour = Duration::from_hours(1);
    for text in ["-1h", "1h ago", "1 hour ago", "-60min"] {
        check_time(text, NOW.minus(hour));
    }
    check_time("+1h", NOW.plus(hour));
    check_time("now", NOW);
    check_time("-200y", Timestamp::EPOCH);
    for text in ["1h", "7days", "-5", "5 ago"] {
        check_refused(text, InvalidTime::Undirected);
    }
    for text in ["ago", "-", "--follow"] {
        check_refused(text, InvalidTime::Unreadable);
    }
}

#[test]
fn text_that_is_no_date_is_refused() {
    for text in [
        "",
        "12/24/2026",
        "24.12.2026",
        "26-12-24",
        "2026-12",
        "2026-13-01",
        "2026-12-24T24:00Z",
        "2026-12-24T10:60Z",
        "2026-12-24T10:23:00+15:00",
        "2026-12-24T10:23:00Z+01:00",
        "2026-12-24 2026-12-25",
        "10:23",
        "2026-12-24T10.5",
    ] {
        check_refused(text, InvalidTime::Unreadable);
    }
    for (text, days) in [("2026-02-30", 28), ("2024-02-30 10:00", 29), ("2026-04-31", 30), ("2026-12-32", 31)] {
        check_refused(text, InvalidTime::NoSuchDay { days });
    }
    for text in ["@", "@now", "20261224T", "20261224T10230Z", "[Europe/Berlin]", "2026-12-24T10:23:00Z[", "]"] {
        check_refused(text, InvalidTime::Unreadable);
    }
    check_refused("yesterday", InvalidTime::Unreadable);
    check_refused("1969-12-31", InvalidTime::OutOfRange);
    check_refused("2300-01-01", InvalidTime::OutOfRange);
    check_time("1970-01-01", Timestamp::EPOCH);
    check_time("2024-02-29", Timestamp::from_nanos(1_709_164_800_000_000_000));
    check_time("2000-03-01", Timestamp::from_nanos(951_868_800_000_000_000));
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in "[0-9a-zA-Z.,:+/@\\[\\] -]{0,32}") {
        let _ = parse(&text, NOW);
    }

    #[test]
    fn every_near_time_is_read_in_every_unit(seconds in UNIX_SECONDS_MIN..UNIX_SECONDS_MAX) {
        let expected = Ok(Timestamp::from_nanos(seconds * 1_000_000_000));
        for zeros in ["", "000", "000000", "000000000"] {
            prop_assert_eq!(parse(&format!("{seconds}{zeros}"), NOW).map(|written| written.time), expected);
        }
    }
}
