//! The metrics of the process as a text page. The recorder keeps only numbers: it sorts each measured value into a
//! bucket at once. So its memory does not grow when the page is never read.

mod histograms;

use std::sync::Arc;

use liftbridge_types::escape_unprintable;
use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use thiserror::Error;

use histograms::Histograms;

/// This process already has another metrics recorder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this process has another metrics recorder already")]
pub struct RecorderInstalled;

/// All metrics of the process in the Prometheus format. Cheap to clone.
#[derive(Clone)]
pub struct MetricsPage {
    handle: PrometheusHandle,
    histograms: Arc<Histograms>,
}

impl MetricsPage {
    /// Installs the recorder of this process. Call this once, before the first metric is recorded.
    ///
    /// # Errors
    /// When the process already has a recorder.
    pub fn install() -> Result<Self, RecorderInstalled> {
        let (recorder, page) = Self::with_recorder();
        metrics::set_global_recorder(recorder).map_err(|_| RecorderInstalled)?;
        Ok(page)
    }

    /// A page without a recorder.
    pub(crate) fn detached() -> Self {
        Self::with_recorder().1
    }

    /// A page and its recorder.
    pub fn with_recorder() -> (impl Recorder, Self) {
        let rest = PrometheusBuilder::new().build_recorder();
        let page = Self { handle: rest.handle(), histograms: Arc::default() };
        (PageRecorder { rest, histograms: Arc::clone(&page.histograms) }, page)
    }

    /// Renders the page.
    pub fn render(&self) -> String {
        let mut page = self.handle.render();
        self.histograms.render(&mut page);
        printable(&page)
    }

    /// Renders the page. It includes the metrics that `show` records now. They are not kept.
    pub(crate) fn render_with(&self, show: impl FnOnce()) -> String {
        let (recorder, shown) = Self::with_recorder();
        metrics::with_local_recorder(&recorder, show);
        let mut page = self.render();
        page.push_str(&shown.render());
        page
    }
}

/// Labels have names that clients have chosen, and people read the page in terminals. The format has no escape for
/// such characters, so the label gets the text `\u{1b}`, with its backslash doubled as the format requires.
fn printable(page: &str) -> String {
    // Otherwise a name with the text `\u{1b}` would share its series with a name that has the character.
    let page = page.replace(r"\\u{", r"\\u{5c}u{");
    let escape = |character: char, page: &mut String| match character {
        // The library has escaped those in labels.
        '\n' => page.push('\n'),
        _ => page.extend(std::iter::once('\\').chain(character.escape_unicode())),
    };
    escape_unprintable(&page, escape).into_owned()
}

/// Records the metrics of a page. It has its own histograms, because those of the library keep every value until the
/// page is read.
struct PageRecorder {
    rest: PrometheusRecorder,
    histograms: Arc<Histograms>,
}

impl Recorder for PageRecorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, description: SharedString) {
        self.rest.describe_counter(name, unit, description);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, description: SharedString) {
        self.rest.describe_gauge(name, unit, description);
    }

    fn describe_histogram(&self, name: KeyName, _unit: Option<Unit>, description: SharedString) {
        self.histograms.describe(name.as_str(), description);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.rest.register_counter(key, metadata)
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.rest.register_gauge(key, metadata)
    }

    fn register_histogram(&self, key: &Key, _metadata: &Metadata<'_>) -> Histogram {
        self.histograms.of(key).into()
    }
}

impl std::fmt::Debug for MetricsPage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MetricsPage").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gauge_that_is_set_for_one_page_is_not_on_the_next() {
        let (recorder, page) = MetricsPage::with_recorder();
        metrics::with_local_recorder(&recorder, || metrics::counter!("kept").increment(1));
        let lines = |shown: &'static str| -> Vec<String> {
            let text = page.render_with(|| metrics::gauge!("shown", "stream" => shown).set(1.0));
            text.lines().filter(|line| line.ends_with(" 1")).map(str::to_owned).collect()
        };
        assert_eq!(lines("a"), ["kept 1", "shown{stream=\"a\"} 1"]);
        assert_eq!(lines("b"), ["kept 1", "shown{stream=\"b\"} 1"]);
    }

    #[test]
    fn labels_cannot_control_a_terminal_and_stay_distinct() {
        let page = MetricsPage::detached().render_with(|| {
            for group in ["a\u{1b}[2J\r\u{202e}\n", "\u{1b}", r"\u{1b}"] {
                metrics::gauge!("lag", "group" => group).set(1.0);
            }
        });
        for label in [r"a\\u{1b}[2J\\u{d}\\u{202e}\n", r"\\u{1b}", r"\\u{5c}u{1b}"] {
            assert!(page.lines().any(|line| line == format!("lag{{group=\"{label}\"}} 1")), "{label} in\n{page}");
        }
    }
}
