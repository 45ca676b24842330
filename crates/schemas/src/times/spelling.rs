//! Dates and times as people and spreadsheets write them.

use chrono::{Datelike, Month, NaiveDate, NaiveDateTime, NaiveTime, Weekday};

use crate::mismatch::Mismatch;

/// No spelling is longer.
const TEXT_BYTES_MAX: usize = 80;
/// A year of two digits is in the hundred years from this one on.
const SHORT_YEARS_START: u32 = 1970;

/// How a sender writes the dates that have several readings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dates {
    /// `03/04/26` is in April.
    DayFirst,
    /// `03/04/26` is in March.
    MonthFirst,
    /// `03/04/26` is in 2003.
    YearFirst,
    /// A number counts days since 1899-12-30.
    Spreadsheet,
    /// A number counts the field's units since 1970.
    Unix,
}

impl Dates {
    /// What [`Self::named`] takes.
    pub const NAMES: &str = "`dmy`, `mdy`, `ymd`, `spreadsheet` or `unix`";

    /// The one with this name.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "dmy" => Some(Self::DayFirst),
            "mdy" => Some(Self::MonthFirst),
            "ymd" => Some(Self::YearFirst),
            "spreadsheet" => Some(Self::Spreadsheet),
            "unix" => Some(Self::Unix),
            _ => None,
        }
    }

    /// The year, the month and the day. `None` if it says nothing about their order.
    fn arrange(self, [first, second, third]: [&str; 3]) -> Option<[&str; 3]> {
        match self {
            Self::YearFirst => Some([first, second, third]),
            Self::DayFirst | Self::MonthFirst if month_named(first).is_some() => Some([third, first, second]),
            Self::MonthFirst if month_named(second).is_none() => Some([third, first, second]),
            Self::DayFirst | Self::MonthFirst => Some([third, second, first]),
            Self::Spreadsheet | Self::Unix => None,
        }
    }
}

/// The parts of a text such as `14 Mar 2026, 9:30 PM +01:00`.
pub(super) struct Parts<'a> {
    pub(super) date: &'a str,
    /// Midnight if the text has none.
    pub(super) clock: NaiveTime,
    pub(super) utc_offset: Option<i32>,
}

pub(super) fn split(text: &str) -> Option<Parts<'_>> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    let Some((before, _)) = text.split_once(':') else {
        return Some(Parts { date: text, clock: NaiveTime::MIN, utc_offset: None });
    };
    let date = before.trim_end_matches(|letter: char| letter.is_ascii_digit());
    if !date.is_empty() && !date.ends_with([' ', 'T', 't']) {
        return None;
    }
    let rest = text[date.len()..].replace(',', ".");
    let formats = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];
    let (clock, zone) = formats.iter().find_map(|format| NaiveTime::parse_and_remainder(&rest, format).ok())?;
    let utc_offset = if zone.is_empty() { None } else { Some(utc_offset(zone.trim())?) };
    Some(Parts { date: date.trim_end_matches([' ', ',', 'T', 't']), clock, utc_offset })
}

/// The seconds of `Z`, `UTC`, `+01`, `+0100` or `+01:00`.
pub(super) fn utc_offset(text: &str) -> Option<i32> {
    if ["Z", "UTC", "GMT"].iter().any(|name| text.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let hours = number(hours).filter(|hours| *hours < 24)?;
    let minutes = match minutes.strip_prefix(':').unwrap_or(minutes) {
        "" => 0,
        digits => number(digits).filter(|minutes| digits.len() == 2 && *minutes < 60)?,
    };
    let seconds = (3600 * hours + 60 * minutes).cast_signed();
    Some(if text.starts_with('-') { -seconds } else { seconds })
}

/// `None` if the text is no date. Fails if it has several readings.
pub(super) fn date(text: &str, dates: Option<Dates>) -> Result<Option<NaiveDate>, Mismatch> {
    let is_part = |word: &&str| !word.is_empty() && word.parse::<Weekday>().is_err();
    let words = Vec::from_iter(text.split([' ', '-', '/', '.', ',']).filter(is_part));
    let words @ [first, _, last] = match words[..] {
        [first, second, third] if !text.starts_with('-') => [first, second, third],
        _ => return Ok(compact_date(text, dates)),
    };
    let reading = |order: Dates| order.arrange(words).and_then(calendar_date);
    if first.len() == 4 && number(first).is_some() {
        return Ok(calendar_date(words));
    }
    if let Some(arranged) = dates.and_then(|order| order.arrange(words)) {
        return Ok(calendar_date(arranged));
    }
    match (reading(Dates::DayFirst), reading(Dates::MonthFirst)) {
        _ if last.len() <= 2 && number(last).is_some() => {
            Err(Mismatch::new("a date needs a year of four digits, or `dmy`, `mdy` or `ymd` in the option `dates`"))
        }
        // Every country that writes dates with points has the day first.
        (day_first, _) if text.contains('.') => Ok(day_first),
        (Some(one), Some(other)) if one != other => {
            Err(Mismatch::new("the day or the month may come first: say `dmy` or `mdy` with the option `dates`"))
        }
        (day_first, month_first) => Ok(day_first.or(month_first)),
    }
}

/// A date of eight digits, such as `20261224`.
pub(super) fn compact_date(text: &str, dates: Option<Dates>) -> Option<NaiveDate> {
    if text.len() != 8 || number(text).is_none() {
        return None;
    }
    let as_told = dates
        .filter(|it| *it != Dates::YearFirst)
        .and_then(|order| order.arrange([&text[..2], &text[2..4], &text[4..]]));
    let readings = as_told.into_iter().chain([[&text[..4], &text[4..6], &text[6..]]]);
    // Other years come from digits in another order.
    readings.filter_map(calendar_date).find(|date| (1900..2200).contains(&date.year()))
}

/// A time such as `20261224103000.5` or `20261224T1030`.
pub(super) fn compact_time(text: &str) -> Option<NaiveDateTime> {
    let (date, clock) = text.split_at_checked(8)?;
    let clock = clock.strip_prefix('T').unwrap_or(clock);
    let format = match clock.split('.').next()?.len() {
        4 => "%H%M",
        6 => "%H%M%S%.f",
        _ => return None,
    };
    Some(compact_date(date, None)?.and_time(NaiveTime::parse_from_str(clock, format).ok()?))
}

fn calendar_date([year, month, day]: [&str; 3]) -> Option<NaiveDate> {
    let year = match year.len() {
        2 => SHORT_YEARS_START + (number(year)? + 2000 - SHORT_YEARS_START) % 100,
        4 => number(year)?,
        _ => return None,
    };
    let day = ["st", "nd", "rd", "th"].iter().find_map(|ending| day.strip_suffix(ending)).unwrap_or(day);
    NaiveDate::from_ymd_opt(year.cast_signed(), number(month).or_else(|| month_named(month))?, number(day)?)
}

fn month_named(name: &str) -> Option<u32> {
    let month = if name.eq_ignore_ascii_case("sept") { Month::September } else { name.parse().ok()? };
    Some(month.number_from_month())
}

fn number(digits: &str) -> Option<u32> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}
