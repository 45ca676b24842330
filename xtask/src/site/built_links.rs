//! Checks the links of the built site. `tidy` checks those of the Markdown, but mdBook has its own rules for anchors,
//! and has no pages for folders.

use std::path::Path;
use std::{fs, io};

/// Every problem of the pages below `folder`, one line each.
pub(super) fn check(folder: &Path) -> io::Result<Vec<String>> {
    let mut findings = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            findings.extend(check(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "html") {
            let problems = problems_of(&path, &fs::read_to_string(&path)?);
            findings.extend(problems.into_iter().map(|problem| format!("{}: {problem}", path.display())));
        }
    }
    Ok(findings)
}

fn problems_of(page: &Path, html: &str) -> Vec<String> {
    let mut problems = Vec::new();
    let starts = ["<a href=\"", "<img src=\""].into_iter().flat_map(|tag| html.split(tag).skip(1));
    for target in starts.filter_map(|rest| rest.split('"').next()).filter(|target| !target.contains(':')) {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
        let has_anchor = || fs::read_to_string(&file).is_ok_and(|text| text.contains(&format!(" id=\"{anchor}\"")));
        if !file.is_file() || !(anchor.is_empty() || has_anchor()) {
            problems.push(format!("the link to `{target}` leads nowhere"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::root;

    #[test]
    fn a_folder_a_missing_anchor_and_a_missing_picture_are_found() {
        let page = root().join("index.html");
        assert_eq!(problems_of(&page, r#"<a href="LICENSE"><a href="https://b.example">"#), [""; 0]);
        for html in [r#"<a href="docs">"#, r#"<a href="LICENSE#a">"#, r#"<img src="a.png">"#] {
            assert_eq!(problems_of(&page, html).len(), 1, "{html}");
        }
    }
}
