//! Each verdict is that of `Pattern.compile(pattern).matcher(name).matches()` in RE2J 1.8.

use crate::name_pattern::{InvalidPattern, NamePattern};

#[track_caller]
fn check(pattern: &str, matching: &[&str], others: &[&str]) {
    let pattern = NamePattern::compile(pattern).unwrap();
    for name in matching {
        assert!(pattern.matches(name), "{name:?} must match");
    }
    for name in others {
        assert!(!pattern.matches(name), "{name:?} must not match");
    }
}

#[track_caller]
fn check_refused(pattern: &str) {
    assert!(matches!(NamePattern::compile(pattern), Err(InvalidPattern::Syntax { .. })));
}

#[test]
fn brackets_have_no_nesting_and_no_operators() {
    check(r"orders[\w-.]+", &["orders.eu-1"], &["orders/"]);
    check(r"[\d-z]", &["-", "z"], &["a"]);
    check("[a-c-e]", &["b", "-"], &["d"]);
    check("[a[bc]]", &["a]", "[]"], &["a"]);
    check("[a-c&&b]", &["a", "&"], &["d"]);
    check("[+--]", &[","], &["."]);
    check("[]a]", &["]"], &["b"]);
    check("[^]a]", &["b", "\n"], &["]"]);
    check("[a-]", &["-"], &["b"]);
    check("[[:alpha:][:digit:]]+", &["a1"], &["é"]);
    check("[[:^lower:]]", &["A"], &["a"]);
    check("[[:a]", &[":"], &["b"]);
    check(r"[^\x00-\x{d7ff}\x{e000}-\x{10ffff}]", &[], &["a", "é"]);
    check_refused("[]");
    check_refused("[a");
    check_refused("[z-a]");
    check_refused(r"[a-\d]");
    check_refused("[[:Alpha:]]");
    check_refused(r"[\b]");
    check_refused(r"[\Qa\E]");
}

#[test]
fn escapes_are_those_of_re2() {
    check(r"\Qa.b\E", &["a.b"], &["axb"]);
    check(r"\Qab\E+", &["abb"], &["abab"]);
    check(r"\Qa(", &["a("], &["a"]);
    check(r"\141\60", &["a0"], &["141"]);
    check(r"\1411", &["a1"], &["a"]);
    check(r"\x41\x{e9}", &["Aé"], &["Ae"]);
    check(r"\<\_\é", &["<_é"], &["_é"]);
    check(r"a|\x{d800}", &["a"], &["é"]);
    check_refused(r"\1");
    check_refused(r"\8");
    check_refused(r"\x4");
    check_refused(r"\x{}");
    check_refused(r"\x{110000}");
    check_refused(r"\u0041");
    check_refused(r"\E");
    check_refused(r"\Z");
    check_refused(r"\C");
    check_refused(r"a\");
}

#[test]
fn only_unicode_classes_and_negations_reach_beyond_ascii() {
    check(r"\w+", &["a_1"], &["é"]);
    check(r"\W", &["é"], &["a"]);
    check(".", &["é", "😀"], &["\n", "ab"]);
    check(r"\pL+", &["aéλ"], &["1"]);
    check(r"\p{Lu}", &["É"], &["é"]);
    check(r"\P{^Greek}", &["λ"], &["a"]);
    check(r"é\pL\PL", &["éλ€", "éé1"], &["λé€", "ééé"]);
    check(r"\p{Any}", &["\n"], &[""]);
    check(r"\p{Sc}", &["€"], &["₿"]);
    check_refused(r"\p{Letter}");
    check_refused(r"\p{greek}");
    check_refused(r"\p{sc=Greek}");
    check_refused(r"\p{Cn}");
    check_refused(r"\p{L");
    check_refused(r"\p");
}

#[test]
fn a_brace_is_a_literal_unless_it_begins_a_count() {
    check("a{", &["a{"], &["a"]);
    check("a{,2}", &["a{,2}"], &["a"]);
    check("a{01}", &["a{01}"], &["a"]);
    check("{a}", &["{a}"], &["a"]);
    check("a{2,3}?", &["aa", "aaa"], &["a", "aaaa"]);
    check("a{2,}", &["aa", "aaa"], &["a"]);
    check("a{0}", &[""], &["a"]);
    check("(a*)*b", &["aab", "b"], &["a"]);
    check("(a{0,40}){2}", &["aaa"], &["b"]);
    check("^*a", &["a"], &["b"]);
    check_refused("a{1001}");
    check_refused("a{2,1}");
    check_refused("a{99999999999}");
    check_refused("a**");
    check_refused("a*+");
    check_refused("a{2}{3}");
    check_refused("{*");
    check_refused("*a");
    check_refused("a|?");
}

#[test]
fn flags_last_to_the_end_of_their_group() {
    check("(?i)é", &["É"], &["e"]);
    check("(?i)s", &["S", "ſ"], &["t"]);
    check("(?i)[^k]", &["a"], &["K"]);
    check(r"(?i)\p{Lu}", &["a"], &["1"]);
    check(r"(?i)\p{Ll}", &["a", "K", "S"], &["A"]);
    check("a(?i)b|c", &["aB", "C"], &["Ab"]);
    check("((?i)a)b", &["Ab"], &["AB"]);
    check("(?i)a(?-i:b)", &["Ab"], &["AB"]);
    check("(?s).", &["\n"], &[""]);
    check(r"(?m)a$\n^b", &["a\nb"], &["ab"]);
    check("(?U)(?)a+", &["aa"], &["b"]);
    check("(?P<1>a)(?<b>b)", &["ab"], &["a"]);
    check_refused("(?u)a");
    check_refused("(?x)a");
    check_refused("(?i-)a");
    check_refused("(?=a)a");
    check_refused("(?<!a)b");
    check_refused("(?P<a>a)(?P<a>b)");
    check_refused("(?P<a.b>a)");
    check_refused("(a");
    check_refused("a)(b");
}

#[test]
fn the_whole_name_must_match() {
    check("", &[""], &["a"]);
    check("a|ab", &["a", "ab"], &["abc", "ba"]);
    check("a|", &["", "a"], &["b"]);
    check(r"^a$\n?", &["a"], &["a\n"]);
    check(r"\Aa\z", &["a"], &["aa"]);
    check(r"a\b.", &["a-", "aé"], &["ab"]);
    check(r"a\B.", &["ab"], &["a-"]);
    check("a.*x|b.*x|c.*y|d", &["a1x", "bx", "cy", "d"], &["cx", "dx"]);
    check(".*a|.*b|c", &["xa", "xb", "c"], &["xc"]);
}
