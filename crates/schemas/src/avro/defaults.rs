//! Checks that the default of each field has the field's type. Readers fail at a wrong one when they meet an old value.

use serde_json::Value;

use super::{Avro, Shape, TypeId};
use crate::budget::{Budget, Exhausted};
use crate::mismatch::{InvalidSchema, Mismatch};
use crate::numbers::is_special_float;

impl Avro {
    /// Leaves out the types of references, which may have been imported as they were.
    pub(crate) fn check_defaults(&self, budget: &Budget) -> Result<(), InvalidSchema> {
        for own in &self.types[self.imported_count..] {
            let Shape::Record(record) = &own.shape else { continue };
            for field in &record.fields {
                let Some(default) = &field.default else { continue };
                if !self.has_type(&serde_json::from_str(default).map_err(InvalidSchema::new)?, field.type_id, budget)? {
                    let reason = format!("its default is no value of the type `{}`", self.types[field.type_id].name);
                    return Err(InvalidSchema::new(Mismatch::new(reason).within(&field.name)));
                }
            }
        }
        Ok(())
    }

    fn has_type(&self, value: &Value, id: TypeId, budget: &Budget) -> Result<bool, Exhausted> {
        budget.spend(4 + value.as_str().map_or(0, str::len) / 64)?;
        let has_type = |value: &Value, id: TypeId| self.has_type(value, id, budget).unwrap_or(false);
        let verdict = match (&self.types[id].shape, value) {
            (Shape::Null, Value::Null)
            | (Shape::Boolean, Value::Bool(_))
            | (Shape::Float | Shape::Double, Value::Number(_))
            | (Shape::Bytes | Shape::Fixed(_) | Shape::String, Value::String(_)) => true,
            (Shape::Int, _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Shape::Long, _) => value.is_i64(),
            (Shape::Float | Shape::Double, Value::String(text)) => {
                is_special_float(text) || text.parse().is_ok_and(f64::is_finite)
            }
            // Java's parser does not look for the symbol either.
            (Shape::Enum(_), Value::String(_)) => true,
            (Shape::Array(item), Value::Array(items)) => items.iter().all(|value| has_type(value, *item)),
            (Shape::Map(item), Value::Object(members)) => members.values().all(|value| has_type(value, *item)),
            (Shape::Union(branches), _) => branches.iter().any(|branch| has_type(value, *branch)),
            (Shape::Record(record), Value::Object(members)) => {
                budget.spend(record.fields.len())?;
                record.fields.iter().all(|field| {
                    members.get(&field.name).map_or(field.default.is_some(), |value| has_type(value, field.type_id))
                })
            }
            _ => false,
        };
        budget.check()?;
        Ok(verdict)
    }
}
