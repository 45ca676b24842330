//! When a publisher needs the right to read the schemas that check its messages. A check shows much of its schema.

use liftbridge_auth::{Identity, Owner};

use crate::broker::Broker;
use crate::streams::SchemaRules;

/// Why all checks of this client fail, if they do.
///
/// A client that may choose the subject of a stream needs the right to read it at each publish. Otherwise the setting
/// would outlast that right. Other publishers only follow what the stream's managers have chosen for them.
#[inline]
pub(super) fn denial(broker: &Broker, rules: &SchemaRules, client: Option<&Owner>) -> Option<String> {
    let client = client?.identity()?;
    let may_read =
        |subject: &str| broker.node.access.follower().is_some_and(|gate| gate.may_read_subject(client, subject));
    let subject = rules.chosen_subjects.iter().find(|subject| !may_read(subject))?;
    let stream = &rules.stream;
    manages(broker, rules, client).then(|| {
        format!(
            "the client manages `{stream}`, and may not read its subject `{subject}`: ask for the right \
             `FetchMetadata`, or give the stream another subject"
        )
    })
}

/// The schemas that a message may name, if its stream has `@` in its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UsableSchemas {
    /// Those that its publisher may read.
    Readable,
    All,
}

/// The schemas for a message that reaches a stream by a NATS subject.
///
/// Its publisher may never hear of a refusal, so another team's stream must not depend on the publisher's rights. But
/// with a stream of its own, it could test guesses against any hidden schema.
pub(super) fn usable_by_subject(broker: &Broker, rules: &SchemaRules, client: Option<&Owner>) -> UsableSchemas {
    let names_record = [&rules.value, &rules.key].into_iter().flatten().any(|rule| rule.names_record());
    match client.and_then(Owner::identity) {
        Some(client) if names_record && !manages(broker, rules, client) => UsableSchemas::All,
        _ => UsableSchemas::Readable,
    }
}

fn manages(broker: &Broker, rules: &SchemaRules, client: &Identity) -> bool {
    broker.node.access.follower().is_none_or(|gate| gate.may_choose_subject(client, rules.stream.as_str()))
}
