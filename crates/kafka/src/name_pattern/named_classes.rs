//! The classes that have a name in RE2J.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

/// The Unicode classes that `(?i)` folds in RE2J.
pub(super) const FOLDED: [&str; 6] = ["Common", "Greek", "Inherited", "Lt", "Lu", "Mn"];

/// RE2J takes only these spellings. The library would take many more.
pub(super) const CATEGORIES: &str = "\
    C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";

/// The scripts of Unicode 6.0.
pub(super) const SCRIPTS: &str = "\
    Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese Buhid Canadian_Aboriginal \
    Carian Cham Cherokee Common Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic \
    Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited \
    Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li Kharoshthi Khmer Lao \
    Latin Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko \
    Ogham Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang \
    Runic Samaritan Saurashtra Shavian Sinhala Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham \
    Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Vai Yi";

/// RE2J has the tables of Unicode 6.0, so later characters have no category and no script.
static ASSIGNED: LazyLock<ClassUnicode> = LazyLock::new(|| table(r"[\p{Age=6.0}&&\P{Cn}]"));

/// The class `\p{name}`.
pub(super) fn unicode(name: &str) -> Option<ClassUnicode> {
    let is_among = |names: &str| names.split(' ').any(|known| known == name);
    let mut class = match name {
        "Any" => return Some(of_ranges(&['\0'..=char::MAX])),
        "Unknown" => table(r"\p{Co}"),
        // The library has no class for the surrogates, and turns a class of one character into a literal.
        "Cs" => ClassUnicode::empty(),
        "Zl" => of_ranges(&['\u{2028}'..='\u{2028}']),
        "Zp" => of_ranges(&['\u{2029}'..='\u{2029}']),
        _ if is_among(CATEGORIES) => table(&format!(r"\p{{gc={name}}}")),
        _ if is_among(SCRIPTS) => table(&format!(r"\p{{sc={name}}}")),
        _ => return None,
    };
    class.intersect(&ASSIGNED);
    Some(class)
}

/// The classes `\d`, `\s` and `\w`, which are ASCII.
pub(super) fn perl(letter: char) -> Option<ClassUnicode> {
    match letter {
        'd' => posix("digit"),
        's' => Some(of_ranges(&['\t'..='\n', '\x0c'..='\r', ' '..=' '])),
        'w' => posix("word"),
        _ => None,
    }
}

/// The class `[:name:]`.
pub(super) fn posix(name: &str) -> Option<ClassUnicode> {
    Some(of_ranges(match name {
        "alnum" => &['0'..='9', 'A'..='Z', 'a'..='z'],
        "alpha" => &['A'..='Z', 'a'..='z'],
        "ascii" => &['\0'..='\x7f'],
        "blank" => &['\t'..='\t', ' '..=' '],
        "cntrl" => &['\0'..='\x1f', '\x7f'..='\x7f'],
        "digit" => &['0'..='9'],
        "graph" => &['!'..='~'],
        "lower" => &['a'..='z'],
        "print" => &[' '..='~'],
        "punct" => &['!'..='/', ':'..='@', '['..='`', '{'..='~'],
        "space" => &['\t'..='\r', ' '..=' '],
        "upper" => &['A'..='Z'],
        "word" => &['0'..='9', 'A'..='Z', '_'..='_', 'a'..='z'],
        "xdigit" => &['0'..='9', 'A'..='F', 'a'..='f'],
        _ => return None,
    }))
}

pub(super) fn of_ranges(ranges: &[RangeInclusive<char>]) -> ClassUnicode {
    ClassUnicode::new(ranges.iter().map(|range| ClassUnicodeRange::new(*range.start(), *range.end())))
}

pub(super) fn complement(class: &ClassUnicode) -> ClassUnicode {
    let mut others = of_ranges(&['\0'..=char::MAX]);
    others.difference(class);
    others
}

/// The library gives out its Unicode tables only through its parser. The expression is never a client's text.
pub(super) fn table(expression: &str) -> ClassUnicode {
    match regex_syntax::parse(expression).map(Hir::into_kind) {
        Ok(HirKind::Class(Class::Unicode(class))) => class,
        _ => unreachable!("a test looks up each table, and `{expression}` is one of them"),
    }
}
