//! Logs to standard error as text or JSON, and keeps the newest lines. Format and levels can change while it runs.

mod levels;
mod ring;

use std::fmt;
use std::io::IsTerminal;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{Writer, format};
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, layer};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use crate::config::Logging;
use levels::Levels;
use ring::Ring;

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Whether every line on standard error must be a JSON object.
pub(crate) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// The log of the process.
#[derive(Debug)]
pub(crate) struct Log {
    filter: reload::Handle<Targets, Registry>,
    levels: Mutex<Levels>,
    changed: Notify,
    ring: Arc<Ring>,
}

impl Log {
    /// Starts logging. Unless the server `has_process`, its lines go to the subscriber of the program that it runs in.
    pub(crate) fn start(logging: &Logging, has_process: bool) -> Arc<Self> {
        let ((filter, handle), ring) = (reload::Layer::new(Targets::new()), Arc::new(Ring::default()));
        // The journal of systemd has the time of each line already.
        let lines = Lines { has_time: std::env::var_os("JOURNAL_STREAM").is_none() };
        let to_stderr =
            layer().with_writer(std::io::stderr).with_ansi(std::io::stderr().is_terminal()).event_format(lines);
        let to_ring = layer().with_writer(Arc::clone(&ring).with_max_level(Level::INFO)).with_ansi(false);
        if has_process {
            tracing_subscriber::registry().with(filter).with(to_stderr).with(to_ring).init();
            let usual = std::panic::take_hook();
            std::panic::set_hook(Box::new(
                move |panic| if is_json() { tracing::error!("{panic}") } else { usual(panic) },
            ));
        }
        let log = Self { filter: handle, levels: Mutex::default(), changed: Notify::new(), ring };
        log.configure(logging);
        Arc::new(log)
    }

    /// Applies the settings. Changes of levels that are in force stay.
    pub(crate) fn configure(&self, logging: &Logging) {
        IS_JSON.store(logging.is_json, Ordering::Relaxed);
        liftbridge_trace::slow::set_limit(logging.slow_from);
        self.with_levels(|levels| levels.configured = logging.clone());
    }

    /// Changes levels for some time, see [`Levels::change`].
    pub(crate) fn change_levels(&self, written: &[String], time: Duration) -> Result<(), String> {
        self.with_levels(|levels| levels.change(written, time, Instant::now()))?;
        self.changed.notify_one();
        Ok(())
    }

    /// Ends each change at its time.
    pub(crate) async fn end_changes(self: Arc<Self>) {
        loop {
            match self.with_levels(|levels| levels.expire(Instant::now())) {
                Some(next) => drop(tokio::time::timeout_at(next.into(), self.changed.notified()).await),
                None => self.changed.notified().await,
            }
        }
    }

    /// The lines of the last `time`, from `info` up.
    pub(crate) fn of_last(&self, time: Duration) -> String {
        self.ring.of_last(time)
    }

    fn with_levels<T>(&self, change: impl FnOnce(&mut Levels) -> T) -> T {
        let mut levels = self.levels.lock();
        let outcome = change(&mut levels);
        // This fails only if the subscriber is that of another program.
        let _ = self.filter.reload(levels.targets());
        outcome
    }
}

/// The format of the lines on standard error.
struct Lines {
    has_time: bool,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>, F: for<'a> FormatFields<'a> + 'static> FormatEvent<S, F> for Lines {
    fn format_event(&self, context: &FmtContext<'_, S, F>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let json = || format().json().flatten_event(true).with_current_span(false).with_span_list(false);
        match (is_json(), self.has_time) {
            (true, _) => json().format_event(context, writer, event),
            (false, true) => format().format_event(context, writer, event),
            (false, false) => format().without_time().format_event(context, writer, event),
        }
    }
}
