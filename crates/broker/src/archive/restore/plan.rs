//! Decides how each stream is restored, and checks that it can be. Nothing is changed.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_metadata_raft::{ArchiveLocation, Catalogue, CataloguedStream};
use liftbridge_tiered_storage::{Archives, Folder};
use liftbridge_types::JetStreamSettings;
use liftbridge_types::{
    ArchiveId, ArchivePointer, SchemaSettings, SettingOverrides, StreamName, Subject, Timestamp, TopicConfigs,
    matches_name,
};

use super::source::{EffectOnArchive, Wanted, choose_cluster};
use super::state::{Origin, State};
use super::{Restore, RestoreMode, Restored, RestoredStream};
use crate::errors::ArchiveCallError::{self, Refused};
use crate::node::Node;
use crate::streams::{TRANSACTIONS, is_half_restored, is_reserved};

/// The memory for the blocks that a restore itself reads.
const CACHE_BYTES: usize = 32 * 1024 * 1024;
/// The most lines about lost messages.
const LOSSES_MAX: usize = 10;

/// What a restore is going to do.
pub(super) struct Plan {
    pub(super) request: Restore,
    /// As the old cluster saw them, with its leader epochs. A trial must not change where the server looks for one.
    pub(super) archives: Archives,
    pub(super) folder: Folder,
    pub(super) catalogue: Catalogue,
    pub(super) locations: Vec<ArchiveLocation>,
    pub(super) streams: Vec<Planned>,
    origin: Origin,
    notes: Vec<String>,
}

/// One stream as it is going to be.
pub(super) struct Planned {
    pub(super) old_name: StreamName,
    pub(super) stream: CataloguedStream,
    amount: Amount,
}

/// How much is restored. A pointer has other figures: it counts a block whole, even if only a part of it is restored.
#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    messages: u64,
    bytes: u64,
}

impl Plan {
    pub(super) async fn make(node: &Node, request: Restore) -> Result<Self, ArchiveCallError> {
        let (stores, own_id) =
            (&node.replicas.archive.config.stores, node.member.metadata.state().cluster_id().to_owned());
        let store = stores.open(&request.url).map_err(Refused)?;
        let wanted = Wanted {
            url: &request.url,
            cluster_id: request.cluster_id.as_ref(),
            backup: request.backup.as_ref(),
            effect: if request.mode == RestoreMode::Adopt { EffectOnArchive::Closes } else { EffectOnArchive::Reads },
            streams: &request.streams,
        };
        let cluster_id = choose_cluster(&store, &wanted, &own_id).await?;
        if cluster_id == own_id && !matches!(request.mode, RestoreMode::Refer | RestoreMode::Copy) {
            return Err(Refused("this is the cluster's own archive: it can be neither adopted nor mounted".to_owned()));
        }
        let archives =
            Archives::new(cluster_id.clone(), stores.clone(), node.replicas.host.keys().clone(), CACHE_BYTES);
        let location = ArchiveLocation { cluster_id, url: store.url().to_owned() };
        let folder = archives.learn(&location)?;
        let State { catalogue, origin, notes } = State::read(&archives, &folder, &request).await?;
        // The archive may have been copied to another store since.
        let mut locations = catalogue.locations.clone();
        locations.retain(|other| other.id() != location.id());
        locations.iter().try_for_each(|other| archives.learn(other).map(drop))?;
        locations.push(location);
        let mut plan = Self { request, archives, folder, catalogue, locations, streams: Vec::new(), origin, notes };
        for stream in plan.catalogue.streams.clone() {
            if plan.wants(&stream) {
                plan.add(node, stream).await?;
            }
        }
        plan.check(node)?;
        plan.check_losses().await?;
        plan.note_other_rules(node);
        Ok(plan)
    }

    /// A copy cannot leave out lost messages, because its readers would not learn of the loss.
    async fn check_losses(&mut self) -> Result<(), ArchiveCallError> {
        let streams = Vec::from_iter(self.streams.iter().map(|planned| planned.stream.clone()));
        let lost = self.archives.losses(&streams).await?;
        if let Some(fault) = lost.faults.first().filter(|_| self.request.mode == RestoreMode::Copy) {
            return Err(Refused(format!("lost messages cannot be copied, so restore without --copy: {fault}")));
        }
        self.notes.extend(lost.faults.iter().take(LOSSES_MAX).map(|fault| format!("messages are lost: {fault}")));
        for Planned { stream, .. } in self.streams.iter_mut().filter(|it| lost.incomplete.contains(&it.stream.id)) {
            if stream.pointers.iter().any(|pointer| pointer.is_compacted) && !self.request.mode.is_mount() {
                stream.pointers.iter_mut().for_each(|pointer| pointer.is_compacted = false);
                self.notes.push(format!(
                    "the old messages of `{}` stay in the archive, where they are not compacted any further",
                    stream.definition.name
                ));
            }
        }
        Ok(())
    }

    pub(super) fn is_of_own_archive(&self, node: &Node) -> bool {
        self.archives.own_id() == ArchiveId::of_cluster(node.member.metadata.state().cluster_id())
    }

    /// Whether the request is for the rights too.
    pub(super) fn restores_rights(&self) -> bool {
        let Restore { mode, streams, rename, .. } = &self.request;
        !mode.is_mount() && streams.is_empty() && rename.is_none()
    }

    /// The operator must learn before the restore that a rule which denied access may no longer apply.
    fn note_other_rules(&mut self, node: &Node) {
        let (old, present) = (&self.catalogue.access.rules, node.member.metadata.state().access().rules.clone());
        let still_apply =
            (*old == present && self.request.rename.is_none()) || (self.restores_rights() && present.is_empty());
        if !old.is_empty() && !still_apply {
            self.notes.push(
                "the old rules are not restored for these names, so other clients may be able to read the messages. Check \
                 with `acl explain`"
                    .to_owned(),
            );
        }
    }

    /// A stream of the servers is restored only by its exact name, and under another one.
    fn wants(&self, stream: &CataloguedStream) -> bool {
        let (Restore { streams, rename, at, .. }, name) = (&self.request, stream.definition.name.as_str());
        let is_named = match is_reserved(name) {
            true => rename.is_some() && streams.iter().any(|wanted| wanted == name),
            false => streams.is_empty() || streams.iter().any(|pattern| matches_name(pattern, name)),
        };
        // An imported stream has messages from before its creation.
        let existed =
            |at| stream.definition.at <= at || stream.pointers.iter().any(|it| it.messages > 0 && it.oldest_time <= at);
        is_named && at.is_none_or(existed)
    }

    /// Leaves out the messages after the time of the request. Returns how much remains.
    async fn cut(&mut self, stream: &mut CataloguedStream) -> Result<Amount, ArchiveCallError> {
        let (mut total, mut is_incomplete) = (Amount::default(), false);
        for pointer in &mut stream.pointers {
            let mut surplus = Amount::default();
            if let Some(at) = self.request.at
                && let Some(later) = self.archives.find_time(pointer, at.plus(Duration::from_nanos(1))).await?
            {
                *pointer = self.archives.narrowed(pointer, pointer.start..later).await?;
                pointer.newest_time = pointer.newest_time.min(at);
                is_incomplete |= pointer.is_compacted;
                surplus = self.after_the_end(pointer).await?;
            }
            // The first block may begin before the start.
            total.messages += pointer.messages.saturating_sub(surplus.messages).min(pointer.end.since(pointer.start));
            total.bytes += pointer.bytes.saturating_sub(surplus.bytes);
        }
        let name = &stream.definition.name;
        self.notes
            .extend(is_incomplete.then(|| format!("`{name}` is compacted, and may lack keys that were changed later")));
        if self.request.at.is_some() && JetStreamSettings::has_removals_in(&stream.definition.overrides.topic_configs) {
            self.notes.push(format!(
                "`{name}` removes single messages: it may lack some that were removed after that time, and have some \
                 that were removed before it"
            ));
        }
        Ok(total)
    }

    /// What the last block of a pointer has after the pointer's end. The bytes are those of whole batches.
    async fn after_the_end(&self, pointer: &ArchivePointer) -> Result<Amount, ArchiveCallError> {
        let Some(last) = pointer.end.previous().filter(|last| *last >= pointer.start) else {
            return Ok(Amount::default());
        };
        let mut after = Amount::default();
        for batch in self.archives.block(pointer, last, 0).await?.batches.iter() {
            if batch.header().end_offset() > pointer.end {
                after.messages += batch.records().flatten().filter(|it| it.offset >= pointer.end).count() as u64;
            }
            if batch.header().base_offset >= pointer.end {
                after.bytes += batch.bytes().len() as u64;
            }
        }
        Ok(after)
    }

    async fn add(&mut self, node: &Node, mut stream: CataloguedStream) -> Result<(), ArchiveCallError> {
        let amount = self.cut(&mut stream).await?;
        let (old_name, definition) = (stream.definition.name.clone(), &mut stream.definition);
        if let Some(rename) = &self.request.rename {
            let name = rename.replace('%', old_name.as_str());
            definition.name = StreamName::new(&name).map_err(|error| Refused(format!("--as: {error}")))?;
            SchemaSettings::keep_subjects(&mut definition.overrides.topic_configs, old_name.as_str());
            if JetStreamSettings::are_in(&definition.overrides.topic_configs) {
                self.notes.push(detach_from_subjects(&name, &mut definition.overrides.topic_configs));
            }
            // On the old subject it would get a copy of every new message of the old stream.
            match Subject::new(&name) {
                Ok(subject) => (definition.subject, definition.group) = (subject, None),
                Err(_) => definition.overrides.topic_configs.set(TopicConfigs::LISTENS, "false"),
            }
        }
        let configs = &mut definition.overrides.topic_configs;
        JetStreamSettings::note_copy(&configs.clone(), node.replicas.clock.now(), configs);
        // These may have come from the old servers' configuration.
        let used = || stream.pointers.iter().filter(|pointer| pointer.manifest.is_some());
        let settings = node.replicas.defaults.applied().streams.with_overrides(&definition.overrides);
        if let Some(pointer) = used().next().filter(|pointer| pointer.is_compacted != settings.compact_enabled) {
            definition.overrides.compact_enabled.get_or_insert(pointer.is_compacted);
        }
        if used().any(|pointer| !pointer.master_keys.is_empty()) {
            definition.overrides.encryption.get_or_insert(true);
        }
        if self.request.mode.is_mount() {
            definition.overrides.topic_configs.set(TopicConfigs::LISTENS, "false");
        } else {
            self.notes.extend(node.spare_old_messages(definition, used().map(|pointer| pointer.oldest_time).min()));
            // The stream's own limits have applied to these messages already.
            let SettingOverrides { retention_max_bytes: bytes, retention_max_messages: messages, .. } =
                &mut definition.overrides;
            for (own, limit, largest, what) in [
                (bytes, settings.retention_max_bytes, used().map(|it| it.bytes).max(), "bytes"),
                (messages, settings.retention_max_messages, used().map(|it| it.messages).max(), "messages"),
            ] {
                if own.is_none() && limit.zip(largest).is_some_and(|(limit, largest)| largest > limit) {
                    *own = Some(0);
                    let name = &definition.name;
                    self.notes.push(format!(
                        "`{name}` gets no limit of {what}, because that of the servers would remove messages"
                    ));
                }
            }
        }
        self.streams.push(Planned { old_name, stream, amount });
        Ok(())
    }

    fn check(&self, node: &Node) -> Result<(), ArchiveCallError> {
        if self.streams.is_empty() {
            let hint = "A stream that was deleted needs --at with an earlier time";
            return Err(Refused(format!("the archive has no such stream. {hint}")));
        }
        let (state, keys, mut names) = (node.member.metadata.state(), node.replicas.host.keys().ids(), BTreeSet::new());
        for CataloguedStream { definition, pointers, .. } in self.streams.iter().map(|planned| &planned.stream) {
            let name = definition.name.as_str();
            if is_reserved(name)
                || state.streams().get(name).is_some_and(|it| !is_half_restored(it))
                || !names.insert(name)
            {
                return Err(Refused(format!(
                    "stream `{name}` exists, and a restore never overwrites: choose streams with --streams, or other names \
                     with --as 'old-%'"
                )));
            }
            if let Some(key) = pointers.iter().flat_map(|pointer| &pointer.master_keys).find(|key| !keys.contains(key))
            {
                return Err(Refused(format!("stream `{name}` needs the master key `{key}`: give it to all servers")));
            }
            if definition.overrides.encryption == Some(true) && keys.is_empty() {
                return Err(Refused(format!("stream `{name}` is encrypted: give the servers a master key")));
            }
        }
        Ok(())
    }

    /// Keeps the objects of the streams from the old cluster's sweeps.
    pub(super) async fn pin(&self, now: Timestamp) -> Result<(), ArchiveCallError> {
        let pointers = self.streams.iter().flat_map(|planned| &planned.stream.pointers).collect();
        self.archives.pin_restored(pointers, now).await.map_err(|error| {
            Refused(format!("{error}. Without the right to write to the old archive, restore with --copy"))
        })?;
        self.origin.check_still_kept(&self.folder).await
    }

    pub(super) fn described(&self) -> Restored {
        let described = |Planned { stream, amount, .. }: &Planned| RestoredStream {
            name: stream.definition.name.to_string(),
            partitions: stream.definition.partitions,
            messages: amount.messages,
            bytes: amount.bytes,
            newest_time: stream.pointers.iter().filter(|it| it.manifest.is_some()).map(|it| it.newest_time).max(),
        };
        let had_transactions = self.catalogue.streams.iter().any(|it| it.definition.name.as_str() == TRANSACTIONS.name);
        let of_transactions = had_transactions.then(|| {
            "the cluster had transactions. If producers ran during the upload, some partitions may lack their part of \
             one, and positions may not match outputs"
                .to_owned()
        });
        Restored {
            cluster_id: self.catalogue.cluster_id.clone(),
            time: self.catalogue.time,
            streams: self.streams.iter().map(described).collect(),
            notes: self.notes.iter().cloned().chain(of_transactions).collect(),
        }
    }
}

/// No two JetStream streams may have the same subjects, so one that gets another name gives up its own. Returns a note.
fn detach_from_subjects(name: &str, configs: &mut TopicConfigs) -> String {
    // Only the index of a JetStream stream knows which messages are removed.
    if JetStreamSettings::has_removals_in(configs) {
        configs.set(JetStreamSettings::SUBJECTS, name);
        return format!(
            "`{name}` takes only messages on the subject `{name}`. Its messages keep their subjects, so no client finds the \
             keys of a bucket there: read them with `liftbridge-admin subscribe`"
        );
    }
    let ordinary = configs.iter().filter(|(name, _)| !name.starts_with(JetStreamSettings::CONFIG));
    *configs = ordinary.map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
    format!("`{name}` is an ordinary stream, so JetStream's API does not show it")
}
