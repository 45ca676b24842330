//! The name of the stream for a command, either as its argument or after `--name`.

/// Exactly one of the two.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct StreamNameArguments {
    /// Name of the stream.
    #[arg(value_name = "NAME")]
    positional: Option<String>,
    /// Name of the stream, as an alternative to the argument.
    #[arg(long = "name", value_name = "NAME")]
    named: Option<String>,
}

impl StreamNameArguments {
    /// The name.
    pub(super) fn get(&self) -> &str {
        // Clap makes sure that exactly one of them is given.
        self.positional.as_deref().or(self.named.as_deref()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::arguments::Arguments;

    #[test]
    fn every_command_takes_the_name_in_both_ways() {
        for command in ["create", "describe", "alter", "truncate --before 1", "delete", "pause", "set-readonly"] {
            let parse = |name: &str| {
                let line = format!("liftbridge-admin streams {command} {name}");
                Arguments::try_parse_from(line.split_whitespace()).map(drop).map_err(|error| error.kind())
            };
            assert_eq!(parse("orders"), Ok(()), "{command}");
            assert_eq!(parse("--name orders"), Ok(()), "{command}");
            assert_eq!(parse(""), Err(clap::error::ErrorKind::MissingRequiredArgument), "{command}");
            assert_eq!(parse("orders --name orders"), Err(clap::error::ErrorKind::ArgumentConflict), "{command}");
        }
    }
}
