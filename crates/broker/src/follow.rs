//! Carries out on this server what was committed to the metadata log.
//!
//! On each server, `broker/follow/follow_metadata` carries out the resulting events in order;
//! `broker/rules/committed_changes` decides which work an event means. A starting server registers first, then opens
//! its partitions as they are agreed at one index. While it waits for the other servers it answers questions about
//! metadata (`broker/cluster/readiness`), and takes no messages.
//!
//! `broker/cluster/agreement` sends a change to the controller. An RPC returns when its change was carried out on this
//! server.
//!
//! `broker/follow/heartbeats` keeps the session with the controller, by the rules of `broker/rules/session`. Each
//! answered heartbeat renews the broker's lease. When the lease ends, partitions that have replicas elsewhere store
//! nothing more here, because another replica may lead them by now. `broker/publish/forwarding` keeps messages for
//! other leaders in order while leadership moves.
//!
//! A stopping server announces its stop in the metadata, so it gets no new leaderships. It moves its own in steps
//! (`broker/follow/stepwise_handover`), and then fences itself. One deadline in `server/process/stop` bounds all of it.

mod entries;
mod follow_metadata;
mod full_disk;
mod handover;
mod heartbeats;
mod metadata_requests;
mod network_watch;
mod paused_replicas;
mod running_copies;
mod scrub_rounds;
mod slow_disk;
mod stepwise_handover;

pub(crate) use follow_metadata::MetadataFollower;
pub(crate) use full_disk::make_way_when_full;
pub(crate) use handover::give_back_leaderships;
pub(crate) use heartbeats::send_heartbeats;
pub(crate) use metadata_requests::carry_out_requests;
pub(crate) use network_watch::watch_network;
pub(crate) use paused_replicas::complete_paused;
pub(crate) use scrub_rounds::scrub_in_rounds;
pub(crate) use slow_disk::check_disk_speed;
pub use stepwise_handover::TransferPace;
