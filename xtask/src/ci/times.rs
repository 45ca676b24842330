//! The times of the steps of CI, and their table.

use std::fmt::Write as _;

/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The times of one step, in seconds.
pub(super) struct Row {
    pub(super) name: &'static str,
    /// From the start of CI.
    pub(super) began: f64,
    pub(super) seconds: f64,
    /// `None` if the step has failed, or the system does not tell.
    pub(super) processor_seconds: Option<f64>,
}

/// The processor time of this process, and of the programs that it has waited for.
pub(super) fn processor_seconds() -> Option<f64> {
    processor_seconds_in(&std::fs::read_to_string("/proc/self/stat").ok()?)
}

fn processor_seconds_in(stat: &str) -> Option<f64> {
    // The name ends with the last bracket. The fields 14 to 17 are the times, and the first one after the name is 3.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(4);
    Some(times.map(|ticks| ticks.parse::<f64>().ok()).sum::<Option<f64>>()? / TICKS_PER_SECOND)
}

/// The steps in the order in which they began. Steps overlap, so only their processor times add up.
pub(super) fn table(mut rows: Vec<Row>, seconds: f64) -> String {
    rows.sort_by(|a, b| a.began.total_cmp(&b.began));
    let processor_seconds = Some(rows.iter().filter_map(|row| row.processor_seconds).sum());
    rows.push(Row { name: "all", began: 0.0, seconds, processor_seconds });
    let mut table = format!("{:<24} {:>8} {:>8} {:>12}\n", "step", "after s", "took s", "processor s");
    for Row { name, began, seconds, processor_seconds } in rows {
        let processor = processor_seconds.map_or_else(|| "-".to_owned(), |seconds| format!("{seconds:.0}"));
        // Writing to a string cannot fail.
        let _ = writeln!(table, "{name:<24} {began:>8.0} {seconds:>8.0} {processor:>12}");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_processor_time_includes_that_of_the_children() {
        assert_eq!(processor_seconds_in("7 (a b) c) S 1 7 7 0 -1 4 9 9 0 0 100 50 2000 300 20 0"), Some(24.5));
    }

    #[test]
    fn the_table_has_the_steps_in_their_order_and_the_sum_of_the_processor_times() {
        let row = |name, began, processor_seconds| Row { name, began, seconds: 9.0, processor_seconds };
        let table = table(vec![row("c", 4.0, Some(2.0)), row("a", 0.0, Some(5.0)), row("b", 3.0, None)], 13.0);
        let lines: Vec<String> = table.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect();
        assert_eq!(lines[1..], ["a 0 9 5", "b 3 9 -", "c 4 9 2", "all 0 13 7"]);
    }
}
