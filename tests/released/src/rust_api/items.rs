//! The facts about one struct, enum, trait, function or constant.

use rustdoc_types::{Attribute, Crate, Id, Impl, Item, ItemEnum, StructKind, Trait, VariantKind};

use crate::Failure;
use crate::facts::Facts;
use crate::rust_api::signatures::Signatures;

/// Begins the fact that lists all fields or variants of a type. A program can write a literal or a full `match` of
/// such a type, so one more field or variant is a break.
pub(super) const EXHAUSTIVE: &str = "has exactly";

/// Traits that the compiler implements, and that a program cannot name.
const UNSTABLE_TRAITS: [&str; 4] = ["Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"];

/// Adds the facts about items of one crate.
pub(super) struct ItemFacts<'a> {
    documented: &'a Crate,
    signatures: Signatures<'a>,
    facts: &'a mut Facts,
}

impl<'a> ItemFacts<'a> {
    pub(super) fn new(documented: &'a Crate, facts: &'a mut Facts) -> Self {
        Self { documented, signatures: Signatures(documented), facts }
    }

    /// Adds the item and its members.
    pub(super) fn add(&mut self, item: &Item, path: &str) -> Result<(), Failure> {
        let show = self.signatures;
        let fact = match &item.inner {
            ItemEnum::Struct(it) => {
                match &it.kind {
                    StructKind::Unit => self.add_members(item, path, &[], true)?,
                    StructKind::Tuple(fields) => self.add_tuple(item, path, fields)?,
                    StructKind::Plain { fields, has_stripped_fields } => {
                        self.add_members(item, path, fields, !has_stripped_fields)?;
                    }
                }
                self.add_impls(path, &it.impls)?;
                format!("struct{}", show.generics(&it.generics))
            }
            ItemEnum::Enum(it) => {
                self.add_members(item, path, &it.variants, !it.has_stripped_variants)?;
                self.add_impls(path, &it.impls)?;
                format!("enum{}", show.generics(&it.generics))
            }
            ItemEnum::Variant(it) => self.add_variant(item, path, &it.kind)?,
            ItemEnum::Trait(it) => self.add_trait(path, it)?,
            ItemEnum::Function(it) => {
                if it.header.is_const {
                    self.facts.add(path, "is const");
                }
                show.function(it)
            }
            ItemEnum::StructField(type_) => format!("field {}", show.type_(type_)),
            ItemEnum::Constant { type_, .. } | ItemEnum::AssocConst { type_, .. } => {
                format!("const {}", show.type_(type_))
            }
            ItemEnum::Static(it) => format!("static {}", show.type_(&it.type_)),
            ItemEnum::TypeAlias(it) => format!("type{} = {}", show.generics(&it.generics), show.type_(&it.type_)),
            ItemEnum::AssocType { generics, bounds, .. } => {
                format!("type{}: [{}]", show.generics(generics), show.bounds(bounds))
            }
            other => {
                return Err(format!("`{path}` is a {:?}, which this check does not know", other.item_kind()).into());
            }
        };
        self.facts.add(path, fact);
        Ok(())
    }

    fn items(&self, ids: &[Id]) -> Vec<&'a Item> {
        ids.iter().filter_map(|id| self.documented.index.get(id)).collect()
    }

    fn add_all(&mut self, path: &str, ids: &[Id]) -> Result<(), Failure> {
        self.items(ids).into_iter().try_for_each(|item| self.add(item, &format!("{path}::{}", name_of(item))))
    }

    /// Adds fields or variants.
    fn add_members(&mut self, owner: &Item, path: &str, members: &[Id], are_public: bool) -> Result<(), Failure> {
        if are_public && !owner.attrs.contains(&Attribute::NonExhaustive) {
            self.facts.add(path, format!("{EXHAUSTIVE} [{}]", sorted_names(self.items(members))));
        }
        self.add_all(path, members)
    }

    /// A private field is `None`.
    fn add_tuple(&mut self, owner: &Item, path: &str, fields: &[Option<Id>]) -> Result<(), Failure> {
        let public: Vec<Id> = fields.iter().flatten().copied().collect();
        self.add_members(owner, path, &public, public.len() == fields.len())
    }

    fn add_variant(&mut self, variant: &Item, path: &str, kind: &VariantKind) -> Result<String, Failure> {
        let form = match kind {
            VariantKind::Plain => self.add_members(variant, path, &[], true).map(|()| "variant"),
            VariantKind::Tuple(fields) => self.add_tuple(variant, path, fields).map(|()| "variant (..)"),
            VariantKind::Struct { fields, has_stripped_fields } => {
                self.add_members(variant, path, fields, !has_stripped_fields).map(|()| "variant { .. }")
            }
        };
        form.map(str::to_owned)
    }

    fn add_trait(&mut self, path: &str, it: &Trait) -> Result<String, Failure> {
        let has_default = |item: &Item| match &item.inner {
            ItemEnum::Function(function) => function.has_body,
            ItemEnum::AssocConst { value, .. } => value.is_some(),
            ItemEnum::AssocType { type_, .. } => type_.is_some(),
            _ => false,
        };
        let required = self.items(&it.items).into_iter().filter(|item| !has_default(item));
        self.facts.add(path, format!("requires exactly [{}]", sorted_names(required)));
        if it.is_dyn_compatible {
            self.facts.add(path, "can be `dyn`");
        }
        self.add_all(path, &it.items)?;
        self.add_impls(path, &it.implementations)?;
        let (show, unsafety) = (self.signatures, if it.is_unsafe { "unsafe " } else { "" });
        Ok(format!("{unsafety}trait{}: [{}]", show.generics(&it.generics), show.bounds(&it.bounds)))
    }

    fn add_impls(&mut self, path: &str, ids: &[Id]) -> Result<(), Failure> {
        for item in self.items(ids) {
            match &item.inner {
                // A blanket impl follows from other facts, and no program relies on the lack of a trait.
                ItemEnum::Impl(it) if it.blanket_impl.is_none() && !it.is_negative => self.add_impl(path, it)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn add_impl(&mut self, path: &str, it: &Impl) -> Result<(), Failure> {
        let show = self.signatures;
        let (generics, target) = (show.generics(&it.generics), show.type_(&it.for_));
        let Some(implemented) = it.trait_.as_ref().map(|implemented| show.path(implemented)) else {
            // One more bound on the block would take its methods from some programs.
            for method in self.items(&it.items).into_iter().filter(|_| !generics.is_empty()) {
                self.facts.add(&format!("{path}::{}", name_of(method)), format!("in impl{generics} {target}"));
            }
            return self.add_all(path, &it.items);
        };
        if !UNSTABLE_TRAITS.contains(&implemented.as_str()) {
            let assigned = self.items(&it.items).into_iter().filter_map(|item| match &item.inner {
                ItemEnum::AssocType { type_: Some(type_), .. } => {
                    Some(format!(", {} = {}", name_of(item), show.type_(type_)))
                }
                _ => None,
            });
            self.facts.add(path, format!("impl{generics} {implemented} for {target}{}", assigned.collect::<String>()));
        }
        Ok(())
    }
}

fn name_of(item: &Item) -> &str {
    item.name.as_deref().unwrap_or_default()
}

fn sorted_names<'a>(items: impl IntoIterator<Item = &'a Item>) -> String {
    let mut names: Vec<&str> = items.into_iter().map(name_of).collect();
    names.sort_unstable();
    names.join(", ")
}
