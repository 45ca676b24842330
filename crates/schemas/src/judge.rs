//! Decides whether a value or a key may enter a stream.

use std::sync::Arc;

use liftbridge_types::{PartSettings, SchemaCheck, SchemaName, SchemaType, SubjectVersion};

use crate::finding::{Find, Found, Stop};
use crate::framing::Part;
use crate::misfit::Misfit;
use crate::schema::{RecordType, Schema};

/// How many versions before the latest one a Protobuf value without an id may have.
const EARLIER_VERSIONS_MAX: u32 = 32;

/// What one stream asks of its values, or of its keys.
#[derive(Debug, PartialEq, Eq)]
pub struct PartRule {
    pub(crate) check: SchemaCheck,
    /// The subject, cut where the name of the record belongs.
    pieces: Vec<String>,
    /// `value` or `key`.
    what: &'static str,
}

impl PartRule {
    /// The rule for values. `None` if they are not checked.
    pub fn of_values(stream: &str, settings: &PartSettings) -> Option<Self> {
        let pieces = settings.subject.split('@').map(|piece| piece.replace('%', stream)).collect();
        (settings.check != SchemaCheck::Off).then_some(Self { check: settings.check, pieces, what: "value" })
    }

    /// The same for keys.
    pub fn of_keys(stream: &str, settings: &PartSettings) -> Option<Self> {
        Self::of_values(stream, settings).map(|rule| Self { what: "key", ..rule })
    }

    /// Whether the check reads all bytes.
    pub fn reads_all(&self) -> bool {
        self.check != SchemaCheck::Id
    }

    pub(crate) fn subject(&self, record_name: &str) -> String {
        self.pieces.join(record_name)
    }

    pub(crate) fn names_record(&self) -> bool {
        self.pieces.len() > 1
    }

    /// The latest version, for bytes without an id.
    pub(crate) fn latest(&self, answers: &dyn Find) -> Result<Arc<Found>, Stop> {
        let refused = |reason: &str| Err(Stop::Misfit(format!("the check `plain` cannot work {reason}")));
        if self.names_record() {
            return refused("with `@` in the subject: a message without an id does not name its record");
        }
        let found = Found::named(&SchemaName::Latest(self.subject("")), answers)?;
        match found.compiled()?.schema_type() {
            SchemaType::Avro => refused("with Avro, because wrong bytes often fit by chance: use `full`"),
            _ => Ok(found),
        }
    }

    /// Gives bytes without an id to `read`, with the latest version. Protobuf's check knows only the fields of one
    /// version, so earlier ones get their turns.
    pub(crate) fn with_versions<T>(
        &self,
        latest: &Found,
        answers: &dyn Find,
        read: impl Fn(i32, &Schema, RecordType) -> Result<T, Misfit>,
    ) -> Result<T, Stop> {
        let attempt = |id, schema: &Schema| read(id, schema, schema.record_named(None)?);
        let misfit = match attempt(latest.id, latest.compiled()?) {
            Ok(result) => return Ok(result),
            Err(misfit) => misfit,
        };
        let subject = self.subject("");
        let is_protobuf = latest.compiled()?.schema_type() == SchemaType::Protobuf;
        let newest = latest.version_in(&subject).filter(|_| is_protobuf).map_or(0, |it| it.version);
        for version in (newest.saturating_sub(EARLIER_VERSIONS_MAX).max(1)..newest).rev() {
            let name = SchemaName::Version(SubjectVersion::new(&*subject, version));
            let found = answers.find(&name).ok_or(Stop::Needs(name))?.found;
            let same_kind = |it: &&Arc<Schema>| it.schema_type() == SchemaType::Protobuf;
            if let Some(result) = found.and_then(|it| attempt(it.id, it.schema.as_ref().ok().filter(same_kind)?).ok()) {
                return Ok(result);
            }
        }
        Err(self.refusal(&misfit, latest, &subject))
    }

    fn refusal(&self, misfit: &Misfit, found: &Found, subject: &str) -> Stop {
        let before = if self.what == "key" { "the key: " } else { "" };
        Stop::Misfit(misfit.under(format_args!("{before}{}", found.label(subject))))
    }
}

/// Applies a rule to some messages in a row. It remembers the last schema, so it should not live long.
#[derive(Debug)]
pub struct Judge {
    rule: Arc<PartRule>,
    last: Option<Accepted>,
}

/// A schema that the subject has.
#[derive(Debug)]
struct Accepted {
    /// `None` for a part without an id.
    name: Option<SchemaName>,
    found: Arc<Found>,
    record: RecordType,
}

impl Judge {
    /// It knows no schema yet.
    pub fn new(rule: Arc<PartRule>) -> Self {
        Self { rule, last: None }
    }

    /// Checks one part.
    ///
    /// # Errors
    /// See [`Stop`].
    #[inline]
    pub fn judge(&mut self, part: Part<'_>, answers: &dyn Find) -> Result<(), Stop> {
        let Self { rule, last } = self;
        if rule.check == SchemaCheck::Plain {
            let latest = match last {
                Some(last) => last,
                None => last.insert(Accepted { name: None, found: rule.latest(answers)?, record: RecordType(0) }),
            };
            return rule.with_versions(&latest.found, answers, |_, schema, record| schema.check(record, part.bytes));
        }
        let framed = part.framed().ok_or_else(|| {
            let flag = if rule.what == "key" { "--schema-key-check" } else { "--schema-check" };
            part.unnamed(rule.what, &format!(": use a serializer, or `{flag} plain`"))
        })?;
        let known = last.take().filter(|last| last.name.as_ref() == Some(&framed.name));
        let (found, known_record) = match known {
            Some(Accepted { found, record, .. }) => (found, Some(record)),
            None => (Found::named(&framed.name, answers)?, None),
        };
        let (record, data) = match &found.schema {
            Ok(schema) => framed.open(schema).map_err(|it| rule.refusal(&it, &found, &rule.subject("")))?,
            Err(_) if !rule.reads_all() && !rule.names_record() => (RecordType(0), &[][..]),
            Err(_) => return found.compiled().map(drop),
        };
        let subject = |found: &Found| rule.subject(found.schema.as_ref().map_or("", |it| it.record_name(record)));
        if known_record != Some(record) {
            check_subject(&framed.name, &subject(&found), answers)?;
        }
        let Accepted { found, .. } = last.insert(Accepted { name: Some(framed.name), found, record });
        if !rule.reads_all() {
            return Ok(());
        }
        found.compiled()?.check(record, data).map_err(|it| rule.refusal(&it, found, &subject(found)))
    }
}

fn check_subject(name: &SchemaName, subject: &str, answers: &dyn Find) -> Result<(), Stop> {
    match answers.find(name) {
        Some(answer) if answer.found.as_ref().is_some_and(|found| found.version_in(subject).is_some()) => Ok(()),
        Some(answer) if answer.is_fresh => Err(Stop::Misfit(format!("{name} is no version of `{subject}`"))),
        _ => Err(Stop::Needs(name.clone())),
    }
}
