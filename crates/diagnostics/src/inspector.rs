//! Renders the metrics and the diagnostics for all listeners, one request at a time.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::metrics_page::MetricsPage;
use crate::process::{Diagnostics, NoProcess};

/// A debug bundle waits only a little longer than this for all parts of a server.
const LISTING_TIME_MAX: Duration = Duration::from_secs(3);

/// The metrics and the diagnostics, as the listeners share them.
#[derive(Debug)]
pub struct Inspector {
    page: MetricsPage,
    /// The process around the broker.
    pub process: Arc<dyn Diagnostics>,
    /// One page is rendered at a time.
    rendering: Arc<Semaphore>,
    /// One listing runs at a time. A disk that hangs holds this turn, and delays no scrape.
    listing: Arc<Semaphore>,
}

impl Inspector {
    /// An inspector with an empty page and no process, for a listener that runs by itself.
    pub fn detached() -> Arc<Self> {
        Self::new(MetricsPage::detached(), Arc::new(NoProcess))
    }

    /// The inspector of this page and this process.
    pub fn new(page: MetricsPage, process: Arc<dyn Diagnostics>) -> Arc<Self> {
        Arc::new(Self { page, process, rendering: Arc::new(Semaphore::new(1)), listing: Arc::new(Semaphore::new(1)) })
    }

    /// The metrics page. `None` if rendering has failed.
    #[boxed]
    pub async fn metrics(self: &Arc<Self>, broker: Option<Broker>) -> Option<String> {
        if let Some(broker) = &broker {
            tokio::join!(broker.admin().measure_group_lags(), broker.queues().measure());
        }
        self.in_turn(&self.rendering, move |inspector| {
            let mut page = inspector.page.render_with(|| {
                inspector.process.show_metrics();
                broker.iter().for_each(|broker| broker.admin().show_metrics());
            });
            page.extend(inspector.process.processor_time().map(processor_metric));
            page
        })
        .await
    }

    /// The log of the last `time`, and the state of the process. `None` if that has failed.
    #[boxed]
    pub async fn log_and_process(self: &Arc<Self>, time: Duration) -> Option<(String, String)> {
        self.in_turn(&self.rendering, move |it| (it.process.log(time), it.process.process())).await
    }

    /// The list of the files, or a line that says why there is none.
    #[boxed]
    pub async fn files(self: &Arc<Self>) -> String {
        let listed = timeout(LISTING_TIME_MAX, self.in_turn(&self.listing, |it| it.process.files())).await;
        listed.ok().flatten().unwrap_or_else(|| format!("the disk has not listed the files in {LISTING_TIME_MAX:?}\n"))
    }

    /// Runs a job on a thread of its own. With thousands of partitions it would delay other requests.
    async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        turns: &Arc<Semaphore>,
        job: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (turn, inspector) = (Arc::clone(turns).acquire_owned().await.ok()?, Arc::clone(self));
        tokio::task::spawn_blocking(move || (job(&inspector), turn).0).await.ok()
    }
}

/// The library's counters are whole numbers, and whole seconds would make the rate of a quiet server jump.
fn processor_metric(time: Duration) -> String {
    const NAME: &str = "process_cpu_seconds_total";
    format!("# HELP {NAME} Processor time of the process.\n# TYPE {NAME} counter\n{NAME} {}\n", time.as_secs_f64())
}
