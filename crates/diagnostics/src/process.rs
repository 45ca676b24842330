//! What operators can learn about the process around the broker. The program implements the port.

use std::fmt::Debug;
use std::time::Duration;

use liftbridge_broker::ShownSetting;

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

/// No process: for a listener that runs by itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoProcess;

impl Diagnostics for NoProcess {
    fn settings(&self) -> Vec<ShownSetting> {
        Vec::new()
    }

    fn set_log_levels(&self, _: &[String], _: Duration) -> Result<(), String> {
        Err("there is no log".to_owned())
    }

    fn log(&self, _: Duration) -> String {
        String::new()
    }

    fn process(&self) -> String {
        String::new()
    }

    fn files(&self) -> String {
        String::new()
    }

    fn processor_time(&self) -> Option<Duration> {
        None
    }

    fn show_metrics(&self) {}
}
