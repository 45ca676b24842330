//! Reads the JSON of an Avro schema, and writes it again in a fixed form. That form keeps all attributes.
//!
//! Like Java's parser, this takes names with any letters, and writes a type out where it is first used. It does not
//! check defaults, because stored and imported schemas may have wrong ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::decode::wrapped_branches;
use super::document::{self, Definitions};
use super::spelling::simplify;
use super::{Avro, Field, Logical, Record, Shape, Symbols, Type, TypeId};
use crate::budget::Budget;
use crate::bundle::Import;
use crate::limits::DEPTH_MAX;
use crate::mismatch::{InvalidSchema, Mismatch};
use crate::row::{separate, write_json, write_name};

type Object = Map<String, Value>;

/// Each named type holds a copy of its namespace.
pub(super) const FULL_NAME_BYTES_MAX: usize = 1024;

struct Parser<'a> {
    budget: &'a Budget,
    types: Vec<Type>,
    named: BTreeMap<String, TypeId>,
    /// How many types the imports have.
    imported_count: usize,
    /// The types that were written out at a use, and whose definitions are still to come.
    used_early: BTreeSet<String>,
    text: Vec<u8>,
}

/// Where a type is written.
#[derive(Clone, Copy)]
struct Scope<'a> {
    definitions: &'a Definitions<'a>,
    namespace: &'a str,
    depth: usize,
}

impl Avro {
    pub(crate) fn compile(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<Self, InvalidSchema> {
        let mut parser = Parser::new(budget);
        for Import { name, text } in imports {
            parser
                .document(text, &[])
                .map_err(|mismatch| InvalidSchema::new(mismatch.under(format_args!("the reference `{name}`"))))?;
        }
        let root = parser.document(text, &[]).map_err(InvalidSchema::new)?;
        let wrapped = wrapped_branches(&parser.types);
        let text = String::from_utf8_lossy(&parser.text).into_owned();
        Ok(Self { types: parser.types, imported_count: parser.imported_count, root, wrapped, text })
    }

    /// A text that is the same for the schema's file and for what Java's serializers send. They write the types of
    /// references out. `None` if that exceeds a limit.
    pub(crate) fn written_out(&self, imports: &[Import<'_>], budget: &Budget) -> Option<String> {
        let mut json: Value = serde_json::from_str(&self.resolved(imports, budget).ok()?).ok()?;
        simplify(&mut json, "");
        Some(json.to_string())
    }

    /// Its text with the types of its references written out.
    pub(crate) fn resolved(&self, imports: &[Import<'_>], budget: &Budget) -> Result<String, Mismatch> {
        let mut parser = Parser::new(budget);
        parser.document(&self.text, imports)?;
        Ok(String::from_utf8_lossy(&parser.text).into_owned())
    }
}

impl<'a> Parser<'a> {
    fn new(budget: &'a Budget) -> Self {
        Self {
            budget,
            types: Vec::new(),
            named: BTreeMap::new(),
            imported_count: 0,
            used_early: BTreeSet::new(),
            text: Vec::new(),
        }
    }

    /// The types of `inlined` are written out as if the text defined them.
    fn document(&mut self, text: &str, inlined: &[Import<'_>]) -> Result<TypeId, Mismatch> {
        self.text = Vec::new();
        self.imported_count = self.types.len();
        let texts = std::iter::once(text).chain(inlined.iter().map(|import| import.text));
        let documents = texts.map(document::read).collect::<Result<Vec<_>, _>>()?;
        self.any(&documents[0], Scope { definitions: &Definitions::of(&documents), namespace: "", depth: 0 })
    }

    /// Parses a type at a use that comes before its definition.
    fn define_early(&mut self, name: &str, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        for full in [full_name(name, scope.namespace), name.to_owned()] {
            if let Some(definition) = scope.definitions.get(&full) {
                let id =
                    self.definition(definition, full.rsplit_once('.').map_or("", |(namespace, _)| namespace), scope)?;
                self.used_early.insert(full);
                return Ok(id);
            }
        }
        Err(Mismatch::new(format_args!("`{name}` is no type, and no reference has it")))
    }

    fn add(&mut self, shape: Shape, name: &str) -> TypeId {
        self.types.push(Type { shape, name: name.to_owned(), aliases: Vec::new(), logical: None, is_debeziums: false });
        self.types.len() - 1
    }

    fn any(&mut self, json: &Value, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let scope = Scope { depth: scope.depth + 1, ..scope };
        self.budget.spend(size_of::<Type>() + scope.namespace.len())?;
        match json {
            _ if scope.depth > DEPTH_MAX => Err(Mismatch::too_deep()),
            Value::String(name) => self.by_name(name, scope),
            Value::Array(branches) => self.union(branches, scope),
            Value::Object(object) => self.object(object, scope),
            _ => Err(Mismatch::new("a type is a name, an array or an object")),
        }
    }

    fn by_name(&mut self, name: &str, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let defined = self.named.get(&full_name(name, scope.namespace)).or(self.named.get(name)).copied();
        let id = match (primitive(name), defined) {
            (Some(shape), _) => self.add(shape, name),
            (None, Some(id)) => id,
            (None, None) => return self.define_early(name, scope),
        };
        let Type { name, .. } = &self.types[id];
        let (namespace, short) = name.rsplit_once('.').unwrap_or(("", name));
        let is_own = namespace == scope.namespace;

        // The short name must not mean a primitive type, or another type of this namespace.
        let is_hidden = || self.named.get(&full_name(name, scope.namespace)).is_some_and(|other| *other != id);
        if is_own && primitive(short).is_none() {
            write_json(short, &mut self.text);
        } else if defined == Some(id) && is_hidden() {
            write_json(&format!(".{name}"), &mut self.text);
        } else {
            write_json(name, &mut self.text);
        }
        Ok(id)
    }

    fn union(&mut self, branches: &[Value], scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let mut ids = Vec::new();
        let mut names = BTreeSet::new();
        self.text.push(b'[');
        for branch in branches {
            separate(&mut self.text);
            let id = self.any(branch, scope)?;
            let Type { shape, name, .. } = &self.types[id];
            if matches!(shape, Shape::Union(_)) || !names.insert(name.clone()) {
                return Err(Mismatch::new(format_args!("a union has another `{name}`")));
            }
            ids.push(id);
        }
        self.text.push(b']');
        Ok(self.add(Shape::Union(ids), "union"))
    }

    fn object(&mut self, object: &Object, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let word = text(object, "type")?;
        let is_complex = matches!(word, "record" | "error" | "enum" | "fixed" | "array" | "map");
        if !is_complex && (object.len() == 1 || primitive(word).is_none()) {
            return self.by_name(word, scope);
        }
        let namespace = object.get("namespace").and_then(Value::as_str).unwrap_or(scope.namespace);
        if matches!(word, "record" | "error" | "enum" | "fixed") {
            let name = full_name(text(object, "name")?, namespace);
            if self.used_early.remove(&name) {
                return self.by_name(&format!(".{name}"), scope);
            }
        }
        self.definition(object, namespace, scope)
    }

    /// A named type is in `namespace`, unless it has a full name.
    fn definition(&mut self, object: &Object, namespace: &str, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let word = text(object, "type")?;
        self.text.push(b'{');
        self.member("type", word);
        let (id, written): (_, &[_]) = match (word, primitive(word)) {
            (_, Some(shape)) => (self.add(shape, word), &["type"]),
            ("array", _) => {
                let items = self.inner(object, "items", scope)?;
                (self.add(Shape::Array(items), word), &["type", "items"])
            }
            ("map", _) => {
                let values = self.inner(object, "values", scope)?;
                (self.add(Shape::Map(values), word), &["type", "values"])
            }
            _ => (self.named_type(word, object, namespace, scope)?, &["type", "name", "namespace", "doc", "fields"]),
        };
        self.types[id].logical = Logical::of(object, &self.types[id].shape);
        if self.types[id].logical.is_none()
            && let Some(name) = object.get("connect.name").and_then(|it| it.as_str()?.strip_prefix("io.debezium."))
        {
            self.types[id].logical = Logical::of_debezium(name, &self.types[id].shape, &self.types);
            self.types[id].is_debeziums = true;
        }
        self.finish_object(object, written);
        Ok(id)
    }

    fn inner(&mut self, object: &Object, member: &str, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        write_name(member, &mut self.text);
        self.any(required(object, member)?, scope)
    }

    fn named_type(&mut self, word: &str, object: &Object, given: &str, scope: Scope<'_>) -> Result<TypeId, Mismatch> {
        let name = full_name(text(object, "name")?, given);
        let (namespace, short) = name.rsplit_once('.').unwrap_or(("", &name));
        check_name(short)?;
        if name.len() > FULL_NAME_BYTES_MAX {
            return Err(Mismatch::new(format_args!("a full name has more than {FULL_NAME_BYTES_MAX} bytes")));
        }

        // Two references may both define a type that they share.
        if primitive(&name).is_some() || self.named.get(&name).is_some_and(|id| *id >= self.imported_count) {
            return Err(Mismatch::new(format_args!("the type `{name}` is defined twice")));
        }
        // A record's fields may name the record, so it is added before they are parsed.
        let id = self.add(Shape::Record(Record::default()), &name);
        self.named.insert(name.clone(), id);
        let aliases = texts(object, "aliases")?;
        self.budget.spend((aliases.len() + 1) * (size_of::<String>() + 2 * name.len()))?;
        self.types[id].aliases = aliases.iter().map(|it| full_name(it, namespace)).collect();
        self.member("name", short);
        if namespace != scope.namespace {
            self.member("namespace", namespace);
        }
        if let Some(doc) = object.get("doc")
            && !doc.is_null()
        {
            self.member("doc", doc);
        }
        self.types[id].shape = match word {
            "enum" => Shape::Enum(symbols(object)?),
            "fixed" => Shape::Fixed(required(object, "size")?.as_u64().ok_or_else(|| wrong("size", "a number"))?),
            _ => Shape::Record(self.record(object, Scope { namespace, ..scope })?),
        };
        Ok(id)
    }

    fn record(&mut self, object: &Object, scope: Scope<'_>) -> Result<Record, Mismatch> {
        let mut fields = Vec::new();
        write_name("fields", &mut self.text);
        self.text.push(b'[');
        for field in required(object, "fields")?.as_array().ok_or_else(|| wrong("fields", "an array"))? {
            let object = field.as_object().ok_or_else(|| wrong("fields", "an array of objects"))?;
            let name = text(object, "name")?;
            check_name(name)?;
            separate(&mut self.text);
            self.text.push(b'{');
            self.member("name", name);
            let type_id = self.inner(object, "type", scope).map_err(|mismatch| mismatch.within(name))?;
            self.finish_object(object, &["name", "type"]);
            let aliases = texts(object, "aliases")?;
            let default = object.get("default").map(Value::to_string);
            fields.push(Field { name: name.to_owned(), aliases, type_id, default });
        }
        self.text.push(b']');
        Ok(Record { positions: positions(fields.iter().map(|it| &it.name))?, fields })
    }

    fn member(&mut self, name: &str, value: &(impl serde::Serialize + ?Sized)) {
        write_name(name, &mut self.text);
        write_json(value, &mut self.text);
    }

    /// Writes the other members, by name.
    fn finish_object(&mut self, object: &Object, written: &[&str]) {
        for (name, value) in object {
            if !written.contains(&name.as_str()) {
                self.member(name, value);
            }
        }
        self.text.push(b'}');
    }
}

fn primitive(name: &str) -> Option<Shape> {
    Some(match name {
        "null" => Shape::Null,
        "boolean" => Shape::Boolean,
        "int" => Shape::Int,
        "long" => Shape::Long,
        "float" => Shape::Float,
        "double" => Shape::Double,
        "bytes" => Shape::Bytes,
        "string" => Shape::String,
        _ => return None,
    })
}

fn symbols(object: &Object) -> Result<Symbols, Mismatch> {
    required(object, "symbols")?;
    let names = texts(object, "symbols")?;
    names.iter().try_for_each(|name| check_name(name))?;
    let positions = positions(names.iter())?;
    let default = object.get("default").and_then(Value::as_str);
    if default.is_some_and(|default| !positions.contains_key(default)) {
        return Err(wrong("default", "one of the symbols"));
    }
    Ok(Symbols { names, positions, has_default: default.is_some() })
}

fn positions<'a>(names: impl Iterator<Item = &'a String>) -> Result<BTreeMap<String, usize>, Mismatch> {
    let mut positions = BTreeMap::new();
    for (position, name) in names.enumerate() {
        if positions.insert(name.clone(), position).is_some() {
            return Err(Mismatch::new(format_args!("the name `{name}` is there twice")));
        }
    }
    Ok(positions)
}

pub(super) fn full_name(name: &str, namespace: &str) -> String {
    let is_full = name.contains('.') || namespace.is_empty();
    if is_full { name.trim_start_matches('.').to_owned() } else { format!("{namespace}.{name}") }
}

fn check_name(name: &str) -> Result<(), Mismatch> {
    let is_valid = name.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && name.chars().all(|it| it.is_alphanumeric() || it == '_');
    if !is_valid {
        return Err(Mismatch::new(format_args!("`{name}` is no name: it takes letters, `_`, and later also digits")));
    }
    Ok(())
}

fn required<'a>(object: &'a Object, member: &str) -> Result<&'a Value, Mismatch> {
    object.get(member).ok_or_else(|| Mismatch::new(format_args!("`{member}` is missing")))
}

fn text<'a>(object: &'a Object, member: &str) -> Result<&'a str, Mismatch> {
    required(object, member)?.as_str().ok_or_else(|| wrong(member, "a string"))
}

fn texts(object: &Object, member: &str) -> Result<Vec<String>, Mismatch> {
    let Some(list) = object.get(member) else { return Ok(Vec::new()) };
    serde::Deserialize::deserialize(list).map_err(|_| wrong(member, "an array of strings"))
}

fn wrong(member: &str, wanted: &str) -> Mismatch {
    Mismatch::new(format_args!("`{member}` must be {wanted}"))
}
