//! The rows of one row group, column by column.
//!
//! Parquet stores only the leaves of nested types. Each value has two levels: how many of the optional and repeated
//! fields above it are there, and in which of the lists above it a new item begins.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_ingest_formats::{json_items, json_members};
use liftbridge_schemas::{DataField, DataType};
use parquet::basic::{LogicalType, Repetition, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::ParquetError;
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::{Type, TypePtr};

use crate::cell::{Cell, DECIMAL_BYTES, storage_of};
use crate::field_ids::FieldIds;

/// About the memory of one value, without its bytes.
const CELL_BYTES: usize = 2 * size_of::<i16>() + size_of::<Cell>();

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
    /// A list or a map that would take them beyond this does not fit.
    bytes_max: Option<usize>,
}

/// Makes the nodes and the schema of a file.
struct Builder<'a> {
    leaves: Vec<Leaf>,
    /// Set for a file of an Iceberg table.
    ids: Option<&'a mut FieldIds>,
}

#[derive(Default)]
struct Leaf {
    cells: Vec<Cell>,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
}

impl Columns {
    /// Empty columns, and the schema of their file. With `ids`, the file follows Iceberg's rules.
    pub(crate) fn new(columns: &[DataField], ids: Option<&mut FieldIds>) -> Result<(Self, TypePtr), ParquetError> {
        let mut builder = Builder { leaves: Vec::new(), ids };
        let mut nodes = Vec::new();
        let mut fields = Vec::new();
        for column in columns {
            let (node, field) = builder.node(Some(FieldIds::ROOT), &column.name, &column.data_type)?;
            nodes.push(node);
            fields.push(field);
        }
        let leaves = Leaves { all: builder.leaves, ..Leaves::default() };
        Ok((Self { nodes, leaves }, Arc::new(Type::group_type_builder("message").with_fields(fields).build()?)))
    }

    pub(crate) fn leaf_count(&self) -> usize {
        self.leaves.all.len()
    }

    /// Lets the next row take about so much memory. Each `{}` in a list takes some for every field of its record.
    pub(crate) fn limit_next_row(&mut self, bytes: usize) {
        self.leaves.bytes_max = Some(self.leaves.bytes + bytes);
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

impl Builder<'_> {
    fn id_of(&mut self, parent: Option<i32>, name: &str) -> Option<i32> {
        Some(self.ids.as_mut()?.of(parent?, name))
    }

    fn node(&mut self, parent: Option<i32>, name: &str, data_type: &DataType) -> Result<(Node, TypePtr), ParquetError> {
        let first = self.leaves.len();
        let id = self.id_of(parent, name);
        let repeated = |name, fields| {
            Type::group_type_builder(name)
                .with_repetition(Repetition::REPEATED)
                .with_fields(fields)
                .build()
                .map(Arc::new)
        };
        let group = |logical, fields| {
            let builder = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL).with_id(id);
            builder.with_logical_type(logical).with_fields(fields).build().map(Arc::new)
        };
        let (kind, field) = match data_type {
            DataType::List(item) => {
                let (node, item) = self.node(id, "element", item)?;
                (Kind::List(node.into()), group(Some(LogicalType::List), vec![repeated("list", vec![item])?])?)
            }
            DataType::Map(value) => {
                let key_id = self.id_of(id, "key");
                let key = self.primitive(key_id, "key", &DataType::Text, Repetition::REQUIRED)?;
                let (node, value) = self.node(id, "value", value)?;
                (Kind::Map(node.into()), group(Some(LogicalType::Map), vec![repeated("key_value", vec![key, value])?])?)
            }
            DataType::Record(own) => {
                let mut nodes = Vec::new();
                let mut fields = Vec::new();
                for field in own {
                    let (node, stored) = self.node(id, &field.name, &field.data_type)?;
                    nodes.push((field.name.clone(), node));
                    fields.push(stored);
                }
                (Kind::Record(nodes), group(None, fields)?)
            }
            _ => (Kind::Leaf(data_type.clone()), self.primitive(id, name, data_type, Repetition::OPTIONAL)?),
        };
        Ok((Node { kind, leaves: first..self.leaves.len() }, field))
    }

    fn primitive(
        &mut self,
        id: Option<i32>,
        name: &str,
        data_type: &DataType,
        repetition: Repetition,
    ) -> Result<TypePtr, ParquetError> {
        self.leaves.push(Leaf::default());
        let (physical, logical) = storage_of(data_type);
        let mut builder = Type::primitive_type_builder(name, physical);
        if let Some(LogicalType::Decimal(decimal)) = &logical {
            builder = match decimal.precision {
                _ if self.ids.is_none() => builder.with_length(DECIMAL_BYTES),
                ..=9 => Type::primitive_type_builder(name, Physical::INT32),
                10..=18 => Type::primitive_type_builder(name, Physical::INT64),
                digits => builder.with_length(fewest_bytes(digits)),
            };
            builder = builder.with_precision(decimal.precision).with_scale(decimal.scale);
        }
        builder.with_repetition(repetition).with_id(id).with_logical_type(logical).build().map(Arc::new)
    }
}

/// The bytes that a signed number with so many digits needs.
fn fewest_bytes(digits: i32) -> i32 {
    let largest = 10_u128.saturating_pow(digits.unsigned_abs()) - 1;
    (largest.ilog2() + 2).div_ceil(8).cast_signed()
}

impl Node {
    /// A part that does not fit becomes null. Returns whether all parts have fitted.
    fn put(&self, json: &str, levels: Levels, leaves: &mut Leaves) -> bool {
        let present = Levels { definition: levels.definition + 1, ..levels };
        let has_fitted = match &self.kind {
            _ if json == "null" => None,
            Kind::Leaf(data_type) => Cell::parse(data_type, json).map(|parsed| {
                leaves.put(self.leaves.start, Some(parsed.cell), present);
                parsed.is_exact
            }),
            Kind::List(item) => json_items(json).filter(|items| self.has_room(items.len(), leaves)).map(|items| {
                self.put_each(items, present, leaves, |json, levels, leaves| item.put(json, levels, leaves))
            }),
            Kind::Map(value) => {
                json_members(json).filter(|members| self.has_room(members.len(), leaves)).map(|members| {
                    self.put_each(members, present, leaves, |member, levels, leaves| {
                        leaves.put(self.leaves.start, Some(Cell::bytes(&*member.name)), levels);
                        value.put(member.json, levels, leaves)
                    })
                })
            }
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

    fn has_room(&self, item_count: usize, leaves: &Leaves) -> bool {
        leaves.bytes_max.is_none_or(|max| leaves.bytes + item_count * self.leaves.len() * CELL_BYTES <= max)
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
            ($writer:ident, $($cell:pat => $value:expr),+) => {{
                let value_of = |cell| Some(match cell {
                    $($cell => $value,)+
                    _ => return None,
                });
                let values = Vec::from_iter(cells.into_iter().filter_map(value_of));
                $writer.write_batch(&values, Some(&definitions), Some(&repetitions))
            }};
        }
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => write_as!(writer, Cell::Boolean(it) => it),
            ColumnWriter::Int32ColumnWriter(writer) => {
                write_as!(writer, Cell::Int(it) => it, Cell::Decimal(it) => it.try_into().ok()?)
            }
            ColumnWriter::Int64ColumnWriter(writer) => {
                write_as!(writer, Cell::Long(it) => it, Cell::Decimal(it) => it.try_into().ok()?)
            }
            ColumnWriter::FloatColumnWriter(writer) => write_as!(writer, Cell::Float(it) => it),
            ColumnWriter::DoubleColumnWriter(writer) => write_as!(writer, Cell::Double(it) => it),
            ColumnWriter::ByteArrayColumnWriter(writer) => write_as!(writer, Cell::Bytes(it) => ByteArray::from(it)),
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let unused = (DECIMAL_BYTES - writer.get_descriptor().type_length()).unsigned_abs() as usize;
                write_as!(writer, Cell::Decimal(it) => it.to_be_bytes()[unused..].to_vec().into())
            }
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::General("no column has this type".into())),
        }
    }
}
