//! How a validator, encoder or decoder gets its schemas. It never waits: it names what it lacks, and is called again.

use std::sync::Arc;

use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SchemaName, SubjectVersion};

use crate::schema::Schema;

/// A schema of a registry.
#[derive(Debug)]
pub struct ResolvedSchema {
    /// Its id.
    pub id: i32,
    /// Where it is registered, sorted.
    pub versions: Vec<SubjectVersion>,
    /// The subjects in which it is deleted, but not permanently.
    pub deleted_in: Vec<String>,
    /// An outside registry may have a schema that cannot be compiled here.
    pub schema: Result<Arc<Schema>, String>,
}

/// What a registry has said about a name.
#[derive(Clone, Debug)]
pub struct LookupAnswer {
    /// `None` = it has no such schema.
    pub found: Option<Arc<ResolvedSchema>>,
    /// Whether the answer is new enough for a refusal. An older one may lack what a client has just registered.
    pub is_fresh: bool,
}

/// The answers that are at hand.
pub trait SchemaLookup {
    /// `None` = the registry has to be asked.
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer>;
}

/// Why there is no result for a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValidateError {
    /// The message does not fit, for this reason.
    Mismatch(String),
    /// It takes a fresh answer about this name.
    NeedsLookup(SchemaName),
}

impl ResolvedSchema {
    /// A client may read it if it may read one of these. A schema without a subject counts as the whole registry.
    pub fn subjects(&self) -> impl Iterator<Item = &str> {
        let whole = (self.versions.is_empty() && self.deleted_in.is_empty()).then_some(SCHEMAS.name);
        self.versions.iter().map(|it| &it.subject).chain(&self.deleted_in).map(String::as_str).chain(whole)
    }

    /// The schema with this name. Only a fresh answer can say that there is none.
    pub(crate) fn named(name: &SchemaName, answers: &dyn SchemaLookup) -> Result<Arc<Self>, ValidateError> {
        match answers.find(name) {
            Some(LookupAnswer { found: Some(found), .. }) => Ok(found),
            Some(LookupAnswer { is_fresh: true, .. }) => {
                Err(ValidateError::Mismatch(format!("the registry does not have {name}")))
            }
            _ => Err(ValidateError::NeedsLookup(name.clone())),
        }
    }

    pub(crate) fn compiled(&self) -> Result<&Arc<Schema>, ValidateError> {
        self.schema
            .as_ref()
            .map_err(|error| ValidateError::Mismatch(format!("schema {} cannot be used: {error}", self.id)))
    }

    /// Its newest version in this subject.
    pub(crate) fn version_in(&self, subject: &str) -> Option<&SubjectVersion> {
        let end = self.versions.partition_point(|it| it.subject.as_str() <= subject);
        self.versions[..end].last().filter(|it| it.subject == subject)
    }

    /// How a refusal names it.
    pub(crate) fn label(&self, subject: &str) -> String {
        self.version_in(subject).map_or_else(|| SchemaName::Id(self.id).to_string(), ToString::to_string)
    }
}
