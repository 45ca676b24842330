//! A progress bar on standard error. It only appears if standard error is a terminal.

use std::fmt;
use std::io::{IsTerminal, stderr};

use indicatif::{HumanFloatCount, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

const BYTES: &str = "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
const COUNT: &str = "{bar:40} {human_pos}/{human_len} messages, {rate}, {eta}";
const UNKNOWN: &str = "{spinner} {human_pos} messages, {rate}";

/// A progress bar for `total` bytes.
pub(crate) fn bytes(total: u64) -> ProgressBar {
    bar(Some(total), BYTES)
}

/// A progress bar for `total` messages. If their number is not known, it only counts them.
pub(crate) fn messages(total: Option<u64>) -> ProgressBar {
    bar(total, if total.is_some() { COUNT } else { UNKNOWN })
}

fn bar(total: Option<u64>, template: &str) -> ProgressBar {
    let target = if stderr().is_terminal() { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let bar = ProgressBar::with_draw_target(total, target);
    // The templates are constants, and a test parses each of them, so the default is never used.
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    bar.with_style(style.with_key("rate", |state: &ProgressState, line: &mut dyn fmt::Write| {
        // If the terminal is closed, the progress cannot be shown.
        let _ = line.write_str(&rate(state.per_sec()));
    }))
}

/// Messages per second, rounded to a whole number.
fn rate(per_second: f64) -> String {
    format!("{}/s", HumanFloatCount(per_second.round()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_whole_number() {
        assert_eq!(rate(5354.0978), "5,354/s");
        assert_eq!(rate(0.0), "0/s");
    }

    #[test]
    fn templates_are_valid() {
        for template in [BYTES, COUNT, UNKNOWN] {
            assert!(ProgressStyle::with_template(template).is_ok(), "{template}");
        }
    }
}
