//! What operators can learn about this process: its settings, its log, its files and its metrics.

mod files;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use liftbridge_broker::{Broker, ConfigTroubles, RELEASE, ShownSetting};
use liftbridge_diagnostics::Diagnostics;
use metrics::{describe_gauge, gauge};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

use crate::certificates::Certificates;
use crate::config::Listed;
use crate::logging::Log;
use crate::platform;

const REFUSED_RELOAD: &str = "a setting or file was refused after SIGHUP, so a restart may fail: correct what the \
                              server's log names, and send SIGHUP again";

/// This process.
pub(crate) struct Process {
    pub(crate) log: Arc<Log>,
    /// The settings in effect.
    pub(crate) settings: Mutex<Listed>,
    /// The commit of its build, if that is known.
    pub(crate) revision: Option<&'static str>,
    data_directory: PathBuf,
    certificates: Mutex<Certificates>,
    started_at: SystemTime,
    /// Whether the last reload has succeeded, and when it was. The start counts as one.
    reloaded: Mutex<(bool, SystemTime)>,
}

impl Process {
    pub(crate) fn new(
        log: Arc<Log>,
        settings: Listed,
        data_directory: PathBuf,
        revision: Option<&'static str>,
    ) -> Arc<Self> {
        let (settings, started_at) = (Mutex::new(settings), SystemTime::now());
        let (certificates, reloaded) = (Mutex::default(), Mutex::new((true, started_at)));
        Arc::new(Self { log, settings, revision, data_directory, certificates, started_at, reloaded })
    }

    /// Shows from now on when these certificates expire, and what is wrong with them.
    pub(crate) fn watch_certificates(&self, certificates: Certificates) {
        *self.certificates.lock() = certificates;
    }

    /// Gives the broker what only the process knows: its settings and its certificates.
    pub(crate) fn report_to(self: &Arc<Self>, broker: &Broker) {
        let process = Arc::clone(self);
        broker.admin().report_settings(move || process.settings());
        let process = Arc::clone(self);
        broker.admin().report_config_troubles(move || process.config_troubles());
    }

    fn config_troubles(&self) -> ConfigTroubles {
        let mut troubles = self.certificates.lock().check();
        let (has_reload_succeeded, _) = *self.reloaded.lock();
        if !has_reload_succeeded {
            troubles.lines.push(REFUSED_RELOAD.to_owned());
        }
        troubles
    }

    pub(crate) fn note_reload(&self, has_succeeded: bool) {
        *self.reloaded.lock() = (has_succeeded, SystemTime::now());
    }
}

impl Diagnostics for Process {
    fn settings(&self) -> Vec<ShownSetting> {
        self.settings.lock().shown()
    }

    fn set_log_levels(&self, levels: &[String], time: Duration) -> Result<(), String> {
        self.log.change_levels(levels, time)
    }

    fn log(&self, time: Duration) -> String {
        self.log.of_last(time)
    }

    fn process(&self) -> String {
        let revision = self.revision.unwrap_or("unknown");
        format!("liftbridged {RELEASE}, revision {revision}\n{}", platform::describe_process())
    }

    fn files(&self) -> String {
        files::list(&self.data_directory)
    }

    fn processor_time(&self) -> Option<Duration> {
        platform::processor_time()
    }

    fn show_metrics(&self) {
        const BUILD: &str = "liftbridge_build_info";
        const EXPIRY: &str = "liftbridge_certificate_expiry_timestamp_seconds";
        describe_gauge!(BUILD, "Always 1. Its labels have the release and the commit.");
        gauge!(BUILD, "version" => RELEASE, "revision" => self.revision.unwrap_or("unknown")).set(1);
        describe_gauge!(EXPIRY, "When the certificate in use expires, in seconds since 1970, by use: client or peer.");
        for (used_for, end) in self.certificates.lock().expiries() {
            gauge!(EXPIRY, "use" => used_for).set(end as f64);
        }
        let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let (has_succeeded, reloaded_at) = *self.reloaded.lock();
        for (name, about, value) in [
            (
                "liftbridge_config_reload_success",
                "0 if the last reload has refused something, else 1.",
                u8::from(has_succeeded).into(),
            ),
            (
                "liftbridge_config_reload_timestamp_seconds",
                "When that reload was, in seconds since 1970.",
                seconds(reloaded_at),
            ),
            (
                "process_start_time_seconds",
                "When the process started, in seconds since 1970.",
                seconds(self.started_at),
            ),
        ] {
            describe_gauge!(name, about);
            gauge!(name).set(value);
        }
        show_process_metrics();
    }
}

impl fmt::Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Process").finish_non_exhaustive()
    }
}

/// Shows the metrics that every Prometheus dashboard expects. A figure that the system does not tell has no series.
fn show_process_metrics() {
    for (name, about, value) in [
        ("process_resident_memory_bytes", "Memory of the process.", platform::resident_memory_bytes()),
        ("process_open_fds", "Open files and sockets.", platform::open_file_count()),
        ("process_max_fds", "The limit of open files and sockets.", getrlimit(Resource::Nofile).current),
    ] {
        describe_gauge!(name, about);
        value.inspect(|value| gauge!(name).set(*value as f64));
    }
}
