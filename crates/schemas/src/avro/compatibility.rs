//! Whether one Avro schema reads all values of another, by the specification's rules of resolution.

use super::{Avro, Record, Shape, Type, TypeId};
use crate::budget::Budget;
use crate::comparison::{Comparison, Verdict};
use crate::mismatch::Mismatch;

#[derive(Clone, Copy)]
struct Sides<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
}

impl Avro {
    pub(crate) fn reads(&self, writer: &Self, total: &Budget) -> Verdict {
        Comparison::run(total, |memory| Sides { reader: self, writer }.reads(self.root, writer.root, memory))
    }
}

impl Sides<'_> {
    fn reads(self, reader: TypeId, writer: TypeId, memory: &mut Comparison) -> Result<(), Mismatch> {
        memory.once([reader, writer], |memory| self.compare(reader, writer, memory))
    }

    fn compare(self, reader_id: TypeId, writer_id: TypeId, memory: &mut Comparison) -> Result<(), Mismatch> {
        use Shape as S;
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];
        memory.steps(name_steps(&reader.name, &reader.aliases))?;
        match (&reader.shape, &writer.shape) {
            (_, S::Union(branches)) => branches.iter().try_for_each(|it| self.reads(reader_id, *it, memory)),
            (S::Union(branches), _) => self.some_branch_reads(branches, writer_id, memory),
            (S::Null, S::Null)
            | (S::Boolean, S::Boolean)
            | (S::Int, S::Int)
            | (S::Long, S::Int | S::Long)
            | (S::Float, S::Int | S::Long | S::Float)
            | (S::Double, S::Int | S::Long | S::Float | S::Double)
            | (S::Bytes | S::String, S::Bytes | S::String) => Ok(()),
            (S::Array(own), S::Array(other)) | (S::Map(own), S::Map(other)) => self.reads(*own, *other, memory),
            (S::Fixed(own), S::Fixed(other)) if reader.stands_for(writer) => {
                if own != other {
                    return Err(Mismatch::new(format_args!("{own} bytes cannot be read from {other} bytes")));
                }
                Ok(())
            }
            (S::Enum(own), S::Enum(other)) if reader.stands_for(writer) => {
                if own.has_default {
                    return Ok(());
                }
                for symbol in &other.names {
                    memory.steps(1 + name_steps(symbol, &[]))?;
                    if !own.positions.contains_key(symbol) {
                        return Err(Mismatch::new(format_args!("the enum lacks `{symbol}`, and has no default")));
                    }
                }
                Ok(())
            }
            (S::Record(own), S::Record(other)) if reader.stands_for(writer) => self.fields_read(own, other, memory),
            _ => Err(Mismatch::new(format_args!("`{}` cannot read `{}`", reader.name, writer.name))),
        }
    }

    fn some_branch_reads(
        self,
        branches: &[TypeId],
        writer_id: TypeId,
        memory: &mut Comparison,
    ) -> Result<(), Mismatch> {
        let writer = &self.writer.types[writer_id];
        let mut nearest = None;
        for branch in branches {
            let Err(mismatch) = self.reads(*branch, writer_id, memory) else { return Ok(()) };
            let reader = &self.reader.types[*branch];
            memory.steps(1 + name_steps(&reader.name, &reader.aliases))?;
            if reader.stands_for(writer) {
                nearest = Some(mismatch);
            }
        }
        Err(nearest.unwrap_or_else(|| Mismatch::new(format_args!("the union has no branch for `{}`", writer.name))))
    }

    fn fields_read(self, reader: &Record, writer: &Record, memory: &mut Comparison) -> Result<(), Mismatch> {
        for field in &reader.fields {
            memory.steps(1 + name_steps(&field.name, &field.aliases))?;
            let written = std::iter::once(&field.name).chain(&field.aliases).find_map(|it| writer.positions.get(it));
            let verdict = match written {
                Some(position) => self.reads(field.type_id, writer.fields[*position].type_id, memory),
                None if field.default.is_some() => Ok(()),
                None => Err(Mismatch::new("it has no default")),
            };
            verdict.map_err(|mismatch| mismatch.within(&field.name))?;
        }
        Ok(())
    }
}

impl Type {
    /// Namespaces do not count, except in an alias.
    fn stands_for(&self, writer: &Self) -> bool {
        self.name.rsplit('.').next() == writer.name.rsplit('.').next() || self.aliases.contains(&writer.name)
    }
}

/// The further steps to compare a long name, or one with many aliases.
fn name_steps(name: &str, aliases: &[String]) -> usize {
    aliases.len() / 4 + (name.len() + aliases.iter().map(String::len).sum::<usize>()) / 512
}
