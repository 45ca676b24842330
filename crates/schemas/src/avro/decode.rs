//! Writes Avro's bytes as JSON, which `encode` turns into the same value again.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::check::{blocks, boolean, bytes, choice, int, string};
use super::{Avro, Logical, Shape, Type, TypeId};
use crate::input::Input;
use crate::limits::JSON_BYTES_MAX;
use crate::mismatch::Mismatch;
use crate::numbers::{BigInteger, Decimal, out_of_range};
use crate::row::{separate, write_float, write_json, write_name};

impl Avro {
    pub(crate) fn decode(&self, value: &[u8]) -> Result<Vec<u8>, Mismatch> {
        // This bounds the depth and the items, too.
        self.check(value)?;
        let mut json = Vec::with_capacity(2 * value.len());
        self.write(self.root, &mut Input(value), &mut json)?;
        Ok(json)
    }

    fn write(&self, id: TypeId, input: &mut Input<'_>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        let Type { shape, logical, .. } = &self.types[id];
        match shape {
            Shape::Null => json.extend_from_slice(b"null"),
            Shape::Boolean => write_json(&boolean(input)?, json),
            Shape::Int => write_integer(int(input)?.into(), *logical, json),
            Shape::Long => write_integer(input.zigzag()?, *logical, json),
            Shape::Float => write_float(f32::from_le_bytes(input.array()?), json),
            Shape::Double => write_float(f64::from_le_bytes(input.array()?), json),
            Shape::Bytes => write_bytes(bytes(input)?, *logical, json)?,
            Shape::Fixed(size) => write_bytes(input.take(*size)?, *logical, json)?,
            Shape::String => write_json(string(input)?, json),
            Shape::Enum(symbols) => write_json(choice(input, &symbols.names, "symbol")?, json),
            Shape::Union(branches) => self.write_branch(branches, &self.wrapped[&id], input, json)?,
            Shape::Array(item) => {
                json.push(b'[');
                blocks(input, |input, _| {
                    separate(json);
                    self.write(*item, input, json)
                })?;
                json.push(b']');
            }
            Shape::Map(value) => {
                json.push(b'{');
                blocks(input, |input, _| {
                    write_name(string(input)?, json);
                    self.write(*value, input, json)
                })?;
                json.push(b'}');
            }
            Shape::Record(_)
                if *logical == Some(Logical::DecimalWithScale)
                    && let Some(number) = read_decimal(input) =>
            {
                json.extend_from_slice(number.as_bytes());
            }
            Shape::Record(record) => {
                json.push(b'{');
                for field in &record.fields {
                    write_name(&field.name, json);
                    self.write(field.type_id, input, json).map_err(|mismatch| mismatch.within(&field.name))?;
                }
                json.push(b'}');
            }
        }
        if json.len() > JSON_BYTES_MAX { Err(Mismatch::too_much_json()) } else { Ok(()) }
    }

    /// A value that another branch could take is wrapped in the name of its own, as in `{"long":1}`.
    fn write_branch(
        &self,
        branches: &[TypeId],
        wrapped: &[bool],
        input: &mut Input<'_>,
        json: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let is_ambiguous = *choice(&mut Input(input.0), wrapped, "branch")?;
        let id = *choice(input, branches, "branch")?;
        let own = &self.types[id];
        if !is_ambiguous {
            return self.write(id, input, json);
        }
        json.push(b'{');
        write_name(&own.name, json);
        self.write(id, input, json)?;
        json.push(b'}');
        Ok(())
    }
}

/// Reads nothing if the decimal is too large for a text.
fn read_decimal(input: &mut Input<'_>) -> Option<String> {
    let mut rest = Input(input.0);
    let scale = int(&mut rest).ok()?;
    let text = Decimal { scale, unscaled: BigInteger::of_bytes(bytes(&mut rest).ok()?)? }.text()?;
    *input = rest;
    Some(text)
}

/// For each branch of each union, whether another branch could take its JSON.
pub(super) fn wrapped_branches(types: &[Type]) -> BTreeMap<TypeId, Vec<bool>> {
    let unions = types.iter().enumerate().filter_map(|(id, own)| match &own.shape {
        Shape::Union(branches) => Some((id, wrapped_in_union(types, branches))),
        _ => None,
    });
    unions.collect()
}

fn wrapped_in_union(types: &[Type], branches: &[TypeId]) -> Vec<bool> {
    let all = || branches.iter().map(|id| &types[*id]);
    let is_number = |branch: &Type| {
        branch.logical.is_some() || matches!(branch.shape, Shape::Int | Shape::Long | Shape::Float | Shape::Double)
    };
    let is_text = |branch: &Type| {
        branch.logical.is_some()
            || matches!(branch.shape, Shape::Bytes | Shape::Fixed(_) | Shape::String | Shape::Enum(_))
    };

    let first_number = all().position(is_number);
    let first_text = all().position(is_text);
    let has_several = all().filter(|it| !matches!(it.shape, Shape::Null)).count() > 1;
    let is_wrapped = |(position, own): (usize, &Type)| match own.shape {
        Shape::Record(_) | Shape::Map(_) => has_several,
        _ => is_number(own) && first_number != Some(position) || is_text(own) && first_text != Some(position),
    };
    all().enumerate().map(is_wrapped).collect()
}

fn write_integer(number: i64, logical: Option<Logical>, json: &mut Vec<u8>) {
    match logical {
        Some(Logical::Time(time)) if let Some(text) = time.text(number) => write_json(&text, json),
        _ => write_json(&number, json),
    }
}

fn write_bytes(bytes: &[u8], logical: Option<Logical>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
    match logical {
        Some(Logical::Decimal { scale, .. }) => {
            json.extend_from_slice(BigInteger::of_bytes(bytes).ok_or_else(out_of_range)?.text(scale).as_bytes());
        }
        _ => write_json(&STANDARD.encode(bytes), json),
    }
    Ok(())
}
