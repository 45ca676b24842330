//! Writes times in RFC 3339, without an allocation.

use crate::time::Timestamp;

const NANOS_PER_SECOND: u32 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
/// The first and the last second of the years 0 to 9999.
const SECONDS: std::ops::RangeInclusive<i64> = -62_167_219_200..=253_402_300_799;

/// A time in UTC with nine decimals, such as `2024-01-15T08:00:00.000000000Z`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeText([u8; 30]);

impl TimeText {
    /// The time `seconds` and `nanos` after the start of 1970. `None` outside of the years 0 to 9999, or if `nanos` are
    /// a whole second.
    pub fn new(seconds: i64, nanos: u32) -> Option<Self> {
        (SECONDS.contains(&seconds) && nanos < NANOS_PER_SECOND).then(|| Self::write(seconds, nanos.into()))
    }

    /// The text, which is ASCII.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn write(seconds: i64, nanos: i64) -> Self {
        let (year, month, day) = date(seconds.div_euclid(SECONDS_PER_DAY));
        let second = seconds.rem_euclid(SECONDS_PER_DAY);
        let mut text = *b"0000-00-00T00:00:00.000000000Z";
        let clock = [(11..13, second / 3600), (14..16, second / 60 % 60), (17..19, second % 60), (20..29, nanos)];
        for (place, mut number) in [(0..4, year), (5..7, month), (8..10, day)].into_iter().chain(clock) {
            for digit in text[place].iter_mut().rev() {
                *digit += (number % 10).to_le_bytes()[0];
                number /= 10;
            }
        }
        Self(text)
    }
}

impl From<Timestamp> for TimeText {
    fn from(time: Timestamp) -> Self {
        Self::write(
            time.as_nanos().div_euclid(NANOS_PER_SECOND.into()),
            time.as_nanos().rem_euclid(NANOS_PER_SECOND.into()),
        )
    }
}

/// The year, month and day of a day since 1970. It counts in eras of 400 years that begin on 1 March, so that the leap
/// day is the last day of a year.
fn date(days: i64) -> (i64, i64, i64) {
    const DAYS_PER_ERA: i64 = 146_097;
    const DAYS_BEFORE_1970: i64 = 719_468;
    let days = days + DAYS_BEFORE_1970;
    let of_era = days.rem_euclid(DAYS_PER_ERA);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / (DAYS_PER_ERA - 1)) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let since_march = (5 * of_year + 2) / 153;
    let month = (since_march + 2) % 12 + 1;
    (
        days.div_euclid(DAYS_PER_ERA) * 400 + year + i64::from(month <= 2),
        month,
        of_year - (153 * since_march + 2) / 5 + 1,
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(time: TimeText) -> String {
        String::from_utf8(time.as_bytes().to_vec()).unwrap()
    }

    #[test]
    fn the_years_0_to_9999_have_a_text() {
        assert_eq!(TimeText::new(*SECONDS.start(), 0).map(text).unwrap(), "0000-01-01T00:00:00.000000000Z");
        assert_eq!(TimeText::new(*SECONDS.end(), 7).map(text).unwrap(), "9999-12-31T23:59:59.000000007Z");
        assert_eq!(text(Timestamp::from_nanos(-1).into()), "1969-12-31T23:59:59.999999999Z");
        assert_eq!([TimeText::new(SECONDS.end() + 1, 0), TimeText::new(0, NANOS_PER_SECOND)], [None, None]);
    }

    proptest! {
        #[test]
        fn the_text_is_read_as_the_same_time(nanos in 0..i64::MAX / 2) {
            let time = Timestamp::from_nanos(nanos);
            prop_assert_eq!(crate::parse_time(&text(time.into()), time).unwrap().time, time);
        }
    }
}
