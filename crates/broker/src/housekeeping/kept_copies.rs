//! Deletes the files of former replicas once their leader has all their messages. The others stay, and are reported,
//! until an operator discards them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use liftbridge_commitlog::{LogView, Rehearsal, SegmentSummary, Volume};
use liftbridge_coordinator::WARNING_PREFIX;
use liftbridge_metadata_raft::HOUSEKEEPING_LEVEL;
use liftbridge_partition::{KeptCopy, LogKey, RunState, place_of, spawn_blocking};
use liftbridge_types::Offset;

use crate::housekeeping_state::KnownCopy;
use crate::node::Node;
use crate::peers::calls::AskEpochEnd;
use crate::rules::kept_copies::{CopyContent, LeaderEpochEnd, Verdict};

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
const CHECKS_AT_ONCE_MAX: usize = 8;
/// The pause between two questions about one copy grows up to this.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A copy that has no verdict for so long is reported.
const UNCHECKED_TIME_MAX: Duration = Duration::from_mins(5);
/// The most copies that the health of a server describes.
const LINES_MAX: usize = 10;

const KEPT_COPIES: &str = "liftbridge_kept_copies";

/// Runs until the node is gone or stops.
pub(crate) async fn check_kept_copies(node: Weak<Node>) {
    while let Some(node) = Node::after(&node, LOOK_INTERVAL).await {
        let replicas = &node.replicas;
        let now = replicas.clock.elapsed();
        replicas.kept_copies.add(replicas.host.take_released_copies(), now);
        let due = {
            let mut known = replicas.kept_copies.known.lock();
            // The files of a deleted stream have gone with its directory.
            known.retain(|_, copy| replicas.streams.get_by_id(copy.files.stream).is_some());
            for copy in known.values_mut().filter(|copy| !copy.is_logged) {
                let line = node.kept_copy_line(&copy.files);
                copy.is_logged = line.inspect(|line| tracing::error!("this server {line}")).is_some();
            }
            Vec::from_iter(known.values().filter(|it| it.files.lacked_from.is_none() && it.due_at <= now).cloned())
        };
        stream::iter(due).for_each_concurrent(CHECKS_AT_ONCE_MAX, |copy| check(&node, copy)).await;
    }
}

async fn check(node: &Node, mut copy: KnownCopy) {
    let directory = copy.files.directory();
    let volume = Arc::clone(&node.replicas.volume);
    if copy.content.is_none() {
        let volume = Arc::clone(&volume);
        let files = copy.files.clone();
        copy.content = spawn_blocking(move || content_of(&*volume, &files)).await.ok().flatten();
    }
    let verdict = verdict(node, &copy).await.unwrap_or(Verdict::AskAgain);
    let files = copy.files.clone();
    let carry_out = move || match verdict {
        Verdict::Delete => volume.remove_directory(&files.directory()).map(|()| None),
        Verdict::Keep(offset) => files.keep_from(&*volume, offset).map(Some),
        Verdict::AskAgain => Ok(Some(files)),
    };
    let remaining = match spawn_blocking(carry_out).await {
        Ok(Ok(remaining)) => remaining,
        Ok(Err(error)) => {
            tracing::warn!(directory, %error, "the files of a former replica stay as they are: trying again");
            Some(copy.files.clone())
        }
        Err(_) => return,
    };
    let mut known = node.replicas.kept_copies.known.lock();
    // An operator may have discarded it meanwhile.
    let Some(files) = known.remove(&directory).and(remaining) else { return };
    let now = node.replicas.clock.elapsed();
    let due_at = now + now.saturating_sub(copy.found_at).min(PAUSE_MAX);
    known.insert(files.directory(), KnownCopy { files, due_at, ..copy });
}

/// Whether a copy has waited so long for its verdict that it is reported.
fn is_overdue(copy: &KnownCopy, now: Duration) -> bool {
    now.saturating_sub(copy.found_at) > UNCHECKED_TIME_MAX
}

/// The start of the first segment that has offsets without a record.
fn first_gap(view: &LogView) -> Option<Offset> {
    let has_gap = |it: &SegmentSummary| it.record_count < it.offsets.end.since(it.offsets.start);
    view.segments().into_iter().find(has_gap).map(|segment| segment.offsets.start)
}

/// Reads the files without changing them. Blocks on file I/O.
fn content_of(volume: &dyn Volume, files: &KeptCopy) -> Option<CopyContent> {
    let directory = files.directory();
    let log = Rehearsal::of(&volume.directory(&directory));
    let log = log.inspect_err(|error| tracing::warn!(directory, %error, "a former replica cannot be read")).ok()?;
    Some(CopyContent {
        offsets: log.offsets(),
        high_watermark: log.high_watermark(),
        epochs: log.leader_epochs().to_vec(),
        has_gaps: first_gap(&log.view()).is_some(),
    })
}

/// `None` if the leader cannot tell now.
async fn verdict(node: &Node, copy: &KnownCopy) -> Option<Verdict> {
    let KeptCopy { stream, partition, .. } = copy.files;
    let content = copy.content.as_ref()?;
    let name = node.replicas.streams.get_by_id(stream)?.name.clone();
    let agreed = node.member.metadata.state().streams().get(name.as_str()).filter(|it| it.id == stream).cloned()?;
    let agreed = agreed.partition(partition)?;
    let Some(claim) = content.claim(agreed.unclean_epoch, agreed.trimmed_to) else { return Some(Verdict::Delete) };
    let question = AskEpochEnd { partition: (stream, partition), epoch: claim.epoch };
    match node.member.ask(agreed.leader.as_ref()?, question).await.ok()? {
        Some(answer) => Some(content.verdict(&claim, answer)),
        // A leader of an older release cannot tell. Then only the metadata shows what may be missing.
        None if node.member.metadata.state().feature_level() < HOUSEKEEPING_LEVEL && !claim.is_in_doubt => {
            Some(Verdict::Delete)
        }
        None => None,
    }
}

impl Node {
    /// The answer to [`AskEpochEnd`].
    pub(crate) async fn led_epoch_end(&self, question: AskEpochEnd) -> Option<LeaderEpochEnd> {
        let AskEpochEnd { partition: (stream, partition), epoch } = question;
        let replica = Arc::clone(self.replicas.streams.get_by_id(stream)?.partition(partition)?.leading_replica()?);
        let view = replica.view_for_upload().await?;
        let seen = replica.published_state().seen();
        // A new leader may not know yet what is committed, or may still compare its log with the others.
        if seen.state != RunState::Paused && !(seen.leads && seen.high_watermark >= seen.led_from) {
            return None;
        }
        let (_, damage) = replica.published_state().storage();
        let first_damaged = damage.first().map(|offsets| offsets.start);
        let first_gap = first_gap(&view);
        let found = spawn_blocking(move || view.end_of_epoch(epoch, view.log_end())).await;
        let (epoch, end) = found.ok()?.ok()?;
        Some(LeaderEpochEnd { epoch, end, first_damaged, first_gap })
    }

    /// Deletes all that this server keeps of a partition although the leader lacks it, or may lack it. Returns how many
    /// copies that were.
    pub(crate) async fn discard_copies(&self, (stream, partition): LogKey) -> Result<u32, String> {
        let replica =
            self.replicas.streams.get_by_id(stream).and_then(|it| it.partition(partition)?.replica().cloned());
        let mut count = match replica {
            Some(replica) => u32::from(replica.discard_diverged_log().await),
            None => 0,
        };
        let known = &self.replicas.kept_copies.known;
        let is_meant = |copy: &KnownCopy| copy.files.stream == stream && copy.files.partition == partition;
        let mut copies = Vec::from_iter(known.lock().values().filter(|it| is_meant(it)).cloned());
        // Only what the operator has been told of goes. A copy without a verdict goes only if there is nothing else.
        let now = self.replicas.clock.elapsed();
        let has_verdicts = count > 0 || copies.iter().any(|copy| copy.files.lacked_from.is_some());
        copies.retain(|copy| copy.files.lacked_from.is_some() || !has_verdicts && is_overdue(copy, now));
        for directory in copies.iter().map(|copy| copy.files.directory()) {
            let volume = Arc::clone(&self.replicas.volume);
            let place = place_of(&*volume, &directory);
            let removed = directory.clone();
            let removed = spawn_blocking(move || volume.remove_directory(&removed)).await;
            removed
                .unwrap_or_else(|error| Err(std::io::Error::other(error)))
                .map_err(|it| format!("`{place}`: {it}"))?;
            tracing::warn!(place, "an operator has discarded the files of a former replica");
            known.lock().remove(&directory);
            count += 1;
        }
        Ok(count)
    }

    /// Lines for operators about the copies that stay. Those of streams that a client `sees` are described, and the
    /// others counted.
    pub(crate) fn kept_copies_lines(&self, sees: impl Fn(&str) -> bool) -> Vec<String> {
        let now = self.replicas.clock.elapsed();
        let copies = Vec::from_iter(self.replicas.kept_copies.known.lock().values().cloned());
        let (kept, unchecked): (Vec<_>, Vec<_>) = copies.iter().partition(|copy| copy.files.lacked_from.is_some());
        let is_seen = |copy: &&&KnownCopy| {
            self.replicas.streams.get_by_id(copy.files.stream).is_some_and(|stream| sees(stream.name.as_str()))
        };
        let described = kept.iter().filter(is_seen).filter_map(|copy| self.kept_copy_line(&copy.files));
        let mut lines = Vec::from_iter(described.take(LINES_MAX));
        if lines.len() < kept.len() {
            lines
                .push(format!("keeps {} copies with messages that their leaders lack: its log names them", kept.len()));
        }
        let late = unchecked.iter().filter(|copy| is_overdue(copy, now)).filter(is_seen);
        lines.extend(late.filter_map(|copy| self.unchecked_copy_line(&copy.files)).take(LINES_MAX));
        lines
    }

    fn unchecked_copy_line(&self, copy: &KeptCopy) -> Option<String> {
        let name = self.replicas.streams.get_by_id(copy.stream)?.name.clone();
        Some(format!(
            "{WARNING_PREFIX}the files of a former replica stay in `{}`, because they cannot be read, or no leader has \
             confirmed that it has their messages. `liftbridge-admin partitions discard {name} {} {}` deletes them",
            place_of(&*self.replicas.volume, &copy.directory()),
            copy.partition,
            self.member.id
        ))
    }

    /// `None` unless the leader is known to lack messages of the copy.
    fn kept_copy_line(&self, copy: &KeptCopy) -> Option<String> {
        let offset: Offset = copy.lacked_from?;
        let stream = self.replicas.streams.get_by_id(copy.stream)?;
        let name = &stream.name;
        let partition = copy.partition;
        let stored_as = match stream.settings.encryption {
            true => format!(" --stored-as {}", copy.former_directory()),
            false => String::new(),
        };
        Some(format!(
            "keeps messages of partition {partition} of `{name}` that the leader lacks, and may have the only copy. Save \
             them with `liftbridge-admin log export {} --from offset:{offset}{stored_as}`. Then give them up with \
             `liftbridge-admin partitions discard {name} {partition} {}`",
            place_of(&*self.replicas.volume, &copy.directory()),
            self.member.id
        ))
    }

    /// Updates the gauge of the copies that wait for an operator.
    pub(crate) fn show_kept_copies(&self) {
        let count = self.replicas.kept_copies.known.lock().values().filter(|it| it.files.lacked_from.is_some()).count();
        let help = "Former replicas whose files this server keeps, because they have messages that the leader lacks.";
        metrics::describe_gauge!(KEPT_COPIES, metrics::Unit::Count, help);
        metrics::gauge!(KEPT_COPIES).set(u32::try_from(count).unwrap_or(u32::MAX));
    }
}
