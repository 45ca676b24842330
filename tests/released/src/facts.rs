//! The facts about an interface, their text form, and the comparison with a release.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::Failure;

/// Stands between the subject and its fact in each line. No subject contains it.
const SEPARATOR: &str = ": ";

/// What programs can rely on. A subject is a type, a field, a flag or the like, and has one or more facts.
#[derive(Debug, Default)]
pub(crate) struct Facts(BTreeMap<String, BTreeSet<String>>);

impl Facts {
    /// Reads the text that `Display` writes.
    pub(crate) fn parse(text: &str) -> Result<Self, Failure> {
        let mut facts = Self::default();
        for line in text.lines() {
            let (subject, fact) = line.split_once(SEPARATOR).ok_or_else(|| format!("`{line}` has no `{SEPARATOR}`"))?;
            facts.add(subject, fact);
        }
        Ok(facts)
    }

    pub(crate) fn add(&mut self, subject: &str, fact: impl Into<String>) {
        self.0.entry(subject.to_owned()).or_default().insert(fact.into());
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().map(BTreeSet::len).sum()
    }

    pub(crate) fn of(&self, subject: &str) -> Option<&BTreeSet<String>> {
        self.0.get(subject)
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&String, &BTreeSet<String>)> {
        self.0.iter()
    }

    /// One text for each subject that has lost a released fact.
    pub(crate) fn breaks_of(&self, released: &Self) -> Vec<String> {
        let mut breaks = Vec::new();
        for (subject, before) in released.subjects() {
            match self.of(subject) {
                None => breaks.push(format!("`{subject}` is gone")),
                Some(now) if !before.is_subset(now) => {
                    let lost = before.difference(now).map(|fact| format!("\n  released: {fact}"));
                    let gained = now.difference(before).map(|fact| format!("\n  now:      {fact}"));
                    breaks.push(format!("`{subject}` has changed{}", lost.chain(gained).collect::<String>()));
                }
                Some(_) => {}
            }
        }
        breaks
    }

    /// The subjects of [`Self::breaks_of`].
    #[cfg(test)]
    pub(crate) fn broken_subjects(&self, released: &Self) -> Vec<String> {
        self.breaks_of(released).iter().map(|text| text.split('`').nth(1).unwrap().to_owned()).collect()
    }
}

impl fmt::Display for Facts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (subject, facts) in self.subjects() {
            facts.iter().try_for_each(|fact| writeln!(f, "{subject}{SEPARATOR}{fact}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_break_shows_the_released_fact_beside_the_new_one() {
        let released = Facts::parse("a: kept\na: x: u8\nb: kept\nc: gone\n").unwrap();
        let now = Facts::parse("a: kept\na: x: u16\nb: kept\nb: new\nd: new\n").unwrap();
        assert_eq!(now.breaks_of(&released), ["`a` has changed\n  released: x: u8\n  now:      x: u16", "`c` is gone"]);
    }

    #[test]
    fn the_text_is_read_back_as_it_was_written() {
        let text = "a::b: fn<T: Copy>(T)\nc: d\n";
        assert_eq!(Facts::parse(text).unwrap().to_string(), text);
        assert!(Facts::parse("no separator").is_err());
    }
}
