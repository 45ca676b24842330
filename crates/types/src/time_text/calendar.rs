//! Reads dates with a time of day and a time zone, in ISO 8601 order or in the forms that `date` prints.

use super::{InvalidTime, WrittenTime};
use crate::{Timestamp, go_duration};

const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

/// The names of time zones that `date` prints, with their offsets in minutes. The North American ones are defined in
/// RFC 2822. Each name means the same offset all over the world. Names that several countries use are left out, such as
/// BST, IST, CST (also in China) and PST (also in the Philippines).
const ZONES: [(&str, i64); 33] = [
    ("z", 0),
    ("utc", 0),
    ("gmt", 0),
    ("wet", 0),
    ("west", 60),
    ("cet", 60),
    ("cest", 120),
    ("eet", 120),
    ("eest", 180),
    ("msk", 180),
    ("wat", 60),
    ("cat", 120),
    ("sast", 120),
    ("eat", 180),
    ("pkt", 300),
    ("wib", 420),
    ("awst", 480),
    ("hkt", 480),
    ("jst", 540),
    ("kst", 540),
    ("acst", 570),
    ("aest", 600),
    ("aedt", 660),
    ("nzst", 720),
    ("nzdt", 780),
    ("edt", -240),
    ("est", -300),
    ("mst", -420),
    ("mdt", -360),
    ("cdt", -300),
    ("pdt", -420),
    ("akst", -540),
    ("hst", -600),
];

/// The parts of a date. Each may occur only once in the text.
#[derive(Debug, Default)]
struct Parts {
    year: Option<i64>,
    /// From 1 to 12.
    month: Option<i64>,
    day: Option<i64>,
    clock: Option<Clock>,
    is_afternoon: Option<bool>,
    offset_minutes: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    hour: i64,
    minute: i64,
    second: i64,
    nanos: i64,
}

/// Reads a date. Without a time of day it means the start of the day, and without a time zone UTC.
pub(super) fn parse(text: &str) -> Result<WrittenTime, InvalidTime> {
    // Otherwise a short word such as `soon` would pass for the name of a zone.
    if !text.bytes().any(|byte| byte.is_ascii_digit()) {
        return Err(InvalidTime::Unreadable);
    }
    let mut parts = Parts::default();
    // Java writes the name of the zone after the offset, as in `+01:00[Europe/Berlin]`.
    let (text, zone_name) = match text.strip_suffix(']').and_then(|text| text.rsplit_once('[')) {
        Some((text, name)) => (text, Some(name)),
        None => (text, None),
    };
    for word in text.split_whitespace() {
        parts.read(word.trim_end_matches(','))?;
    }
    let time = parts.time()?;
    if zone_name.is_some() && parts.offset_minutes.is_none() {
        return Err(InvalidTime::ZoneName);
    }
    Ok(WrittenTime { time, is_zone_assumed: parts.offset_minutes.is_none() })
}

impl Parts {
    fn read(&mut self, word: &str) -> Result<(), InvalidTime> {
        if let Some((date, clock)) = iso_date(word) {
            let [year, month, day] = date;
            set(&mut self.year, year)?;
            set(&mut self.month, month)?;
            set(&mut self.day, day)?;
            return clock.map_or(Ok(()), |clock| self.read_clock(clock));
        }
        match word.as_bytes() {
            [b'+' | b'-', ..] => set(&mut self.offset_minutes, offset(word).ok_or(InvalidTime::Unreadable)?),
            [b'0'..=b'9', ..] if word.contains(':') => self.read_clock(word),
            [b'0'..=b'9'] | [b'0'..=b'9', b'0'..=b'9'] => set(&mut self.day, number(word, 2)?),
            [b'0'..=b'9', ..] => set(&mut self.year, number(word, 4)?),
            _ => self.read_name(&word.to_lowercase()),
        }
    }

    fn read_name(&mut self, name: &str) -> Result<(), InvalidTime> {
        if let Some(index) = MONTHS.iter().position(|month| *month == name) {
            return set(&mut self.month, i64::try_from(index).unwrap_or_default() + 1);
        }
        if let Some((_, minutes)) = ZONES.iter().find(|(zone, _)| *zone == name) {
            return set(&mut self.offset_minutes, *minutes);
        }
        match name {
            "am" => set(&mut self.is_afternoon, false),
            "pm" => set(&mut self.is_afternoon, true),
            _ if WEEKDAYS.contains(&name) => Ok(()),
            _ if name.len() <= 5 && name.bytes().all(|byte| byte.is_ascii_alphabetic()) => Err(InvalidTime::ZoneName),
            _ => Err(InvalidTime::Unreadable),
        }
    }

    /// Reads `10`, `10:00`, `10:00:00` or `10:00:00.5`. A time zone, `am` or `pm` may follow without a blank.
    fn read_clock(&mut self, text: &str) -> Result<(), InvalidTime> {
        let end = text.find(|c: char| !c.is_ascii_digit() && !":.,".contains(c)).unwrap_or(text.len());
        let (clock, rest) = text.split_at(end);
        let (clock, fraction) = clock.split_once(['.', ',']).unwrap_or((clock, ""));
        let clock = with_colons(clock);
        let mut numbers = clock.split(':');
        let mut next = || numbers.next().map_or(Ok(0), |text| number(text, 2));
        let (hour, minute, second) = (next()?, next()?, next()?);
        let is_whole = fraction.is_empty() || clock.len() == "10:00:00".len();
        let is_fraction = fraction.bytes().all(|byte| byte.is_ascii_digit());
        // A leap second counts as the start of the next minute.
        if numbers.next().is_some() || hour > 23 || minute > 59 || second > 60 || !is_whole || !is_fraction {
            return Err(InvalidTime::Unreadable);
        }
        let nanos = i64::try_from(go_duration::fraction_of(fraction, 1_000_000_000)).unwrap_or_default();
        set(&mut self.clock, Clock { hour, minute, second, nanos })?;
        if rest.is_empty() { Ok(()) } else { self.read(rest) }
    }

    fn time(&self) -> Result<Timestamp, InvalidTime> {
        let (Some(year), Some(month), Some(day)) = (self.year, self.month, self.day) else {
            return Err(InvalidTime::Unreadable);
        };
        if !(1..=12).contains(&month) {
            return Err(InvalidTime::Unreadable);
        }
        let days = days_in_month(year, month);
        if !(1..=days).contains(&day) {
            return Err(InvalidTime::NoSuchDay { days });
        }
        let Clock { hour, minute, second, nanos } = self.clock.unwrap_or_default();
        let hour = match self.is_afternoon {
            None => hour,
            Some(is_afternoon) if (1..=12).contains(&hour) => hour % 12 + if is_afternoon { 12 } else { 0 },
            Some(_) => return Err(InvalidTime::Unreadable),
        };
        let minutes = (days_since_1970(year, month, day) * 24 + hour) * 60 + minute - self.offset_minutes.unwrap_or(0);
        let nanos = (minutes * 60 + second).checked_mul(1_000_000_000).and_then(|whole| whole.checked_add(nanos));
        nanos.filter(|nanos| *nanos >= 0).map(Timestamp::from_nanos).ok_or(InvalidTime::OutOfRange)
    }
}

/// Sets a part of the date. Fails if the text has set it before.
fn set<T>(part: &mut Option<T>, value: T) -> Result<(), InvalidTime> {
    match part.replace(value) {
        None => Ok(()),
        Some(_) => Err(InvalidTime::Unreadable),
    }
}

/// Turns `102300` into `10:23:00` and `1023` into `10:23`. Returns any other text unchanged.
fn with_colons(clock: &str) -> String {
    match (clock.contains(':'), clock.len()) {
        (false, 4) => format!("{}:{}", &clock[..2], &clock[2..]),
        (false, 6) => format!("{}:{}:{}", &clock[..2], &clock[2..4], &clock[4..]),
        _ => clock.to_owned(),
    }
}

/// The year, month and day of `2026-12-24`, `2026/12/24` or, if a time of day follows, `20261224`. Also returns the
/// time of day after a `T`.
fn iso_date(word: &str) -> Option<([i64; 3], Option<&str>)> {
    let (date, clock) = match word.split_once(['T', 't']) {
        Some((date, clock)) => (date, Some(clock)),
        None => (word, None),
    };
    if clock.is_some() && date.len() == 8 && date.bytes().all(|byte| byte.is_ascii_digit()) {
        let date = [number(&date[..4], 4).ok()?, number(&date[4..6], 2).ok()?, number(&date[6..], 2).ok()?];
        return Some((date, clock));
    }
    let mut numbers = date.split(['-', '/']);
    let year = numbers.next().filter(|year| year.len() == 4)?;
    let next = |text: Option<&str>| number(text?, 2).ok();
    let date = [number(year, 4).ok()?, next(numbers.next())?, next(numbers.next())?];
    numbers.next().is_none().then_some((date, clock))
}

/// Reads a number of at most `digits_max` digits.
fn number(text: &str, digits_max: usize) -> Result<i64, InvalidTime> {
    let is_number = text.len() <= digits_max && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number).ok_or(InvalidTime::Unreadable)
}

/// The minutes of an offset such as `+05:30`, `+0530` or `+05`.
fn offset(text: &str) -> Option<i64> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let digits = text.get(1..)?.replacen(':', "", 1);
    let number = number(&digits, 4).ok()?;
    let (hours, minutes) = if digits.len() > 2 { (number / 100, number % 100) } else { (number, 0) };
    (hours <= 14 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

fn days_in_month(year: i64, month: i64) -> i64 {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        2 if is_leap => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The number of days since 1970-01-01 in the Gregorian calendar. The calculation begins each year in March, so that
/// the leap day is the last day of its year.
fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days_before_month = (153 * month + 2) / 5;
    let days_before_year = 365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    // There are 719,468 days between 1 March of the year 0 and 1970.
    days_before_year + days_before_month + day - 1 - 719_468
}
