//! Copies the audit records of this server from its files to the stream `__audit`, at least once.

use std::time::Duration;

use liftbridge_audit::AuditLog;
use liftbridge_broker::Broker;

/// The first pause after a failure. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Runs until it is aborted. The records wait in the files for as long as the stream takes none.
pub(crate) async fn copy_to_stream(audit: AuditLog, broker: Broker) {
    let mut backlog = audit.backlog();
    while let Some(lines) = backlog.next().await {
        let (mut pause, mut reported) = (PAUSE_MIN, String::new());
        while let Err(error) = broker.own_streams().publish_audit(&lines).await {
            // A cause can last for days, and is logged once.
            let error = error.to_string();
            if error != reported {
                tracing::warn!(error, "audit records wait to be copied to `__audit`");
                reported = error;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        backlog.confirm().await;
    }
}
