//! Why a server has refused. This is the only file of the client that looks at the text of an error.
//!
//! A server names its reason beside the text. Older servers do not, but their texts are fixed. The public errors have
//! no field for a reason. So a text that the client would not recognise gets the reason's name at its end.

use liftbridge_proto::{IN_DOUBT, MAY_BE_STORED, REASON};
use tonic::Status;

/// A reason for a refusal that a program may want to tell from others with the same code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The cluster has no controller at the moment.
    NoController,
    /// Another server leads the partition, or none does.
    NotLeader,
    /// The server is stopping.
    ShuttingDown,
    /// Too few replicas are in sync for the ack policy `ALL`.
    TooFewInSync,
    /// The message would not get the offset that its publisher expects.
    WrongOffset,
    /// A message before this one was not stored.
    AfterRefused,
    /// The stream would have more replicas than the cluster has servers.
    TooManyReplicas,
    /// The cluster needs a login, and the client has none.
    NoCredentials,
    /// A quota is used up.
    Quota,
    /// The server cannot check credentials or write its audit log at the moment.
    AccessUnavailable,
}

/// Where a server that names no reasons has fixed words in its text.
enum Words {
    Start(&'static str),
    Anywhere(&'static str),
}

/// Each reason, with its name and with the words of older servers.
const REASONS: &[(Reason, &str, &[Words])] = &[
    (Reason::NoController, "no-controller", &[Words::Start("no known metadata leader")]),
    (Reason::NotLeader, "not-leader", &[Words::Start("Server not partition leader")]),
    (Reason::ShuttingDown, "shutting-down", &[Words::Start("server is shutting down")]),
    (Reason::TooFewInSync, "too-few-in-sync", &[Words::Anywhere(" replicas are in sync, `ALL` needs ")]),
    (Reason::WrongOffset, "wrong-offset", &[Words::Start("incorrect expected offset")]),
    (Reason::AfterRefused, "after-refused", &[Words::Start(BEHIND_REFUSED)]),
    (Reason::TooManyReplicas, "too-many-replicas", &[Words::Anywhere(", cluster size ")]),
    (Reason::NoCredentials, "no-credentials", &[Words::Start("api: Failed to retrieve client ID")]),
    (Reason::Quota, "quota", &[Words::Start("the quota")]),
    (
        Reason::AccessUnavailable,
        "access-unavailable",
        &[Words::Start("the audit log"), Words::Start("the credentials")],
    ),
];

/// The client's own text for an idempotent message that had to follow one that the partition did not store.
pub(super) const BEHIND_REFUSED: &str = "message was not stored, because a message before it was not";

impl Reason {
    /// The reason of an error with this text. A message that may be stored has none: no reason makes it safe to send
    /// that message again.
    pub(crate) fn of(text: &str) -> Option<Self> {
        let has = |words: &Words| match words {
            Words::Start(words) => text.starts_with(words),
            Words::Anywhere(words) => text.contains(words),
        };
        let named = text.strip_suffix(']').and_then(|text| text.rsplit_once(" [")).map(|(_, name)| name);
        let by_name = REASONS.iter().find(|(_, name, _)| Some(*name) == named);
        let found = by_name.or_else(|| REASONS.iter().find(|(.., words)| words.iter().any(has)));
        found.filter(|_| !may_be_stored(text)).map(|(reason, ..)| *reason)
    }
}

/// Whether an error with this text means that the server may have stored the message.
pub(crate) fn may_be_stored(text: &str) -> bool {
    text.contains(MAY_BE_STORED)
}

/// Whether an older server says with this line of an explanation that the archive has messages.
pub(crate) fn names_archived_offsets(text: &str) -> bool {
    text.starts_with("offsets")
}

/// A server's text, completed so that the client recognises in it what the server has said beside it.
pub(crate) fn completed(mut text: String, reason: &str, is_in_doubt: bool) -> String {
    let known = REASONS.iter().find(|(_, name, _)| *name == reason);
    if is_in_doubt && !may_be_stored(&text) {
        text.push_str(MAY_BE_STORED);
    } else if !is_in_doubt && known.is_some_and(|(known, ..)| Reason::of(&text) != Some(*known)) {
        text = format!("{text} [{reason}]");
    }
    text
}

/// The same for a text that stands for this status.
pub(crate) fn completed_by(status: &Status, text: String) -> String {
    let reason = status.metadata().get(REASON).and_then(|reason| reason.to_str().ok());
    completed(text, reason.unwrap_or_default(), status.metadata().contains_key(IN_DOUBT))
}

/// Whether a server says with this status that it may have stored the message.
pub(crate) fn is_in_doubt(status: &Status) -> bool {
    status.metadata().contains_key(IN_DOUBT) || may_be_stored(status.message())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_may_word_a_refusal_as_it_likes() {
        for (reason, name, _) in REASONS {
            assert_eq!(Reason::of(&completed("the quota of new words".to_owned(), name, false)), Some(*reason));
        }
        let in_doubt = completed("server is shutting down".to_owned(), "shutting-down", true);
        assert_eq!((may_be_stored(&in_doubt), Reason::of(&in_doubt)), (true, None));
    }

    #[test]
    fn the_texts_of_older_servers_are_recognised_and_stay_as_they_are() {
        for (text, name, reason) in [
            ("Server not partition leader: the cluster has no majority", "not-leader", Reason::NotLeader),
            ("1 replicas are in sync, `ALL` needs 2: publish again", "too-few-in-sync", Reason::TooFewInSync),
            ("Invalid replicationFactor 3, cluster size 1", "too-many-replicas", Reason::TooManyReplicas),
        ] {
            assert_eq!(Reason::of(text), Some(reason));
            assert_eq!(completed(text.to_owned(), name, false), text);
        }
        assert_eq!(Reason::of(&completed("disk is full".to_owned(), "disk-full", false)), None);
    }
}
