//! Finds the columns for the fields of a schema, among those of its earlier versions.
//!
//! `at` was a long, and is now a timestamp. No type holds both, so the new values get the column `at__timestamp` beside
//! it. The same happens at every depth, and for each branch of a union.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use liftbridge_schemas::{Branch, DataField, DataType};

use crate::names::{NAME_BYTES_MAX, Target};
use crate::options::TimesOfDay;
use crate::renames::{Renames, has_name, identity_with, key_of, known_key};
use crate::routes::{Route, Routes, Step};
use crate::widening::{holds_as_text, promoted_number};

/// The most fields of a record within a column.
const RECORD_FIELDS_MAX: usize = 2000;
/// A union with more types stays JSON. Each of them reads the value again.
const ALTERNATIVES_MAX: usize = 64;

/// What holds for one field of a table and all its parts.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) times_of_day: TimesOfDay,
    pub(crate) renames: Renames,
    pub(crate) target: Target,
    /// Then longs and doubles do not share a column, because readers would round the longs.
    pub(crate) has_large_integers: bool,
}

/// The columns of a table or of a record, while they are fitted to a schema.
pub(crate) struct Evolution<'a> {
    columns: &'a mut Vec<DataField>,
    columns_max: usize,
    /// By the key of their field: see [`crate::renames`].
    by_field: HashMap<String, Vec<usize>>,
    /// In lower case, because DuckDB and Spark do not tell `id` from `ID`.
    taken_names: HashSet<String>,
}

/// One way through the lists, maps and unions of a field's type.
struct Alternative<'a> {
    steps: Vec<Step>,
    end: &'a DataType,
    /// The full name of the type at its end, if that has one.
    record_name: Option<&'a str>,
}

impl<'a> Evolution<'a> {
    pub(crate) fn new(columns: &'a mut Vec<DataField>, columns_max: usize, mut taken_names: HashSet<String>) -> Self {
        let mut by_field = HashMap::<_, Vec<_>>::new();
        for (position, column) in columns.iter().enumerate() {
            by_field.entry(key_of(column).to_owned()).or_default().push(position);
            taken_names.insert(column.name.to_lowercase());
        }
        Self { columns, columns_max, by_field, taken_names }
    }

    /// Widens and adds columns until each value of these fields has one. A field gets none if there is no room.
    /// `has_large_integers` is asked about each name that a field has had.
    pub(crate) fn fit(
        &mut self,
        fields: &[&DataField],
        rules: Rules,
        has_large_integers: impl Fn(&str) -> bool,
    ) -> Routes {
        let siblings = HashSet::from_iter(fields.iter().map(|field| field.name.as_str()));
        let mut routes = Routes::new();
        // A renamed field takes its column before a new field with its former name can.
        let mut fields = fields.to_vec();
        fields.sort_by_key(|field| !field.former_names().any(|name| siblings.contains(name.as_str())));
        for field in fields {
            let key = match rules.renames {
                Renames::Split => field.name.clone(),
                Renames::Joined => self.key_for(field, &siblings),
            };
            let before = self.by_field.get(&key).and_then(|positions| positions.first());
            let identity = identity_with(before.map(|position| &self.columns[*position]), &key, field);
            let mut names = identity.names.iter().chain([&key]);
            let rules = Rules { has_large_integers: names.any(|name| has_large_integers(name)), ..rules };
            routes.insert(field.name.clone(), self.fit_field(&key, field, rules));
            for position in self.by_field.get(&key).into_iter().flatten() {
                self.columns[*position].identity.clone_from(&identity);
            }
        }
        routes
    }

    fn key_for(&self, field: &DataField, siblings: &HashSet<&str>) -> String {
        if let Some(key) = known_key(self.columns, field, siblings) {
            return key.to_owned();
        }
        let mut key = field.name.clone();
        let mut number = 1;
        // Older messages with this name belong to the column of the field that has given it up.
        let is_given_up = field.identity.numbers.is_empty() && self.columns.iter().any(|it| has_name(it, &field.name));
        while self.by_field.contains_key(&key)
            || if number == 1 { is_given_up } else { siblings.contains(key.as_str()) }
        {
            number += 1;
            key = format!("{}__{number}", field.name);
        }
        key
    }

    fn fit_field(&mut self, field: &str, new: &DataField, rules: Rules) -> Vec<Route> {
        let DataField { data_type, record_name, .. } = new;
        let mut alternatives = Vec::new();
        Alternative { steps: Vec::new(), end: data_type, record_name: record_name.as_deref() }
            .split(rules, &mut alternatives);
        if alternatives.len() > ALTERNATIVES_MAX {
            return self.fit_field(field, &DataField::new(field, with_unions_as_json(data_type)), rules);
        }
        let mut free = self.by_field.get(field).cloned().unwrap_or_default();
        if free.is_empty() && alternatives.len() > 1 {
            free.extend(self.add(field, "json", with_unions_as_json(data_type), rules.target));
        }
        let mut routes = Vec::new();
        // Queries on a column of JSON or text go on finding all values there.
        if let Some(column) = free.first().map(|first| &self.columns[*first])
            && holds_as_text(&column.data_type, data_type)
        {
            routes.push(Route {
                position: free.remove(0),
                column: column.name.clone(),
                steps: Vec::new(),
                fields: None,
            });
            alternatives.retain(|alternative| alternative.new_type() != column.data_type);
        }
        let known = self.assign(&alternatives, &free, rules);
        if self.columns.len() + alternatives.len() - known.len() > self.columns_max {
            return routes;
        }
        for (index, alternative) in alternatives.into_iter().enumerate() {
            let position = known
                .get(&index)
                .copied()
                .or_else(|| self.add(field, alternative.suffix(), alternative.new_type(), rules.target));
            routes.extend(position.map(|position| {
                let column = &mut self.columns[position];
                if let DataType::Record(_) = alternative.end {
                    column.record_name = alternative.record_name.map(str::to_owned);
                }
                let fields = widen(&mut column.data_type, alternative.end, rules);
                Route { position, column: column.name.clone(), steps: alternative.steps, fields }
            }));
        }
        routes
    }

    /// Gives each alternative the most similar one of the free columns that can take it.
    fn assign(&self, alternatives: &[Alternative<'_>], free: &[usize], rules: Rules) -> BTreeMap<usize, usize> {
        let mut pairs = Vec::new();
        for (index, alternative) in alternatives.iter().enumerate() {
            for &position in free {
                pairs.extend(
                    alternative.similarity(&self.columns[position], rules).map(|it| (Reverse(it), position, index)),
                );
            }
        }
        pairs.sort_unstable();
        let mut assigned = BTreeMap::new();
        for (_, position, index) in pairs {
            if !assigned.values().any(|other| *other == position) {
                assigned.entry(index).or_insert(position);
            }
        }
        assigned
    }

    fn add(&mut self, field: &str, suffix: &str, data_type: DataType, target: Target) -> Option<usize> {
        let position = Some(self.columns.len()).filter(|count| *count < self.columns_max)?;
        let numbered = (2..).map(|number| format!("{field}__{suffix}_{number}"));
        let names = [field.to_owned(), format!("{field}__{suffix}")].into_iter().chain(numbered);
        let name = names
            .map(|name| target.column_name(&name).into_owned())
            .take_while(|name| target == Target::Export || name.len() <= NAME_BYTES_MAX)
            .find(|name| self.taken_names.insert(name.to_lowercase()))?;
        self.columns
            .push(DataField { source: (name != field).then(|| field.to_owned()), ..DataField::new(name, data_type) });
        self.by_field.entry(field.to_owned()).or_default().push(position);
        Some(position)
    }
}

impl<'a> Alternative<'a> {
    fn split(self, rules: Rules, all: &mut Vec<Self>) {
        let then = |step, end: &'a DataType| Self { steps: [&self.steps[..], &[step]].concat(), end, ..self };
        match self.end {
            DataType::List(item) => then(Step::EachItem, item).split(rules, all),
            DataType::Map(value) => then(Step::EachValue, value).split(rules, all),
            DataType::Union(own) => {
                let branches = Arc::<[Branch]>::from(&own[..]);
                for (index, Branch { wrapper, data_type }) in own.iter().enumerate() {
                    let record_name = wrapper.as_deref();
                    Self { record_name, ..then(Step::Branch { branches: Arc::clone(&branches), index }, data_type) }
                        .split(rules, all);
                }
            }
            DataType::TimeOfDay if rules.times_of_day == TimesOfDay::Text => {
                all.push(Self { end: &DataType::Text, ..self })
            }
            _ => all.push(self),
        }
    }

    /// The type of a new column. A record gets its fields when it is widened.
    fn new_type(&self) -> DataType {
        let end = if let DataType::Record(_) = self.end { DataType::Record(Vec::new()) } else { self.end.clone() };
        self.steps.iter().rfold(end, |inner, step| match step {
            Step::EachItem => DataType::List(inner.into()),
            Step::EachValue => DataType::Map(inner.into()),
            Step::Branch { .. } => inner,
        })
    }

    /// `None` if the column cannot take its values.
    fn similarity(&self, column: &DataField, rules: Rules) -> Option<usize> {
        let end = self.steps.iter().try_fold(&column.data_type, |outer, step| match (step, outer) {
            (Step::EachItem, DataType::List(inner)) | (Step::EachValue, DataType::Map(inner)) => Some(&**inner),
            (Step::Branch { .. }, _) => Some(outer),
            _ => None,
        })?;
        let has_same_name = column.record_name.as_deref().zip(self.record_name).map(|(old, new)| old == new);
        let is_branch = column.source.is_some() || self.steps.iter().any(|step| matches!(step, Step::Branch { .. }));
        match (end, self.end) {
            // Outside of unions, a record with another name is the same one, renamed.
            (DataType::Record(_), DataType::Record(_)) if is_branch && has_same_name == Some(false) => None,
            (DataType::Record(old), DataType::Record(new)) => {
                let names: HashSet<_> = old.iter().map(|field| &field.name).collect();
                let shared = new.iter().filter(|field| names.contains(&field.name)).count();
                let by_name = if has_same_name == Some(true) { usize::MAX / 2 } else { 0 };
                Some(by_name + 2 * shared + usize::from(shared == new.len()))
            }
            (old, new) if old == new => Some(2),
            (old, new) => match promoted_number(rules.target, old, new)? {
                DataType::Double if rules.has_large_integers && [old, new].contains(&&DataType::Long) => None,
                DataType::Double => Some(0),
                _ => Some(1),
            },
        }
    }

    fn suffix(&self) -> &'a str {
        match self.end {
            DataType::Record(_) => self.record_name.and_then(|name| name.rsplit('.').next()).unwrap_or("record"),
            DataType::Boolean => "boolean",
            DataType::Int => "int",
            DataType::Long => "long",
            DataType::Float => "float",
            DataType::Double => "double",
            DataType::Decimal { .. } => "decimal",
            DataType::Text => "text",
            DataType::Bytes => "bytes",
            DataType::Date => "date",
            DataType::TimeOfDay => "time",
            DataType::Instant => "timestamp",
            DataType::LocalTime => "local_timestamp",
            DataType::List(_) | DataType::Map(_) | DataType::Union(_) | DataType::Json => "json",
        }
    }
}

/// Makes the innermost type of a column wide enough. Returns the routes of a record whose values must be rewritten.
fn widen(column: &mut DataType, end: &DataType, rules: Rules) -> Option<Routes> {
    match (column, end) {
        (DataType::List(inner) | DataType::Map(inner), _) => widen(inner, end, rules),
        (DataType::Record(columns), DataType::Record(fields)) => {
            let mut evolution = Evolution::new(columns, RECORD_FIELDS_MAX, HashSet::new());
            let routes = evolution.fit(&Vec::from_iter(fields), rules, |_| rules.has_large_integers);
            let is_plain = routes
                .iter()
                .all(|(name, own)| matches!(&own[..], [only] if only.column == *name && !only.changes_values()));
            (!is_plain).then_some(routes)
        }
        (column, _) => {
            if let Some(wider) = promoted_number(rules.target, column, end) {
                *column = wider;
            }
            None
        }
    }
}

fn with_unions_as_json(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(item) => DataType::List(with_unions_as_json(item).into()),
        DataType::Map(value) => DataType::Map(with_unions_as_json(value).into()),
        DataType::Union(_) => DataType::Json,
        other => other.clone(),
    }
}

/// The paths of the columns that stand beside the first one of their field, such as `after.at__timestamp`.
pub(crate) fn columns_beside(columns: &[DataField]) -> Vec<String> {
    let mut paths = Vec::new();
    for column in columns {
        paths.extend(column.source.is_some().then(|| column.name.clone()));
        if let DataType::Record(fields) = column.data_type.innermost() {
            paths.extend(columns_beside(fields).iter().map(|path| format!("{}.{path}", column.name)));
        }
    }
    paths
}
