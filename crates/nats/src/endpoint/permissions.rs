//! The subjects that a user may publish on and subscribe to. The rules are those of nats-server.

use liftbridge_types::Subject;

/// What a user may do. The default allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    /// Subjects that the user may publish on.
    pub publish: SubjectRules,
    /// Subjects whose messages the user may get.
    pub subscribe: SubjectRules,
}

/// Which subjects are allowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectRules {
    /// Subjects must match one of these; `None` = all subjects are allowed.
    pub allow: Option<Vec<Subject>>,
    /// Subjects that match one of these are denied, even if `allow` has them.
    pub deny: Vec<Subject>,
}

impl Permissions {
    /// Whether the server may send an answer to `subject` on behalf of the user. The user must be allowed to
    /// publish or subscribe there. Publishing must not be denied there, because an answer repeats words of the
    /// user's message.
    pub fn allow_answers_on(&self, subject: &str) -> bool {
        !self.publish.deny(subject) && (self.subscribe.allow(subject) || self.publish.allow(subject))
    }
}

impl SubjectRules {
    /// Whether `subject` is allowed. In the subject of a subscription a wildcard counts as a literal token, so each
    /// message is checked again before it is delivered.
    pub(crate) fn allow(&self, subject: &str) -> bool {
        self.allow.as_deref().is_none_or(|allow| matches(allow, subject)) && !self.deny(subject)
    }

    fn deny(&self, subject: &str) -> bool {
        matches(&self.deny, subject)
    }
}

fn matches(rules: &[Subject], subject: &str) -> bool {
    rules.iter().any(|rule| rule.matches(subject))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_go_where_the_user_listens_or_publishes_but_never_where_it_is_denied_to_publish() {
        let subjects = |text: &str| vec![Subject::new(text).unwrap()];
        let permissions = Permissions {
            publish: SubjectRules { allow: Some(subjects("orders.*")), deny: subjects("*.secret") },
            subscribe: SubjectRules { allow: Some(subjects("_INBOX.>")), deny: Vec::new() },
        };
        for (subject, is_allowed) in [
            ("_INBOX.a", true),
            ("orders.eu", true),
            ("control", false),
            ("orders.secret", false),
            ("_INBOX.secret", false),
        ] {
            assert_eq!(permissions.allow_answers_on(subject), is_allowed, "{subject}");
        }
    }

    #[test]
    fn a_denied_subject_stays_denied_whatever_is_allowed() {
        let subjects = |subjects: &[&str]| subjects.iter().map(|text| Subject::new(text).unwrap()).collect();
        let rules = SubjectRules { allow: Some(subjects(&["a.*", "b.>"])), deny: subjects(&["b.secret", "*.x.>"]) };
        for (subject, is_allowed) in [
            ("a.b", true),
            ("a", false),
            ("a.b.c", false),
            ("a.*", true),
            ("b.>", true),
            ("b.secret", false),
            ("b.x", true),
            ("b.x.y", false),
            ("*", false),
            (">", false),
        ] {
            assert_eq!(rules.allow(subject), is_allowed, "{subject}");
        }
        assert!(SubjectRules::default().allow(">"));
        assert!(!SubjectRules { allow: Some(Vec::new()), deny: Vec::new() }.allow("a"));
    }
}
