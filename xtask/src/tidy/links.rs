//! Checks that the links of documents lead somewhere, and that the index of the manual has every page.

use std::fs;
use std::path::Path;

/// Every page of `docs` must have a link in one of these two.
pub(crate) const INDEX: &str = "docs/README.md";
pub(crate) const INTERNALS_INDEX: &str = "docs/internals/README.md";

/// Every problem of the document at `name`, one line each.
pub(super) fn check(root: &Path, name: &str, text: &str) -> Vec<String> {
    // The links of a document begin at its real place, also if `name` is a symbolic link to it.
    let Ok(path) = root.join(name).canonicalize() else { return Vec::new() };
    let mut findings = Vec::new();
    for target in targets(text).into_iter().filter(|target| !target.contains(':')) {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
        let has_anchor = || fs::read_to_string(&file).is_ok_and(|text| anchors(&text).any(|found| found == anchor));
        if !file.exists() || !(anchor.is_empty() || has_anchor()) {
            findings.push(format!("{name}: the link to `{target}` leads nowhere"));
        }
    }
    let index = if name.starts_with("docs/internals/") { INTERNALS_INDEX } else { INDEX };
    if let Some(page) = name.strip_prefix(index.trim_end_matches("README.md")).filter(|_| name != index)
        && !targets(&fs::read_to_string(root.join(index)).unwrap_or_default()).contains(&page)
    {
        findings.push(format!("{name}: is not in {index}"));
    }
    findings
}

/// The lines outside of blocks of code.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").step_by(2).flat_map(str::lines)
}

/// Where the links of a document lead.
pub(crate) fn targets(text: &str) -> Vec<&str> {
    prose(text).flat_map(|line| line.split("](").skip(1).filter_map(|rest| rest.split(')').next())).collect()
}

/// The anchors of the headings, as GitHub makes them.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    prose(text).filter(|line| line.starts_with('#')).map(|heading| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::root;

    #[test]
    fn a_heading_in_a_block_of_code_is_no_anchor() {
        let text = "# Kafka's `log.sync`, in short\n```sh\n# a comment\n```\n";
        assert_eq!(Vec::from_iter(anchors(text)), ["kafkas-logsync-in-short"]);
    }

    #[test]
    fn a_missing_file_or_heading_is_found() {
        let text = "[a](LICENSE) [b](https://b.example) [c](#liftbridge) [d](missing.md) [e](README.md#missing)";
        let expected =
            ["missing.md", "README.md#missing"].map(|it| format!("README.md: the link to `{it}` leads nowhere"));
        assert_eq!(check(&root(), "README.md", text), expected);
    }
}
