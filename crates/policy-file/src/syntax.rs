//! How Go's Casbin splits the lines of its files.

/// A field of a line of the policy.
pub(crate) enum Field<'a> {
    /// The text up to the comma, with any spaces at its end.
    Plain(&'a str),
    /// The text between the quotes.
    Quoted(String),
}

/// Why a line cannot be split.
#[derive(Clone, Copy)]
pub(crate) enum BadQuote {
    Unclosed,
    InPlainField,
    BeforeText,
}

/// Splits a line as Go's CSV reader does. There is at least one item, and none after an error.
pub(crate) fn fields(line: &str) -> impl Iterator<Item = Result<Field<'_>, BadQuote>> {
    let mut rest = Some(line);
    std::iter::from_fn(move || {
        Some(first_field(rest.take()?).map(|(field, after)| {
            rest = after.strip_prefix(',').map(str::trim_start);
            field
        }))
    })
}

/// The first field, and the text from the comma behind it.
fn first_field(text: &str) -> Result<(Field<'_>, &str), BadQuote> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let (plain, after) = text.split_at(text.find(',').unwrap_or(text.len()));
        return if plain.contains('"') { Err(BadQuote::InPlainField) } else { Ok((Field::Plain(plain), after)) };
    };
    let mut field = String::new();
    loop {
        let (part, after) = rest.split_once('"').ok_or(BadQuote::Unclosed)?;
        field += part;
        match after.chars().next() {
            None | Some(',') => return Ok((Field::Quoted(field), after)),
            Some('"') => field.push('"'),
            Some(_) => return Err(BadQuote::BeforeText),
        }
        rest = &after[1..];
    }
}

/// A line of the model without its comment.
pub(crate) fn without_comment(line: &str) -> &str {
    line.split(['#', ';']).next().unwrap_or_default().trim()
}

/// A line of the model with those of `rest` that a `\` joins to it. `joint` takes the place of each `\`.
pub(crate) fn continued<'a>(line: &str, joint: &str, rest: &mut impl Iterator<Item = (usize, &'a str)>) -> String {
    let mut whole = line.to_owned();
    while whole.ends_with('\\') {
        whole.pop();
        whole += joint;
        whole += rest.next().map_or("", |(_, line)| line);
    }
    whole
}
