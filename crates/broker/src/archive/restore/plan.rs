//! Finds the state to restore and checks it. Nothing is changed.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_metadata_raft::{ArchiveLocation, Catalogue, CataloguedStream};
use liftbridge_tiered_storage::{Archives, CatalogueName, Folder, Pin, clusters_in, is_legal_backup_name};
use liftbridge_types::{SettingOverrides, StreamName, Subject, Timestamp, TopicConfigs, matches_name};

use super::{Restore, RestoreMode, Restored, RestoredStream, is_half_restored};
use crate::errors::ArchiveCallError::{self, Refused};
use crate::node::Node;
use crate::streams::is_reserved;

/// The memory for the blocks that a restore itself reads.
const CACHE_BYTES: usize = 32 * 1024 * 1024;
const REBUILT: &str = "the archive has no catalogue, so each stream is as at its last upload. Rules and users are not \
                       restored. Deleted streams and truncated messages may come back. Run `archive verify` afterwards";

/// What a restore is going to do.
pub(super) struct Plan {
    pub(super) request: Restore,
    /// Not the server's own: a trial must not change where the server looks for an archive.
    pub(super) archives: Archives,
    pub(super) folder: Folder,
    pub(super) catalogue: Catalogue,
    pub(super) locations: Vec<ArchiveLocation>,
    pub(super) streams: Vec<Planned>,
    /// The catalogues that were read.
    names: Vec<CatalogueName>,
    notes: Vec<String>,
}

/// One stream as it is going to be.
pub(super) struct Planned {
    pub(super) old_name: StreamName,
    pub(super) stream: CataloguedStream,
}

impl Plan {
    pub(super) async fn make(node: &Node, request: Restore) -> Result<Self, ArchiveCallError> {
        let (stores, own_id) =
            (&node.replicas.archive.config.stores, node.member.metadata.state().cluster_id().to_owned());
        let store = stores.open(&request.url).map_err(Refused)?;
        let cluster_id = choose_cluster(clusters_in(&store).await?, &request, &own_id)?;
        if cluster_id == own_id && !matches!(request.mode, RestoreMode::Refer | RestoreMode::Copy) {
            return Err(Refused("this is the cluster's own archive: it can be neither adopted nor mounted".to_owned()));
        }
        let archives = Archives::new(own_id, stores.clone(), node.replicas.host.keys().clone(), CACHE_BYTES);
        let location = ArchiveLocation { cluster_id, url: store.url().to_owned() };
        let folder = archives.learn(&location)?;
        let (catalogue, names) = read_state(&archives, &folder, &request).await?;
        // The archive may have been copied to another store since.
        let mut locations = catalogue.locations.clone();
        locations.retain(|other| other.id() != location.id());
        locations.iter().try_for_each(|other| archives.learn(other).map(drop))?;
        locations.push(location);
        let mut plan =
            Self { request, archives, folder, catalogue, locations, streams: Vec::new(), names, notes: Vec::new() };
        plan.notes.extend(plan.is_rebuilt().then(|| REBUILT.to_owned()));
        for stream in plan.catalogue.streams.clone() {
            if plan.wants(&stream) {
                plan.add(node, stream).await?;
            }
        }
        plan.check(node)?;
        plan.note_other_rules(node);
        Ok(plan)
    }

    fn is_rebuilt(&self) -> bool {
        self.request.backup.is_none() && self.names.is_empty()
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

    async fn add(&mut self, node: &Node, mut stream: CataloguedStream) -> Result<(), ArchiveCallError> {
        if let Some(at) = self.request.at {
            let mut is_incomplete = false;
            for pointer in &mut stream.pointers {
                if let Some(later) = self.archives.find_time(pointer, at.plus(Duration::from_nanos(1))).await? {
                    *pointer = self.archives.narrowed(pointer, pointer.start..later).await?;
                    pointer.newest_time = pointer.newest_time.min(at);
                    is_incomplete |= pointer.is_compacted;
                }
            }
            let name = &stream.definition.name;
            self.notes.extend(
                is_incomplete.then(|| format!("`{name}` is compacted, and may lack keys that were changed later")),
            );
        }
        let (old_name, definition) = (stream.definition.name.clone(), &mut stream.definition);
        if let Some(rename) = &self.request.rename {
            let name = rename.replace('%', old_name.as_str());
            definition.name = StreamName::new(&name).map_err(|error| Refused(format!("--as: {error}")))?;
            // On the old subject it would get a copy of every new message of the old stream.
            match Subject::new(&name) {
                Ok(subject) => (definition.subject, definition.group) = (subject, None),
                Err(_) => definition.overrides.topic_configs.set(TopicConfigs::LISTENS, "false"),
            }
        }
        // These may have come from the old servers' configuration.
        let used = || stream.pointers.iter().filter(|pointer| pointer.manifest.is_some());
        let settings = node.replicas.stream_defaults.with_overrides(&definition.overrides);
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
        self.streams.push(Planned { old_name, stream });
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
        // A sweep that has not seen the pin has seen the catalogue, if that is still there.
        let is_there = match &self.request.backup {
            Some(backup) => self.folder.pins().await?.contains(backup),
            // A sweep begins with a new catalogue.
            None if self.is_rebuilt() => self.folder.catalogues().await?.is_empty(),
            None => self.folder.catalogues().await.map(|kept| self.names.iter().all(|name| kept.contains(name)))?,
        };
        is_there.then_some(()).ok_or_else(swept)
    }

    pub(super) fn described(&self) -> Restored {
        let described = |Planned { stream, .. }: &Planned| RestoredStream {
            name: stream.definition.name.to_string(),
            partitions: stream.definition.partitions,
            messages: stream.pointers.iter().map(|pointer| pointer.messages).sum(),
            bytes: stream.pointers.iter().map(|pointer| pointer.bytes).sum(),
            newest_time: stream.pointers.iter().filter(|it| it.manifest.is_some()).map(|it| it.newest_time).max(),
        };
        Restored {
            cluster_id: self.catalogue.cluster_id.clone(),
            time: self.catalogue.time,
            streams: self.streams.iter().map(described).collect(),
            notes: self.notes.clone(),
        }
    }
}

fn swept() -> ArchiveCallError {
    ArchiveCallError::Unavailable("a sweep has just deleted that state: try again".to_owned())
}

/// The cluster's own archive counts only if there is no other: a new cluster may have begun one in the same bucket.
fn choose_cluster(mut clusters: Vec<String>, request: &Restore, own_id: &str) -> Result<String, ArchiveCallError> {
    let (url, all) = (&request.url, clusters.join("`, `"));
    match &request.cluster_id {
        Some(wanted) => clusters.retain(|id| id == wanted),
        None if clusters.len() > 1 && request.streams.is_empty() => clusters.retain(|id| id != own_id),
        None => {}
    }
    match clusters.pop() {
        Some(only) if clusters.is_empty() => Ok(only),
        _ if all.is_empty() => Err(Refused(format!("{url} has no archive: check the bucket and its prefix"))),
        _ => Err(Refused(format!(
            "{url} has the archives of `{all}`: name one with --cluster. This cluster is `{own_id}`"
        ))),
    }
}

/// The backup, or the newest catalogue. For a time: the first catalogue after it, with the streams that were deleted
/// since the one before. Without a catalogue: the tables of contents. Also returns the names of the catalogues.
async fn read_state(
    archives: &Archives,
    folder: &Folder,
    request: &Restore,
) -> Result<(Catalogue, Vec<CatalogueName>), ArchiveCallError> {
    if let Some(backup) = &request.backup {
        if is_legal_backup_name(backup)
            && let Some(Pin::Catalogue(catalogue)) = archives.pin(folder, backup).await?
        {
            return Ok((*catalogue, Vec::new()));
        }
        let mut backups = folder.pins().await?;
        backups.retain(|name| is_legal_backup_name(name));
        return Err(Refused(format!("the archive has no such backup. Its backups are: {backups:?}")));
    }
    let kept = folder.catalogues().await?;
    let Some(after) = request.at.and_then(|at| kept.iter().find(|name| name.time >= at)).or(kept.last()) else {
        // A mount follows catalogues.
        let rebuilt =
            if request.mode == RestoreMode::Mount { None } else { archives.rebuild_catalogue(folder).await? };
        let none = "the archive has no catalogue yet: its cluster has not finished a round of uploads";
        return Ok((rebuilt.ok_or_else(|| Refused(none.to_owned()))?, Vec::new()));
    };
    let before = request.at.and_then(|at| kept.iter().rfind(|name| name.time < at && *name < after));
    let mut catalogue = archives.catalogue(folder, *after).await?.ok_or_else(swept)?;
    if let Some((before, at)) = before.zip(request.at) {
        let mut deleted = archives.catalogue(folder, *before).await?.ok_or_else(swept)?.streams;
        let earlier_names = BTreeSet::from_iter(deleted.iter().map(|stream| stream.definition.name.clone()));
        catalogue.streams.retain(|it| it.definition.at <= at || !earlier_names.contains(&it.definition.name));
        // Compaction since then may have removed the messages that were the newest of their keys.
        for stream in &mut catalogue.streams {
            let earlier = deleted.iter().find(|it| it.id == stream.id).map_or(&[][..], |it| &it.pointers);
            for (pointer, earlier) in stream.pointers.iter_mut().zip(earlier) {
                if pointer.is_compacted && pointer.newest_time > at {
                    pointer.clone_from(earlier);
                }
            }
        }
        let names = BTreeSet::from_iter(catalogue.streams.iter().map(|stream| stream.definition.name.clone()));
        deleted.retain(|stream| !names.contains(&stream.definition.name));
        catalogue.streams.extend(deleted);
    }
    Ok((catalogue, std::iter::once(after).chain(before).copied().collect()))
}
