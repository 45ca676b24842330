//! The columns of a table, and the schema that they are in Iceberg's terms.

use std::collections::BTreeSet;

use liftbridge_schemas::{DataField, DataType};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cell::DECIMAL_DIGITS_MAX;
use crate::field_ids::FieldIds;
use crate::row::with_head_and_tail;

/// An export calls it `_partition`. Spark has a column of that name itself, and would refuse `SELECT *`.
pub(super) const PARTITION_COLUMN: &str = "_stream_partition";
pub(super) const DAY_FIELD: &str = "_time_day";
pub(super) const DAY_FIELD_ID: i32 = 1000;
/// The id of `_time`, which is the third column.
const TIME_ID: i32 = 3;

/// No field of a message gets a column with one of these names. Most are Iceberg's metadata columns, and those with
/// two underscores are Arrow's.
pub(super) const RESERVED_NAMES: &[&str] = &[
    PARTITION_COLUMN,
    DAY_FIELD,
    "_file",
    "_pos",
    "_deleted",
    "_spec_id",
    "_row_id",
    "_last_updated_sequence_number",
    "_change_type",
    "_change_ordinal",
    "_commit_snapshot_id",
    "_last_updated_timestamp",
    "__filename",
    "__batch_index",
    "__fragment_index",
    "__last_in_fragment",
];

/// What a table has to remember of its columns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableColumns {
    /// It grows with each change that readers can see.
    pub(super) version: u32,
    /// The columns for the fields of messages.
    pub(super) fields: Vec<DataField>,
    pub(super) large_integers: BTreeSet<String>,
    pub(super) ids: FieldIds,
}

impl TableColumns {
    /// The number of its fields, with the nested ones.
    pub fn field_count(&self) -> u64 {
        self.ids.last().unsigned_abs().into()
    }

    pub(super) fn all(&self) -> Vec<DataField> {
        let mut all = with_head_and_tail(&self.fields, "_");
        PARTITION_COLUMN.clone_into(&mut all[0].name);
        all
    }

    /// Iceberg's schema. It gives new fields their ids, in the same order as a file does.
    pub(super) fn schema(&mut self) -> Value {
        let fields = struct_fields(&self.all(), FieldIds::ROOT, &mut self.ids);
        json!({ "type": "struct", "schema-id": self.version, "fields": fields })
    }
}

pub(super) fn partition_fields() -> Value {
    json!([{ "name": DAY_FIELD, "transform": "day", "source-id": TIME_ID, "field-id": DAY_FIELD_ID }])
}

fn struct_fields(fields: &[DataField], parent: i32, ids: &mut FieldIds) -> Value {
    let field_of = |field: &DataField| {
        let id = ids.of(parent, &field.name);
        json!({ "id": id, "name": field.name, "required": false, "type": type_of(&field.data_type, id, ids) })
    };
    fields.iter().map(field_of).collect()
}

fn type_of(data_type: &DataType, id: i32, ids: &mut FieldIds) -> Value {
    match data_type {
        DataType::List(item) => {
            let element_id = ids.of(id, "element");
            let element = type_of(item, element_id, ids);
            json!({ "type": "list", "element-id": element_id, "element-required": false, "element": element })
        }
        DataType::Map(value) => {
            let key_id = ids.of(id, "key");
            let value_id = ids.of(id, "value");
            json!({
                "type": "map",
                "key-id": key_id,
                "key": "string",
                "value-id": value_id,
                "value-required": false,
                "value": type_of(value, value_id, ids),
            })
        }
        DataType::Record(fields) => json!({ "type": "struct", "fields": struct_fields(fields, id, ids) }),
        DataType::Decimal { precision: precision @ ..=DECIMAL_DIGITS_MAX, scale } => {
            format!("decimal({precision}, {scale})").into()
        }
        _ => data_type.iceberg_name().unwrap_or("string").into(),
    }
}
