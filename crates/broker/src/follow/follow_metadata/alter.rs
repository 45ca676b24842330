//! Streams whose settings change while they are in use.

use std::sync::Arc;

use liftbridge_partition::Completion;
use liftbridge_types::{SettingOverrides, StreamId, StreamName};

use crate::streams::LocalReplicas;

/// Gives the replicas of a stream new settings, if they differ from the old ones. Returns when all replicas use them.
pub(super) async fn alter(
    replicas: &Arc<LocalReplicas>,
    name: &StreamName,
    id: StreamId,
    overrides: &SettingOverrides,
) {
    let Some(here) = replicas.streams.get_with_id(name, id) else { return };
    if replicas.member.owns(name.as_str()) {
        // It may have been an ordinary stream until now.
        replicas.detach_subjects(&here);
    }
    let settings = replicas.stream_defaults.with_overrides(overrides);
    if settings == here.settings {
        return;
    }
    tracing::info!(stream = %here.name, ?settings, "stream has other settings");
    let altered = Arc::new(here.with_settings(settings));
    // Do this first, so that a replica that is opened from now on gets the new settings.
    replicas.streams.insert(Arc::clone(&altered));
    let begun: Vec<Completion> =
        altered.present_and_former_replicas().map(|replica| replica.set_settings(altered.settings.clone())).collect();
    for completion in begun {
        completion.await;
    }
    replicas.subscriber_changes.tell(altered.id);
}
