//! Frames between components that run beside the brokers, such as the NATS attachment. The broker carries the frames
//! and does not interpret them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_types::BrokerId;

/// Sends frames to the other servers of the cluster. All messages of the brokers themselves go first.
pub trait PeerFrames: fmt::Debug + Send + Sync + 'static {
    /// From now on frames of other servers go to `inbox`. Call this before the broker starts, so that no link is
    /// missed. Only the first call has an effect.
    fn open(&self, inbox: Arc<dyn FrameInbox>);

    /// Sends a frame. `false` = there is no link, or too much data waits for it already. An accepted frame is lost
    /// only if its link is lost, and arrives after the frames accepted before it. Never blocks.
    fn send(&self, to: &BrokerId, frame: Bytes) -> bool;
}

/// Receives the frames of other servers, whose identity is already verified. Its methods must not block.
pub trait FrameInbox: Send + Sync + 'static {
    /// A frame from another server.
    fn on_frame(&self, from: &BrokerId, frame: Bytes);

    /// The link to a peer opened or closed. Frames sent before it opened may be lost. Calls with `true` and `false`
    /// alternate.
    fn on_link(&self, peer: &BrokerId, is_up: bool);
}
