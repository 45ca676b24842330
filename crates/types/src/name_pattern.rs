//! Patterns that choose streams by name.

/// Whether `name` fits `pattern`, in which `*` stands for any text.
pub fn matches_name(pattern: &str, name: &str) -> bool {
    let Some((first, later)) = pattern.split_once('*') else { return pattern == name };
    let (middle, last) = later.rsplit_once('*').unwrap_or(("", later));
    let between = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    between.and_then(|rest| middle.split('*').try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        assert!(["orders", "*", "or*", "*ers", "o*d*s", "**orders*"].iter().all(|it| matches_name(it, "orders")));
        assert!(!["order", "", "x*", "orde*ders", "o*e*d*"].iter().any(|it| matches_name(it, "orders")));
    }
}
