//! A stamp together with the client that has sent it.

use liftbridge_auth::{Authorized, Owner};
use liftbridge_partition::Publish;
use liftbridge_types::Stamp;

/// A stamp, and the client that has sent it.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentStamp<'a> {
    pub(super) stamp: Stamp,
    pub(super) sender: &'a Owner,
    /// Kafka's idempotent producers raise their epochs by themselves, after a batch has failed.
    pub(super) is_kafka: bool,
}

impl<'a> SentStamp<'a> {
    /// `None` if the request has no stamp, or is the server's own.
    #[inline]
    pub(super) fn of(request: &'a Authorized<Publish>) -> Option<Self> {
        Some(Self { stamp: request.request().stamp?, sender: request.owner()?, is_kafka: false })
    }
}

/// The request for the partition. Only a message that follows no other one can bring a new producer, so only such a
/// message carries its owner.
#[inline]
pub(super) fn with_owner(request: Authorized<Publish>) -> Publish {
    match SentStamp::of(&request).filter(|sent| sent.stamp.after.is_none()) {
        Some(sent) => Publish { owner: Some(sent.sender.clone()), ..request.into_request() },
        None => request.into_request(),
    }
}
