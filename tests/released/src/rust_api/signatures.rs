//! Writes types and signatures as text, much as Rust does. Names of parameters and of private modules are left out,
//! because no program depends on them.

use rustdoc_types::{
    AssocItemConstraintKind, Crate, Function, FunctionSignature, GenericArg, GenericArgs, GenericBound,
    GenericParamDef, GenericParamDefKind, Generics, Path, PreciseCapturingArg, Term, TraitBoundModifier, Type,
    WherePredicate,
};

use crate::rust_api::OUR_CRATES;

/// Writes the signatures of this crate.
#[derive(Clone, Copy)]
pub(super) struct Signatures<'a>(pub(super) &'a Crate);

/// The name of the item that is defined at `path`. Items of other projects keep the name of their crate.
pub(super) fn short_name(path: &[String]) -> String {
    let is_standard = |name: &str| ["std", "core", "alloc"].contains(&name);
    match path {
        // Many modules of the standard library have these two.
        [first, module, .., last]
            if is_standard(first) && module != "result" && ["Error", "Result"].contains(&&**last) =>
        {
            format!("{module}::{last}")
        }
        [first, .., last] if is_standard(first) || first.starts_with(OUR_CRATES) => last.clone(),
        [first, .., last] => format!("{first}::{last}"),
        _ => path.join("::"),
    }
}

impl Signatures<'_> {
    pub(super) fn function(self, function: &Function) -> String {
        let asynchrony = if function.header.is_async { "async " } else { "" };
        let unsafety = if function.header.is_unsafe { "unsafe " } else { "" };
        format!("{asynchrony}{unsafety}fn{}{}", self.generics(&function.generics), self.signature(&function.sig))
    }

    fn signature(self, signature: &FunctionSignature) -> String {
        let inputs = signature.inputs.iter().map(|(name, type_)| {
            let receiver = if name == "self" { "self: " } else { "" };
            format!("{receiver}{}", self.type_(type_))
        });
        format!("({}){}", joined(inputs, ", "), self.output(signature.output.as_ref()))
    }

    fn output(self, output: Option<&Type>) -> String {
        output.map(|output| format!(" -> {}", self.type_(output))).unwrap_or_default()
    }

    pub(super) fn type_(self, type_: &Type) -> String {
        match type_ {
            Type::ResolvedPath(path) => self.path(path),
            Type::Generic(name) | Type::Primitive(name) => name.clone(),
            Type::DynTrait(it) => {
                let traits = it.traits.iter().map(|bound| self.path(&bound.trait_));
                format!("dyn {}", joined(traits.chain(it.lifetime.clone()), " + "))
            }
            Type::ImplTrait(bounds) => format!("impl {}", self.bounds(bounds)),
            Type::FunctionPointer(pointer) => format!("fn{}", self.signature(&pointer.sig)),
            Type::Tuple(types) => format!("({})", self.types(types)),
            Type::Slice(inner) => format!("[{}]", self.type_(inner)),
            Type::Array { type_, len } => format!("[{}; {len}]", self.type_(type_)),
            Type::Pat { type_, .. } => self.type_(type_),
            Type::Infer => "_".to_owned(),
            Type::RawPointer { is_mutable, type_ } => {
                format!("*{} {}", if *is_mutable { "mut" } else { "const" }, self.type_(type_))
            }
            Type::BorrowedRef { lifetime, is_mutable, type_ } => {
                let lifetime = lifetime.as_ref().map(|name| format!("{name} ")).unwrap_or_default();
                format!("&{lifetime}{}{}", if *is_mutable { "mut " } else { "" }, self.type_(type_))
            }
            Type::QualifiedPath { name, args, self_type, .. } => {
                format!("{}::{name}{}", self.type_(self_type), self.arguments(args.as_deref()))
            }
        }
    }

    fn types(self, types: &[Type]) -> String {
        joined(types.iter().map(|type_| self.type_(type_)), ", ")
    }

    pub(super) fn path(self, path: &Path) -> String {
        let name = self.0.paths.get(&path.id).map_or_else(|| path.path.clone(), |item| short_name(&item.path));
        name + self.arguments(path.args.as_deref()).as_str()
    }

    fn arguments(self, arguments: Option<&GenericArgs>) -> String {
        match arguments {
            None => String::new(),
            Some(GenericArgs::ReturnTypeNotation) => "(..)".to_owned(),
            Some(GenericArgs::Parenthesized { inputs, output }) => {
                format!("({}){}", self.types(inputs), self.output(output.as_ref()))
            }
            Some(GenericArgs::AngleBracketed { args, constraints }) => {
                let arguments = args.iter().map(|argument| match argument {
                    GenericArg::Lifetime(name) => name.clone(),
                    GenericArg::Type(type_) => self.type_(type_),
                    GenericArg::Const(constant) => constant.expr.clone(),
                    GenericArg::Infer => "_".to_owned(),
                });
                let constraints = constraints.iter().map(|it| match &it.binding {
                    AssocItemConstraintKind::Equality(term) => format!("{} = {}", it.name, self.term(term)),
                    AssocItemConstraintKind::Constraint(bounds) => bounded(&it.name, &self.bounds(bounds)),
                });
                in_angle_brackets(arguments.chain(constraints))
            }
        }
    }

    fn term(self, term: &Term) -> String {
        match term {
            Term::Type(type_) => self.type_(type_),
            Term::Constant(constant) => constant.expr.clone(),
        }
    }

    /// The parameters, and after them the `where` clauses.
    pub(super) fn generics(self, generics: &Generics) -> String {
        let clauses = generics.where_predicates.iter().map(|clause| match clause {
            WherePredicate::BoundPredicate { type_, bounds, .. } => bounded(&self.type_(type_), &self.bounds(bounds)),
            WherePredicate::LifetimePredicate { lifetime, outlives } => bounded(lifetime, &outlives.join(" + ")),
            WherePredicate::EqPredicate { lhs, rhs } => format!("{} = {}", self.type_(lhs), self.term(rhs)),
        });
        in_angle_brackets(generics.params.iter().filter_map(|parameter| self.parameter(parameter)).chain(clauses))
    }

    /// `None` for an `impl Trait`, which stands among the inputs.
    fn parameter(self, GenericParamDef { name, kind }: &GenericParamDef) -> Option<String> {
        match kind {
            GenericParamDefKind::Type { is_synthetic: true, .. } => None,
            GenericParamDefKind::Type { bounds, default, .. } => {
                let default = default.as_ref().map(|type_| format!(" = {}", self.type_(type_)));
                Some(bounded(name, &self.bounds(bounds)) + default.unwrap_or_default().as_str())
            }
            GenericParamDefKind::Lifetime { outlives } => Some(bounded(name, &outlives.join(" + "))),
            GenericParamDefKind::Const { type_, .. } => Some(format!("const {name}: {}", self.type_(type_))),
        }
    }

    pub(super) fn bounds(self, bounds: &[GenericBound]) -> String {
        let bounds = bounds.iter().map(|bound| match bound {
            GenericBound::TraitBound { trait_, modifier: TraitBoundModifier::Maybe, .. } => {
                format!("?{}", self.path(trait_))
            }
            GenericBound::TraitBound { trait_, .. } => self.path(trait_),
            GenericBound::Outlives(lifetime) => lifetime.clone(),
            GenericBound::Use(captured) => {
                let names =
                    captured.iter().map(|(PreciseCapturingArg::Lifetime(it) | PreciseCapturingArg::Param(it))| it);
                format!("use<{}>", joined(names.cloned(), ", "))
            }
        });
        joined(bounds, " + ")
    }
}

fn bounded(name: &str, bounds: &str) -> String {
    if bounds.is_empty() { name.to_owned() } else { format!("{name}: {bounds}") }
}

fn in_angle_brackets(parts: impl Iterator<Item = String>) -> String {
    let inner = joined(parts, ", ");
    if inner.is_empty() { inner } else { format!("<{inner}>") }
}

fn joined(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}
