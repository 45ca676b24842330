//! What can change while the server runs, and the reload that changes it.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_otlp::{Exporter, Tracing};
use liftbridge_trace::Tracer;
use liftbridge_types::BrokerId;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::edges::Edges;
use super::nats_endpoint::NatsEndpoint;
use super::start_error::StartError;
use crate::arguments::Arguments;
use crate::config::{Config, Stopping};
use crate::diagnostics::Process;
use crate::systemd;

/// How long a stop waits for the collector to take the last spans.
const SPANS_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings that a reload applies.
pub(super) struct Live {
    arguments: Arguments,
    process: Arc<Process>,
    id: BrokerId,
    pub(super) stopping: Stopping,
    tracing: Option<(Tracing, Exporter)>,
}

impl Live {
    pub(super) fn start(config: &Config, arguments: Arguments, process: Arc<Process>, id: BrokerId) -> Self {
        let mut live = Self { arguments, process, id, stopping: config.stopping, tracing: None };
        live.apply(config);
        live
    }

    fn apply(&mut self, config: &Config) {
        self.process.log.configure(&config.logging);
        self.stopping = config.stopping;
        if self.tracing.as_ref().map(|(tracing, _)| tracing) == config.tracing.as_ref() {
            return;
        }
        self.tracing = config.tracing.clone().map(|tracing| {
            let mut own = tracing.clone();
            own.resource.retain(|(name, _)| name != "service.instance.id");
            own.resource.push(("service.instance.id".to_owned(), self.id.to_string()));
            (tracing, Exporter::start(own))
        });
        Tracer::install(self.tracing.as_ref().map(|(_, exporter)| exporter.tracer()));
    }

    /// Reads the settings and the files again. Each is taken whole or not at all. A mistake in the settings does not
    /// keep a renewed certificate out.
    pub(super) fn reload(&mut self, edges: &Edges) {
        systemd::reloading();
        let mut has_succeeded = self.reload_settings();
        let own = edges.tls.as_deref().map(|tls| tls.reload().map_err(StartError::Tls));
        let peers = edges.peers.as_ref().and_then(|peers| peers.reload(&self.id));
        let nats = edges.nats.as_ref().and_then(NatsEndpoint::reload).map(|reload| ("NATS configuration", reload));
        let certificates = own.into_iter().chain(peers).map(|reload| ("certificates", reload));
        for (what, reload) in certificates.chain(nats).chain(edges.guard.reload()) {
            has_succeeded &= reload.is_ok();
            match reload {
                Ok(()) => info!("{what} reloaded"),
                Err(reason) => error!(%reason, "{what} not reloaded, the previous version stays in use"),
            }
        }
        self.process.note_reload(has_succeeded);
        systemd::ready();
    }

    fn reload_settings(&mut self) -> bool {
        let (config, listed) = match tokio::task::block_in_place(|| self.arguments.configure()) {
            Ok(read) => read,
            Err(mistakes) => {
                mistakes.iter().for_each(|reason| error!(%reason, "settings refused, the previous values stay in use"));
                return false;
            }
        };
        self.apply(&config);
        let changed = self.process.settings.lock().take_live(listed);
        info!(changed = changed.applied.join(" "), "settings read again");
        if !changed.after_restart.is_empty() {
            warn!(settings = changed.after_restart.join(" "), "these changes need a restart");
        }
        true
    }

    /// Sends the last spans, well before the deadline of the stop.
    pub(super) async fn stop(self, deadline: Instant) {
        if let Some((_, exporter)) = self.tracing {
            exporter.stop(SPANS_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()) / 2)).await;
        }
    }
}
