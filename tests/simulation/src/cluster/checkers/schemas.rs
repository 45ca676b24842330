//! The rules about the registry and about checked messages.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_broker::PublishError;
use liftbridge_schemas::Entry;
use liftbridge_types::{Offset, SchemaDefinition, SchemaType, SubjectVersion};

use super::Verdict;

/// The subject of the checked stream, another one, and one that is deleted again and again.
pub(in crate::cluster) const SUBJECTS: [&str; 3] = ["checked-value", "kept", FLEETING];
pub(in crate::cluster) const FLEETING: &str = "fleeting";
/// Each of these reads the values of those before it, and of no later one.
const WIDTHS: [&str; 4] = ["int", "long", "float", "double"];

/// A schema with one field. Another number makes it another schema.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Draft {
    pub(in crate::cluster) width: usize,
    pub(in crate::cluster) number: u64,
}

impl Draft {
    pub(in crate::cluster) fn definition(self) -> SchemaDefinition {
        let (width, number) = (WIDTHS[self.width.min(WIDTHS.len() - 1)], self.number);
        let fields = format!(r#"[{{"name":"serial","type":"string"}},{{"name":"count","type":"{width}"}}]"#);
        let text = format!(r#"{{"type":"record","name":"Sample","doc":"{number}","fields":{fields}}}"#);
        SchemaDefinition::new(SchemaType::Avro, text)
    }
}

/// A version that a client has got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) struct Version {
    at: SubjectVersion,
    id: i32,
    text: String,
}

impl Version {
    pub(in crate::cluster) fn of(entry: &Entry) -> Self {
        Self { at: entry.at.clone(), id: entry.schema.id, text: entry.schema.definition.text.clone() }
    }

    fn width(&self) -> usize {
        WIDTHS.iter().position(|name| self.text.contains(&format!("\"{name}\""))).unwrap_or_default()
    }
}

/// A message for the checked stream.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Sample {
    id: i32,
    width: usize,
    serial: u64,
    is_good: bool,
}

impl Sample {
    const BAD: &[u8] = b"bad";

    /// A bad one has bytes after its end.
    pub(in crate::cluster) fn value(self) -> Vec<u8> {
        let count = &[0; 8][..[1, 1, 4, 8][self.width]];
        let (serial, rest) = (format!("{:08}", self.serial), if self.is_good { &[][..] } else { Self::BAD });
        [&[0][..], &self.id.to_be_bytes(), &[16], serial.as_bytes(), count, rest].concat()
    }
}

/// What clients have learnt of the registry.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Schemas {
    texts: BTreeMap<i32, String>,
    /// The versions of the subjects that are never deleted, each with the time since which a client knows it.
    versions: BTreeMap<SubjectVersion, (Version, Duration)>,
    serial: u64,
}

impl Schemas {
    /// Rules: no id has two schemas, no version has two ids, and each version reads the one before it.
    pub(in crate::cluster) fn on_version(&mut self, version: Version, now: Duration) -> Verdict {
        self.check_text(version.id, &version.text)?;
        if version.at.subject == FLEETING {
            return Ok(());
        }
        let (known, _) = self.versions.entry(version.at.clone()).or_insert_with(|| (version.clone(), now));
        if *known != version {
            return Err(format!("{} has the ids {} and {}", version.at, known.id, version.id));
        }
        let widths = Vec::from_iter(self.of_subject(&version.at.subject).map(Version::width));
        widths.is_sorted().then_some(()).ok_or_else(|| format!("{} breaks the level of compatibility", version.at))
    }

    fn check_text(&mut self, id: i32, text: &str) -> Verdict {
        let known = self.texts.entry(id).or_insert_with(|| text.to_owned());
        (known == text).then_some(()).ok_or_else(|| format!("the id {id} stands for {known} and for {text}"))
    }

    fn of_subject(&self, subject: &str) -> impl Iterator<Item = &Version> {
        self.versions.values().map(|(version, _)| version).filter(move |it| it.at.subject == subject)
    }

    /// The ids that stay for ever.
    pub(in crate::cluster) fn lasting_ids(&self) -> Vec<i32> {
        self.versions.values().map(|(version, _)| version.id).collect()
    }

    /// Rule: every server that answers has the text of such an id.
    pub(in crate::cluster) fn on_found(&mut self, id: i32, text: Option<&str>) -> Verdict {
        self.check_text(id, text.ok_or_else(|| format!("a server says that there is no schema {id}"))?)
    }

    /// Rule: a list has each version that a client knew before, also on a server that has just started.
    pub(in crate::cluster) fn on_listed(&mut self, listed: Vec<Version>, sent_at: Duration, now: Duration) -> Verdict {
        if let Some((lost, _)) = self.versions.values().find(|(it, since)| *since < sent_at && !listed.contains(it)) {
            return Err(format!("a server lacks {}", lost.at));
        }
        listed.into_iter().try_for_each(|version| self.on_version(version, now))
    }

    /// A message with the schema that is `back` versions before the latest known one.
    pub(in crate::cluster) fn sample(&mut self, back: usize, is_good: bool) -> Option<Sample> {
        self.serial += 1;
        let all = Vec::from_iter(self.of_subject(SUBJECTS[0]));
        let version = all.get(all.len().saturating_sub(back + 1))?;
        Some(Sample { id: version.id, width: version.width(), serial: self.serial, is_good })
    }

    /// Rules: a good message is never refused for good, a bad one is never acknowledged, and the order holds.
    pub(in crate::cluster) fn on_published(outcomes: &[(Sample, Result<Offset, PublishError>)]) -> Verdict {
        for (sample, outcome) in outcomes {
            if let (true, Err(PublishError::Schema { .. })) | (false, Ok(_)) = (sample.is_good, outcome) {
                return Err(format!("{sample:?} gets {outcome:?}"));
            }
        }
        let is_in_order = outcomes.iter().filter_map(|(_, outcome)| outcome.as_ref().ok()).is_sorted();
        is_in_order.then_some(()).ok_or_else(|| format!("checked messages change their order: {outcomes:?}"))
    }

    /// Rule: no log of the checked stream has a bad message.
    pub(in crate::cluster) fn on_stored(value: &[u8]) -> Verdict {
        if value.ends_with(Sample::BAD) {
            Err(format!("the checked stream has the bad value {value:?}"))
        } else {
            Ok(())
        }
    }
}
