//! Names in the commands that messages advise.

/// A name as one word of a shell. Operators paste advised commands, and another cluster may have chosen the name.
pub fn shell_word(name: &str) -> String {
    if name.chars().all(|character| character.is_ascii_alphanumeric() || "-_.:@/".contains(character)) {
        return name.to_owned();
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_a_shell_would_change_are_quoted() {
        assert_eq!(shell_word("group:ops"), "group:ops");
        assert_eq!(shell_word("ada's $team"), r"'ada'\''s $team'");
    }
}
