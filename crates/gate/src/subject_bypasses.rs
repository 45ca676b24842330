//! The ways by which subjects lead around the rules for a stream, as notes of `acl explain`.

use liftbridge_auth::{Action, Kind, Named, Scope};

use crate::bypass_notes::first_notes;
use crate::gate::Shared;
use crate::needs::Need;
use crate::partition_subjects::{PartitionSubjects, has_wildcard, is_wildcard};
use crate::permissions::Permissions;

impl Shared {
    /// The notes about reading or writing a stream.
    pub(crate) fn ways_by_subject(&self, permissions: &Permissions, need: Need<'_>) -> Vec<String> {
        if need.resource.kind != Kind::Stream || !matches!(need.action, Action::Publish | Action::Subscribe) {
            return Vec::new();
        }
        let streams = self.listening_streams();
        let streams = Vec::from_iter(streams.iter().map(|stream| PartitionSubjects::of(stream)));
        let Some(asked) = streams.iter().find(|it| it.stream == need.resource.name) else { return Vec::new() };
        let is_allowed = permissions.allows(need);
        let is_opposite =
            |other: &&PartitionSubjects<'_>| permissions.allows(Need::on(need.action, other.stream)) != is_allowed;
        let by_streams = streams.iter().filter(is_opposite).filter_map(|other| {
            if is_allowed { by_stream(need.action, asked, other) } else { by_stream(need.action, other, asked) }
        });

        let mut notes = Vec::new();
        if !is_allowed {
            notes.extend(by_right(permissions, need.action, asked));
        }
        notes.extend(first_notes(by_streams, "streams"));
        notes
    }
}

/// How the right on the stream `open` reaches the stream `closed`.
fn by_stream(action: Action, open: &PartitionSubjects<'_>, closed: &PartitionSubjects<'_>) -> Option<String> {
    // Further partitions of both meet only if the streams' own subjects do.
    let subject = open.shared_with(closed.subject).chain(closed.shared_with(open.subject)).next()?;
    let passes_on = !has_wildcard(open.subject);
    let open = open.stream;
    let closed = closed.stream;
    match action {
        Action::Publish => passes_on.then(|| {
            format!("the client may publish to `{open}`: with NATS, `{closed}` gets a copy by the subject `{subject}`")
        }),
        _ => Some(format!(
            "the client may read `{open}`, which gets the same messages as `{closed}` by the subject `{subject}`"
        )),
    }
}

/// A right on a subject that a partition of the stream listens on.
fn by_right(permissions: &Permissions, action: Action, stream: &PartitionSubjects<'_>) -> Option<String> {
    let direct = if action == Action::Publish { Action::PublishToSubject } else { Action::SubscribeToSubject };
    let allowing = permissions.rights.rules().filter(|rule| !rule.denies);
    let patterns = allowing.flat_map(|rule| match &rule.scope {
        Scope::Subject(named) => patterns_of(named, stream.subject),
        _ => Vec::new(),
    });
    let by_rules = patterns.flat_map(|pattern| Vec::from_iter(stream.shared_with(&pattern)));
    stream.partitions.clone().map(|partition| stream.subject_of(partition)).chain(by_rules).find_map(|subject| {
        // A rule that denies a part of a pattern leaves the rest of it.
        let example = Vec::from_iter(subject.split('.').map(|it| if is_wildcard(it) { "_" } else { it })).join(".");
        let way =
            [direct, Action::AttachSubject].into_iter().find(|way| permissions.allows(Need::on(*way, &example)))?;
        Some(format!("the client has `{way}` on the stream's subject `{subject}`, which reaches the same messages"))
    })
}

/// Patterns within a rule's subjects. If the rule shares subjects with `subject`, one of the patterns does.
fn patterns_of(named: &Named, subject: &str) -> Vec<String> {
    match named {
        Named::Name(pattern) => vec![pattern.to_string()],
        Named::Prefix(prefix) => {
            let begun = prefix.rsplit('.').next().unwrap_or_default();
            let token = subject.split('.').nth(prefix.matches('.').count()).unwrap_or_default();
            let whole = format!("{prefix}{}", token.strip_prefix(begun).filter(|_| !is_wildcard(token)).unwrap_or(""));
            if whole.is_empty() || whole.ends_with('.') { vec![whole + ">"] } else { vec![format!("{whole}.>"), whole] }
        }
    }
}
