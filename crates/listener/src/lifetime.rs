//! The steps in which a server stops, for the modules that serve clients.

use std::pin::pin;
use std::time::Duration;

use hyper_util::server::graceful::GracefulConnection;
use liftbridge_gate::GateSession;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::read_throttle::ThrottleHandle;

/// How long the server waits for the other end to close a connection, once the server is stopping and no request is
/// running. A live client closes it within one round trip, and learns which of its requests the server has not seen.
/// A dead client does not react.
pub const FAREWELL_TIME_MAX: Duration = Duration::from_millis(500);

/// How long a client above a limit of connections stays connected, and gets a refusal for each request. A gRPC client
/// takes the server's settings for a success. If its connection ended at once, it would connect again without a pause.
pub const REFUSED_TIME: Duration = Duration::from_secs(5);

/// The stop signals and the running tasks of the modules that serve clients. Cheap to clone; all clones share them.
#[derive(Clone, Debug, Default)]
pub struct Lifetime {
    /// The server will stop soon. Clients that look for a server should choose another one. This server still serves
    /// everything.
    pub leaving: CancellationToken,
    /// Accept nothing new from now on, and finish what has started.
    pub stopping: CancellationToken,
    /// Wait for nothing from now on. Publishers are told that their messages may have been stored.
    pub giving_up: CancellationToken,
    /// End everything at once.
    pub cut: CancellationToken,
    /// All running tasks.
    pub tasks: TaskTracker,
    /// Calls with publishers that wait for the outcome of their messages.
    pub publishes: TaskTracker,
}

impl Lifetime {
    /// Serves a connection until it ends on its own. Once the server is stopping, the connection ends after its
    /// running `requests`. At the cut it ends at once.
    ///
    /// # Errors
    /// The error that broke the connection. A cut is not an error.
    pub async fn until_stopped<C: GracefulConnection>(
        &self,
        connection: C,
        requests: &TaskTracker,
    ) -> Result<(), C::Error> {
        self.until(self.stopping.cancelled(), connection, requests).await
    }

    /// Like [`Self::until_stopped`]. A client that is refused, or does not log in, is sent away in the same manner.
    ///
    /// # Errors
    /// The error that broke the connection.
    pub async fn until_dismissed<C: GracefulConnection>(
        &self,
        gate_session: &GateSession,
        throttle: &ThrottleHandle,
        connection: C,
        requests: &TaskTracker,
    ) -> Result<(), C::Error> {
        let Some(place) = gate_session.place() else { return self.until_stopped(connection, requests).await };
        let refused_for = async |time| {
            if gate_session.is_refused() {
                sleep(time).await;
            }
            if !gate_session.is_refused() {
                std::future::pending::<()>().await;
            }
        };
        let dismissed = async {
            tokio::select! {
                () = self.stopping.cancelled() => {}
                () = refused_for(REFUSED_TIME) => {}
                // Probes of health need no login, so their end is not worth a line in the log.
                () = place.until_late() => if !throttle.has_had_call() {
                    place.report_late();
                }
            }
        };
        tokio::select! {
            ended = self.until(dismissed, connection, requests) => return ended,
            () = refused_for(3 * REFUSED_TIME) => {}
            () = place.until_far_too_late() => place.report_late(),
        }
        Ok(())
    }

    async fn until<C: GracefulConnection>(
        &self,
        end: impl Future<Output = ()>,
        connection: C,
        requests: &TaskTracker,
    ) -> Result<(), C::Error> {
        let mut connection = pin!(connection);
        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = end => connection.as_mut().graceful_shutdown(),
        }
        tokio::select! {
            ended = connection => ended,
            () = at_rest(requests) => Ok(()),
            () = self.cut.cancelled() => Ok(()),
        }
    }

    /// Stops everything. What has not ended within `grace` is told to give up, and is cut after a short time for last
    /// answers. This time matters: clients publish again on their own when their connection breaks, but not when they
    /// are told that the message may have been stored.
    pub async fn end(&self, grace: Duration) {
        self.stopping.cancel();
        self.tasks.close();
        if tokio::time::timeout(grace, self.tasks.wait()).await.is_err() {
            self.giving_up.cancel();
            let _ = tokio::time::timeout(FAREWELL_TIME_MAX, self.tasks.wait()).await;
            self.cut.cancel();
            self.tasks.wait().await;
        }
    }
}

/// Returns when no request has been running for [`FAREWELL_TIME_MAX`].
async fn at_rest(requests: &TaskTracker) {
    requests.close();
    loop {
        requests.wait().await;
        sleep(FAREWELL_TIME_MAX).await;
        if requests.is_empty() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_still_waits_at_the_end_gets_an_answer_before_the_cut() {
        let lifetime = Lifetime::default();
        let (ending, cut) = (lifetime.giving_up.clone(), lifetime.cut.clone());
        let answered = lifetime.tasks.spawn(async move {
            ending.cancelled().await;
            // The answer takes a while.
            let _ = timeout(FAREWELL_TIME_MAX / 2, std::future::pending::<()>()).await;
            !cut.is_cancelled()
        });
        lifetime.tasks.spawn(lifetime.cut.clone().cancelled_owned());
        timeout(FAREWELL_TIME_MAX * 2, lifetime.end(Duration::ZERO)).await.expect("the rest is cut");
        assert!(answered.await.unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_connection_without_a_request_under_way_is_at_rest() {
        let requests = TaskTracker::new();
        let first = requests.token();
        let mut at_rest = pin!(at_rest(&requests));
        assert!(timeout(Duration::from_hours(1), at_rest.as_mut()).await.is_err());
        drop(first);
        assert!(timeout(FAREWELL_TIME_MAX / 2, at_rest.as_mut()).await.is_err());
        let crossed_the_goodbye = requests.token();
        assert!(timeout(Duration::from_hours(1), at_rest.as_mut()).await.is_err());
        drop(crossed_the_goodbye);
        timeout(FAREWELL_TIME_MAX * 2, at_rest).await.expect("nothing is under way");
    }
}
