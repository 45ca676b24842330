//! The rows of one row group, column by column.
//!
//! Parquet stores only the leaves of nested types. Each value has two levels: how many of the optional and repeated
//! fields above it are there, and in which of the lists above it a new item begins.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_ingest_formats::{json_items, json_members};
use liftbridge_schemas::DataType;
use parquet::basic::{LogicalType, Repetition};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::{Type, TypePtr};

use crate::cell::{Cell, DECIMAL_BYTES, storage_of};

pub(crate) struct Columns {
    nodes: Vec<Node>,
    leaves: Leaves,
}

/// A column, or a part of one.
struct Node {
    kind: Kind,
    /// The leaves below it. That of a map's keys comes first.
    leaves: Range<usize>,
}

enum Kind {
    Leaf(DataType),
    List(Box<Node>),
    Map(Box<Node>),
    Record(Vec<(String, Node)>),
}

#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    /// The number of lists above.
    depth: i16,
}

#[derive(Default)]
struct Leaves {
    all: Vec<Leaf>,
    /// About their memory.
    bytes: usize,
}

#[derive(Default)]
struct Leaf {
    cells: Vec<Cell>,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
}

impl Columns {
    /// Empty columns, and the schema of their file.
    pub(crate) fn new<'a>(
        columns: impl Iterator<Item = (&'a str, &'a DataType)>,
    ) -> Result<(Self, TypePtr), ParquetError> {
        let (mut nodes, mut fields, mut leaves) = (Vec::new(), Vec::new(), Leaves::default());
        for (name, data_type) in columns {
            let (node, field) = Node::new(name, data_type, &mut leaves.all)?;
            nodes.push(node);
            fields.push(field);
        }
        Ok((Self { nodes, leaves }, Arc::new(Type::group_type_builder("message").with_fields(fields).build()?)))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.leaves.bytes
    }

    /// Adds a value to a column without parts.
    pub(crate) fn put_cell(&mut self, column: usize, cell: Option<Cell>) {
        let levels = Levels { definition: cell.is_some().into(), ..Levels::default() };
        self.leaves.put(self.nodes[column].leaves.start, cell, levels);
    }

    /// Adds as much of a value as fits. Returns whether that is all of it.
    pub(crate) fn put_json(&mut self, column: usize, json: &str) -> bool {
        self.nodes[column].put(json, Levels::default(), &mut self.leaves)
    }

    /// Writes the rows, and forgets them.
    pub(crate) fn write<W: Write + Send>(
        &mut self,
        group: &mut SerializedRowGroupWriter<'_, W>,
    ) -> Result<(), ParquetError> {
        self.leaves.bytes = 0;
        for leaf in &mut self.leaves.all {
            let mut column = group.next_column()?.ok_or_else(|| ParquetError::General("a column is missing".into()))?;
            std::mem::take(leaf).write(column.untyped())?;
            column.close()?;
        }
        Ok(())
    }
}

impl Node {
    fn new(name: &str, data_type: &DataType, leaves: &mut Vec<Leaf>) -> Result<(Self, TypePtr), ParquetError> {
        let first = leaves.len();
        let group = |name, repetition, logical, fields| {
            let builder = Type::group_type_builder(name).with_repetition(repetition).with_logical_type(logical);
            builder.with_fields(fields).build().map(Arc::new)
        };
        let (kind, field) = match data_type {
            DataType::List(item) => {
                let (node, item) = Self::new("element", item, leaves)?;
                let items = group("list", Repetition::REPEATED, None, vec![item])?;
                (Kind::List(node.into()), group(name, Repetition::OPTIONAL, Some(LogicalType::List), vec![items])?)
            }
            DataType::Map(value) => {
                let key = primitive("key", &DataType::Text, Repetition::REQUIRED, leaves)?;
                let (node, value) = Self::new("value", value, leaves)?;
                let entries = group("key_value", Repetition::REPEATED, None, vec![key, value])?;
                (Kind::Map(node.into()), group(name, Repetition::OPTIONAL, Some(LogicalType::Map), vec![entries])?)
            }
            DataType::Record(own) => {
                let (mut nodes, mut fields) = (Vec::new(), Vec::new());
                for field in own {
                    let (node, stored) = Self::new(&field.name, &field.data_type, leaves)?;
                    nodes.push((field.name.clone(), node));
                    fields.push(stored);
                }
                (Kind::Record(nodes), group(name, Repetition::OPTIONAL, None, fields)?)
            }
            _ => (Kind::Leaf(data_type.clone()), primitive(name, data_type, Repetition::OPTIONAL, leaves)?),
        };
        Ok((Self { kind, leaves: first..leaves.len() }, field))
    }

    /// A part that does not fit becomes null. Returns whether all parts have fitted.
    fn put(&self, json: &str, levels: Levels, leaves: &mut Leaves) -> bool {
        let present = Levels { definition: levels.definition + 1, ..levels };
        let has_fitted = match &self.kind {
            _ if json == "null" => None,
            Kind::Leaf(data_type) => Cell::parse(data_type, json).map(|parsed| {
                leaves.put(self.leaves.start, Some(parsed.cell), present);
                parsed.is_exact
            }),
            Kind::List(item) => json_items(json).map(|items| {
                self.put_each(items, present, leaves, |json, levels, leaves| item.put(json, levels, leaves))
            }),
            Kind::Map(value) => json_members(json).map(|members| {
                self.put_each(members, present, leaves, |member, levels, leaves| {
                    leaves.put(self.leaves.start, Some(Cell::bytes(&*member.name)), levels);
                    value.put(member.json, levels, leaves)
                })
            }),
            Kind::Record(fields) => json_members(json).map(|mut members| {
                // Decoders write the members in the order of the fields, so the next one is found at once.
                members.reverse();
                let mut have_fitted = true;
                for (name, node) in fields {
                    let member = members.iter().rposition(|it| it.name == *name).map(|at| members.remove(at));
                    have_fitted &= node.put(member.map_or("null", |it| it.json), present, leaves);
                }
                have_fitted && members.is_empty()
            }),
        };
        has_fitted.unwrap_or_else(|| {
            self.put_nothing(levels, leaves);
            json == "null"
        })
    }

    fn put_each<T>(
        &self,
        items: Vec<T>,
        present: Levels,
        leaves: &mut Leaves,
        put: impl Fn(T, Levels, &mut Leaves) -> bool,
    ) -> bool {
        if items.is_empty() {
            self.put_nothing(present, leaves);
        }
        let mut levels = Levels { definition: present.definition + 1, depth: present.depth + 1, ..present };
        let mut have_fitted = true;
        for item in items {
            have_fitted &= put(item, levels, leaves);
            levels.repetition = levels.depth;
        }
        have_fitted
    }

    fn put_nothing(&self, levels: Levels, leaves: &mut Leaves) {
        self.leaves.clone().for_each(|leaf| leaves.put(leaf, None, levels));
    }
}

fn primitive(
    name: &str,
    data_type: &DataType,
    repetition: Repetition,
    leaves: &mut Vec<Leaf>,
) -> Result<TypePtr, ParquetError> {
    leaves.push(Leaf::default());
    let (physical, logical) = storage_of(data_type);
    let mut builder = Type::primitive_type_builder(name, physical).with_repetition(repetition);
    if let Some(LogicalType::Decimal(decimal)) = &logical {
        builder = builder.with_length(DECIMAL_BYTES).with_precision(decimal.precision).with_scale(decimal.scale);
    }
    builder.with_logical_type(logical).build().map(Arc::new)
}

impl Leaves {
    fn put(&mut self, leaf: usize, cell: Option<Cell>, levels: Levels) {
        let own_bytes = if let Some(Cell::Bytes(bytes)) = &cell { bytes.len() } else { 0 };
        self.bytes += 2 * size_of::<i16>() + cell.as_ref().map_or(0, size_of_val) + own_bytes;
        let leaf = &mut self.all[leaf];
        leaf.cells.extend(cell);
        leaf.definitions.push(levels.definition);
        leaf.repetitions.push(levels.repetition);
    }
}

impl Leaf {
    fn write(self, writer: &mut ColumnWriter<'_>) -> Result<usize, ParquetError> {
        let Self { cells, definitions, repetitions } = self;
        // A cell of another kind is left out. The writer then refuses the column, because its levels name more values.
        macro_rules! write_as {
            ($writer:ident, $cell:pat => $value:expr) => {{
                let values =
                    Vec::from_iter(cells.into_iter().filter_map(|it| if let $cell = it { Some($value) } else { None }));
                $writer.write_batch(&values, Some(&definitions), Some(&repetitions))
            }};
        }
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => write_as!(writer, Cell::Boolean(it) => it),
            ColumnWriter::Int32ColumnWriter(writer) => write_as!(writer, Cell::Int(it) => it),
            ColumnWriter::Int64ColumnWriter(writer) => write_as!(writer, Cell::Long(it) => it),
            ColumnWriter::FloatColumnWriter(writer) => write_as!(writer, Cell::Float(it) => it),
            ColumnWriter::DoubleColumnWriter(writer) => write_as!(writer, Cell::Double(it) => it),
            ColumnWriter::ByteArrayColumnWriter(writer) => write_as!(writer, Cell::Bytes(it) => ByteArray::from(it)),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                write_as!(writer, Cell::Decimal(it) => it.to_be_bytes().to_vec().into())
            }
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::General("no column has this type".into())),
        }
    }
}
