//! Carries out on this server what was committed to the metadata log.

mod follow_metadata;
mod full_disk;
mod handover;
mod heartbeats;
mod metadata_requests;
mod paused_replicas;
mod scrub_rounds;
mod stepwise_handover;

pub(crate) use follow_metadata::MetadataFollower;
pub(crate) use full_disk::make_way_when_full;
pub(crate) use handover::give_back_leaderships;
pub(crate) use heartbeats::send_heartbeats;
pub(crate) use metadata_requests::carry_out_requests;
pub(crate) use paused_replicas::complete_paused;
pub(crate) use scrub_rounds::scrub_in_rounds;
pub use stepwise_handover::TransferPace;
