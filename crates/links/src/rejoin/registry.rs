//! A registry gives way to one whose log it does not share. A restore makes such a registry: it has the old schemas
//! with their ids in a new log. If it stayed writable, it and the survivor's would give one id to different schemas.
//!
//! All its records become strays. From there on, the way back is that of any former source.

use liftbridge_broker::{CommittedOffsets, LinkError};
use liftbridge_types::PartitionId;
use liftbridge_types::internal_streams::SCHEMAS;

use super::{RemoteStream, RemoteStreams};
use crate::Links;
use crate::commands::{CommandResult, Selection};
use crate::facts::{FactKind, LinkedNames, Outcome, about_registry};
use crate::rules::roles;
use crate::stored::{Stream, span};

impl Links {
    pub(super) async fn rejoin_other_registry(
        &self,
        remote: &RemoteStreams<'_>,
        selection: Selection,
    ) -> CommandResult {
        let Some(own) = self.stream(SCHEMAS.name) else { return Ok(Vec::new()) };
        let was_interrupted = own.stored.was_source && self.check_strays_known(&own).is_err();
        if remote.by_identity.contains_key(&own.stored.identity) || own.version > 0 && !was_interrupted {
            return Ok(Vec::new());
        }
        let Some(RemoteStream { link, stream: theirs }) = self.registry_to_follow(remote) else {
            return Ok(Vec::new());
        };
        // Two clusters may have separate registries on purpose, so this takes the exact name.
        if selection == Selection::Pattern {
            let text = format!(
                "is not the registry of `{}`. If it is a restored copy of that, run `links rejoin __schemas`",
                link.name
            );
            let has_had_failover = theirs.generation > 0;
            return Ok(if has_had_failover {
                vec![about_registry(FactKind::OtherRegistry, &text)]
            } else {
                Vec::new()
            });
        }
        self.local().check_failover_level()?;

        let cluster_id = &link.stored.cluster_id;
        let demoting = self.change_stream(SCHEMAS.name, |own| {
            roles::become_mirror(&mut own.stored, cluster_id, SCHEMAS.name, theirs.generation);
            Ok::<_, LinkError>(())
        });
        self.list_all_as_strays(&demoting.await?).await?;

        let names = LinkedNames { stream: SCHEMAS.name, link: &link.name, source_stream: SCHEMAS.name };
        let text = "is read-only. `links reset __schemas` gives the source the schemas that it lacks, and copies it";
        Ok(vec![Outcome::Rejoined(names).to_fact(), about_registry(FactKind::RegistryNeedsReset, text)])
    }

    /// The writable registry of a linked cluster. Of several, it is that of the cluster whose streams are copied here.
    fn registry_to_follow<'a>(&self, remote: &'a RemoteStreams<'a>) -> Option<&'a RemoteStream<'a>> {
        let all = remote.by_identity.values().flatten();
        let mut writable =
            Vec::from_iter(all.filter(|it| it.stream.name == SCHEMAS.name && it.stream.source_cluster.is_empty()));
        if writable.len() > 1 {
            writable.retain(|it| !self.streams_copied_by(it.link).is_empty());
        }
        if let [only] = writable[..] { Some(only) } else { None }
    }

    /// The offsets of the registry's only partition.
    pub(crate) async fn registry_log(&self, registry: &Stream) -> Result<CommittedOffsets, LinkError> {
        let logs = self.local().committed(registry.partition_keys().collect()).await;
        logs.into_values().next().ok_or_else(|| LinkError::unavailable("the registry has no leader"))
    }

    async fn list_all_as_strays(&self, registry: &Stream) -> Result<(), LinkError> {
        let partition = PartitionId::default();
        let log = self.registry_log(registry).await?;
        let all = log.start..log.high_watermark;
        let saving = self.update_partition_state(registry, partition, |state| {
            state.stored.strays = if all.is_empty() { Vec::new() } else { vec![span(partition, &all)] };
            state.stored.compared_after = registry.stored.source_changes;
        });
        saving.await
    }
}
