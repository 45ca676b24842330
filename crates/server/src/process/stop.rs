//! The order of a stop, and its deadline.

use std::time::Duration;

use liftbridge_broker::{Broker, Shutdown};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};

use super::edges::Edges;
use super::nats_servers::NatsServers;
use crate::config::Stopping;
use crate::supervisor::Supervisor;
use crate::systemd;

/// How long clients may take for their answers, and may stay connected after that.
const CLIENT_GRACE: Duration = Duration::from_secs(5);
/// How long an immediate stop waits for work that cannot be interrupted.
pub(super) const FAST_GRACE: Duration = Duration::from_secs(2);
/// How long before the deadline the process is ended, so that it is gone by then.
const EXIT_TIME: Duration = Duration::from_millis(50);

/// How a stop has ended.
pub(super) struct Stopped {
    pub(super) deadline: Instant,
    /// False if a part was still at work when its time was over.
    pub(super) is_complete: bool,
}

/// Stops gracefully if the settings say so. After a second signal, or near the deadline, it stops at once.
pub(super) async fn stop(
    edges: &Edges,
    nats_servers: NatsServers,
    broker: &Broker,
    supervisor: &mut Supervisor,
    how: Stopping,
) -> Stopped {
    let (deadline, fast_grace) = (Instant::now() + how.timeout, FAST_GRACE.min(how.timeout / 8));
    if supervisor.gives_process() {
        exit_after(how.timeout - EXIT_TIME);
    }
    systemd::stopping();
    if how.is_graceful {
        info!("stopping; a second signal stops at once");
        tokio::select! {
            () = gracefully(edges, nats_servers, broker, how) => {
                info!("stopped");
                return Stopped { deadline, is_complete: true };
            }
            () = sleep_until(deadline - 2 * fast_grace) => warn!("`shutdown.timeout` is nearly over"),
            () = supervisor.stop() => {}
        }
    }
    warn!("stopping at once");
    let at_once = async {
        broker.shutdown(Shutdown::Fast).await;
        edges.stop(Duration::ZERO).await;
    };
    Stopped { deadline, is_complete: timeout(fast_grace, at_once).await.is_ok() }
}

async fn gracefully(edges: &Edges, nats_servers: NatsServers, broker: &Broker, how: Stopping) {
    let grace = how.timeout / 3;
    let client_grace = CLIENT_GRACE.min(grace / 2);
    edges.server.begin_to_leave().await;
    // The sessions must be saved before the cluster counts this server as gone, or their last acks would be lost.
    edges.stop_mqtt(client_grace).await;
    broker.leaderships().transfer_leaderships_in_steps(how.pace).await;
    broker.leaderships().transfer_leaderships().await;
    edges.server.begin_stop().await;
    // Messages that clients have already sent are stored before the broker stops.
    let publishes_answered = timeout(client_grace, edges.server.publishes_answered());
    let _ = tokio::join!(publishes_answered, edges.stop_kafka(client_grace));
    if let Some(nats) = &edges.nats {
        let _ = timeout(grace, nats.endpoint.begin_stop()).await;
    }
    broker.shutdown(Shutdown::Graceful(how.timeout)).await;
    nats_servers.stop(client_grace).await;
    edges.stop(client_grace).await;
}

/// Ends the process after this time, even if the runtime or the log hangs. The next start recovers as after a crash.
fn exit_after(time: Duration) {
    let started = std::thread::Builder::new().name("deadline".to_owned()).spawn(move || {
        std::thread::sleep(time);
        std::process::exit(1);
    });
    if let Err(error) = started {
        warn!(%error, "no thread watches the deadline of the stop");
    }
}
