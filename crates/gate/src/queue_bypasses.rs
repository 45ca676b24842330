//! The ways by which the copies of queues lead around the rules for a stream, as notes of `acl explain`.

use liftbridge_auth::{Action, Kind};
use liftbridge_broker::{Queue, named_streams, rights_for_copies, targets_of};
use liftbridge_queues::failed_stream;

use crate::bypass_notes::first_notes;
use crate::gate::Shared;
use crate::needs::Need;
use crate::permissions::Permissions;

impl Shared {
    /// The notes about reading or writing a stream.
    pub(crate) fn queue_bypass_notes(&self, permissions: &Permissions, need: Need<'_>) -> Vec<String> {
        let is_about_stream =
            need.resource.kind == Kind::Stream && matches!(need.action, Action::Publish | Action::Subscribe);
        let queues =
            self.broker().ok().filter(|_| is_about_stream).map(|broker| broker.queues().all()).unwrap_or_default();
        let all = queues.iter().filter_map(|queue| note_about(queue, permissions, need));
        first_notes(all, "queues")
    }
}

fn note_about(queue: &Queue, permissions: &Permissions, need: Need<'_>) -> Option<String> {
    if !rights_for_copies(queue).iter().any(|right| Need::on(right.action, &right.stream) == need) {
        return None;
    }
    let name = queue.name.as_str().escape_debug();
    let condition = match queue.owner() {
        Some(owner) if *owner.name() == *permissions.identity.name => {
            return Some(format!("the client owns the queue `{name}`, whose copies wait without this right"));
        }
        _ if permissions.allows(need) => return None,
        Some(owner) => format!("while its owner `{}` has the rights", owner.name().escape_debug()),
        None => "without any right, because it has no owner".to_owned(),
    };
    let may = |action, name: &str| permissions.allows(Need::on(action, name));
    let reports = queue.settings().reports.then(|| failed_stream(queue.name.as_str()));
    let may_report = reports.is_some_and(|reports| may(Action::Publish, &reports));
    if need.action == Action::Subscribe {
        let target = targets_of(queue).into_iter().find(|target| may(Action::Subscribe, target))?;
        let which = if may_report { "each message that the client reports" } else { "failed messages" };
        return Some(format!("the client may read `{target}`, to which the queue `{name}` copies {which} {condition}"));
    }
    let may_publish = named_streams(queue).any(|stream| may(Action::Publish, stream));
    (may_report || may_publish || may(Action::JoinConsumerGroup, queue.name.as_str()))
        .then(|| format!("the client can make messages of the queue `{name}` fail, which copies them here {condition}"))
}
