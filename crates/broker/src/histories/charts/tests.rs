use super::*;
use crate::samples::Reader;
use crate::samples::{ReaderFigures, StreamRates};

const ORDERS: StreamId = StreamId::new(1);
const PAYMENTS: StreamId = StreamId::new(2);

fn billing() -> Reader {
    Reader::KafkaGroup("billing".to_owned())
}

/// Both streams get `rate` messages per second, and `billing` has these lags in them.
fn sample(rate: f64, lags: [Option<u64>; 2]) -> Sample {
    let mut sample = Sample::default();
    for (stream, lag) in [ORDERS, PAYMENTS].into_iter().zip(lags) {
        sample.streams.insert(stream, StreamRates { messages_in: rate, messages_out: 0.0 });
        sample
            .readers
            .insert(Reading { stream, reader: billing() }, ReaderFigures { lag, done_per_second: Some(rate) });
    }
    sample
}

fn of_billing(charts: &Charts, period: ChartPeriod) -> FoundPoints {
    charts.points(&ChartSubject::Reader(billing()), period, &|_| true)
}

fn newest(points: &[Option<f64>], count: usize) -> &[Option<f64>] {
    &points[points.len() - count..]
}

#[test]
fn a_longer_period_has_the_mean_rate_and_the_last_lag_of_each_step() {
    let mut charts = Charts::new(usize::MAX);
    for number in 6..=13 {
        charts.note(number, sample(number.into(), [Some(number.into()), Some(100)]));
    }
    let hour = of_billing(&charts, ChartPeriod::Hour);
    assert_eq!(newest(&hour.points.messages_in, 3), [None, Some(17.0), Some(25.0)]);
    assert_eq!(newest(&hour.points.lag, 3), [None, Some(111.0), Some(113.0)]);
    assert_eq!((hour.first, hour.last), (Some(6), 13));
    let quarter = of_billing(&charts, ChartPeriod::QuarterHour);
    assert_eq!(newest(&quarter.points.lag, 2), [Some(112.0), Some(113.0)]);
    assert_eq!(quarter.points.lag.iter().flatten().count(), 8);
}

#[test]
fn what_was_not_measured_is_unknown_and_not_zero() {
    let mut charts = Charts::new(usize::MAX);
    charts.note(1, sample(0.0, [Some(5), Some(5)]));
    charts.note(2, Sample::default());
    charts.note(3, sample(0.0, [Some(5), None]));
    charts.note(5, sample(0.0, [Some(5), Some(5)]));
    let points = of_billing(&charts, ChartPeriod::QuarterHour).points;
    assert_eq!(newest(&points.lag, 5), [Some(10.0), None, None, None, Some(10.0)]);
    assert_eq!(newest(&points.messages_in, 5), [Some(0.0), None, Some(0.0), None, Some(0.0)]);
}

#[test]
fn a_chart_has_only_what_its_viewer_may_see() {
    let mut charts = Charts::new(usize::MAX);
    charts.note(1, sample(3.0, [Some(5), Some(70)]));
    let period = ChartPeriod::QuarterHour;
    let of_group = charts.points(&ChartSubject::Reader(billing()), period, &|it| it.stream == ORDERS).points;
    assert_eq!([newest(&of_group.lag, 1), newest(&of_group.messages_in, 1)], [[Some(5.0)], [Some(3.0)]]);
    let of_stream = charts.points(&ChartSubject::Stream(PAYMENTS), period, &|_| false).points;
    assert_eq!([newest(&of_stream.lag, 1), newest(&of_stream.messages_in, 1)], [[None], [Some(3.0)]]);
}

#[test]
fn memory_stays_within_its_limit_and_the_history_begins_later() {
    let run = |bytes_max| {
        let mut charts = Charts::new(bytes_max);
        for number in 1..=2 * SAMPLES_MAX {
            charts.note(number, sample(number.into(), [Some(number.into()); 2]));
            assert!(charts.bytes() <= bytes_max);
        }
        of_billing(&charts, ChartPeriod::Day)
    };
    let whole = run(80_000);
    assert_eq!((whole.first, whole.points.lag.iter().flatten().count()), (Some(SAMPLES_MAX), 144));
    let shortened = run(40_000);
    assert!(shortened.first > whole.first && shortened.points.lag[0].is_none());
    assert_eq!(shortened.points.lag.last(), whole.points.lag.last());
    assert_eq!(run(1).first, None);
}

#[test]
fn idle_streams_stay_small_and_deleted_ones_go_after_a_day() {
    let mut charts = Charts::new(usize::MAX);
    (1..=SAMPLES_MAX).for_each(|number| charts.note(number, sample(0.0, [Some(0); 2])));
    assert!(charts.bytes() < 4 * 1024, "{}", charts.bytes());
    charts.note(2 * SAMPLES_MAX + 1, Sample::default());
    assert_eq!(charts.bytes(), 0);
}

#[test]
fn a_reader_has_advanced_for_a_minute_after_its_last_commit() {
    let mut charts = Charts::new(usize::MAX);
    charts.note(1, sample(2.0, [Some(1); 2]));
    let after = |charts: &mut Charts, number| {
        charts.note(number, sample(0.0, [Some(1); 2]));
        charts.has_advanced(&Reading { stream: ORDERS, reader: billing() }, Duration::ZERO)
    };
    assert_eq!([6, 7].map(|number| after(&mut charts, number)), [true, false]);
}

#[test]
fn without_samples_a_reader_has_advanced_unless_it_is_behind() {
    let mut during_upgrade = Charts::new(usize::MAX);
    during_upgrade.note(RECENT_SAMPLES, Sample::default());
    let reading = Reading { stream: ORDERS, reader: billing() };
    for charts in [during_upgrade, Charts::new(0)] {
        assert_eq!([Duration::ZERO, BEHIND_AFTER].map(|waited| charts.has_advanced(&reading, waited)), [true, false]);
    }
}
