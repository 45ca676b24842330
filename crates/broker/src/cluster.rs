//! This server as a cluster member: agreement on metadata, its role, links to other servers.

mod agreement;
mod call_timeout;
mod contact;
mod lifecycle;
mod majority;
mod member;
mod moved_servers;
mod peer_frames;
mod progress;
mod readiness;
mod removal;

pub(crate) use agreement::{TIMEOUT, answered};
pub(crate) use call_timeout::{CATCHING_UP_TIMEOUT, CallTimeout};
pub(crate) use contact::LinkNumber;
pub(crate) use lifecycle::{Lifecycle, Phase};
pub(crate) use member::ClusterMember;
pub use peer_frames::{FrameInbox, PeerFrames};
pub(crate) use progress::{Progress, ProgressReporter};
pub(crate) use readiness::Readiness;
pub(crate) use removal::{Question, ask, ask_whether_removed, request_of};
