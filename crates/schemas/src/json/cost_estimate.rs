//! What a schema may cost, estimated from its text before it is compiled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use super::compile_cost::repeats_work;
use super::documents::{Applied, Node};
use super::meter::StepCosts;
use super::pattern::Pattern;
use super::pattern_cost::PatternCost;
use super::size::{children, copy_bytes};
use crate::budget::Budget;
use crate::mismatch::InvalidSchema;

/// The most patterns, the memory that they share, and the most for one of them.
const PATTERNS_MAX: usize = 1000;
const PATTERNS_BYTES_MAX: usize = 32 * 1024 * 1024;
const PATTERN_BYTES_MAX: usize = 1024 * 1024;
/// An estimate for a pattern without classes of Unicode.
const SIMPLE_PATTERN_BYTES: usize = 16 * 1024;
/// A subschema with one of these keywords reads its value, or leads to a subschema that is counted by itself.
const READING: [&str; 9] = ["type", "const", "enum", "properties", "required", "$ref", "allOf", "anyOf", "oneOf"];
/// `multipleOf` works on the decimal digits of both numbers.
const DIVISION_STEPS: usize = 24;

/// Counts over all documents. They err on the high side, because examples look like schemas.
#[derive(Debug, Default)]
pub(super) struct CostEstimate {
    patterns: usize,
    unicode_patterns: usize,
    pattern_texts: BTreeSet<String>,
    pub(super) by_text: BTreeMap<String, Arc<Pattern>>,
    /// The patterns of each `patternProperties`.
    name_patterns: Vec<Vec<String>>,
    /// The subschemas in place that may not read their value, such as `true`.
    blind: usize,
    parses_strings: bool,
    divides: bool,
    /// The subschemas that name a draft of their own.
    inner_drafts: usize,
    repeats_work: bool,
    pub(super) id_bytes_max: usize,
    /// The addresses of the subschemas that a `$ref` means.
    targets: BTreeSet<usize>,
    /// The memory of all those subschemas, and of all documents.
    target_bytes: usize,
    document_bytes: usize,
    /// The documents, and the subschemas with an `$id`.
    pub(super) resource_count: usize,
    references: usize,
    /// The references that `jsonschema` may follow to another target than we do.
    doubtful_references: usize,
    /// An `$id` within a document changes the meaning of each reference below it.
    has_inner_id: bool,
    /// Draft 4 calls it `id`, which examples often have.
    has_draft_4: bool,
    /// The subschemas that apply to the value of their parent.
    in_place: usize,
}

impl CostEstimate {
    pub(super) fn of<'a>(roots: impl Iterator<Item = Node<'a>>, budget: &Budget) -> Result<Self, InvalidSchema> {
        let mut estimate = Self::default();
        for root in roots {
            estimate.add(root);
        }
        if estimate.patterns > PATTERNS_MAX {
            return Err(InvalidSchema::new(format_args!("it has more than {PATTERNS_MAX} patterns")));
        }

        let bytes_max = estimate.pattern_bytes_max();
        for text in std::mem::take(&mut estimate.pattern_texts) {
            let pattern = Pattern::new(&text, PatternCost::of(&text, bytes_max, budget)?, bytes_max);
            estimate.by_text.insert(text, Arc::new(pattern));
        }

        // For a target in a long chain, `jsonschema` copies the list of the targets that lead to it.
        budget.spend(estimate.targets.len().saturating_pow(2).saturating_mul(8))?;
        // It also searches each value among the subschemas with another draft.
        budget.spend(estimate.inner_drafts.saturating_mul(estimate.document_bytes / 64))?;
        Ok(estimate)
    }

    fn add(&mut self, node: Node<'_>) {
        let is_root = node.is_root();
        let text = |keyword: &str| node.value.get(keyword).and_then(Value::as_str);
        let names = node.get("patternProperties").into_iter().flat_map(Node::members).map(|(name, _)| name);
        for pattern in text("pattern").into_iter().chain(names) {
            let escapes =
                |is_it: fn(u8) -> bool| pattern.as_bytes().windows(2).any(|it| it[0] == b'\\' && is_it(it[1]));
            // Each look-around is compiled by itself.
            let groups = pattern.split("(?").skip(1).filter(|rest| !rest.starts_with(':')).count();
            self.patterns += 1 + groups;
            self.unicode_patterns += usize::from(escapes(|letter| matches!(letter, b'p' | b'P')));
            self.pattern_texts.insert(pattern.to_owned());
        }

        let is_pointer =
            |reference: &str| reference.split_once('#').is_none_or(|(_, it)| it.is_empty() || it.starts_with('/'));
        let unfollowed = text("$ref").filter(|reference| !is_pointer(reference) || node.target().is_none());
        let doubtful = [unfollowed, text("$dynamicRef"), text("$recursiveRef")].iter().flatten().count();
        self.doubtful_references += doubtful;
        self.references += doubtful.max(text("$ref").is_some().into());
        self.in_place += doubtful + node.in_place().count();
        self.has_draft_4 |= text("$schema").is_some_and(|draft| draft.contains("draft-04"));
        let ids = [text("$id"), if self.has_draft_4 { text("id") } else { None }];
        self.has_inner_id |= !is_root && ids.iter().flatten().any(|id| !id.starts_with('#'));
        self.id_bytes_max = ids.iter().flatten().map(|id| id.len()).fold(self.id_bytes_max, usize::max);
        self.resource_count += usize::from(is_root || ids.iter().flatten().any(|id| !id.starts_with('#')));
        if is_root {
            self.document_bytes += copy_bytes(node.value);
        }
        self.inner_drafts += usize::from(!is_root && text("$schema").is_some());
        self.add_hidden_work(node);
        let items = node.value.as_array().into_iter().flatten().map(|item| node.within(item));
        node.members().map(|(_, inner)| inner).chain(items).for_each(|inner| self.add(inner));
    }

    fn add_hidden_work(&mut self, node: Node<'_>) {
        let Some(members) = node.value.as_object() else { return };
        let says_something =
            |value: &Value| !value.is_array() && !value.is_object() || children(value).next().is_some();
        let reads =
            |schema: &Node<'_>| READING.iter().any(|keyword| schema.value.get(keyword).is_some_and(says_something));
        self.blind += node.in_place().filter(|it| !reads(it)).count();
        self.parses_strings |= members.get("contentMediaType").is_some_and(|it| it == "application/json");
        self.divides |= members.contains_key("multipleOf");
        self.repeats_work |= repeats_work(members);
        if let Some(target) = node.target()
            && self.targets.insert(target.address())
        {
            self.target_bytes += copy_bytes(target.value);
        }
        let patterned = node.get("patternProperties");
        self.name_patterns
            .extend(patterned.map(|patterns| patterns.members().map(|(text, _)| text.to_owned()).collect()));
    }

    /// Whether `jsonschema` may compile or copy a subschema of a single document more than once.
    pub(super) fn may_compile_twice(&self) -> bool {
        self.has_unknown_references() || self.repeats_work || self.target_bytes > 2 * self.document_bytes
    }

    /// Whether a pattern needs the engine that backtracks.
    pub(super) fn backtracks(&self) -> bool {
        self.by_text.values().any(|pattern| pattern.cost.backtracks)
    }

    pub(super) fn width(&self, pattern: &str) -> usize {
        self.by_text.get(pattern).map_or(0, |pattern| pattern.cost.width)
    }

    pub(super) fn backtracking_name_patterns(&self) -> Vec<Arc<Pattern>> {
        let texts = BTreeSet::from_iter(self.name_patterns.iter().flatten());
        texts.into_iter().map(|text| &self.by_text[text]).filter(|it| it.cost.backtracks).cloned().collect()
    }

    pub(super) fn step_costs(&self, applied: Applied) -> StepCosts {
        let widths = self.name_patterns.iter().map(|texts| texts.iter().map(|text| self.width(text)).sum());
        let blind = if self.has_unknown_references() { self.blind } else { self.blind.min(applied.count) };
        StepCosts {
            read: applied.height / 8,
            child: blind,
            name: self.name_patterns.iter().map(Vec::len).max().unwrap_or(0),
            name_width: widths.max().unwrap_or(0),
            number: if self.divides { DIVISION_STEPS } else { 0 },
            string_byte: self.parses_strings.into(),
        }
    }

    fn unknown_references(&self) -> usize {
        if self.has_inner_id { self.references } else { self.doubtful_references }
    }

    pub(super) fn has_unknown_references(&self) -> bool {
        self.unknown_references() > 0
    }

    /// The most subschemas for one value that can name each other in a row. `known` is the longest row that we can
    /// follow. Each other reference may begin another one.
    pub(super) fn chain_length(&self, known: usize) -> usize {
        (known * (self.unknown_references() + 1)).min(self.in_place + 1).max(known)
    }

    /// The most bytes of one compiled pattern.
    pub(super) fn pattern_bytes_max(&self) -> usize {
        (PATTERNS_BYTES_MAX / self.patterns.max(1)).min(PATTERN_BYTES_MAX)
    }

    /// An estimate for all patterns.
    pub(super) fn pattern_bytes(&self) -> usize {
        self.patterns * SIMPLE_PATTERN_BYTES + self.unicode_patterns * self.pattern_bytes_max()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::SchemaType::Json;

    use crate::testing::{bounded, check, compile, joined, nested, schema};

    /// Definitions that name each other by `$id` in a ring. Only the last one goes into the value.
    fn ring(keyword: &str, length: usize) -> String {
        let next = |number: usize| format!("{{'{keyword}':'https://s.example/{number}.json'}}");
        let step = |it: usize| format!("'{it}':{{'$id':'{it}.json','anyOf':[{},{{'type':'null'}}]}}", next(it + 1));
        let steps = joined(length, ",", step);
        let last = format!("'end':{{'$id':'{length}.json','items':{}}}", next(0));
        let head = "'$schema':'https://json-schema.org/draft/2020-12/schema','$id':'https://s.example/root.json'";
        format!("{{{head},'$defs':{{{steps},{last}}},'allOf':[{}]}}", next(0))
    }

    #[test]
    fn references_that_we_cannot_follow_do_not_overflow_the_stack() {
        bounded(|| {
            for keyword in ["$ref", "$dynamicRef"] {
                let refused = compile(Json, &ring(keyword, 600), &[]).map(drop).unwrap_err();
                assert!(check(&schema(Json, &ring(keyword, 490)), b"[[]]").is_ok());
                assert!(refused.to_string().contains("use pointers"), "{refused}");
                let shorter = schema(Json, &ring(keyword, 40));
                assert!(shorter.is_costly && check(&shorter, b"[[]]").is_ok());
                let too_deep = check(&shorter, nested("[", "", "]", 99).as_bytes()).unwrap_err();
                assert!(too_deep.to_string().contains("takes values up to"), "{too_deep}");
            }
        });
    }

    #[test]
    fn patterns_share_their_memory_and_count_for_the_cache() {
        let with = |count, pattern: &str| {
            let properties = joined(count, ",", |it| format!("'p{it}':{{'pattern':'{pattern}x{it}'}}"));
            compile(Json, &format!("{{'properties':{{{properties}}}}}"), &[])
        };
        assert!(with(1001, "a").unwrap_err().to_string().contains("more than 1000 patterns"));
        assert!(with(150, r"\\p{L}{20}").is_err());
        assert!(with(1, r"\\p{L}").unwrap().memory_bytes() > 1024 * 1024);
        assert_eq!(["(?:a)", "(?=a)"].map(|pattern| with(1, pattern).unwrap().is_costly), [false, true]);
    }

    #[test]
    fn a_name_may_not_come_twice_in_an_object() {
        let any = schema(Json, "{}");
        assert!(check(&any, br#"{"a:":"\":","b":[{"a:":1}]}"#).is_ok());
        assert!(check(&any, br#"{"\u0024serde_json::private::RawValue":"{\"id\":1}"}"#).is_err());
        assert!(check(&any, br#"[{"id":"bad","id":1}]"#).unwrap_err().to_string().contains("the same name"));
    }
}
