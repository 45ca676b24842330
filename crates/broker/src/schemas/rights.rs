//! When a publisher needs the right to read the schemas that check its messages. A check shows much of its schema.

use liftbridge_auth::{Identity, Owner};

use crate::broker::Broker;
use crate::streams::SchemaRules;

/// Why all checks of this client fail, if they do.
///
/// Whoever may choose the subject of a stream needs the right to read it at each publish. Otherwise the setting would
/// outlast that right. Other publishers only follow what the stream's managers have chosen for them.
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

/// For whom a stream checks the copy of a message that was published to another stream.
///
/// The publisher does not hear of a refused copy, so another team's stream must not depend on its rights. But with a
/// stream of its own, it could test guesses against a hidden schema.
pub(super) fn client_of_copy(broker: &Broker, rules: &SchemaRules, publisher: &Owner) -> Owner {
    match publisher.identity() {
        Some(client) if !manages(broker, rules, client) => without_identity(publisher),
        _ => publisher.clone(),
    }
}

/// It keeps the publisher's turns in the compute pool. The text of an owner has no identity.
fn without_identity(publisher: &Owner) -> Owner {
    Owner::parse(publisher.as_str()).unwrap_or_else(|| publisher.clone())
}

fn manages(broker: &Broker, rules: &SchemaRules, client: &Identity) -> bool {
    broker.node.access.follower().is_none_or(|gate| gate.may_choose_subject(client, rules.stream.as_str()))
}
