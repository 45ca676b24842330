use liftbridge_types::SchemaType::{Avro, Json, Protobuf};
use proptest::prelude::*;

use super::*;
use crate::testing::{CSV, JSON, Table, damaged_text, round_trip, schema};
use crate::{NamedTypes, RowRules};

const INSTANT: Time = Time { form: Form::Instant, unit_nanos: MILLISECOND };

fn read(time: Time, text: &str, option: &str) -> Result<String, Mismatch> {
    let rules = DateRules { dates: Dates::named(option), utc_offset: DateRules::parse_utc_offset(option) };
    time.count_of_text(text, rules).map(|count| time.text(count).unwrap_or_default())
}

#[test]
fn a_date_with_one_reading_needs_no_option() {
    let mut table = Table::default();
    let spellings = "2026/03/14|14.03.2026|14. 3. 2026|14 Mar 2026|14-MAR-2026|3/14/2026|14/03/2026|20260314|\
        Saturday, March 14th, 2026|2026-03-14 00:00:00|20526";
    for text in spellings.split('|') {
        table.text(text, read(Time::DATE, text, ""), "2026-03-14");
    }
}

#[test]
fn a_doubtful_time_needs_an_option() {
    let mut table = Table::default();
    let local = Time { form: Form::Local, ..INSTANT };
    for (time, text, option, wanted) in [
        (Time::DATE, "03/04/2026", "dmy", "2026-04-03"),
        (Time::DATE, "3/4/26", "mdy", "2026-03-04"),
        (Time::DATE, "24-12-26", "ymd", "2024-12-26"),
        (Time::DATE, "14-Mar-85", "dmy", "1985-03-14"),
        (Time::DATE, "24122026", "dmy", "2026-12-24"),
        (Time::DATE, "46095", "spreadsheet", "2026-03-14"),
        (Time::DATE, "46095", "unix", "2096-03-15"),
        (local, "202603141030", "unix", "1976-06-02T22:39:01.030"),
        (local, "20180530143000", "ymd", "2018-05-30T14:30:00"),
        (Time::DATE, "010226", "unix", "1997-12-31"),
        (local, "46095,75", "spreadsheet", "2026-03-14T18:00:00"),
        (local, "1773446400", "unix", "1970-01-21T12:37:26.400"),
        (INSTANT, "3/14/2026 9:30 PM", " 01:00", "2026-03-14T20:30:00Z"),
    ] {
        assert!(read(time, text, "").is_err(), "{text}");
        table.text(text, read(time, text, option), wanted);
    }
    for text in ["2026-03-14 10:00", "-2026-03-14", "31/02/2026", "2026-03-14-00:00", ""] {
        table.text(text, read(Time::DATE, text, "dmy"), "!expected a time");
    }
}

#[test]
fn all_languages_read_the_same_spellings() {
    let row = "{'day':'14.03.2026','at':'2026/03/14 10:00+01'}";
    let json = "{'properties':{'day':{'type':'string','format':'date'},'at':{'type':'string','format':'date-time'}}}";
    assert_eq!(round_trip(&schema(Json, json), row, CSV).unwrap(), "{'day':'2026-03-14','at':'2026-03-14T09:00:00Z'}");
    assert!(round_trip(&schema(Json, json), "{'day':'03/04/2026'}", CSV).is_err());
    let file = "syntax = 'proto3'; import 'google/type/date.proto'; import 'google/protobuf/timestamp.proto';
        message M { google.type.Date day = 1; google.protobuf.Timestamp at = 2; }";
    assert_eq!(
        round_trip(&schema(Protobuf, file), row, CSV).unwrap(),
        "{'day':{'year':2026,'month':3,'day':14},'at':'2026-03-14T09:00:00Z'}"
    );
}

#[test]
fn a_union_keeps_a_text_that_only_looks_like_a_date() {
    let either = schema(Avro, "[{'type':'int','logicalType':'date'},'string']");
    assert_eq!(round_trip(&either, "'1.2.2026'", JSON).unwrap(), "{'string':'1.2.2026'}");
    assert_eq!(round_trip(&either, "'2026-02-01'", JSON).unwrap(), "'2026-02-01'");
}

#[test]
fn debezium_names_its_times() {
    let time = schema(Avro, "{'type':'long','connect.name':'io.debezium.time.MicroTimestamp'}");
    assert_eq!(round_trip(&time, "1500000", JSON).unwrap(), "'1970-01-01T00:00:01.500'");
    assert_eq!(round_trip(&time.with_named_types(NamedTypes::Stored), "7", RowRules::default()).unwrap(), "7");
}

proptest! {
    #[test]
    fn what_is_read_has_a_text_with_the_same_meaning(text in damaged_text("Sat, 14 Mar 2026 9:30:05.25 PM +01:00")) {
        if let Ok(clean) = read(INSTANT, &text, "dmy") {
            prop_assert_eq!(read(INSTANT, &clean, ""), Ok(clean));
        }
    }
}
