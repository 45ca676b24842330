//! Accepts ordinary values without building a tree of them, which takes most of the time of a check.
//!
//! It never refuses a value. All that it does not accept get the full check, which also finds the faulty field.

use jsonschema::Validator;
use jsonschema::json::{Array as _, JsonText, JsonTextNode, Node as _, Object as _};

use super::checker;
use super::cost_estimate::CostEstimate;
use super::documents::Documents;
use super::size::text_bytes;
use super::unique::UniqueItems;
use super::work;

/// A larger schema is not compiled a second time.
const SCHEMA_BYTES_MAX: usize = 32 * 1024;
const PATTERN_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A longer text could have too many items.
const VALUE_BYTES_MAX: usize = 64 * 1024;
/// Each lookup in the text passes all members of its object.
const MEMBERS_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct InPlaceChecker(Validator<JsonText>);

impl InPlaceChecker {
    /// The schema must be one whose checks need no meter.
    pub(super) fn of(documents: &Documents, estimate: &CostEstimate) -> Option<Self> {
        let bytes: usize = documents.roots().map(|root| text_bytes(root.value)).sum();
        if bytes > SCHEMA_BYTES_MAX || estimate.pattern_bytes() > PATTERN_BYTES_MAX {
            return None;
        }
        let options = checker::options::<JsonText>(documents, estimate)
            .with_keyword("uniqueItems", |_, value, _| Ok(Box::new(UniqueItems(*value == true))));
        options.build(documents.root().value).ok().map(Self)
    }

    pub(super) fn accepts(&self, text: &[u8], depth_max: usize) -> bool {
        if text.len() > VALUE_BYTES_MAX {
            return false;
        }
        let Ok(document) = JsonText::parse(text) else { return false };
        let distinct_count = member_count(document.root(), depth_max);
        distinct_count.is_some() && distinct_count == work::name_count(text) && self.0.is_valid(document.root())
    }
}

/// The members of all objects, where a repeated name counts once. `None` if the value is too deep or too wide.
fn member_count(node: JsonTextNode<'_>, depth_max: usize) -> Option<usize> {
    let of_child = |child| member_count(child, depth_max.checked_sub(1)?);
    if let Some(object) = node.as_object() {
        let own = Some(object.len()).filter(|count| *count <= MEMBERS_MAX)?;
        return object.members().try_fold(own, |count, (_, child)| Some(count + of_child(child)?));
    }
    node.as_array().map_or(Some(0), |array| array.elements().map(of_child).sum())
}
