//! Parses the syntax of a nats-server configuration: names with values, and nested blocks and lists. It does not
//! know which names are valid.

use thiserror::Error;

/// The deepest nesting of blocks and lists. No real configuration is nested so deeply.
const DEPTH_MAX: u32 = 16;

/// A name with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// In lower case, because upper and lower case make no difference.
    pub(crate) name: String,
    pub(crate) value: Value,
    /// The line of the name, counted from 1.
    pub(crate) line: usize,
}

/// The value of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// A text, number or truth value, as it is written.
    Text(String),
    /// `$NAME`: the value of another name or of an environment variable.
    Variable(String),
    List(Vec<Value>),
    Block(Vec<Entry>),
}

/// The text is not a valid configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {problem}")]
pub(crate) struct SyntaxError {
    line: usize,
    problem: &'static str,
}

/// All names and values of a configuration, in their order. A configuration in JSON is one block with all of them.
pub(crate) fn parse(text: &str) -> Result<Vec<Entry>, SyntaxError> {
    // Some editors begin a text with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut reader = Reader { rest: text, line: 1, depth: 0 };
    let entries = match reader.peek() {
        Some('{') => reader.block()?,
        _ => reader.entries()?,
    };
    reader.skip(",;");
    match reader.peek() {
        None => Ok(entries),
        Some('}') => Err(reader.error("a `}` closes nothing")),
        Some(_) => Err(reader.error("nothing may stand behind the block that holds everything")),
    }
}

/// Parses the value of an environment variable. Like nats-server, it reads the value as if it was in the file, so
/// quotes around a text are removed. Secrets that consist of digits need such quotes for nats-server. A text without
/// quotes or brackets is taken as it is.
pub(crate) fn parse_variable(text: &str) -> Value {
    let mut reader = Reader { rest: text, line: 1, depth: 0 };
    let is_enclosed = matches!(reader.peek(), Some('"' | '\'' | '[' | '{'));
    match reader.value() {
        Ok(value) if is_enclosed && reader.peek().is_none() => value,
        Ok(_) | Err(_) => Value::Text(text.to_owned()),
    }
}

struct Reader<'a> {
    rest: &'a str,
    line: usize,
    depth: u32,
}

impl Reader<'_> {
    /// Reads names with values up to the end of the block or text.
    fn entries(&mut self) -> Result<Vec<Entry>, SyntaxError> {
        let mut entries = Vec::new();
        loop {
            self.skip(",;");
            if matches!(self.peek(), None | Some('}')) {
                return Ok(entries);
            }
            let line = self.line;
            let name = self.word("=:{")?.to_lowercase();
            if name.is_empty() {
                return Err(self.error("a name is expected"));
            }
            self.skip("=:");
            let value = self.value()?;
            entries.push(Entry { name, value, line });
        }
    }

    fn value(&mut self) -> Result<Value, SyntaxError> {
        match self.peek() {
            Some('{') => self.block().map(Value::Block),
            Some('[') => self.nested(|reader| {
                let mut values = Vec::new();
                loop {
                    reader.skip(",");
                    if matches!(reader.peek(), None | Some(']')) {
                        reader.close(']', "a `[` is not closed")?;
                        return Ok(Value::List(values));
                    }
                    values.push(reader.value()?);
                }
            }),
            None | Some('}' | ']') => Err(self.error("a value is expected")),
            Some(first) => {
                let word = self.word("")?;
                if word.is_empty() && !matches!(first, '\'' | '"') {
                    return Err(self.error("a value is expected"));
                }
                // A hashed password also begins with `$`.
                let variable = word.strip_prefix('$').filter(|name| first == '$' && !name.starts_with("2a$"));
                Ok(variable.map_or_else(|| Value::Text(word.clone()), |name| Value::Variable(name.to_owned())))
            }
        }
    }

    fn block(&mut self) -> Result<Vec<Entry>, SyntaxError> {
        self.nested(|reader| {
            let entries = reader.entries()?;
            reader.close('}', "a `{` is not closed")?;
            Ok(entries)
        })
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, SyntaxError>) -> Result<T, SyntaxError> {
        if self.depth >= DEPTH_MAX {
            return Err(self.error("it is deeper than any configuration"));
        }
        self.advance(1);
        self.depth += 1;
        let value = read(self);
        self.depth -= 1;
        value
    }

    fn close(&mut self, bracket: char, problem: &'static str) -> Result<(), SyntaxError> {
        if self.peek() != Some(bracket) {
            return Err(self.error(problem));
        }
        self.advance(bracket.len_utf8());
        Ok(())
    }

    /// Reads a text in quotes, or a text up to the next blank, comma, closing bracket or character in `ends`.
    fn word(&mut self, ends: &str) -> Result<String, SyntaxError> {
        match self.peek() {
            Some('\'') => self.quoted('\''),
            Some('"') => self.quoted('"'),
            _ => {
                let is_end = |c: char| c.is_whitespace() || ",;]}".contains(c) || ends.contains(c);
                let length = self.rest.find(is_end).unwrap_or(self.rest.len());
                let word = self.rest[..length].to_owned();
                self.advance(length);
                Ok(word)
            }
        }
    }

    /// Reads a text in quotes. In double quotes, a backslash begins an escape sequence. In single quotes, it is an
    /// ordinary character.
    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        let mut word = String::new();
        let mut characters = self.rest.char_indices().skip(1);
        while let Some((place, character)) = characters.next() {
            if character == quote {
                self.advance(place + 1);
                return Ok(word);
            }
            if character != '\\' || quote == '\'' {
                word.push(character);
                continue;
            }
            match characters.next() {
                Some((_, 'n')) => word.push('\n'),
                Some((_, 'r')) => word.push('\r'),
                Some((_, 't')) => word.push('\t'),
                Some((_, same @ ('"' | '\\'))) => word.push(same),
                _ => return Err(self.error("only `\\n`, `\\r`, `\\t`, `\\\"` and `\\\\` mean something in quotes")),
            }
        }
        Err(self.error("a quote is not closed"))
    }

    /// The next character that is not a blank or part of a comment.
    fn peek(&mut self) -> Option<char> {
        self.skip("");
        self.rest.chars().next()
    }

    /// Skips blanks, comments and the characters in `signs`.
    fn skip(&mut self, signs: &str) {
        loop {
            let is_comment = self.rest.starts_with('#') || self.rest.starts_with("//");
            let length = match self.rest.chars().next() {
                _ if is_comment => self.rest.find('\n').unwrap_or(self.rest.len()),
                Some(first) if first.is_whitespace() || signs.contains(first) => first.len_utf8(),
                Some(_) | None => return,
            };
            self.advance(length);
        }
    }

    fn advance(&mut self, length: usize) {
        let (passed, rest) = self.rest.split_at(length);
        self.line += passed.matches('\n').count();
        self.rest = rest;
    }

    fn error(&self, problem: &'static str) -> SyntaxError {
        SyntaxError { line: self.line, problem }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Checks the parsed configuration, without the line numbers.
    #[track_caller]
    fn check(text: &str, expected: &str) {
        let entries = parse(text).unwrap_or_else(|error| panic!("{text:?}: {error}"));
        assert_eq!(shown(&entries), expected, "{text:?}");
    }

    fn shown(entries: &[Entry]) -> String {
        let entries = entries.iter().map(|entry| format!("{}={}", entry.name, value_shown(&entry.value)));
        entries.collect::<Vec<_>>().join(" ")
    }

    fn value_shown(value: &Value) -> String {
        match value {
            Value::Text(text) => format!("{text:?}"),
            Value::Variable(name) => format!("${name}"),
            Value::List(values) => format!("[{}]", values.iter().map(value_shown).collect::<Vec<_>>().join(" ")),
            Value::Block(entries) => format!("{{{}}}", shown(entries)),
        }
    }

    #[test]
    fn all_ways_to_write_a_value_are_understood() {
        for text in ["port: 1", "port = 1", "port 1", "PORT:1;", "# c\n port : 1 // c", "\"port\": 1"] {
            check(text, "port=\"1\"");
        }
        check("a: \"x y\\n\", b: 'x\\y'", "a=\"x y\\n\" b=\"x\\\\y\"");
        check("listen: nats://a:1 # comment", "listen=\"nats://a:1\"");
        check("tls { cert_file: './a b.pem' }", "tls={cert_file=\"./a b.pem\"}");
        check("users = [ {user: a, password: $PASS}\n {user: b} ]", "users=[{user=\"a\" password=$PASS} {user=\"b\"}]");
        check("a: [1, 2 3]", "a=[\"1\" \"2\" \"3\"]");
        check("pass: $2a$11$abc", "pass=\"$2a$11$abc\"");
        check("", "");
    }

    #[test]
    fn json_is_a_configuration_too() {
        let json = "{\n  \"port\": 1,\n  \"tls\": {\"verify\": true},\n  \"users\": [{\"user\": \"$a\"}, {}]\n}\n";
        check(json, "port=\"1\" tls={verify=\"true\"} users=[{user=\"$a\"} {}]");
        check("\u{feff}{\"port\":1},", "port=\"1\"");
        check("{}", "");
    }

    #[test]
    fn a_variable_loses_its_quotes_and_is_a_text_without_any() {
        let shown = |text: &str| value_shown(&parse_variable(text));
        assert_eq!([r#""12345""#, " '12345' ", "12345"].map(shown), [r#""12345""#; 3]);
        assert_eq!(shown("[a, {user: b}]"), "[\"a\" {user=\"b\"}]");
        for text in ["", "two words", "#1", "$ecret", "a,b", "\"a", "'a'b", "[a", "$2a$11$abc"] {
            assert_eq!(parse_variable(text), Value::Text(text.to_owned()));
        }
    }

    #[test]
    fn syntax_errors_are_reported_with_their_line() {
        let refused = |text: &str| parse(text).unwrap_err().to_string();
        assert_eq!(refused("a: 1\nb {\n c: 1\n"), "line 4: a `{` is not closed");
        assert_eq!(refused("a: [1"), "line 1: a `[` is not closed");
        assert_eq!(refused("\na: 'x"), "line 2: a quote is not closed");
        for text in ["a", "a: ,", "a: [;]", "a: }"] {
            assert_eq!(refused(text), "line 1: a value is expected", "{text}");
        }
        assert_eq!(refused("a: 1 }"), "line 1: a `}` closes nothing");
        assert_eq!(refused("{a: 1}}"), "line 1: a `}` closes nothing");
        assert_eq!(refused("{a: 1"), "line 1: a `{` is not closed");
        let behind = "line 2: nothing may stand behind the block that holds everything";
        assert_eq!(refused("{a: 1}\nb: 1"), behind);
        assert_eq!(refused(&"a {".repeat(100)), "line 1: it is deeper than any configuration");
    }

    proptest! {
        #[test]
        fn any_text_is_a_configuration_or_is_not(text in "[a\\[\\]{}=:,;\"'\\\\#/$ \n]{0,40}|\\PC{0,40}") {
            let _ = parse(&text);
        }
    }
}
