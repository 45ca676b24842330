//! Makes the site's navigation from the indexes of the manual, so that there is only one list of its pages.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::linked_file;
use crate::tidy::is_page;
use crate::tidy::links::{INDEX, INTERNALS_INDEX};

/// A line of an index such as `- [Queues](queues.md): retries and dead letters`.
struct Entry<'a> {
    title: &'a str,
    page: PathBuf,
}

/// The text of mdBook's `SUMMARY.md`. mdBook renders only the pages that it lists, so it ends with all other `files`.
pub(super) fn summary(root: &Path, files: &BTreeSet<PathBuf>) -> io::Result<String> {
    let mut summary = format!("# Summary\n\n[Liftbridge](README.md)\n[Contents]({INDEX})\n");
    for line in fs::read_to_string(root.join(INDEX))?.lines() {
        if let Some(part) = line.strip_prefix("## ") {
            summary += &format!("\n# {part}\n\n");
        }
        let Some(entry) = Entry::in_line(root, INDEX, line) else { continue };
        summary += &entry.line("");
        if entry.page == Path::new(INTERNALS_INDEX) {
            for line in fs::read_to_string(root.join(INTERNALS_INDEX))?.lines() {
                summary.extend(Entry::in_line(root, INTERNALS_INDEX, line).map(|inner| inner.line("  ")));
            }
        }
    }
    summary += "- [Other pages of the repository]()\n";
    for page in files.iter().filter(|file| is_page(file)) {
        if !summary.contains(&format!("]({})", page.display())) {
            let text = fs::read_to_string(root.join(page))?;
            let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
            summary += &Entry { title, page: page.clone() }.line("  ");
        }
    }
    Ok(summary)
}

impl<'a> Entry<'a> {
    fn in_line(root: &Path, index: &str, line: &'a str) -> Option<Self> {
        let (title, rest) = line.strip_prefix("- [")?.split_once("](")?;
        Some(Self { title, page: linked_file(root, Path::new(index), rest.split(')').next()?)? })
    }

    fn line(&self, indent: &str) -> String {
        format!("{indent}- [{}]({})\n", self.title, self.page.display())
    }
}
