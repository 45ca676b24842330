//! Decides whether a value or a key may enter a stream.

use std::sync::Arc;

use liftbridge_types::{PartSettings, SchemaCheck, SchemaName, SchemaType, SubjectVersion};

use crate::confluent::{context_of_subject, without_default_context};
use crate::framing::Part;
use crate::language::RecordType;
use crate::lookup::{LookupAnswer, ResolvedSchema, SchemaLookup, ValidateError};
use crate::mismatch::Mismatch;
use crate::schema::Schema;

/// How many versions before the latest one a Protobuf value without an id may have.
const EARLIER_VERSIONS_MAX: u32 = 32;

/// What one stream asks of its values, or of its keys.
#[derive(Debug, PartialEq, Eq)]
pub struct PartRule {
    pub(crate) check: SchemaCheck,
    /// The subject, cut where the name of the record belongs.
    pieces: Vec<String>,
    /// The context of an outside registry that the subject names.
    pub(crate) context: Option<String>,
    kind: PartKind,
}

/// The part of a message that a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PartKind {
    Value,
    Key,
}

impl PartKind {
    fn name(self) -> &'static str {
        match self {
            Self::Value => "value",
            Self::Key => "key",
        }
    }
}

impl PartRule {
    /// The rule for values. `None` if they are not checked.
    pub fn of_values(stream: &str, settings: &PartSettings) -> Option<Self> {
        if settings.check == SchemaCheck::Off {
            return None;
        }
        let subject = without_default_context(&settings.subject);
        let pieces = Vec::from_iter(subject.split('@').map(|piece| piece.replace('%', stream)));
        let context = pieces.first().and_then(|start| context_of_subject(start)).map(str::to_owned);
        Some(Self { check: settings.check, pieces, context, kind: PartKind::Value })
    }

    /// The same for keys.
    pub fn of_keys(stream: &str, settings: &PartSettings) -> Option<Self> {
        Self::of_values(stream, settings).map(|rule| Self { kind: PartKind::Key, ..rule })
    }

    /// Whether the check reads all bytes.
    pub fn reads_all(&self) -> bool {
        self.check != SchemaCheck::Id
    }

    /// The subject for a record with this full name. The name counts only if the rule [has it](Self::names_record).
    pub fn subject(&self, record_name: &str) -> String {
        self.pieces.join(record_name)
    }

    /// Whether the subject depends on the record. Then each message chooses its subject.
    pub fn names_record(&self) -> bool {
        self.pieces.len() > 1
    }

    /// The latest version, for bytes without an id.
    ///
    /// # Errors
    /// See [`ValidateError`].
    pub fn latest(&self, answers: &dyn SchemaLookup) -> Result<Arc<ResolvedSchema>, ValidateError> {
        let refused = |reason: &str| Err(ValidateError::Mismatch(format!("the check `plain` cannot work {reason}")));
        if self.names_record() {
            return refused("with `@` in the subject: a message without an id does not name its record");
        }
        let found = ResolvedSchema::named(&SchemaName::Latest(self.subject("")), answers)?;
        match found.compiled()?.schema_type() {
            SchemaType::Avro => refused("with Avro, because wrong bytes often fit by chance: use `full`"),
            _ => Ok(found),
        }
    }

    /// Gives bytes without an id to `read`, with the latest version. Protobuf's check knows only the fields of one
    /// version, so earlier ones get their turns.
    pub(crate) fn with_versions<T>(
        &self,
        latest: &ResolvedSchema,
        answers: &dyn SchemaLookup,
        read: impl Fn(i32, &Schema, RecordType) -> Result<T, Mismatch>,
    ) -> Result<T, ValidateError> {
        let attempt = |id, schema: &Schema| read(id, schema, schema.record_named(None)?);
        let mismatch = match attempt(latest.id, latest.compiled()?) {
            Ok(result) => return Ok(result),
            Err(mismatch) => mismatch,
        };

        let subject = self.subject("");
        let is_protobuf = latest.compiled()?.schema_type() == SchemaType::Protobuf;
        let newest = match latest.version_in(&subject) {
            Some(at) if is_protobuf => at.version,
            _ => 0,
        };
        for version in (newest.saturating_sub(EARLIER_VERSIONS_MAX).max(1)..newest).rev() {
            let name = SchemaName::Version(SubjectVersion::new(&*subject, version));
            let found = answers.find(&name).ok_or(ValidateError::NeedsLookup(name))?.found;
            if let Some(found) = &found
                && let Ok(schema) = &found.schema
                && schema.schema_type() == SchemaType::Protobuf
                && let Ok(result) = attempt(found.id, schema)
            {
                return Ok(result);
            }
        }
        Err(self.refusal(&mismatch, latest, &subject))
    }

    fn refusal(&self, mismatch: &Mismatch, found: &ResolvedSchema, subject: &str) -> ValidateError {
        let before = if self.kind == PartKind::Key { "the key: " } else { "" };
        ValidateError::Mismatch(mismatch.under(format_args!("{before}{}", found.label(subject))))
    }
}

/// Applies a rule to some messages in a row. It remembers the last schema, so it should not live long.
#[derive(Debug)]
pub struct Validator {
    rule: Arc<PartRule>,
    last: Option<Accepted>,
    /// Whether it defers the parts whose check can take long.
    is_cheap_only: bool,
}

/// What a validator has done with a part that it does not refuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Validation {
    /// The part may be stored.
    Passed,
    /// A cheap-only validator has not read it, because even a short one can take long with its schema.
    Deferred,
}

/// The schema of the last part. The subject is known to have it, so the next part that names it needs no lookup.
#[derive(Debug)]
struct Accepted {
    /// `None` for a part without an id.
    name: Option<SchemaName>,
    found: Arc<ResolvedSchema>,
    record: RecordType,
}

impl Validator {
    /// It knows no schema yet.
    pub fn new(rule: Arc<PartRule>) -> Self {
        Self { rule, last: None, is_cheap_only: false }
    }

    /// A validator for a thread that must not be held up.
    pub fn cheap_only(rule: Arc<PartRule>) -> Self {
        Self { is_cheap_only: true, ..Self::new(rule) }
    }

    /// Checks one part.
    ///
    /// # Errors
    /// See [`ValidateError`].
    #[inline]
    pub fn validate(&mut self, part: Part<'_>, answers: &dyn SchemaLookup) -> Result<Validation, ValidateError> {
        if self.rule.check == SchemaCheck::Plain {
            return self.validate_plain(part, answers);
        }
        let Self { rule, last, is_cheap_only } = self;
        let framed = part.framed(rule.context.as_deref()).ok_or_else(|| {
            let advice = if rule.kind == PartKind::Key {
                ": use a serializer, or `--schema-key-check plain`"
            } else {
                ": use a serializer, `publish --encode`, or `--schema-check plain`"
            };
            part.unnamed(rule.kind.name(), advice)
        })?;

        let known = last.take().filter(|last| last.name.as_ref() == Some(&framed.name));
        let known_record = known.as_ref().map(|known| known.record);
        let found = match known {
            Some(known) => known.found,
            None => ResolvedSchema::named(&framed.name, answers)?,
        };
        let (record, data) = match &found.schema {
            Ok(schema) => framed.open(schema).map_err(|mismatch| rule.refusal(&mismatch, &found, &rule.subject("")))?,
            // The check `id` with a fixed subject also works for a schema that cannot be compiled here.
            Err(_) if !rule.reads_all() && !rule.names_record() => (RecordType(0), &[][..]),
            Err(_) => return found.compiled().map(|_| Validation::Passed),
        };

        let subject =
            |found: &ResolvedSchema| rule.subject(found.schema.as_ref().map_or("", |it| it.record_name(record)));
        if known_record != Some(record) {
            check_subject(&framed.name, &subject(&found), answers)?;
        }

        let Accepted { found, .. } = last.insert(Accepted { name: Some(framed.name), found, record });
        if !rule.reads_all() {
            return Ok(Validation::Passed);
        }
        let schema = found.compiled()?;
        if *is_cheap_only && schema.is_costly {
            return Ok(Validation::Deferred);
        }
        schema.check(record, data).map_err(|mismatch| rule.refusal(&mismatch, found, &subject(found)))?;
        Ok(Validation::Passed)
    }

    fn validate_plain(&mut self, part: Part<'_>, answers: &dyn SchemaLookup) -> Result<Validation, ValidateError> {
        if part.header.is_some() {
            // Readers would decode it by that schema.
            return Err(ValidateError::Mismatch(format!(
                "a header names a schema of the {}: use the check `full`",
                self.rule.kind.name()
            )));
        }

        let latest = self.last.take().map_or_else(|| self.rule.latest(answers), |last| Ok(last.found))?;
        let Accepted { found, .. } = self.last.insert(Accepted { name: None, found: latest, record: RecordType(0) });
        if self.is_cheap_only && found.compiled()?.is_costly {
            return Ok(Validation::Deferred);
        }

        let verdict = self.rule.with_versions(found, answers, |_, schema, record| schema.check(record, part.bytes));
        let verdict = verdict.map(|()| Validation::Passed);
        let Err(ValidateError::Mismatch(_)) = verdict else { return verdict };
        // The client may just have registered the version that it fits.
        let name = SchemaName::Latest(self.rule.subject(""));
        match answers.find(&name) {
            Some(LookupAnswer { found: Some(now), is_fresh: true }) if now.id == found.id => verdict,
            Some(LookupAnswer { is_fresh: true, .. }) => {
                self.last = None;
                self.validate_plain(part, answers)
            }
            _ => Err(ValidateError::NeedsLookup(name)),
        }
    }
}

/// Refuses a schema that is no version of the subject: its compatibility with the stream's other schemas was never
/// checked. Only a fresh answer can refuse, because the client may just have registered it.
fn check_subject(name: &SchemaName, subject: &str, answers: &dyn SchemaLookup) -> Result<(), ValidateError> {
    match answers.find(name) {
        Some(answer) if answer.found.as_ref().is_some_and(|found| found.version_in(subject).is_some()) => Ok(()),
        Some(answer) if answer.is_fresh => Err(ValidateError::Mismatch(format!("{name} is no version of `{subject}`"))),
        _ => Err(ValidateError::NeedsLookup(name.clone())),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{SchemaSettings, TopicConfigs};

    use super::*;
    use crate::testing::schema;

    /// A registry with one schema, which answers to every name.
    impl SchemaLookup for LookupAnswer {
        fn find(&self, _name: &SchemaName) -> Option<LookupAnswer> {
            Some(self.clone())
        }
    }

    fn answer(id: i32, language: SchemaType, text: &str, is_fresh: bool) -> LookupAnswer {
        let versions = vec![SubjectVersion::new("s-value", 1)];
        let schema = Ok(Arc::new(schema(language, text)));
        LookupAnswer {
            found: Some(Arc::new(ResolvedSchema { id, versions, deleted_in: Vec::new(), schema })),
            is_fresh,
        }
    }

    fn rule(check: &str) -> Arc<PartRule> {
        let configs = TopicConfigs::from_iter([(SchemaSettings::CHECK.to_owned(), check.to_owned())]);
        Arc::new(PartRule::of_values("s", &SchemaSettings::of(&configs).value).unwrap())
    }

    #[test]
    fn plain_refuses_only_by_a_fresh_latest_version() {
        let mut validator = Validator::new(rule("plain"));
        let part = Part { bytes: b"1", header: None };
        let old = |is_fresh| answer(1, SchemaType::Json, "{'type':'string'}", is_fresh);
        assert_eq!(
            validator.validate(part, &old(false)),
            Err(ValidateError::NeedsLookup(SchemaName::Latest("s-value".to_owned())))
        );
        assert!(matches!(validator.validate(part, &old(true)), Err(ValidateError::Mismatch(_))));
        let new = answer(2, SchemaType::Json, "{}", true);
        assert_eq!(validator.validate(part, &new), Ok(Validation::Passed));
        assert!(matches!(
            validator.validate(Part { header: Some(b"x"), ..part }, &new),
            Err(ValidateError::Mismatch(_))
        ));
    }

    #[test]
    fn a_cheap_only_validator_defers_a_schema_whose_items_take_no_bytes() {
        for (items, validation) in [("null", Some(Validation::Deferred)), ("int", None)] {
            let found = answer(1, SchemaType::Avro, &format!("{{'type':'array','items':'{items}'}}"), true);
            let mut validator = Validator::cheap_only(rule("full"));
            let part = Part { bytes: &[0, 0, 0, 0, 1, 0, 9], header: None };
            assert_eq!(validator.validate(part, &found).ok(), validation);
            assert!(Validator::new(rule("full")).validate(part, &found).is_err());
        }
    }
}
