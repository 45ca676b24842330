//! The facts about the server's settings: names, kinds, bounds, defaults, and the words that they take.

use crate::facts::Facts;

/// The first line of each table of settings.
const TABLE_HEAD: &str = "| name | kind | default | meaning |";

/// `page` is what `liftbridged --settings` prints.
pub(crate) fn facts(page: &str) -> Facts {
    let mut facts = Facts::default();
    let tables = page.split(TABLE_HEAD).skip(1);
    for row in tables.flat_map(|table| table.lines().skip(2).take_while(|line| line.starts_with('|'))) {
        let mut cells = row.split('|').skip(1).map(str::trim);
        let (name, kind) = (cells.next().unwrap_or_default().trim_matches('`'), cells.next().unwrap_or_default());
        facts.add(name, format!("default {}", cells.next().unwrap_or_default()));
        if kind.starts_with("a ") {
            facts.add(name, format!("takes {kind}"));
        } else {
            kind.split('`').skip(1).step_by(2).for_each(|word| facts.add(name, format!("takes `{word}`")));
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = "| flag | sets |\n| --- | --- |\n| `--port` | a port |\n\n\
        | name | kind | default | meaning |\n| --- | --- | --- | --- |\n\
        | `log.age` | a duration | `1s` | Age. |\n| `log.level` | one of `info`, `warn` | `info` | Level. |\n\nText.";

    #[track_caller]
    fn check(old: &str, new: &str, broken: &[&str]) {
        assert!(RELEASED.contains(old));
        assert_eq!(facts(&RELEASED.replace(old, new)).broken_subjects(&facts(RELEASED)), broken);
    }

    #[test]
    fn another_name_kind_or_default_or_a_missing_word_is_a_break() {
        check("log.age", "log.max.age", &["log.age"]);
        check("a duration", "a size", &["log.age"]);
        check("`1s`", "`2s`", &["log.age"]);
        check("`info`, `warn`", "`info`", &["log.level"]);
    }

    #[test]
    fn new_words_and_other_texts_are_no_break() {
        check("`info`, `warn`", "`info`, `warn`, `error`", &[]);
        check("Age.", "The age.", &[]);
        check("--port", "--listen", &[]);
    }
}
