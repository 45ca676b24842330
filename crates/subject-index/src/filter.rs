//! The subjects that a consumer or a question is about.

use liftbridge_types::Subject;

/// Subjects, which may have wildcards. Without any, it matches every message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectFilter(pub Vec<Subject>);

impl SubjectFilter {
    /// Whether a message on this subject is wanted.
    pub fn matches(&self, subject: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|wanted| wanted.matches(subject))
    }

    /// Whether it matches every message.
    pub fn matches_all(&self) -> bool {
        self.0.is_empty() || self.0.iter().any(|wanted| wanted.as_str() == ">")
    }

    /// Whether a search has to look at each subject of the stream.
    pub fn has_wildcard(&self) -> bool {
        self.0.is_empty() || self.0.iter().any(Subject::has_wildcard)
    }
}
