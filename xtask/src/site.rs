//! Builds the manual as a site with navigation and search.
//!
//! The pages link to files outside of `docs`, such as examples and the changelog. So mdBook gets a copy of everything
//! that can be reached from the README, at the same paths. Each link then works in the repository and on the site.

mod built_links;
mod contents;
#[cfg(test)]
mod http_reference;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use clap::Args;

use crate::tidy::is_page;
use crate::tidy::links::targets;
use crate::workspace::{Failure, root, run as run_command, target_directory};

/// The options of `cargo xtask site`.
#[derive(Args, Default)]
pub(crate) struct SiteArguments {
    /// Open the site in a browser.
    #[arg(long)]
    open: bool,
}

/// Builds the site into `target/site/html`. Fails if mdBook is not installed, or if a link leads nowhere.
pub(crate) fn run(arguments: &SiteArguments) -> Result<(), Failure> {
    let book = target_directory()?.join("site");
    let failed = |error: io::Error| Failure(format!("cannot build the site in {}: {error}", book.display()));
    prepare(&book).map_err(failed)?;
    run_command(Command::new("mdbook").arg("build").arg(&book).args(arguments.open.then_some("--open")))
        .map_err(|failure| Failure(format!("{failure}; the site needs mdBook 0.5: `cargo install mdbook`")))?;
    let mut findings = built_links::check(&book.join("html")).map_err(failed)?;
    if !fs::read_to_string(book.join("html/index.html")).map_err(failed)?.contains("id=\"mdbook-searchresults\"") {
        findings.push("this mdBook has renamed the list of search results, which docs/site.js sorts".to_owned());
    }
    if !findings.is_empty() {
        return Err(Failure(format!("site\n  {}", findings.join("\n  "))));
    }
    println!("the site begins at {}", book.join("html/index.html").display());
    Ok(())
}

fn prepare(book: &Path) -> io::Result<()> {
    if book.exists() {
        fs::remove_dir_all(book)?;
    }
    let root = root().canonicalize()?;
    let files = reachable_files(&root)?;
    for file in &files {
        let copy = book.join("src").join(file);
        copy.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::copy(root.join(file), copy)?;
    }
    for name in ["book.toml", "site.css", "site.js"] {
        fs::copy(root.join("docs").join(name), book.join(name))?;
    }
    fs::write(book.join("src/SUMMARY.md"), contents::summary(&root, &files)?)
}

/// The README, and each file that a chain of links leads to. The paths begin at `root`.
fn reachable_files(root: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    let mut waiting = vec![PathBuf::from("README.md")];
    while let Some(file) = waiting.pop() {
        if root.join(&file).is_file() && files.insert(file.clone()) && is_page(&file) {
            let text = fs::read_to_string(root.join(&file))?;
            waiting.extend(targets(&text).into_iter().filter_map(|target| linked_file(root, &file, target)));
        }
    }
    Ok(files)
}

/// The file that a link on `page` leads to, if it is in the repository.
fn linked_file(root: &Path, page: &Path, target: &str) -> Option<PathBuf> {
    let file = root.join(page).with_file_name(target.split('#').next()?).canonicalize().ok()?;
    file.strip_prefix(root).ok().map(Path::to_owned)
}
