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
    let settings = replicas.defaults.applied().settings_of(id, overrides);
    if settings == here.settings && *overrides == here.overrides {
        return;
    }
    tracing::info!(stream = %here.name, ?settings, "stream has other settings");
    let altered = Arc::new(here.with_settings(overrides.clone(), settings));
    // Do this first, so that a replica that is opened from now on gets the new settings.
    replicas.streams.insert(Arc::clone(&altered));
    let begun: Vec<Completion> =
        altered.present_and_former_replicas().map(|replica| replica.set_settings(altered.settings.clone())).collect();
    for completion in begun {
        completion.await;
    }
    replicas.route_jetstream_subjects(Some(&here), Some(&altered));
    replicas.subscriber_changes.tell(altered.id);
}

/// Passes other defaults on to all streams.
pub(super) async fn alter_all(replicas: &Arc<LocalReplicas>) {
    let mut streams = replicas.streams.all();
    streams.sort_unstable_by_key(|stream| stream.id);
    for stream in streams {
        alter(replicas, &stream.name, stream.id, &stream.overrides).await;
    }
}
