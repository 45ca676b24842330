//! Chooses the cluster whose archive is restored, if several share a store.

use std::sync::Arc;

use liftbridge_tiered_storage::{ArchiveError, Folder, Store, clusters_in, is_legal_backup_name};

use crate::errors::ArchiveCallError::{self, Refused};

/// A refusal travels in a header, so it names only so many backups of each cluster.
const SHOWN_BACKUPS_MAX: usize = 10;

/// What a restore says about the cluster that it wants.
pub(super) struct Wanted<'a> {
    pub(super) url: &'a str,
    pub(super) cluster_id: Option<&'a String>,
    pub(super) backup: Option<&'a String>,
    pub(super) effect: EffectOnArchive,
    /// Empty if all are restored.
    pub(super) streams: &'a [String],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EffectOnArchive {
    Reads,
    /// The archive is adopted, so its cluster can no longer write to it.
    Closes,
}

struct Source {
    cluster_id: String,
    backups: Vec<String>,
}

/// The id of the cluster that the request means.
pub(super) async fn choose_cluster(
    store: &Arc<dyn Store>,
    request: &Wanted<'_>,
    own_id: &str,
) -> Result<String, ArchiveCallError> {
    let found = find_cluster(store, request, own_id).await?;
    if request.effect == EffectOnArchive::Reads || request.cluster_id.is_some() || found == own_id {
        return Ok(found);
    }
    // A cluster without new messages writes nothing, so an archive does not show whether its cluster is gone. Only one
    // that is closed already cannot be harmed.
    match Folder::new(Arc::clone(store), &found).check_open().await {
        Err(ArchiveError::Closed(_)) => Ok(found),
        Err(error) => Err(error.into()),
        Ok(()) => Err(Refused(format!(
            "{} has the archive of `{found}`, and adopting it stops that cluster's uploads for good. If that is the \
             cluster that is gone, add `--cluster {found}`",
            request.url
        ))),
    }
}

async fn find_cluster(store: &Arc<dyn Store>, request: &Wanted<'_>, own_id: &str) -> Result<String, ArchiveCallError> {
    let url = request.url;
    let clusters = clusters_in(store).await?;
    match (request.cluster_id, &clusters[..]) {
        (_, []) => return Err(Refused(format!("{url} has no archive: check the bucket and its prefix"))),
        (Some(wanted), _) if clusters.contains(wanted) => return Ok(wanted.clone()),
        (None, [only]) => return Ok(only.clone()),
        _ => {}
    }

    let mut sources = Vec::new();
    for cluster_id in clusters {
        let mut backups = Folder::new(Arc::clone(store), &cluster_id).pins().await?;
        backups.retain(|name| is_legal_backup_name(name));
        sources.push(Source { cluster_id, backups });
    }
    let mut fitting = Vec::from_iter(sources.iter().filter(|source| source.fits(request)));
    // A new cluster may have begun an archive of its own in the same bucket. It cannot mean that one, unless it has a
    // backup with the wanted name.
    if fitting.len() > 1 && request.streams.is_empty() {
        fitting.retain(|source| source.cluster_id != own_id || source.has_backup_of(request));
    }
    let problem = match fitting[..] {
        [only] => return Ok(only.cluster_id.clone()),
        [] if request.cluster_id.is_none() => "there is no such backup",
        _ => "name one with --cluster",
    };
    let all = Vec::from_iter(sources.iter().map(Source::described)).join(", ");
    Err(Refused(format!("{url} has the archives of {all}: {problem}. This cluster is `{own_id}`")))
}

impl Source {
    fn fits(&self, request: &Wanted<'_>) -> bool {
        // The name of a backup is too little reason to close one of several other clusters' archives.
        let chooses_by_backup = request.backup.is_some() && request.effect == EffectOnArchive::Reads;
        request.cluster_id.is_none_or(|wanted| *wanted == self.cluster_id)
            && (!chooses_by_backup || self.has_backup_of(request))
    }

    fn has_backup_of(&self, request: &Wanted<'_>) -> bool {
        request.backup.is_some_and(|wanted| self.backups.contains(wanted))
    }

    /// Names often end with a date, so the last ones are shown.
    fn described(&self) -> String {
        let hidden_count = self.backups.len().saturating_sub(SHOWN_BACKUPS_MAX);
        let shown = self.backups[hidden_count..].join(", ");
        match hidden_count {
            _ if shown.is_empty() => format!("`{}` (no backups)", self.cluster_id),
            0 => format!("`{}` (backups: {shown})", self.cluster_id),
            _ => format!("`{}` (backups: {shown}, and {hidden_count} more)", self.cluster_id),
        }
    }
}
