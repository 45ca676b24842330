//! Keeps the guides and the internals short enough to be read. The reference is only looked up, and has no bound.

/// The words are counted as `wc -w` counts them, with code and tables.
const GUIDE_WORDS_MAX: usize = 50_000;
const INTERNAL_WORDS_MAX: usize = 55_000;
const REFERENCE: [&str; 2] = ["docs/reference/", "docs/known-issues.md"];

#[derive(Default)]
pub(super) struct ManualSize {
    guide_words: usize,
    internal_words: usize,
}

impl ManualSize {
    pub(super) fn add(&mut self, name: &str, text: &str) {
        let words = text.split_whitespace().count();
        if name.starts_with("docs/internals/") {
            self.internal_words += words;
        } else if name.starts_with("docs/") && !REFERENCE.iter().any(|reference| name.starts_with(reference)) {
            self.guide_words += words;
        }
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = String> {
        let finding = |kind: &str, words: usize, most: usize| {
            (words > most).then(|| {
                format!("docs: the {kind} have {words} words, and may have {most}: leave out what another place says")
            })
        };
        let guides = finding("guides", self.guide_words, GUIDE_WORDS_MAX);
        guides.into_iter().chain(finding("internals", self.internal_words, INTERNAL_WORDS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guides_and_the_internals_each_have_their_bound() {
        let mut size = ManualSize::default();
        size.add("docs/queues.md", &"word ".repeat(GUIDE_WORDS_MAX));
        size.add("docs/internals/queues.md", &"word ".repeat(INTERNAL_WORDS_MAX));
        size.add("docs/reference/queues.md", "word");
        assert_eq!(size.findings().count(), 0);
        size.add("docs/tutorials/first-service.md", "word");
        assert_eq!(size.findings().count(), 1);
        size.add("docs/internals/journal.md", "word");
        assert_eq!(size.findings().count(), 2);
    }
}
