//! Paths that are written as for a shell. A file, a service's variable and `--flag=~/x` have passed no shell.

use std::path::Path;

/// The ways to write the home directory.
const HOME: [&str; 3] = ["~", "$HOME", "${HOME}"];

/// What a path stands for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Meant {
    /// The path as it is written.
    Itself,
    /// The same, although it begins like one for a shell. It exists, and may have the data of an earlier start.
    Existing,
    /// This path in the home directory.
    InHome(String),
    /// A place that only a shell could find.
    Unknown,
}

pub(super) fn meant(text: &str, home: Option<&str>, exists: impl Fn(&Path) -> bool) -> Meant {
    if !text.starts_with(['~', '$']) {
        return Meant::Itself;
    }
    if exists(Path::new(text)) {
        return Meant::Existing;
    }
    let (first, rest) = text.split_at(text.find('/').unwrap_or(text.len()));
    let home = home.filter(|home| home.starts_with('/') && HOME.contains(&first));
    home.map_or(Meant::Unknown, |home| Meant::InHome(format!("{home}{rest}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_home_directory_is_filled_in_unless_the_path_exists_as_it_is_written() {
        let new = |text| meant(text, Some("/home/ada"), |_| false);
        for text in ["~/lb", "$HOME/lb", "${HOME}/lb"] {
            assert_eq!(new(text), Meant::InHome("/home/ada/lb".to_owned()));
        }
        assert_eq!(["~bob/lb", "$DATA/lb", "./~/lb"].map(new), [Meant::Unknown, Meant::Unknown, Meant::Itself]);
        assert_eq!(meant("~/lb", None, |_| false), Meant::Unknown);
        assert_eq!(meant("~/lb", Some("/home/ada"), |_| true), Meant::Existing);
    }
}
