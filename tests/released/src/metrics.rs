//! The names of the metrics. They are read from the source, because a running server shows many of them only after
//! a fault or with a setting.

use std::path::{Path, PathBuf};

use crate::facts::Facts;
use crate::{Failure, source_files};

const PREFIXES: [&str; 2] = ["liftbridge_", "process_"];

/// The metrics that the Rust files in these folders name, apart from their tests.
pub(crate) fn facts(folders: &[PathBuf]) -> Result<Facts, Failure> {
    let mut facts = Facts::default();
    for folder in folders {
        for file in source_files::below(folder, "rs")? {
            if !is_test(file.strip_prefix(folder)?) {
                names_in(&source_files::read(&file)?).for_each(|name| facts.add(name, "metric"));
            }
        }
    }
    Ok(facts)
}

fn is_test(file: &Path) -> bool {
    file.iter().any(|part| part == "tests" || part == "tests.rs")
}

fn names_in(source: &str) -> impl Iterator<Item = &str> {
    // Elsewhere such a text is the name of a crate.
    let code = source.split("#[cfg(test)]\nmod tests {").next().filter(|code| code.contains("metric"));
    let is_name = |text: &&str| {
        PREFIXES.iter().any(|prefix| text.len() > prefix.len() && text.starts_with(prefix))
            && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
    };
    code.unwrap_or_default().split('"').filter(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts_of(name: &str) -> Facts {
        let folder = tempfile::tempdir().unwrap();
        let test = "const OLD: &str = \"liftbridge_logins_total\"; // a metric";
        let code = format!("use metrics::counter;\nconst A: &str = \"{name}\";\n#[cfg(test)]\nmod tests {{ {test} }}");
        std::fs::write(folder.path().join("metrics.rs"), code).unwrap();
        std::fs::write(folder.path().join("tests.rs"), test).unwrap();
        facts(&[folder.path().to_owned()]).unwrap()
    }

    #[test]
    fn another_name_is_a_break_even_if_tests_still_have_the_old_one() {
        let released = facts_of("liftbridge_logins_total");
        assert_eq!(facts_of("liftbridge_logins").broken_subjects(&released), ["liftbridge_logins_total"]);
    }
}
