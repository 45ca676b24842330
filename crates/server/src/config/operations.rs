//! The configuration of the log, of the stop and of tracing. A reload applies all of it.

use std::ffi::OsString;
use std::time::Duration;

use liftbridge_broker::{RELEASE, TransferPace};
use liftbridge_otlp::{Collector, InvalidCollector, Protocol, Tracing, pairs};
use liftbridge_trace::Sampling;
use thiserror::Error;

use super::settings::Settings;

/// A stop needs some time even if it finishes nothing.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
const TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// The settings for logging.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Logging {
    pub(crate) level: String,
    pub(crate) is_json: bool,
    /// Zero = no request is logged as slow.
    pub(crate) slow_from: Duration,
    pub(crate) recovery: bool,
    pub(crate) raft: bool,
    pub(crate) nats: bool,
}

/// How the server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stopping {
    pub(crate) is_graceful: bool,
    pub(crate) timeout: Duration,
    pub(crate) pace: TransferPace,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum TracingError {
    #[error("`tracing.endpoint`: {0}")]
    Collector(InvalidCollector),
    #[error("`tracing.ratio` is `{0}`, it must be a number from 0 to 1")]
    Ratio(String),
}

pub(super) fn logging(settings: &Settings) -> Logging {
    Logging {
        level: settings.text("logging.level").unwrap_or_default(),
        is_json: settings.text("logging.format").is_some_and(|format| format == "json"),
        slow_from: settings.duration("logging.slow.requests"),
        recovery: settings.flag("logging.recovery"),
        raft: settings.flag("logging.raft"),
        nats: settings.flag("logging.nats"),
    }
}

pub(super) fn stopping(settings: &Settings) -> Stopping {
    let timeout = settings.duration("shutdown.timeout").clamp(TIMEOUT_MIN, TIMEOUT_MAX);
    let batch = usize::try_from(settings.number("shutdown.leadership.transfer.batch")).unwrap_or(1);
    let delay = settings.duration("shutdown.leadership.transfer.delay").min(timeout);
    Stopping {
        is_graceful: settings.flag("shutdown.graceful"),
        timeout,
        pace: TransferPace { batch, delay, time_max: timeout / 2 },
    }
}

/// `None` = tracing is off. Platforms set OpenTelemetry's variables for all programs, so a mistake in them only causes
/// a warning.
pub(super) fn tracing(
    settings: &Settings,
    variable: impl Fn(&str) -> Option<OsString>,
    warnings: &mut Vec<String>,
) -> Result<Option<Tracing>, TracingError> {
    let variable = |name: &str| variable(name)?.into_string().ok().filter(|value| !value.is_empty());
    let exporter = |name: &str| {
        variable(&format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
            .or_else(|| variable(&format!("OTEL_EXPORTER_OTLP_{name}")))
    };
    let sampling = sampling(settings)?;
    let is_disabled = variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let Some(address) = settings.text("tracing.endpoint").or_else(|| exporter("ENDPOINT")).filter(|_| !is_disabled)
    else {
        return Ok(None);
    };
    let protocol = exporter("PROTOCOL")
        .filter(|_| !settings.is_given("tracing.protocol"))
        .or_else(|| settings.text("tracing.protocol"));
    let protocol = if protocol.is_some_and(|name| name.starts_with("http")) { Protocol::Http } else { Protocol::Grpc };
    let is_for_traces =
        settings.text("tracing.endpoint").is_none() && variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").is_some();
    let collector = if is_for_traces { Collector::for_traces } else { Collector::new };
    let collector = match collector(&address, protocol, &exporter("HEADERS").unwrap_or_default()) {
        Ok(collector) => collector,
        Err(error) if settings.is_given("tracing.endpoint") => return Err(TracingError::Collector(error)),
        Err(error) => {
            warnings.push(format!("tracing is off, because of the variables `OTEL_EXPORTER_OTLP_*`: {error}"));
            return Ok(None);
        }
    };
    let mut resource = Vec::from_iter(variable("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
    let given = variable("OTEL_RESOURCE_ATTRIBUTES").and_then(|text| pairs(&text)).unwrap_or_default();
    let own =
        [("service.name", "liftbridge"), ("service.version", RELEASE)].map(|(name, value)| (name.into(), value.into()));
    for (name, value) in given.into_iter().chain(own) {
        if resource.iter().all(|(known, _)| *known != name) {
            resource.push((name, value));
        }
    }
    Ok(Some(Tracing { collector, sampling, resource }))
}

#[expect(clippy::cast_possible_truncation, reason = "the ratio is at most 1")]
fn sampling(settings: &Settings) -> Result<Sampling, TracingError> {
    let text = settings.text("tracing.ratio").unwrap_or_else(|| "0".to_owned());
    let ratio =
        text.parse::<f64>().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or(TracingError::Ratio(text))?;
    Ok(Sampling {
        parts_per_billion: (ratio * 1e9).round() as u32,
        spans_per_second: settings.number("tracing.spans.per.second"),
        stores_context: settings.flag("tracing.store.context"),
    })
}
