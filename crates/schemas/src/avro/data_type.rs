//! The data type of an Avro schema.

use super::{Avro, Field, Logical, Shape, Type, TypeId};
use crate::data_type::{Branch, DataField, DataType, FieldIdentity, TypeWalk};

/// A type has no more aliases of one field, because each use of a record copies them.
const ALIASES_MAX: usize = 16;

impl Avro {
    pub(crate) fn data_type(&self) -> DataType {
        self.data_type_of(self.root, &mut TypeWalk::new())
    }

    fn data_type_of(&self, id: TypeId, walk: &mut TypeWalk<TypeId>) -> DataType {
        let Type { shape, logical, .. } = &self.types[id];
        walk.enter(id, |walk| match (shape, *logical) {
            (_, Some(Logical::Decimal { precision, scale })) => DataType::Decimal { precision, scale },
            (_, Some(Logical::Time(time))) => time.data_type(),
            (_, Some(Logical::DecimalWithScale)) => DataType::ANY_DECIMAL,
            (Shape::Null, _) => DataType::Json,
            (Shape::Boolean, _) => DataType::Boolean,
            (Shape::Int, _) => DataType::Int,
            (Shape::Long, _) => DataType::Long,
            (Shape::Float, _) => DataType::Float,
            (Shape::Double, _) => DataType::Double,
            (Shape::Bytes | Shape::Fixed(_), _) => DataType::Bytes,
            (Shape::String | Shape::Enum(_), _) => DataType::Text,
            (Shape::Array(item), _) => DataType::List(self.data_type_of(*item, walk).into()),
            (Shape::Map(value), _) => DataType::Map(self.data_type_of(*value, walk).into()),
            (Shape::Union(branches), _) => {
                let all = branches.iter().zip(&self.wrapped[&id]);
                let filled = all.filter(|(branch, _)| !matches!(self.types[**branch].shape, Shape::Null));
                DataType::union(filled.map(|(branch, is_wrapped)| Branch {
                    wrapper: is_wrapped.then(|| walk.name(&self.types[*branch].name).to_owned()),
                    data_type: self.data_type_of(*branch, walk),
                }))
            }
            (Shape::Record(record), _) => DataType::record(record.fields.iter().map(|it| self.data_field(it, walk))),
        })
    }

    fn data_field(&self, field: &Field, walk: &mut TypeWalk<TypeId>) -> DataField {
        let mut names = Vec::from_iter(field.aliases.iter().take(ALIASES_MAX).map(|it| walk.name(it).to_owned()));
        if !names.is_empty() {
            names.push(field.name.clone());
        }
        DataField {
            record_name: self.record_name(field.type_id).map(|name| walk.name(name).to_owned()),
            identity: FieldIdentity { names, ..FieldIdentity::default() },
            ..DataField::new(walk.name(&field.name), self.data_type_of(field.type_id, walk))
        }
    }

    fn record_name(&self, id: TypeId) -> Option<&str> {
        let is_null = |id: TypeId| matches!(self.types[id].shape, Shape::Null);
        match &self.types[id].shape {
            Shape::Record(_) => Some(&self.types[id].name),
            Shape::Array(inner) | Shape::Map(inner) => self.record_name(*inner),
            Shape::Union(branches) => match branches[..] {
                [only] => self.record_name(only),
                [null, only] | [only, null] if is_null(null) => self.record_name(only),
                _ => None,
            },
            _ => None,
        }
    }
}
