//! A stream's schema check shows its schemas to publishers: refusals name fields, and encoded rows get defaults.
//! These are the notes of `acl explain` about that way.

use liftbridge_auth::{Action, Authorized};

use crate::bypass_notes::first_notes;
use crate::gate::Shared;
use crate::needs::{Need, to_read};
use crate::permissions::Permissions;

/// Whether the client can give this stream a subject.
pub(crate) fn may_choose_subject(permissions: &Permissions, stream: &str) -> bool {
    [Action::CreateStream, Action::AlterStream].into_iter().any(|action| permissions.allows(Need::on(action, stream)))
}

impl Shared {
    /// The notes about publishing to a checked stream, or about reading its subject.
    pub(crate) fn ways_by_schema_check(&self, permissions: &Permissions, need: Need<'_>) -> Vec<String> {
        let Ok(broker) = self.broker() else { return Vec::new() };
        let chosen = broker.schemas().chosen_subjects(&Authorized::internal(()));
        let all = chosen.iter().filter_map(|it| note_about(it.stream.as_str(), &it.subject, permissions, need));
        first_notes(all, "checked streams")
    }
}

fn note_about(stream: &str, subject: &str, permissions: &Permissions, need: Need<'_>) -> Option<String> {
    let publish = Need::on(Action::Publish, stream);
    let read = to_read(subject);
    if ![publish, read].contains(&need) || !permissions.allows(publish) || permissions.allows(read) {
        return None;
    }
    Some(if may_choose_subject(permissions, stream) {
        let resource = read.resource.name;
        format!("the client's messages fail the schema check of `{stream}` without `FetchMetadata` on `{resource}`")
    } else {
        format!("the client may publish to `{stream}`, whose schema check shows fields and defaults of `{subject}`")
    })
}
