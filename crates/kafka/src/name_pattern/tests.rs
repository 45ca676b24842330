use proptest::prelude::*;
use proptest::sample::select;

use super::named_classes::{CATEGORIES, SCRIPTS};
use super::*;

mod dialect;

/// A list of alternatives, in which `#` stands for the number of each one.
fn list(template: &str, count: usize) -> String {
    (0..count).map(|number| template.replace('#', &number.to_string())).collect::<Vec<_>>().join("|")
}

#[track_caller]
fn check_limit(last: usize, limit: InvalidPattern, pattern: impl Fn(usize) -> String) {
    assert_eq!(NamePattern::compile(&pattern(last)).err(), None);
    assert_eq!(NamePattern::compile(&pattern(last + 1)).err(), Some(limit));
}

#[test]
fn each_limit_refuses_the_first_pattern_above_it() {
    check_limit(PATTERN_BYTES_MAX, InvalidPattern::TooLong, |count| "a".repeat(count));
    check_limit(250, InvalidPattern::TooDeep, |count| "(".repeat(count) + ")".repeat(count).as_str());
    check_limit(250, InvalidPattern::TooDeep, |count| "a".to_owned() + "?(?i)".repeat(count).as_str());
    check_limit(200, InvalidPattern::TooManyTableEntries, |count| r"\pL".repeat(count));
    check_limit(127, InvalidPattern::TooVaried, |count| ('一'..).take(count).collect());
    check_limit(69, InvalidPattern::TooLarge, |count| "a{1000}".repeat(count));
    check_limit(292, InvalidPattern::TooSlow, |count| ".*".repeat(count));
}

#[test]
fn short_patterns_cannot_ask_for_much_work() {
    let refusal = |pattern: &str| NamePattern::compile(pattern).unwrap_err();
    assert_eq!(refusal(&r"(?i)[ -\x{10ffff}]".repeat(3000)), InvalidPattern::TooManyTableEntries);
    assert_eq!(refusal("((a{1000}){1000}){1000}"), InvalidPattern::TooLarge);
    assert_eq!(refusal("(((){1000}){1000}){1000}"), InvalidPattern::TooLarge);
    assert_eq!(refusal("(a?){1000}a{1000}"), InvalidPattern::TooSlow);
    assert_eq!(refusal(&format!(".*{}", "a".repeat(1000))), InvalidPattern::TooSlow);
    assert_eq!(refusal(&('一'..).take(1000).collect::<String>()), InvalidPattern::TooVaried);
}

#[test]
fn lists_of_a_thousand_names_pass() {
    for template in
        ["shop.orders-#.v1", r"\Qshop.orders-#.v1\E", "(?i)SHOP.orders-#.v1", "^shop.orders-#.*$", "(shop.orders-#.*)"]
    {
        let pattern = NamePattern::compile(&list(template, 1000)).unwrap();
        assert!(pattern.matches("shop.orders-999.v1"), "{template}");
        assert!(!pattern.matches("shop.orders-x.v1"), "{template}");
    }
}

#[test]
fn lists_of_hundreds_of_infixes_pass() {
    assert!(NamePattern::compile(&list(".*orders-#.*", 250)).unwrap().matches("shop.orders-249.v1"));
}

#[test]
fn large_classes_repeat_as_often_as_small_ones() {
    let pattern = NamePattern::compile(r"\pL{1,1000}").unwrap();
    assert!(pattern.matches(&"é".repeat(1000)));
    assert!(!pattern.matches(&"é".repeat(1001)));
}

#[test]
fn each_unicode_name_has_a_table() {
    for name in CATEGORIES.split(' ').chain(SCRIPTS.split(' ')).chain(["Any", "Unknown"]) {
        NamePattern::compile(&format!(r"(?i)\p{{{name}}}")).unwrap();
    }
}

#[test]
fn an_error_gives_the_position_and_not_the_pattern() {
    let error = NamePattern::compile(&format!("{})b", "a".repeat(5000))).unwrap_err();
    assert_eq!(error.to_string(), "the pattern is not valid RE2 after 5001 bytes: a `)` has no `(`");
}

#[test]
fn threads_can_share_a_pattern() {
    let pattern = NamePattern::compile("a+").unwrap();
    std::thread::scope(|scope| assert!(scope.spawn(|| pattern.matches("aa")).join().unwrap()));
}

fn token() -> impl Strategy<Value = String> {
    let syntax =
        r"( ) (? (?i) (?P< > [ [^ ] [: :] - | * + ? { } {2} {0,999} , \ \p \pL \x \x{d800} \Q \E \W \b ^ $ . 0 a é";
    let syntax = select(syntax.split(' ').collect::<Vec<_>>());
    prop_oneof![9 => syntax.prop_map(String::from), 1 => any::<char>().prop_map(String::from)]
}

proptest! {
    #[test]
    fn no_pattern_and_no_name_panics(tokens in prop::collection::vec(token(), 0..12), name: String) {
        if let Ok(pattern) = NamePattern::compile(&tokens.concat()) {
            pattern.matches(&name);
        }
    }

    #[test]
    fn a_quoted_name_matches_only_itself(name in r"[^\\]{0,40}", other: String) {
        let pattern = NamePattern::compile(&format!(r"\Q{name}\E")).unwrap();
        prop_assert!(pattern.matches(&name));
        prop_assert_eq!(pattern.matches(&other), other == name);
    }
}
