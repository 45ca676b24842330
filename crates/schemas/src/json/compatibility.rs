//! Whether one JSON Schema takes all values of another. Each keyword of the reader must follow from the writer.
//!
//! As in Confluent's registry, `oneOf` counts as `anyOf`, and a property with a default may become required.

mod conditions;
mod unevaluated;

use serde_json::Value;

use super::JsonSchema;
use super::documents::Node;
use super::size::{reading_steps, text_bytes};
use super::types::{Types, values_of};
use crate::budget::Budget;
use crate::comparison::{Comparison, Policy, Verdict};
use crate::mismatch::Mismatch;
use crate::numbers::BigInteger;

/// The keywords that restrict values, and whose changes are refused unless `conditions` finds them harmless. Words that
/// are no keywords have no effect on values.
const FIXED: [&str; 15] = [
    "not",
    "if",
    "then",
    "else",
    "contains",
    "minContains",
    "maxContains",
    "patternProperties",
    "propertyNames",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "$dynamicRef",
    "$recursiveRef",
    "pattern",
];
/// The schema that takes every value.
static ANYTHING: Value = Value::Bool(true);

/// The values of one branch of the writer: they fit all parts, and have one of the types.
#[derive(Clone)]
struct WriterBranch<'a> {
    parts: Vec<Node<'a>>,
    types: Types,
}

/// The rules by which each keyword of a reader is compared with a writer.
#[derive(Clone, Copy)]
struct Rules {
    policy: Policy,
}

impl JsonSchema {
    pub(crate) fn reads(&self, writer: &Self, policy: Policy, total: &Budget) -> Verdict {
        Comparison::run(total, |memory| Rules { policy }.reads(self.documents.root(), writer.documents.root(), memory))
    }
}

impl<'a> WriterBranch<'a> {
    fn all(&self, keyword: &'a str) -> impl Iterator<Item = Node<'a>> {
        self.parts.iter().filter_map(move |part| part.get(keyword))
    }

    /// Each part bounds the values by itself, so one for which `holds` succeeds is enough. Those with one of the
    /// `keywords` are tried, or else the first one.
    fn in_some_part(
        &self,
        keywords: &[&str],
        mut holds: impl FnMut(Node<'a>) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        let mut parts = self.parts.iter().copied().filter(|part| keywords.iter().any(|it| part.get(it).is_some()));
        holds(parts.next().unwrap_or(self.parts[0])).or_else(|first| parts.find_map(|it| holds(it).ok()).ok_or(first))
    }
}

impl Rules {
    fn reads(self, reader: Node<'_>, writer: Node<'_>, memory: &mut Comparison) -> Result<(), Mismatch> {
        let whole = |memory: &mut _| self.reads_branches(reader, parts_of(writer, memory)?, 0, memory);
        memory.once([reader.address(), writer.address()], whole)
    }

    /// Takes the writer's choices apart, from the part `first` on.
    fn reads_branches(
        self,
        reader: Node<'_>,
        parts: Vec<Node<'_>>,
        first: usize,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        parts.iter().try_for_each(|part| memory.steps(part.lookup_steps() / 32))?;
        memory.steps(parts.len())?;
        let choice = (first..parts.len()).find_map(|at| Some((at, parts[at].get("anyOf").or(parts[at].get("oneOf"))?)));
        let Some((at, branches)) = choice else {
            return self.reads_branch(reader, &WriterBranch { types: Types::of(&parts), parts }, memory);
        };
        branches.each().try_for_each(|branch| {
            memory.deeper(|memory| {
                self.reads_branches(reader, [parts.clone(), parts_of(branch, memory)?].concat(), at + 1, memory)
            })
        })
    }

    fn reads_branch(
        self,
        reader: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        let parts = parts_of(reader, memory)?;
        if written.types == Types::NONE {
            // No value fits this branch of the writer.
            return Ok(());
        }

        for part in parts {
            if *part.value == false {
                return Err(Mismatch::new("it is not allowed any more"));
            }
            for (keyword, own) in part.members() {
                written.parts.iter().try_for_each(|_| memory.step())?;
                if written.types.meets(concerned_by(keyword)) {
                    self.follows(part, keyword, own, written, memory)?;
                }
            }
        }
        Ok(())
    }

    /// Whether the written values fit one keyword of `part`, which has the value `own`.
    fn follows(
        self,
        part: Node<'_>,
        keyword: &str,
        own: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        match keyword {
            "properties" => self.properties_follow(own, written, memory),
            "additionalProperties" => self.others_follow(&[part], own, written, memory),
            "items" | "prefixItems" => self.items_follow(part, written, memory),
            "anyOf" | "oneOf" => self.some_branch_follows(own, written, memory),
            // These take more of the stack, so each counts as a further level.
            "unevaluatedProperties" => {
                memory.deeper(|memory| self.unevaluated_properties_follow(part, written, memory))
            }
            "unevaluatedItems" => memory.deeper(|memory| self.unevaluated_items_follow(part, written, memory)),
            _ => self.limit_follows(part, keyword, own, written, memory),
        }
    }

    /// The same for the other keywords. Its large stack frame stays out of the usual recursion.
    #[inline(never)]
    fn limit_follows(
        self,
        part: Node<'_>,
        keyword: &str,
        own: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        let number = own.value.as_f64();
        let numbers = || written.all(keyword).filter_map(|it| it.value.as_f64());
        let holds = match keyword {
            "type" => match written.types.each().find(|(_, types)| Types::named(own).and(*types) != *types) {
                Some((name, _)) => {
                    return Err(Mismatch::new(format_args!("the type `{name}` is not allowed any more")));
                }
                None => true,
            },
            "enum" | "const" => {
                for values in written.parts.iter().chain([&part]).filter_map(|it| values_of(*it)) {
                    memory.steps(values.iter().map(reading_steps).sum::<usize>() / 2)?;
                }
                let allowed =
                    std::collections::BTreeSet::from_iter(values_of(part).into_iter().flatten().map(Value::to_string));
                let mut lists = written.parts.iter().filter_map(|it| values_of(*it));
                lists.any(|values| values.iter().all(|it| allowed.contains(&it.to_string())))
            }
            "maxLength" | "maxItems" | "maxProperties" => numbers().any(|it| Some(it) <= number),
            "minLength" | "minItems" | "minProperties" => numbers().chain([0.0]).any(|it| Some(it) >= number),
            "maximum" | "exclusiveMaximum" => has_bound(part, written, ["maximum", "exclusiveMaximum"], 1.0),
            "minimum" | "exclusiveMinimum" => has_bound(part, written, ["minimum", "exclusiveMinimum"], -1.0),
            "multipleOf" => numbers().any(|factor| number.is_some_and(|number| is_multiple(factor, number))),
            "uniqueItems" => *own.value == false || written.all(keyword).any(|it| *it.value == true),
            "required" => return requires_no_more(part, own, written, memory),
            "$ref" => part.target().is_some(),
            // Without `minContains`, one item must fit.
            "contains" if part.get("minContains").is_none() && written.all("minContains").any(|it| *it.value == 0) => {
                false
            }
            _ if FIXED.contains(&keyword) => {
                let is_implied = |memory: &mut _| {
                    let holds = written.parts.iter().any(|writer| self.is_implied(keyword, part, *writer, memory));
                    if holds { Ok(()) } else { Err(Mismatch::new("it is narrower")) }
                };
                written.all(keyword).any(|other| self.are_same(own, other, memory)) || memory.deeper(is_implied).is_ok()
            }
            _ => true,
        };
        if !holds {
            return Err(Mismatch::new(format_args!("`{keyword}` is new, narrower or changed")));
        }
        Ok(())
    }

    /// Whether the written values fit each property that the reader names in `own`.
    fn properties_follow(
        self,
        own: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        for (name, reader) in own.members() {
            memory.steps(written.parts.len() * (1 + name.len() / 256) / 4)?;
            let is_added_to_open = written.all("properties").all(|it| it.get(name).is_none())
                && written.parts.iter().all(|part| *additional(*part).value == true);
            let verdict =
                written.in_some_part(&["properties", "additionalProperties", "unevaluatedProperties"], |part| {
                    if let Some(named) = part.get("properties").and_then(|it| it.get(name)) {
                        return self.reads(reader, named, memory);
                    }
                    for holder in unevaluated::holders(part, memory)? {
                        if let Some(named) = holder.get("properties").and_then(|it| it.get(name)) {
                            self.reads(reader, named, memory)?;
                        }
                        for (pattern, writer) in holder.get("patternProperties").into_iter().flat_map(Node::members) {
                            memory.steps(pattern.len() / 256)?;
                            if may_match(pattern, name) { self.reads(reader, writer, memory) } else { memory.step() }?;
                        }
                        if let Some(others) = rest_of(holder) {
                            self.reads(reader, others, memory)?;
                        }
                    }
                    self.reads(reader, additional(part), memory)
                });
            match verdict {
                Err(_) if is_added_to_open && self.policy == Policy::Lenient => {}
                Err(_) if is_added_to_open => {
                    let reason = "it is added to an open object, so older values may have it with any type. Set \
                                  `additionalProperties: false` from the first version on, or the policy `LENIENT`";
                    return Err(Mismatch::new(reason).within(name));
                }
                verdict => verdict.map_err(|mismatch| mismatch.within(name))?,
            }
        }
        Ok(())
    }

    /// Whether the properties that none of `naming` names fit `own`.
    fn others_follow(
        self,
        naming: &[Node<'_>],
        own: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        written.in_some_part(&["additionalProperties", "unevaluatedProperties"], |other| {
            for holder in unevaluated::holders(other, memory)? {
                for keyword in ["properties", "patternProperties"] {
                    for (name, writer) in holder.get(keyword).into_iter().flat_map(Node::members) {
                        memory.steps(naming.len() * (1 + name.len() / 256))?;
                        let is_named = naming.iter().any(|part| part.value[keyword].get(name).is_some())
                            || keyword == "properties"
                                && naming.iter().any(|part| has_pattern_for(*part, name, memory));
                        if !is_named {
                            self.reads(own, writer, memory).map_err(|mismatch| mismatch.within(name))?;
                        }
                    }
                }
                if holder.address() != other.address()
                    && let Some(others) = rest_of(holder)
                {
                    self.reads(own, others, memory)?;
                }
            }
            let others = self.reads(own, additional(other), memory);
            others.map_err(|_| Mismatch::new("`additionalProperties` is new or narrower"))
        })
    }

    fn items_follow(self, part: Node<'_>, written: &WriterBranch<'_>, memory: &mut Comparison) -> Result<(), Mismatch> {
        let count = |it: Node<'_>| tuple_of(it).map_or(0, Vec::len);
        written.in_some_part(&["items", "prefixItems", "unevaluatedItems"], |writer| {
            let mut positions = 0..=count(part).max(count(writer));
            positions.try_for_each(|at| self.reads(item_at(part, at), item_at(writer, at), memory))
        })
    }

    /// Whether each written type has a branch in the reader's choice `own` that takes all its values.
    fn some_branch_follows(
        self,
        own: Node<'_>,
        written: &WriterBranch<'_>,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        for (name, types) in written.types.each() {
            let of_type = WriterBranch { types, ..written.clone() };
            let mut verdict = Err(Mismatch::new(format_args!("no branch takes the type `{name}`")));
            for branch in own.each() {
                memory.step()?;
                if verdict.is_err() && Types::of(&parts_of(branch, memory)?).meets(types) {
                    verdict = memory.deeper(|memory| self.reads_branch(branch, &of_type, memory));
                }
            }
            verdict?;
        }
        Ok(())
    }

    /// Whether two values are equal, and their references mean equal things.
    fn are_same(self, own: Node<'_>, other: Node<'_>, memory: &mut Comparison) -> bool {
        let verdict = memory.deeper(|memory| {
            if self.have_same_content(own, other, memory) { Ok(()) } else { Err(Mismatch::new("it is changed")) }
        });
        verdict.is_ok()
    }

    fn have_same_content(self, own: Node<'_>, other: Node<'_>, memory: &mut Comparison) -> bool {
        if memory.steps((own.lookup_steps() + other.lookup_steps()) / 32 + text_bytes(own.value) / 256).is_err() {
            return false;
        }
        let targets_agree = match (own.target(), other.target()) {
            (Some(own), Some(other)) => self.reads(own, other, memory).and(self.reads(other, own, memory)).is_ok(),
            (own, other) => own.is_none() && other.is_none(),
        };
        targets_agree
            && match (own.value, other.value) {
                (Value::Object(one), Value::Object(two)) if one.keys().eq(two.keys()) => {
                    own.members().zip(other.members()).all(|(own, other)| self.are_same(own.1, other.1, memory))
                }
                (Value::Array(one), Value::Array(two)) if one.len() == two.len() => {
                    own.each().zip(other.each()).all(|(own, other)| self.are_same(own, other, memory))
                }
                (one, two) => one == two,
            }
    }
}

fn parts_of<'a>(schema: Node<'a>, memory: &mut Comparison) -> Result<Vec<Node<'a>>, Mismatch> {
    let parts = schema.parts(|steps| memory.steps(steps / 32))?;
    memory.steps(parts.len() / 2)?;
    Ok(parts)
}

/// The schema of the properties that an object does not name.
fn additional(object: Node<'_>) -> Node<'_> {
    rest_of(object).unwrap_or(object.within(&ANYTHING))
}

/// The same, if the object has a keyword for them.
fn rest_of(object: Node<'_>) -> Option<Node<'_>> {
    object.get("additionalProperties").or_else(|| object.get_since_2019("unevaluatedProperties"))
}

/// `true` only if the name has the fixed start that a pattern such as `^x-` asks for.
fn has_pattern_for(object: Node<'_>, name: &str, memory: &mut Comparison) -> bool {
    let patterns = object.get("patternProperties").into_iter().flat_map(Node::members);
    patterns.take_while(|(pattern, _)| memory.steps(1 + pattern.len() / 256).is_ok()).any(|(pattern, _)| {
        let is_fixed = |start: &&str| start.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        pattern.strip_prefix('^').filter(is_fixed).is_some_and(|start| name.starts_with(start))
    })
}

/// It goes by the decimal digits, because 0.3 is no multiple of 0.1 as a float.
fn is_multiple(number: f64, of: f64) -> bool {
    let scaled = |it: f64| BigInteger::scaled(&format!("{it:e}"), 18).ok()?.text(0).parse::<i128>().ok();
    match scaled(number).zip(scaled(of)) {
        Some((number, of)) => number.checked_rem(of) == Some(0),
        None => (number / of).fract() == 0.0,
    }
}

/// `false` only if the name lacks the fixed start of a pattern such as `^x-`.
fn may_match(pattern: &str, name: &str) -> bool {
    let Some(rest) = pattern.strip_prefix('^').filter(|it| !it.contains('|')) else { return true };
    let end =
        rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '-' | '_')).unwrap_or(rest.len());
    let is_last_optional = rest[end..].starts_with(['*', '?', '{']);
    name.starts_with(&rest[..end.saturating_sub(is_last_optional.into())])
}

/// The types of the values that a keyword can refuse.
fn concerned_by(keyword: &str) -> Types {
    match keyword {
        "maxLength" | "minLength" | "pattern" => Types::STRING,
        "maximum" | "minimum" | "exclusiveMaximum" | "exclusiveMinimum" | "multipleOf" => Types::NUMBER,
        "items" | "contains" => Types::ARRAY,
        "properties" | "required" => Types::OBJECT,
        _ if keyword.ends_with("Items") => Types::ARRAY,
        _ if keyword.ends_with("Properties") => Types::OBJECT,
        _ => Types::ALL,
    }
}

/// Whether the written numbers stay within an upper bound of `part`, or with `sign` -1 within a lower one.
fn has_bound(part: Node<'_>, written: &WriterBranch<'_>, [inclusive, exclusive]: [&str; 2], sign: f64) -> bool {
    // Each is a number, and whether it is allowed itself. In draft 4 the exclusive keyword is a flag.
    let bounds = |node: &Node<'_>| {
        let inclusive = &node.value[inclusive];
        let exclusive = &node.value[exclusive];
        let with = inclusive.as_f64().map(|bound| (sign * bound, *exclusive != true));
        with.into_iter().chain(exclusive.as_f64().map(|bound| (sign * bound, false)))
    };
    bounds(&part).all(|own| written.parts.iter().flat_map(bounds).any(|other| other <= own))
}

/// Whether each property that the reader requires was required before, or has a default.
fn requires_no_more(
    part: Node<'_>,
    own: Node<'_>,
    written: &WriterBranch<'_>,
    memory: &mut Comparison,
) -> Result<(), Mismatch> {
    written.all("required").chain([own]).try_for_each(|names| memory.steps(reading_steps(names.value) / 4))?;
    let names = written.all("required").flat_map(Node::each).filter_map(|name| name.value.as_str());
    let required = std::collections::BTreeSet::from_iter(names);
    for name in own.each().filter_map(|name| name.value.as_str()) {
        memory.step()?;
        if !required.contains(name) && part.value["properties"][name].get("default").is_none() {
            return Err(Mismatch::new("it is required now, and has no default").within(name));
        }
    }
    Ok(())
}

/// The schemas of the first items, in the words of any draft.
fn tuple_of(array: Node<'_>) -> Option<&Vec<Value>> {
    array.value["prefixItems"].as_array().or(array.value["items"].as_array())
}

fn item_at(array: Node<'_>, position: usize) -> Node<'_> {
    let rest = array.value.get(if array.value["items"].is_array() { "additionalItems" } else { "items" });
    let rest = rest.or_else(|| unevaluated::as_further_items(array));
    array.within(tuple_of(array).and_then(|tuple| tuple.get(position)).or(rest).unwrap_or(&ANYTHING))
}
