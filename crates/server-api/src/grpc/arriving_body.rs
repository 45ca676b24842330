//! A request body that ends with an error when the server stops before the body has arrived completely. Such a
//! request was never carried out, so there is nothing to finish.

use std::pin::Pin;
use std::task::Context;

use liftbridge_broker::MetadataUnavailable;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::watched_body::{Polled, Watch, WatchedBody};

/// A body that ends with an error if its reader has to wait while the server stops.
pub(super) type ArrivingBody<B> = WatchedBody<B, UntilStop>;

impl<B> ArrivingBody<B> {
    /// A body whose reader waits at most until `stopping`.
    pub(super) fn until(stopping: CancellationToken, body: B) -> Self {
        Self::new(body, UntilStop { stopping, stopped: None })
    }
}

/// Ends the wait for a body when the server stops.
pub(super) struct UntilStop {
    stopping: CancellationToken,
    /// `None` until a reader has to wait. Most bodies arrive together with their request.
    stopped: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

impl Watch for UntilStop {
    fn on_polled(&mut self, polled: Polled, context: &mut Context<'_>) -> Polled {
        if polled.is_ready() {
            return polled;
        }
        let stopped = self.stopped.get_or_insert_with(|| Box::pin(self.stopping.clone().cancelled_owned()));
        stopped.as_mut().poll(context).map(|()| Some(Err(super::status::of(&MetadataUnavailable::ShuttingDown))))
    }
}
