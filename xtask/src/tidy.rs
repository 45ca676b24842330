//! Checks the conventions of this project, so that reviewers do not have to. `rules` contains the rules, and
//! `ratchet` the size limits with their exceptions.

mod bindings;
mod examples;
mod functions;
pub(crate) mod links;
mod manual_size;
mod mask;
mod ratchet;
mod rules;
mod source;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::workspace::{Failure, root};
use bindings::TupleBindings;
use manual_size::ManualSize;
use ratchet::Ratchet;
use source::Source;

/// The directories with our own code.
const FOLDERS: &[&str] = &["crates", "proto", "bins", "tests", "benches", "xtask", "fuzz", "examples/rust"];
/// Generated code, which is not checked.
const GENERATED: &str = "proto/src/generated";
/// The file with the exceptions from the size limits. They may only shrink.
const RATCHET: &str = "xtask/tidy-ratchet.txt";

/// Checks every file and reports all findings together.
pub(crate) fn run() -> Result<(), Failure> {
    let root = root();
    let failed = |error: io::Error| Failure(format!("tidy cannot read the workspace: {error}"));
    let ratchet_text = fs::read_to_string(root.join(RATCHET)).map_err(failed)?;
    let mut ratchet =
        Ratchet::parse(&ratchet_text).map_err(|line| Failure(format!("{RATCHET}: cannot read `{line}`")))?;
    let mut bindings = TupleBindings::default();
    let mut manual_size = ManualSize::default();
    let mut findings = Vec::new();
    for path in source_files(&root).map_err(failed)? {
        let name = path.strip_prefix(&root).unwrap_or(&path).to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).map_err(failed)?;
        if is_page(&path) {
            findings.extend(rules::check_document(&name, &text));
            findings.extend(links::check(&root, &name, &text));
            findings.extend(examples::problem(&path, &text).map(|problem| format!("{name}: {problem}")));
            manual_size.add(&name, &text);
            continue;
        }
        let source = Source::new(&name, text);
        findings.extend(rules::check_source(&source));
        findings.extend(ratchet.check(&source));
        findings.extend(bindings.check(&source));
    }
    findings.extend(bindings.total());
    findings.extend(manual_size.findings());
    findings.extend(ratchet.unused());
    if findings.is_empty() { Ok(()) } else { Err(Failure(format!("tidy\n  {}", findings.join("\n  ")))) }
}

/// Copies the files of `examples` into the pages that show them.
pub(crate) fn copy_examples() -> Result<(), Failure> {
    let failed = |error: io::Error| Failure(format!("cannot copy the examples into the manual: {error}"));
    for page in source_files(&root()).map_err(failed)?.iter().filter(|path| is_page(path)) {
        let text = fs::read_to_string(page).map_err(failed)?;
        let refreshed = examples::refreshed(page, &text);
        if refreshed != text {
            fs::write(page, refreshed).map_err(failed)?;
        }
    }
    Ok(())
}

pub(crate) fn is_page(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}

/// Rust sources and documents, always in the same order.
fn source_files(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut folders: Vec<PathBuf> =
        FOLDERS.iter().map(|folder| root.join(folder)).filter(|path| path.is_dir()).collect();
    folders.push(root.join("docs"));
    files.extend(["README.md", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(|name| root.join(name)));
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder)? {
            let path = entry?.path();
            if path.is_dir() {
                let is_written_by_hand = !path.ends_with("target") && !path.ends_with(GENERATED);
                folders.extend(is_written_by_hand.then_some(path));
            } else if path.extension().is_some_and(|extension| extension == "rs" || extension == "md") {
                files.push(path);
            }
        }
    }
    files.sort();
    Ok(files)
}
