//! Writes a row for a JSON Schema. Only the fields of CSV change: the schema gives them their types.

use serde_json::Value;

use super::JsonSchema;
use super::size::copy_bytes;
use super::types::Types;
use super::value_schemas::ValueSchemas;
use crate::budget::Budget;
use crate::mismatch::Mismatch;
use crate::numbers::{BigInteger, not_a_number};
use crate::row::{Cell, Member, QuotedNumbers, RowRules, separate, write_json, write_name};
use crate::times::{Form, is_doubtful_date};

impl JsonSchema {
    pub(crate) fn has_property(&self, name: &str, budget: &Budget) -> bool {
        !ValueSchemas::of([self.documents.root()], budget).property(name).nodes.is_empty()
    }

    pub(crate) fn takes_member(&self, name: &str, budget: &Budget) -> bool {
        !ValueSchemas::of([self.documents.root()], budget).is_closed() || self.has_property(name, budget)
    }

    pub(crate) fn encode(
        &self,
        row: &Cell<'_>,
        rules: RowRules,
        budget: &Budget,
        json: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let start = json.len();
        if rules.is_csv || rules.drops_extra {
            ValueSchemas::of([self.documents.root()], budget).write(row, rules, json)?;
        } else {
            row.write(json);
        }
        budget.check()?;
        self.check(&json[start..])
    }
}

impl ValueSchemas<'_> {
    fn write(&self, cell: &Cell<'_>, rules: RowRules, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        match cell {
            Cell::Object(members) => self.write_object(members, rules, json)?,
            Cell::List(cells) => {
                let item = self.item();
                json.push(b'[');
                for cell in cells {
                    separate(json);
                    item.write(cell, rules, json)?;
                }
                json.push(b']');
            }
            Cell::Text(_) if rules.is_csv && !self.types.meets(Types::STRING) => match rules.embedded(cell) {
                Some(inner) => self.write(&inner, rules.of_embedded(), json)?,
                None if self.types.meets(Types::BOOLEAN)
                    && let Ok(flag) = rules.flag(cell) =>
                {
                    write_json(&flag, json);
                }
                None if self.types.meets(Types::NUMBER) => {
                    json.extend(number(&rules.digits(cell, QuotedNumbers::Accepted)?)?.bytes())
                }
                None => cell.write(json),
            },
            Cell::Text(text)
                if rules.is_csv
                    && let Some(form) = self.time_form() =>
            {
                match form.read(text, rules.dates) {
                    // A text can keep its offset.
                    Ok(_) if form == Form::Instant && chrono::DateTime::parse_from_rfc3339(text).is_ok() => {
                        cell.write(json)
                    }
                    Ok(time) => write_json(&form.text(time), json),
                    // `format` is only a note. So a text that is no date, or lacks an offset, stays as it is.
                    Err(_) if !is_doubtful_date(text, rules.dates) => cell.write(json),
                    Err(mismatch) => return Err(mismatch),
                }
            }
            _ => cell.write(json),
        }
        Ok(())
    }

    fn is_closed(&self) -> bool {
        self.keyword("additionalProperties").is_some_and(|it| *it == false)
            && self.keyword("patternProperties").is_none()
    }

    fn write_object(&self, members: &[Member<'_>], rules: RowRules, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        let is_closed = self.is_closed();
        json.push(b'{');
        for Member { name, cell } in members {
            let property = self.property(name);
            self.budget.check()?;
            if is_closed && property.nodes.is_empty() {
                rules.extra(name)?;
                continue;
            }
            let is_text = matches!(cell, Cell::Text(_)) && property.types.meets(Types::STRING);
            if !rules.is_csv || !cell.is_blank() || is_text {
                write_name(name, json);
                property.write(cell, rules, json).map_err(|mismatch| mismatch.within(name))?;
                continue;
            }

            // An empty field of CSV is null, or else its default, or else left out.
            let default = property.keyword("default");
            let substitute = if property.types.meets(Types::NULL) { Some(&Value::Null) } else { default };
            if let Some(value) = substitute {
                write_name(name, json);
                // The check parses each copy of a default.
                self.budget.spend(copy_bytes(value))?;
                write_json(value, json);
            }
        }
        json.push(b'}');
        Ok(())
    }
}

/// A number as JSON allows it, so `007` is `7`.
fn number(text: &str) -> Result<String, Mismatch> {
    if serde_json::from_str::<serde_json::Number>(text).is_ok() {
        return Ok(text.to_owned());
    }
    let scale = text.split_once('.').map_or(0, |(_, fraction)| fraction.len());
    BigInteger::scaled(text, scale).map(|whole| whole.text(scale)).map_err(|_| not_a_number())
}
