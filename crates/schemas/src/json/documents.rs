//! A JSON Schema with its references, and the way from a `$ref` to its target.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use jsonschema::{Retrieve, Uri};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::{compile_cost, leniency};
use crate::budget::Budget;
use crate::bundle::Import;
use crate::limits::DEPTH_MAX;
use crate::mismatch::{InvalidSchema, Mismatch};

/// The most subschemas that apply to one value through `$ref`, `allOf` and their like.
const APPLIED_MAX: usize = 100_000;
/// The keywords with subschemas for the value itself, not for its parts.
const IN_PLACE: [&str; 7] = ["allOf", "anyOf", "oneOf", "not", "if", "then", "else"];
/// The same, with one subschema for each name of a property.
const DEPENDENT: [&str; 2] = ["dependencies", "dependentSchemas"];

/// The first one is the schema itself.
#[derive(Clone, Debug)]
pub(super) struct Documents(Arc<[Document]>);

#[derive(Debug)]
struct Document {
    name: String,
    value: Value,
    /// JSON pointers, by `$id` and by `#` with an anchor.
    named: BTreeMap<String, String>,
    /// The bytes of the longest one.
    pointer_bytes_max: usize,
}

/// The subschemas that apply to one value: how many there are, and their longest chain.
#[derive(Clone, Copy)]
pub(super) struct Applied {
    pub(super) count: usize,
    pub(super) height: usize,
}

/// A schema within a document.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node<'a> {
    documents: &'a Documents,
    document: &'a Document,
    pub(super) value: &'a Value,
}

impl Documents {
    /// Also returns the most subschemas that apply to one value.
    pub(super) fn parse(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<(Self, Applied), InvalidSchema> {
        let parse = |Import { name, text }| {
            let mut value = serde_json::from_str(text).map_err(Mismatch::no_json)?;
            leniency::mend(&mut value);
            let mut named = BTreeMap::new();
            compile_cost::spend_on_text(&value, name.len(), budget)?;
            find_names(&value, &mut Vec::new(), &mut named)?;
            let pointer_bytes_max = named.values().map(String::len).max().unwrap_or(0);
            Ok::<_, Mismatch>(Document {
                name: name.trim_start_matches("./").to_owned(),
                value,
                named,
                pointer_bytes_max,
            })
        };

        let all = std::iter::once(Import { name: "", text }).chain(imports.iter().copied());
        let documents = Self(all.map(parse).collect::<Result<_, _>>().map_err(InvalidSchema::new)?);
        let mut counts = BTreeMap::new();
        documents.roots().try_for_each(|root| root.check_all_applied(&mut counts, budget))?;
        let most = |of: fn(&Applied) -> usize| counts.values().map(of).max().unwrap_or(1);
        Ok((documents, Applied { count: most(|it| it.count), height: most(|it| it.height) }))
    }

    pub(super) fn roots(&self) -> impl Iterator<Item = Node<'_>> {
        self.0.iter().map(|document| Node { documents: self, document, value: &document.value })
    }

    pub(super) fn root(&self) -> Node<'_> {
        Node { documents: self, document: &self.0[0], value: &self.0[0].value }
    }

    /// The reference that an address means. One of the two may be relative.
    fn at(&self, address: &str) -> Option<&Document> {
        let address = address.trim_start_matches("./");
        let ends_with = |long: &str, short: &str| long.strip_suffix(short).is_some_and(|it| it.ends_with('/'));
        let imports = || self.0[1..].iter();
        let exact = imports().find(|document| document.name == address || document.named.contains_key(address));
        let near =
            imports().filter(|document| ends_with(address, &document.name) || ends_with(&document.name, address));
        exact.or_else(|| near.max_by_key(|it| it.name.len()))
    }
}

impl Retrieve for Documents {
    fn retrieve(&self, address: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        let found = self.at(address.as_str()).map(|document| document.value.clone());
        found.ok_or_else(|| "no reference has this name: register the schema, and name it as a reference".into())
    }
}

impl<'a> Node<'a> {
    pub(super) fn within(self, value: &'a Value) -> Self {
        Self { value, ..self }
    }

    pub(super) fn get(self, keyword: &str) -> Option<Self> {
        self.value.get(keyword).map(|value| self.within(value))
    }

    /// The items of an array, or the value itself.
    pub(super) fn each(self) -> impl Iterator<Item = Self> + Clone {
        let values = self.value.as_array().map_or(std::slice::from_ref(self.value), Vec::as_slice);
        values.iter().map(move |value| self.within(value))
    }

    pub(super) fn members(self) -> impl Iterator<Item = (&'a str, Self)> {
        self.value.as_object().into_iter().flatten().map(move |(name, value)| (name.as_str(), self.within(value)))
    }

    /// A keyword that drafts have since 2019. In an older draft it has no effect.
    pub(super) fn get_since_2019(self, keyword: &str) -> Option<Self> {
        let draft = self.document.value.get("$schema").or(self.documents.root().value.get("$schema"))?.as_str()?;
        self.get(keyword).filter(|_| !draft.contains("draft-0"))
    }

    /// Whether it is a whole document.
    pub(super) fn is_root(self) -> bool {
        std::ptr::eq(self.value, &self.document.value)
    }

    /// Its address in memory, which serves as its key in maps and sets.
    pub(super) fn address(self) -> usize {
        std::ptr::from_ref(self.value).addr()
    }

    /// What its `$ref` means, if that can be found.
    pub(super) fn target(self) -> Option<Self> {
        let reference = self.value.get("$ref")?.as_str()?;
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let is_own = address.is_empty() || self.document.named.contains_key(address);
        let document = if is_own { self.document } else { self.documents.at(address)? };
        let start = document.named.get(address).map_or("", String::as_str);
        let pointer = match percent_decode_str(fragment).decode_utf8().ok()? {
            path if path.is_empty() || path.starts_with('/') => format!("{start}{path}"),
            anchor => document.named.get(&format!("#{anchor}"))?.clone(),
        };
        Some(Self { document, value: document.value.pointer(&pointer)?, ..self })
    }

    /// The steps to find its target and its types.
    pub(super) fn lookup_steps(self) -> usize {
        let reference = self.value.get("$ref").and_then(Value::as_str).map_or(0, |text| {
            let searched = if text.starts_with('#') { std::slice::from_ref(self.document) } else { &self.documents.0 };
            16 + text.len() / 4 + searched.iter().map(|it| 1 + it.pointer_bytes_max / 4).sum::<usize>()
        });
        let count = |keyword| self.value.get(keyword).and_then(Value::as_array).map_or(0, Vec::len);
        8 + reference + count("enum") / 8 + count("type")
    }

    /// Itself, and the schemas that its values must fit too, by `$ref` and `allOf`.
    /// `pay` gets the steps for each of them.
    pub(super) fn parts<E>(self, mut pay: impl FnMut(usize) -> Result<(), E>) -> Result<Vec<Self>, E> {
        let mut parts = vec![self];
        let mut next = 0;
        while let Some(part) = parts.get(next).copied() {
            pay(part.lookup_steps())?;
            parts.extend(part.target().into_iter().chain(part.get("allOf").into_iter().flat_map(Self::each)));
            next += 1;
        }
        Ok(parts)
    }

    /// Refuses a schema whose check of one value would not end, or would take too long.
    fn check_all_applied(self, counts: &mut BTreeMap<usize, Applied>, budget: &Budget) -> Result<(), InvalidSchema> {
        let applied = self.measure(0, counts, budget);
        budget.check()?;
        if applied.is_none() {
            return Err(InvalidSchema::new("a `$ref` leads back to itself, or through too many other schemas"));
        }
        let items = self.value.as_array().into_iter().flatten().map(|item| self.within(item));
        self.members().map(|(_, node)| node).chain(items).try_for_each(|node| node.check_all_applied(counts, budget))
    }

    /// The subschemas for the value itself.
    pub(super) fn in_place(self) -> impl Iterator<Item = Self> {
        let listed = IN_PLACE.iter().filter_map(move |keyword| self.get(keyword)).flat_map(Self::each);
        let dependent = DEPENDENT.iter().filter_map(move |keyword| self.get(keyword)).flat_map(Self::members);
        self.target().into_iter().chain(listed).chain(dependent.map(|(_, node)| node))
    }

    /// `None` if it exceeds a limit.
    fn measure(self, depth: usize, counts: &mut BTreeMap<usize, Applied>, budget: &Budget) -> Option<Applied> {
        if let Some(known) = counts.get(&self.address()) {
            return Some(*known);
        }
        if self.get("$ref").is_some() {
            // The later passes over the documents look up the target again.
            budget.spend(4 * self.lookup_steps()).ok()?;
        }

        let mut own = Applied { count: 1, height: 1 };
        for node in self.in_place() {
            if depth >= DEPTH_MAX {
                return None;
            }
            let inner = node.measure(depth + 1, counts, budget)?;
            own = Applied { count: own.count + inner.count, height: own.height.max(inner.height + 1) };
            if own.count > APPLIED_MAX || own.height > DEPTH_MAX {
                return None;
            }
        }
        if own.count > 1 {
            counts.insert(self.address(), own);
        }
        Some(own)
    }
}

fn find_names(value: &Value, path: &mut Vec<String>, named: &mut BTreeMap<String, String>) -> Result<(), Mismatch> {
    if path.len() > DEPTH_MAX {
        return Err(Mismatch::too_deep());
    }
    let text = |keyword: &str| value.get(keyword).and_then(Value::as_str);
    let id = text("$id").or(text("id")).map(|id| id.trim_end_matches('#').to_owned()).filter(|id| !id.is_empty());
    for name in id.into_iter().chain(text("$anchor").map(|anchor| format!("#{anchor}"))) {
        named.entry(name).or_insert_with(|| path.iter().flat_map(|step| ["/", step]).collect());
    }

    let members =
        value.as_object().into_iter().flatten().map(|(name, it)| (name.replace('~', "~0").replace('/', "~1"), it));
    let items = value.as_array().into_iter().flatten().enumerate().map(|(index, it)| (index.to_string(), it));
    for (step, inner) in members.chain(items) {
        path.push(step);
        find_names(inner, path, named)?;
        path.pop();
    }
    Ok(())
}
