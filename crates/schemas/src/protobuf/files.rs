//! Compiles a file with its imports. An import is a registered reference or a built-in file, never a path on a disk.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::FileDescriptor;
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::guard;
use crate::bundle::Import;
use crate::misfit::InvalidSchema;

/// The name that Confluent's registry gives to a file.
const OWN_NAME: &str = "default";
/// The files that serializers do not register. Each begins with `file PATH`.
const BUILT_IN: &str = include_str!("built_in.txt");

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

/// Texts by the names of their files.
struct Files(BTreeMap<String, String>);

pub(super) fn compile(text: &str, imports: &[Import<'_>]) -> Result<Compiled, InvalidSchema> {
    let files = imports.iter().copied().chain([Import { name: OWN_NAME, text }]);
    let mut compiler =
        Compiler::with_file_resolver(Files(files.map(|it| (it.name.to_owned(), it.text.to_owned())).collect()));
    compiler.open_file(OWN_NAME).map_err(|error| {
        let hint = if error.is_file_not_found() { ": register it, and name it as a reference" } else { "" };
        // The debug form has the line and the column.
        let reason = if error.file().is_some() { format!("{error:?}{hint}") } else { format!("{error}{hint}") };
        InvalidSchema::new(reason.replacen(&format!("{OWN_NAME}:"), "line ", 1))
    })?;
    let encoded = EncodedSet::decode(&*compiler.encode_file_descriptor_set()).ok().and_then(|mut set| set.files.pop());
    let compiled = compiler.descriptor_pool().get_file_by_name(OWN_NAME).zip(encoded);
    compiled.map(|(file, encoded)| Compiled { file, encoded }).ok_or_else(|| InvalidSchema::new("it is no file"))
}

/// The bytes of a text that is base64. A source file has blanks or semicolons, so it never is.
pub(super) fn descriptor_in(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text.trim_ascii()).ok().filter(|bytes| !bytes.is_empty())
}

impl FileResolver for Files {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        // These come first, because the JSON mapping counts on their fields.
        if let Ok(file) = GoogleFileResolver::new().open_file(name) {
            return Ok(file);
        }
        let Some(text) = self.0.get(name) else {
            return File::from_source(name, &built_in(name).ok_or_else(|| Error::file_not_found(name))?);
        };
        let file = match descriptor_in(text) {
            Some(mut descriptor) => {
                // Of two names in the bytes, the last one counts.
                prost::encoding::string::encode(1, &name.to_owned(), &mut descriptor);
                File::decode_file_descriptor_proto(&*descriptor).map_err(Error::new)?
            }
            None => File::from_source(name, text)?,
        };
        if file.name() != name {
            // Its last field has taken the bytes of the name.
            return Err(Error::new(InvalidSchema::new("the descriptor ends too early")));
        }
        guard::check_file(file.file_descriptor_proto()).map_err(Error::new)?;
        Ok(file)
    }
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
            assert_eq!(compile(&format!("import \"{path}\";"), &[]).err(), None, "{path}");
        }
    }
}
