//! Keeps the code in the manual equal to the files in `examples`, which the tests run.
//!
//! A page shows an example as a line that only links to the file, an empty line, and a block of code.

use std::fs;
use std::path::Path;

use super::links::targets;

/// What is wrong with the examples of the page at `path`.
pub(super) fn problem(path: &Path, text: &str) -> Option<&'static str> {
    let refreshed = refreshed(path, text);
    if refreshed.contains("{{#include") {
        return Some("an `include` shows no code: link to the example, as CONTRIBUTING.md says");
    }
    (refreshed != text).then_some("an example differs from its file: run `cargo xtask copy-examples`")
}

/// The text of the page at `path`, with the present content of each example's file in its block.
pub(super) fn refreshed(path: &Path, text: &str) -> String {
    let mut parts = Vec::from_iter(text.split("```").map(str::to_owned));
    // Prose and blocks take turns.
    for [prose, block] in parts.as_chunks_mut().0 {
        // `links` reports a file that is missing.
        if let Some(example) = example_after(prose)
            && let Ok(code) = fs::read_to_string(path.with_file_name(example))
        {
            *block = format!("{}\n{code}", block.lines().next().unwrap_or_default());
        }
    }
    parts.join("```")
}

/// The link to the file whose code follows this prose.
fn example_after(prose: &str) -> Option<&str> {
    let line = prose.strip_suffix("\n\n")?.lines().next_back()?;
    let [target] = targets(line)[..] else { return None };
    (line.starts_with('[') && line.ends_with(')') && target.contains("examples/")).then_some(target)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::root;

    #[test]
    fn only_a_block_below_a_bare_link_to_an_example_gets_the_code_of_its_file() {
        let page = root().join("docs/page.md");
        let code = fs::read_to_string(root().join("examples/python/ship.py")).unwrap();
        let showing = |code: &str| format!("[ship.py](../examples/python/ship.py)\n\n```python\n{code}```\n\nMore.\n");
        assert_eq!(refreshed(&page, &showing("outdated\n")), showing(&code));
        assert!(problem(&page, &showing("outdated\n")).is_some());
        assert!(problem(&page, "```python\n{{#include ship.py}}\n```\n").is_some());
        assert_eq!(problem(&page, &showing(&code)), None);

        let other = "Run [ship.py](../examples/python/ship.py)\n\n```sh\nls\n```\n[a](../LICENSE)\n\n```sh\nls\n```\n";
        assert_eq!(refreshed(&page, other), other);
    }
}
