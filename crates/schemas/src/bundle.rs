//! A schema with all schemas that it refers to. The caller fetches them, so a reference never opens a file or a URL.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_types::{SchemaDefinition, SubjectVersion};

use crate::limits::{BUNDLE_BYTES_MAX, BUNDLE_DEPTH_MAX, BUNDLE_SCHEMAS_MAX, TEXT_BYTES_MAX};
use crate::mismatch::InvalidSchema;

/// A schema, while its references are gathered.
#[derive(Clone, Debug)]
pub struct Bundle {
    own: SchemaDefinition,
    found: BTreeMap<SubjectVersion, SchemaDefinition>,
    missing: BTreeSet<SubjectVersion>,
    bytes: usize,
}

/// A schema under the name that another one has for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Import<'a> {
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
}

impl Bundle {
    /// Has none of the references yet.
    pub fn new(own: SchemaDefinition) -> Self {
        let missing = own.references.iter().map(|it| it.target.clone()).collect();
        Self { bytes: bytes_of(&own), own, found: BTreeMap::new(), missing }
    }

    /// The next schema to [add](Self::add).
    pub fn missing(&self) -> Option<SubjectVersion> {
        self.missing.first().cloned()
    }

    /// Adds a schema that was missing. `None` = the registry does not have it.
    ///
    /// # Errors
    /// When it does not exist, has another language, or exceeds a limit.
    pub fn add(&mut self, target: SubjectVersion, found: Option<SchemaDefinition>) -> Result<(), InvalidSchema> {
        let found = found.ok_or_else(|| InvalidSchema::new(format_args!("the reference {target} does not exist")))?;
        if found.schema_type != self.own.schema_type {
            return Err(InvalidSchema::new(format_args!("the reference {target} is {}", found.schema_type.name())));
        }

        let targets = found.references.iter().map(|it| &it.target);
        self.missing.extend(targets.filter(|it| !self.found.contains_key(it)).cloned());
        self.missing.remove(&target);
        self.bytes += bytes_of(&found);
        self.found.insert(target, found);
        if self.bytes > BUNDLE_BYTES_MAX || self.found.len() + self.missing.len() > BUNDLE_SCHEMAS_MAX {
            return Err(InvalidSchema::new(format_args!(
                "with its references it has more than {BUNDLE_BYTES_MAX} bytes or {BUNDLE_SCHEMAS_MAX} schemas"
            )));
        }
        Ok(())
    }

    /// The schema itself.
    pub fn own(&self) -> &SchemaDefinition {
        &self.own
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Each import comes after those that it uses. Of several with one name, the first one counts.
    pub(crate) fn imports(&self) -> Result<Vec<Import<'_>>, InvalidSchema> {
        check_size(&self.own)?;
        let mut imports = Vec::new();
        self.gather(&self.own, 0, &mut BTreeMap::new(), &mut imports)?;
        Ok(imports)
    }

    /// Returns how deep the references of `of` are. `done` has the same for each name.
    fn gather<'a>(
        &'a self,
        of: &'a SchemaDefinition,
        depth: usize,
        done: &mut BTreeMap<&'a str, usize>,
        imports: &mut Vec<Import<'a>>,
    ) -> Result<usize, InvalidSchema> {
        // This ends the recursion for references that form a circle.
        check_depth(depth)?;

        let mut height = 0;
        for reference in &of.references {
            let name = reference.name.as_str();
            if !done.contains_key(name) {
                let missing = || InvalidSchema::new(format_args!("the reference {} is missing", reference.target));
                let found = self.found.get(&reference.target).ok_or_else(missing)?;
                let below = self.gather(found, depth + 1, done, imports)?;
                done.entry(name).or_insert_with(|| {
                    imports.push(Import { name, text: &found.text });
                    below
                });
            }
            height = height.max(done[name] + 1);
        }
        check_depth(depth + height)?;
        Ok(height)
    }
}

pub(crate) fn check_size(definition: &SchemaDefinition) -> Result<(), InvalidSchema> {
    if bytes_of(definition) > TEXT_BYTES_MAX {
        return Err(InvalidSchema::new(format_args!("it has more than {TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn check_depth(depth: usize) -> Result<(), InvalidSchema> {
    if depth > BUNDLE_DEPTH_MAX {
        let reason = format!("its references form a circle, or are more than {BUNDLE_DEPTH_MAX} deep");
        return Err(InvalidSchema::new(reason));
    }
    Ok(())
}

fn bytes_of(SchemaDefinition { text, references, metadata, rule_set, .. }: &SchemaDefinition) -> usize {
    const REFERENCE_BYTES: usize = 48;
    let references =
        references.iter().map(|reference| REFERENCE_BYTES + reference.name.len() + reference.target.subject.len());
    text.len() + metadata.len() + rule_set.len() + references.sum::<usize>()
}
