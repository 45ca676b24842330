//! Compares the subjects of a rule with a requested subject. Both may have the wildcards of NATS.

use super::rule::Named;

/// Whether the rule has every subject that `asked` matches.
pub(super) fn covers(rule: &Named, asked: &str) -> bool {
    match rule {
        Named::Prefix(prefix) => asked.starts_with(&**prefix),
        Named::Name(pattern) => {
            let mut asked = asked.split('.');
            for token in pattern.split('.') {
                match (token, asked.next()) {
                    (">", Some(_)) => return true,
                    (_, None | Some(">")) => return false,
                    (own, Some(other)) if own != "*" && own != other => return false,
                    _ => {}
                }
            }
            asked.next().is_none()
        }
    }
}

/// Whether the rule has any subject that `asked` matches.
pub(super) fn overlaps(rule: &Named, asked: &str) -> bool {
    let (Named::Name(text) | Named::Prefix(text)) = rule;
    let (mut own, mut asked) = (text.split('.').peekable(), asked.split('.'));
    while let Some(token) = own.next() {
        let is_beginning = matches!(rule, Named::Prefix(_)) && own.peek().is_none();
        match (token, asked.next()) {
            (_, None) => return false,
            (_, Some(">")) => return true,
            (beginning, Some(other)) if is_beginning => return other == "*" || other.starts_with(beginning),
            (">", _) => return true,
            (own, Some(other)) if own != "*" && other != "*" && own != other => return false,
            _ => {}
        }
    }
    asked.next().is_none()
}

/// Appends any text as one token of a subject. Different texts give different tokens, and none is a wildcard.
///
/// `a.b c` becomes `a//b%20c`. Dots and empty texts are written as nats-server writes them for MQTT's topics.
pub fn push_subject_token(subject: &mut String, text: &str) {
    if text.is_empty() {
        subject.push('/');
    }
    for character in text.chars() {
        if character == '.' {
            subject.push_str("//");
        } else if matches!(character, '*' | '>' | '%' | '/') || character.is_whitespace() || character.is_control() {
            subject.extend(character.encode_utf8(&mut [0; 4]).bytes().map(|byte| format!("%{byte:02X}")));
        } else {
            subject.push(character);
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Subject;

    use super::*;

    /// All texts of one to `length` of these tokens, and with `last` as a further choice at the end.
    fn joined(tokens: &[&str], last: &[&str], length: usize) -> Vec<String> {
        let shorter = if length > 1 { joined(tokens, last, length - 1) } else { Vec::new() };
        let longer = tokens.iter().flat_map(|first| shorter.iter().map(move |rest| format!("{first}.{rest}")));
        tokens.iter().chain(last).map(|token| (*token).to_owned()).chain(longer).collect()
    }

    #[test]
    fn both_comparisons_agree_with_a_list_of_all_subjects() {
        let (subjects, patterns) = (joined(&["a", "ab", "c"], &[], 4), joined(&["a", "ab", "*"], &[">"], 3));
        let matched = |named: &Named| -> Vec<bool> {
            let has = |subject: &String| match named {
                Named::Name(pattern) => Subject::new(pattern).unwrap().matches(subject),
                Named::Prefix(prefix) => subject.starts_with(&**prefix),
            };
            subjects.iter().map(has).collect()
        };
        let names: Vec<Named> = patterns.iter().map(|pattern| Named::Name(pattern.as_str().into())).collect();
        let asked: Vec<_> = patterns.iter().zip(names.iter().map(matched)).collect();
        for rule in
            ["", "a", "ab", "a.", "a.a", "a.ab."].map(|prefix| Named::Prefix(prefix.into())).iter().chain(&names)
        {
            let of_rule = matched(rule);
            for (asked, of_asked) in &asked {
                let mut pairs = of_rule.iter().zip(of_asked);
                assert_eq!(covers(rule, asked), pairs.clone().all(|(has, is)| *has || !*is), "{rule:?} {asked}");
                assert_eq!(overlaps(rule, asked), pairs.any(|(has, is)| *has && *is), "{rule:?} {asked}");
            }
        }
    }
}
