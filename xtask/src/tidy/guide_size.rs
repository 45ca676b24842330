//! Keeps the guides short enough to be read.

/// As `wc -w` counts them, with code and tables.
const WORDS_MAX: usize = 50_000;
/// The internals and the reference are for looking things up.
const NOT_GUIDES: [&str; 5] =
    ["docs/internals/", "docs/reference/commands.md", "docs/reference/configuration.md", "docs/reference/http-api.md", "docs/known-issues.md"];

#[derive(Default)]
pub(super) struct GuideSize {
    words: usize,
}

impl GuideSize {
    pub(super) fn add(&mut self, name: &str, text: &str) {
        if name.starts_with("docs/") && !NOT_GUIDES.iter().any(|other| name.starts_with(other)) {
            self.words += text.split_whitespace().count();
        }
    }

    pub(super) fn finding(&self) -> Option<String> {
        let words = self.words;
        (words > WORDS_MAX).then(|| {
            format!("docs: the guides have {words} words, and may have {WORDS_MAX}: move a rare case to the internals")
        })
    }
}
