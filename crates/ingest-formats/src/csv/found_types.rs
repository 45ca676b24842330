//! The types that the values of a column have got.

use std::ops::BitOrAssign;

use super::options::OptionNames;
use crate::bad_row::shown;

/// For how many mixed columns a report has a warning.
const WARNINGS_MAX: usize = 10;

/// What a sender should know about the types that its CSV has got without a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeReport {
    /// All columns, in their order.
    pub columns: Vec<TypedColumn>,
    /// A text for each of the first columns that have several types. It names the cure.
    pub warnings: Vec<String>,
}

/// A column, and the type of its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedColumn {
    /// The name of the column.
    pub name: String,
    /// `number`, `boolean` or `text`. It is `mixed` for several types, and `null` for a column without any value.
    pub type_name: &'static str,
}

impl TypeReport {
    pub(super) fn new(names: &[String], found: &[FoundTypes], options: &OptionNames) -> Self {
        let each = || names.iter().zip(found);
        let mixed = Vec::from_iter(each().filter_map(|(name, found)| Some((name, found.mixture()?))));
        // The advice must work when it is pasted into a shell or a URL, and the option can be given only once.
        let is_plain = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
        let cure = if mixed.len() <= WARNINGS_MAX && mixed.iter().all(|(name, _)| is_plain(name)) {
            Vec::from_iter(mixed.iter().map(|(name, _)| format!("{name}:text"))).join(",")
        } else {
            "text".to_owned()
        };
        let warning = |(name, mixture): &(&String, String)| {
            let name = shown(name.as_bytes());
            format!("column `{name}` is stored as {mixture}: next time, say `{}{cure}` to get only text", options.types)
        };
        Self {
            columns: each().map(|(name, found)| TypedColumn { name: name.clone(), type_name: found.name() }).collect(),
            warnings: mixed.iter().take(WARNINGS_MAX).map(warning).collect(),
        }
    }
}

/// The JSON types among the values of one column. Null fits every type, so it is not among them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct FoundTypes(u8);

impl FoundTypes {
    pub(super) const NONE: Self = Self(0);
    pub(super) const NUMBER: Self = Self(1);
    pub(super) const BOOLEAN: Self = Self(2);
    pub(super) const TEXT: Self = Self(4);

    fn name(self) -> &'static str {
        match self {
            Self::NONE => "null",
            Self::NUMBER => "number",
            Self::BOOLEAN => "boolean",
            Self::TEXT => "text",
            _ => "mixed",
        }
    }

    /// For several types, their list, as in "numbers and text".
    fn mixture(self) -> Option<String> {
        let all = [(Self::NUMBER, "numbers"), (Self::BOOLEAN, "booleans"), (Self::TEXT, "text")];
        let found = Vec::from_iter(all.into_iter().filter(|(it, _)| self.0 & it.0 != 0).map(|(_, name)| name));
        (found.len() > 1).then(|| found.join(" and "))
    }
}

impl BitOrAssign for FoundTypes {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}
