//! The facts about the public API of a crate, from rustdoc's JSON.
//!
//! An item is named by the path under which programs use it, so it can move between private modules and between our
//! crates.

mod items;
mod signatures;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use rustdoc_types::{Crate, Id, ItemEnum, Use};

use crate::facts::Facts;
use crate::rust_api::items::{EXHAUSTIVE, ItemFacts};
use crate::{Failure, source_files};

/// The beginning of the names of our crates.
const OUR_CRATES: &str = "liftbridge_";

/// The documented crates, by their names.
pub(crate) struct Crates(BTreeMap<String, Crate>);

impl Crates {
    /// Reads the JSON files of our crates in `folder`.
    pub(crate) fn read(folder: &Path) -> Result<Self, Failure> {
        let mut crates = BTreeMap::new();
        for file in source_files::below(folder, "json")? {
            let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with(OUR_CRATES) {
                let parsed = serde_json::from_str(&source_files::read(&file)?).map_err(|error| {
                    format!("`{}`: {error}: choose the `rustdoc-types` that fits the toolchain", file.display())
                })?;
                crates.insert(name, parsed);
            }
        }
        Ok(Self(crates))
    }

    pub(crate) fn facts(&self, name: &str) -> Result<Facts, Failure> {
        let (mut facts, documented) = (Facts::default(), self.named(name)?);
        self.add(&mut facts, documented, documented.root, name)?;
        Ok(facts)
    }

    fn named(&self, name: &str) -> Result<&Crate, Failure> {
        self.0.get(name).ok_or_else(|| format!("`{name}` is not documented: add it to `xtask/src/released.rs`").into())
    }

    /// Adds the item that programs reach by `path`, and all items in it.
    fn add(&self, facts: &mut Facts, documented: &Crate, id: Id, path: &str) -> Result<(), Failure> {
        let Some(item) = documented.index.get(&id) else { return self.add_foreign(facts, documented, id, path) };
        let ItemEnum::Module(module) = &item.inner else { return ItemFacts::new(documented, facts).add(item, path) };
        for inner in module.items.iter().filter_map(|id| documented.index.get(id)) {
            match (&inner.inner, &inner.name) {
                (ItemEnum::Use(Use { id: Some(id), is_glob: true, .. }), _) => {
                    self.add(facts, documented, *id, path)?
                }
                (ItemEnum::Use(Use { id: Some(id), name, .. }), _) => {
                    self.add(facts, documented, *id, &format!("{path}::{name}"))?;
                }
                (_, Some(name)) => self.add(facts, documented, inner.id, &format!("{path}::{name}"))?,
                (_, None) => {}
            }
        }
        Ok(())
    }

    /// Adds an item that `documented` exports from another crate.
    fn add_foreign(&self, facts: &mut Facts, documented: &Crate, id: Id, path: &str) -> Result<(), Failure> {
        let not_found = || format!("cannot find where `{path}` is defined");
        let origin = &documented.paths.get(&id).ok_or_else(not_found)?.path;
        if !origin[0].starts_with(OUR_CRATES) {
            facts.add(path, format!("is {}", signatures::short_name(origin)));
            return Ok(());
        }
        let owner = self.named(&origin[0])?;
        let mut found = owner.paths.iter().filter(|(id, item)| item.path == *origin && owner.index.contains_key(id));
        self.add(facts, owner, *found.next().ok_or_else(not_found)?.0, path)
    }
}

/// Adds the features in the `Cargo.toml` of a crate, and which of them are on by default.
pub(crate) fn add_features(facts: &mut Facts, name: &str, manifest: &str) {
    let lines = manifest.lines().skip_while(|line| *line != "[features]").skip(1);
    for (feature, list) in lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once(" = [")) {
        facts.add(name, format!("feature `{feature}`"));
        for included in list.split('"').skip(1).step_by(2).filter(|_| feature == "default") {
            facts.add(name, format!("feature `{included}` by default"));
        }
    }
}

/// One text for each new type that could never get another field or variant.
pub(crate) fn new_exhaustive_types(now: &Facts, released: &Facts) -> Vec<String> {
    let is_type = |fact: &String| fact.starts_with("struct") || fact.starts_with("enum");
    let new = now.subjects().filter(|(subject, _)| released.of(subject).is_none());
    new.filter(|(_, facts)| facts.iter().any(is_type) && facts.iter().any(|fact| fact.starts_with(EXHAUSTIVE)))
        .map(|(subject, _)| format!("`{subject}` is new: mark it `#[non_exhaustive]`, so that it can grow"))
        .collect()
}
