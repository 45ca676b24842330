//! This server as a cluster member: the session with the controller, agreement on metadata, links to other servers.

mod agreement;
mod feature_level;
mod heartbeats;
mod inbox;
mod lifecycle;
mod majority;
mod member;
mod moved_servers;
mod patience;
mod peer_frames;
mod progress;
mod propose;
mod readiness;
mod removal;
mod replicate;

pub(crate) use heartbeats::send_heartbeats;
pub(crate) use inbox::{Inbox, answered};
pub(crate) use lifecycle::{Lifecycle, Phase};
pub(crate) use member::ClusterMember;
pub(crate) use patience::Patience;
pub use peer_frames::{FrameInbox, PeerFrames};
pub(crate) use progress::{Progress, ProgressReporter};
pub(crate) use readiness::Readiness;
pub(crate) use removal::{Question, ask_whether_removed, request_of};
