//! The rules for the text of a file, with their messages.

use super::functions::line_of;
use super::source::Source;

/// Directories whose code must be pure: it receives the time, random numbers and I/O as arguments. The list after it
/// contains the calls that break this rule. A lint finds calls of clocks, and this module finds the others. Tests
/// may use such calls.
const PURE: &[&str] = &[
    "crates/types/src/",
    "crates/auth/src/",
    "crates/replication/src/",
    "crates/commitlog/src/",
    "crates/metadata-raft/src/apply/",
    "crates/metadata-raft/src/state/",
    "crates/metadata-raft/src/planner/",
    "crates/broker/src/rules/",
    "crates/queues/src/",
    "crates/subject-index/src/",
    "crates/jetstream/src/protocol/",
    "crates/mqtt-state/src/",
    "crates/mqtt/src/machine",
    "crates/links/src/rules/",
    "crates/table-writer/src/rules/",
    "crates/tables/src/iceberg/",
];
const IMPURE_CALLS: &[&str] = &[
    "Instant::now",
    "SystemTime::now",
    "thread::spawn",
    "thread::sleep",
    "thread::Builder",
    "ToSocketAddrs",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "rand::",
    "tokio::",
];
/// The one file that may ask the operating system for random numbers. Encryption needs keys and nonces that an
/// attacker cannot predict.
const UNFORESEEABLE: &str = "crates/commitlog/src/encryption.rs";
/// Directories whose code must not use files at all. `commitlog` is not among them, because it uses files through
/// its `Storage` trait.
const WITHOUT_FILES: &[&str] = &[
    "crates/types/src/",
    "crates/auth/src/",
    "crates/replication/src/",
    "crates/metadata-raft/src/apply/",
    "crates/metadata-raft/src/state/",
    "crates/broker/src/rules/",
];
/// The one directory that may call a client's request authorized.
const GATE: &str = "crates/gate/src/";
const FILE_CALLS: &[&str] = &["std::fs", "File::open", "File::create", "OpenOptions"];

/// Macros that mark unfinished code.
const UNFINISHED: &[&str] = &["todo!(", "unimplemented!(", "dbg!("];
/// Words in comments that need the number of the issue that will remove them, as in `(#12)`.
const MARKERS: &[&str] = &["TODO", "FIXME", "XXX"];
/// Calls that only wait and hope that something has happened by then.
const SLEEPS: &[&str] = &["thread::sleep(", "time::sleep(", "sleep(Duration"];
/// Phrases without information, or ones that mark unfinished work.
const EMPTY_PHRASES: &[&str] = &[
    "placeholder",
    "for now",
    "blazing",
    "seamless",
    "world-class",
    "battle-tested",
    "enterprise-grade",
    "state-of-the-art",
    "cutting-edge",
    "quick and dirty",
];

/// Pronouns that leave the reader to guess which client, server or request is meant.
const VAGUE_WORDS: &[&str] = &["whoever", "nobody", "somebody", "everybody", "anybody"];
/// The most columns of a line. `rustfmt` keeps code within them, but does not wrap comments.
const COLUMNS_MAX: usize = 120;

/// Every problem in a Rust file, one line each.
pub(super) fn check_source(source: &Source) -> Vec<String> {
    let mut findings = Vec::new();
    findings.extend(missing_module_doc(source));
    findings.extend(in_code(source, UNFINISHED, |_| true, "is not finished code"));
    findings.extend(markers_without_issue(source));
    findings.extend(in_code(source, SLEEPS, |line| source.is_test_line(line), "in a test: wait for an event instead"));
    findings.extend(allows_without_reason(source));
    findings.extend(impure_calls(source));
    findings.extend(wide_comments(source));
    if source.path != "xtask/src/tidy/rules.rs" {
        findings.extend(empty_phrases(&source.path, &source.comments));
    }
    findings
}

/// Every problem in a document, one line each.
pub(super) fn check_document(path: &str, text: &str) -> Vec<String> {
    empty_phrases(path, text)
}

fn missing_module_doc(source: &Source) -> Option<String> {
    // The position of a test module already shows what it tests, so it needs no module comment.
    if source.is_test_file() && !source.path.starts_with("tests/") {
        return None;
    }
    let documented =
        source.text.lines().find(|line| !line.trim().is_empty()).is_some_and(|line| line.starts_with("//! "));
    (!documented).then(|| format!("{}:1: begins without a `//!` that says what the module owns", source.path))
}

/// The places in the code with any of `words`, but only on lines for which `matters` returns `true`.
fn in_code(source: &Source, words: &[&str], matters: impl Fn(usize) -> bool, objection: &str) -> Vec<String> {
    let mut findings = Vec::new();
    for word in words {
        for (place, _) in source.code.match_indices(word) {
            let line = line_of(&source.code, place);
            let inside_word = source.code[..place].ends_with(|c: char| c.is_alphanumeric() || c == '_');
            if !inside_word && matters(line) {
                findings.push(format!("{}:{line}: `{}` {objection}", source.path, word.trim_end_matches('(')));
            }
        }
    }
    findings
}

fn markers_without_issue(source: &Source) -> Vec<String> {
    let mut findings = Vec::new();
    for (index, line) in source.comments.lines().enumerate() {
        let words = line.split(|c: char| !c.is_alphanumeric());
        let marked = words.into_iter().any(|word| MARKERS.contains(&word));
        if marked && !names_issue(line) {
            findings.push(format!("{}:{}: a marker without the number of its issue", source.path, index + 1));
        }
    }
    findings
}

/// Whether the line contains a `#` with digits after it.
fn names_issue(line: &str) -> bool {
    line.split('#').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
}

fn allows_without_reason(source: &Source) -> Vec<String> {
    let mut findings = Vec::new();
    for mark in ["[allow(", "[expect("] {
        for (place, _) in source.code.match_indices(mark) {
            // Brackets in the text of the reason are masked, so the next bracket closes the attribute.
            let attribute = source.code[place..].split(']').next().unwrap_or_default();
            if !attribute.contains("reason") {
                let line = line_of(&source.code, place);
                findings.push(format!("{}:{line}: silences a lint without a `reason`", source.path));
            }
        }
    }
    findings
}

fn impure_calls(source: &Source) -> Vec<String> {
    let applies = |folders: &[&str]| folders.iter().any(|folder| source.path.starts_with(folder));
    let production = |line: usize| !source.is_test_line(line);
    let mut findings = Vec::new();
    if applies(PURE) && source.path != UNFORESEEABLE {
        findings.extend(in_code(source, IMPURE_CALLS, production, "in pure code: take it as an argument"));
    }
    if !source.path.starts_with(GATE) {
        findings.extend(in_code(source, &["Authorized::by_gate"], production, "outside the gate: ask a `Caller`"));
    }
    if applies(WITHOUT_FILES) {
        findings.extend(in_code(source, FILE_CALLS, production, "in code that has no files"));
    }
    findings
}

/// Rows of tables are exempt, because they cannot be wrapped.
fn wide_comments(source: &Source) -> impl Iterator<Item = String> {
    let is_prose = |line: &str| line.trim_start().starts_with("//") && !line.ends_with('|');
    let wide =
        (1..).zip(source.text.lines()).filter(move |(_, line)| is_prose(line) && line.chars().count() > COLUMNS_MAX);
    wide.map(|(number, _)| format!("{}:{number}: the comment is wider than {COLUMNS_MAX} columns", source.path))
}

fn empty_phrases(path: &str, text: &str) -> Vec<String> {
    let mut findings = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.to_lowercase();
        for phrase in EMPTY_PHRASES.iter().filter(|phrase| line.contains(**phrase)) {
            findings.push(format!("{path}:{}: \"{phrase}\" says nothing a reader can use", index + 1));
        }
        // In backticks it is a name, such as the target of a rule.
        for word in VAGUE_WORDS.iter().filter(|word| line.replace(&format!("`{word}`"), "").contains(**word)) {
            findings.push(format!("{path}:{}: \"{word}\": name the client, server or request", index + 1));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the findings for `text` at `path`. The expected ones do not repeat the path.
    #[track_caller]
    fn check(path: &str, text: &str, expected: &[&str]) {
        let source = Source::new(path, format!("//! Doc.\n{text}\n"));
        let findings = check_source(&source);
        let told: Vec<&str> = findings.iter().map(|f| f.strip_prefix(path).unwrap_or(f)).collect();
        assert_eq!(told, expected, "of `{text}`");
    }

    const CODE: &str = "crates/broker/src/a.rs";
    const PURE_CODE: &str = "crates/replication/src/a.rs";
    const TEST: &str = "tests/src/a.rs";

    #[test]
    fn modules_say_what_they_own() {
        let undocumented = Source::new(CODE, "use std::fmt;\n".to_owned());
        assert_eq!(check_source(&undocumented).len(), 1);
        check(CODE, "use std::fmt;", &[]);
    }

    #[test]
    fn unfinished_code_is_found_outside_of_texts() {
        check(CODE, "fn a() { todo!() }", &[":2: `todo!` is not finished code"]);
        check(CODE, "fn a() { f(\"todo!()\") } // todo!()", &[]);
        check(CODE, "fn a() { dbg!(1); }", &[":2: `dbg!` is not finished code"]);
    }

    #[test]
    fn markers_name_their_issue() {
        check(CODE, "// TODO later", &[":2: a marker without the number of its issue"]);
        check(CODE, "// TODO(#12): later", &[]);
        check(CODE, "// FIXME: #x", &[":2: a marker without the number of its issue"]);
        check(CODE, "let todo = \"TODO\";", &[]);
    }

    #[test]
    fn tests_wait_for_events() {
        check(TEST, "fn a() { std::thread::sleep(x) }", &[":2: `thread::sleep` in a test: wait for an event instead"]);
        check(CODE, "fn a() { tokio::time::sleep(x) }", &[]);
        let inline = "#[cfg(test)]\nmod tests {\n  fn a() { tokio::time::sleep(x) }\n}";
        check(CODE, inline, &[":4: `time::sleep` in a test: wait for an event instead"]);
    }

    #[test]
    fn pure_code_gets_its_time_and_luck_from_outside() {
        check(PURE_CODE, "let t = Instant::now();", &[":2: `Instant::now` in pure code: take it as an argument"]);
        check(PURE_CODE, "use std::fs;", &[":2: `std::fs` in code that has no files"]);
        check(PURE_CODE, "let operand::x = 1;", &[]);
        check(CODE, "let t = Instant::now();", &[]);
    }

    #[test]
    fn silenced_lints_say_why() {
        check(CODE, "#[allow(dead_code)]", &[":2: silences a lint without a `reason`"]);
        check(CODE, "#[expect(dead_code, reason = \"kept ]\")]", &[]);
    }

    #[test]
    fn comments_say_something() {
        check(CODE, "// A Placeholder.", &[":2: \"placeholder\" says nothing a reader can use"]);
        check(CODE, "// Nobody waits.", &[":2: \"nobody\": name the client, server or request"]);
        check(CODE, &format!("//{}", " word".repeat(24)), &[":2: the comment is wider than 120 columns"]);
        assert_eq!(check_document("README.md", "Fine.\nBlazing fast.").len(), 1);
    }
}
