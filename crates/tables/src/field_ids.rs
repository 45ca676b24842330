//! The ids by which Iceberg's readers find a field in a file, whatever its name or position.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

/// One field, list element, map key or map value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Place {
    /// The id of the field that contains it.
    parent: i32,
    name: String,
}

/// The ids of one table. A field keeps its id, because columns are neither renamed nor removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Place>", into = "Vec<Place>")]
pub(crate) struct FieldIds(HashMap<Place, i32>);

impl FieldIds {
    /// The parent of the outermost fields.
    pub(crate) const ROOT: i32 = 0;

    /// The id of a field. A new one gets the next number.
    pub(crate) fn of(&mut self, parent: i32, name: &str) -> i32 {
        let next = self.last().saturating_add(1);
        *self.0.entry(Place { parent, name: name.to_owned() }).or_insert(next)
    }

    /// The highest id so far.
    pub(crate) fn last(&self) -> i32 {
        self.0.len().try_into().unwrap_or(i32::MAX)
    }
}

impl From<Vec<Place>> for FieldIds {
    fn from(places: Vec<Place>) -> Self {
        Self(places.into_iter().zip(1..).collect())
    }
}

impl From<FieldIds> for Vec<Place> {
    fn from(ids: FieldIds) -> Self {
        let mut numbered = Vec::from_iter(ids.0);
        numbered.sort_unstable_by_key(|(_, id)| *id);
        numbered.into_iter().map(|(place, _)| place).collect()
    }
}
