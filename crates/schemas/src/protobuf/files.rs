//! Compiles a file with its imports. An import is a registered reference or a built-in file, never a path on a disk.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::FileDescriptor;
use prost_reflect::prost_types::FileDescriptorProto;
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::compile_cost::{CompileCost, parser_steps};
use super::{guard, similar_names};
use crate::budget::{Budget, Exhausted};
use crate::bundle::Import;
use crate::mismatch::InvalidSchema;

/// The name that Confluent's registry gives to a file.
const OWN_NAME: &str = "default";
/// The files that serializers do not register. Each begins with `file PATH`.
const BUILT_IN: &str = include_str!("built_in.txt");
/// The compiler reads a source again for the line of each error. Above this product, a refusal names no line.
const ERRORS_TIMES_BYTES_MAX: usize = 100_000_000;
/// The compiler follows imports by recursion.
const IMPORT_DEPTH_MAX: usize = 100;

pub(super) struct Compiled {
    pub(super) file: FileDescriptor,
    /// Its `FileDescriptorProto`, with custom options and without positions in the source.
    pub(super) encoded: Vec<u8>,
}

/// A `FileDescriptorSet` whose files stay bytes.
#[derive(Message)]
struct EncodedSet {
    #[prost(bytes = "vec", repeated, tag = "1")]
    files: Vec<Vec<u8>>,
}

/// Parses the files that a schema needs, and pays for them before the compiler begins.
struct Loader<'a> {
    texts: &'a BTreeMap<&'a str, &'a str>,
    budget: &'a Budget,
    cost: CompileCost,
    files: BTreeMap<String, Result<File, Error>>,
    /// For each file, the steps to follow all ways through its public imports.
    import_steps: BTreeMap<String, usize>,
    /// The files whose errors can get their lines at a small cost.
    locatable: BTreeSet<String>,
}

/// The compiler takes each file once.
struct Files(RefCell<BTreeMap<String, Result<File, Error>>>);

pub(super) fn compile(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<Compiled, InvalidSchema> {
    let texts = imports.iter().map(|it| (it.name, it.text)).chain([(OWN_NAME, text)]).collect();
    let Loader { files, locatable, .. } = Loader::load_all(&texts, budget)?;
    let compiler = link(files).map_err(|error| {
        let name = error.file().filter(|name| locatable.contains(*name));
        let name = name.or(Some(OWN_NAME).filter(|name| locatable.contains(*name)));
        let error = name.and_then(|name| locate_error(&texts, name)).unwrap_or(error);
        let hint = if error.is_file_not_found() { ": register it, and name it as a reference" } else { "" };
        // The debug form has the line and the column.
        let reason = if error.file().is_some() { format!("{error:?}{hint}") } else { format!("{error}{hint}") };
        let reason = reason.strip_prefix(&format!("{OWN_NAME}: ")).unwrap_or(&reason);
        InvalidSchema::new(reason.replacen(&format!("{OWN_NAME}:"), "line ", 1))
    })?;
    let encoded = EncodedSet::decode(&*compiler.encode_file_descriptor_set()).ok().and_then(|mut set| set.files.pop());
    let compiled = compiler.descriptor_pool().get_file_by_name(OWN_NAME).zip(encoded);
    let (file, mut encoded) = compiled.ok_or_else(|| InvalidSchema::new("it is no file"))?;
    if similar_names::occur_in(file.file_descriptor_proto()) {
        encoded = similar_names::restore(&encoded).map_err(InvalidSchema::new)?;
    }
    Ok(Compiled { file, encoded })
}

/// The bytes of a text that is base64. A source file has blanks or semicolons, so it never is.
pub(super) fn descriptor_in(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim_ascii()).ok().filter(|bytes| !bytes.is_empty())
}

fn link(files: BTreeMap<String, Result<File, Error>>) -> Result<Compiler, Error> {
    let mut compiler = Compiler::with_file_resolver(Files(RefCell::new(files)));
    compiler.open_file(OWN_NAME)?;
    Ok(compiler)
}

/// Compiles again, with the positions of the faulty file. The first attempt has shown that the files fit the budget.
fn locate_error(texts: &BTreeMap<&str, &str>, name: &str) -> Option<Error> {
    let mut files = Loader::load_all(texts, &Budget::new(usize::MAX)).ok()?.files;
    files.insert(name.to_owned(), parse(name, texts.get(name).copied()));
    link(files).err()
}

impl<'a> Loader<'a> {
    fn load_all(texts: &'a BTreeMap<&'a str, &'a str>, budget: &'a Budget) -> Result<Self, InvalidSchema> {
        let mut loader = Self {
            texts,
            budget,
            cost: CompileCost::default(),
            files: BTreeMap::new(),
            import_steps: BTreeMap::new(),
            locatable: BTreeSet::new(),
        };
        loader.load(OWN_NAME, 0)?;
        Ok(loader)
    }

    /// Returns the steps for each import of this file.
    fn load(&mut self, name: &str, depth: usize) -> Result<usize, InvalidSchema> {
        if let Some(steps) = self.import_steps.get(name) {
            return Ok(*steps);
        }
        if depth > IMPORT_DEPTH_MAX {
            return Err(InvalidSchema::new(format_args!("its imports are more than {IMPORT_DEPTH_MAX} deep")));
        }

        // This ends a circle, which the compiler refuses.
        self.import_steps.insert(name.to_owned(), 0);
        let text = self.texts.get(name).copied();
        self.budget.spend(text.map_or(0, parser_steps))?;
        let file = parse(name, text).map(without_positions);
        let mut own_steps = 0;
        if let Ok(descriptor) = file.as_ref().map(File::file_descriptor_proto) {
            self.pay_for(descriptor, text.map_or(0, str::len))?;
            let public = BTreeSet::from_iter(&descriptor.public_dependency);
            for (import, index) in descriptor.dependency.iter().zip(0..) {
                let steps = self.load(import, depth + 1)?;
                self.budget.spend(steps)?;
                own_steps += 4 + (import.len() + descriptor.public_dependency.len()) / 16;
                own_steps += if public.contains(&index) { steps } else { 0 };
            }
        }
        self.files.insert(name.to_owned(), file);
        self.import_steps.insert(name.to_owned(), own_steps);
        Ok(own_steps)
    }

    fn pay_for(&mut self, file: &FileDescriptorProto, text_bytes: usize) -> Result<(), Exhausted> {
        let steps_before = self.cost.steps();
        let errors_before = self.cost.errors_max;
        self.cost.add_file(file);
        if (self.cost.errors_max - errors_before).saturating_mul(text_bytes) <= ERRORS_TIMES_BYTES_MAX {
            self.locatable.insert(file.name().to_owned());
        }
        self.budget.spend(self.cost.steps() - steps_before)
    }
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        self.0.borrow_mut().remove(name).unwrap_or_else(|| Err(Error::file_not_found(name)))
    }
}

/// The positions take most of a file's memory, and the compiler searches them for each option and each error.
fn without_positions(file: File) -> File {
    if file.source().is_none() {
        // Only the bytes of a descriptor have its custom options.
        return file;
    }
    FileDescriptorProto { source_code_info: None, ..file.into() }.into()
}

fn parse(name: &str, text: Option<&str>) -> Result<File, Error> {
    // These come first, because the JSON mapping counts on their fields.
    if let Ok(file) = GoogleFileResolver::new().open_file(name) {
        return Ok(file);
    }

    let Some(text) = text else {
        return File::from_source(name, &built_in(name).ok_or_else(|| Error::file_not_found(name))?);
    };
    let mut encoded = descriptor_in(text);
    let file = match &mut encoded {
        Some(descriptor) => {
            // Of two names in the bytes, the last one counts.
            prost::encoding::string::encode(1, &name.to_owned(), descriptor);
            File::decode_file_descriptor_proto(&descriptor[..]).map_err(Error::new)?
        }
        None => File::from_source(name, text)?,
    };
    if file.name() != name {
        // Its last field has taken the bytes of the name.
        return Err(Error::new(InvalidSchema::new("the descriptor ends too early")));
    }
    guard::check_file(file.file_descriptor_proto()).map_err(Error::new)?;
    if similar_names::occur_in(file.file_descriptor_proto()) {
        let encoded = encoded.unwrap_or_else(|| without_positions(file).file_descriptor_proto().encode_to_vec());
        let renamed = similar_names::lengthen(&encoded).map_err(Error::new)?;
        return File::decode_file_descriptor_proto(&renamed[..]).map_err(Error::new);
    }
    Ok(file)
}

fn built_in(path: &str) -> Option<String> {
    let body = BUILT_IN.split("\nfile ").find_map(|file| file.strip_prefix(path)?.strip_prefix('\n'))?;
    let package = path.rsplit_once('/')?.0.replace("types", "type").replace('/', ".");
    Some(format!("syntax = \"proto3\"; package {package};\n{body}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_built_in_file_compiles() {
        for path in BUILT_IN.lines().filter_map(|line| line.strip_prefix("file ")) {
            assert_eq!(compile(&format!("import \"{path}\";"), &[], &Budget::new(usize::MAX)).err(), None, "{path}");
        }
    }
}
