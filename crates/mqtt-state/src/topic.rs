//! Topic names. For rules and for NATS, the topic `sensors/oslo` is the subject `sensors.oslo`.

use liftbridge_auth::push_subject_token;
use liftbridge_types::SUBJECT_BYTES_MAX;
use percent_encoding::percent_decode_str;
use thiserror::Error;

/// Why a text is no topic, or no topic filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum InvalidTopic {
    #[error("the topic is empty")]
    Empty,
    #[error("the topic has more than {SUBJECT_BYTES_MAX} bytes as a subject")]
    TooLong,
    #[error("the topic has a control character")]
    Character,
    #[error("only a topic filter can have `+` or `#`")]
    Wildcard,
    #[error("`+` must be a whole level of the filter, and `#` the whole last level")]
    MisplacedWildcard,
    #[error("a shared subscription looks like `$share/NAME/FILTER`, and has at most 200 bytes")]
    Share,
}

/// Whether every client takes this text in a packet. Mosquitto's library closes its connection at a control character,
/// so one message with such a text would block a session for good.
pub fn is_valid_text(text: &str) -> bool {
    let is_noncharacter = |code: u32| (0xFDD0..=0xFDEF).contains(&code) || code & 0xFFFE == 0xFFFE;
    text.len() <= usize::from(u16::MAX) && !text.chars().any(|it| it.is_control() || is_noncharacter(it.into()))
}

/// The subject of a topic name.
///
/// # Errors
/// When no message can have this topic.
pub fn subject_of(topic: &str) -> Result<String, InvalidTopic> {
    if topic.contains(['+', '#']) {
        return Err(InvalidTopic::Wildcard);
    }
    subject_with_wildcards(topic)
}

pub(crate) fn subject_with_wildcards(topic: &str) -> Result<String, InvalidTopic> {
    match topic {
        "" => return Err(InvalidTopic::Empty),
        _ if topic.len() > SUBJECT_BYTES_MAX => return Err(InvalidTopic::TooLong),
        _ if !is_valid_text(topic) => return Err(InvalidTopic::Character),
        _ => {}
    }
    let mut subject = String::with_capacity(topic.len() + 1);
    for level in topic.split('/') {
        match level {
            "+" => subject.push('*'),
            "#" => subject.push('>'),
            _ => push_subject_token(&mut subject, level),
        }
        subject.push('.');
    }
    subject.pop();
    if subject.len() > SUBJECT_BYTES_MAX { Err(InvalidTopic::TooLong) } else { Ok(subject) }
}

/// The topic whose subject this is. Otherwise a publisher could reach a topic without the right to its subject.
pub(crate) fn topic_of(subject: &str) -> Option<String> {
    let levels = subject.split('.').map(|token| if token == "/" { String::new() } else { token.replace("//", ".") });
    let topic = percent_decode_str(&Vec::from_iter(levels).join("/")).decode_utf8().ok()?.into_owned();
    subject_of(&topic).is_ok_and(|own| own == subject).then_some(topic)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dots_blanks_and_empty_levels_are_escaped() {
        assert_eq!(subject_of("/a.b/living room/*").unwrap(), "/.a//b.living%20room.%2A");
        assert_eq!(topic_of("a/b"), None, "the right to `a/b` is not the right to `a.b`");
    }

    proptest! {
        #[test]
        fn each_topic_has_its_own_subject(topic in "[a2F./ *>%é\u{a0}]{1,12}") {
            let subject = subject_of(&topic).unwrap();
            prop_assert!(!Subject::new(&subject).unwrap().has_wildcard());
            prop_assert_eq!(topic_of(&subject), Some(topic));
        }
    }
}
