//! What operators can learn about the process around the broker. The program implements the port.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::Broker;
use tokio::sync::Semaphore;

use crate::metrics_page::MetricsPage;

/// A setting as the running server has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownSetting {
    /// Its name.
    pub name: &'static str,
    /// Its value. Empty if it is unset, and `***` for a secret.
    pub value: String,
    /// `flag`, `variable`, `file` or `default`.
    pub source: &'static str,
}

/// The process around the broker. No answer may contain a message or a secret.
pub trait Diagnostics: Debug + Send + Sync {
    /// All settings.
    fn settings(&self) -> Vec<ShownSetting>;

    /// Changes log levels for some time. Without levels, it ends all such changes.
    ///
    /// # Errors
    /// When a level or the time is invalid, with the reason.
    fn set_log_levels(&self, levels: &[String], time: Duration) -> Result<(), String>;

    /// The log lines of the last `time` that are still in memory.
    fn log(&self, time: Duration) -> String;

    /// What the operating system says about the process. Blocks.
    fn process(&self) -> String;

    /// The names, sizes and times of the files in the data directory. Blocks.
    fn files(&self) -> String;

    /// The processor time of the process. `None` if the system does not tell.
    fn processor_time(&self) -> Option<Duration>;

    /// Records the other metrics of the process, for one scrape.
    fn show_metrics(&self);
}

/// The metrics and the diagnostics, as the listeners share them.
#[derive(Debug)]
pub(crate) struct Inspector {
    page: MetricsPage,
    pub(crate) process: Arc<dyn Diagnostics>,
    /// Only one job runs at a time.
    turn: Arc<Semaphore>,
}

impl Inspector {
    pub(crate) fn new(page: MetricsPage, process: Arc<dyn Diagnostics>) -> Arc<Self> {
        Arc::new(Self { page, process, turn: Arc::new(Semaphore::new(1)) })
    }

    /// The metrics page. `None` if rendering has failed.
    pub(crate) async fn metrics(self: &Arc<Self>, broker: Option<Broker>) -> Option<String> {
        if let Some(broker) = &broker {
            broker.measure_group_lags().await;
        }
        self.in_turn(move |inspector| {
            let mut page = inspector.page.render_with(|| {
                inspector.process.show_metrics();
                broker.iter().for_each(Broker::show_metrics);
            });
            page.extend(inspector.process.processor_time().map(processor_metric));
            page
        })
        .await
    }

    /// Runs a job on a thread of its own. With thousands of partitions it would delay other requests.
    pub(crate) async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (turn, inspector) = (Arc::clone(&self.turn).acquire_owned().await.ok()?, Arc::clone(self));
        tokio::task::spawn_blocking(move || (job(&inspector), turn).0).await.ok()
    }
}

/// The library's counters are whole numbers, and whole seconds would make the rate of a quiet server jump.
fn processor_metric(time: Duration) -> String {
    const NAME: &str = "process_cpu_seconds_total";
    format!("# HELP {NAME} Processor time of the process.\n# TYPE {NAME} counter\n{NAME} {}\n", time.as_secs_f64())
}
