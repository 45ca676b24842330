//! Completes the names of streams. The generated scripts know only commands and options, so they ask this program,
//! which asks the cluster that the unfinished command line addresses.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Arg, ArgMatches, Command, FromArgMatches};
use clap_complete::Shell;
use liftbridge_types::internal_streams::is_bookkeeping;

use crate::arguments::ConnectionArguments;
use crate::credentials::MissingPassword;
use crate::failure::Failure;
use crate::program::Program;

/// The shell takes no keys while it waits.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Stands for the word at the cursor, so that the parser shows which argument that word is.
const PLACEHOLDER: &str = "word-at-the-cursor";

/// This splits the line itself, because `COMP_WORDS` also splits an address at its colon. For the same reason, bash
/// replaces only the end of the word, which it passes as `$2`.
const BASH: &str = r#"
    local typed names name line="${COMP_LINE:0:COMP_POINT}"
    read -ra typed <<<"${line}"
    [[ "${line}" == *[^[:space:]] ]] || typed+=("")
    local word="${typed[${#typed[@]}-1]#[\"\']}"
    typed[${#typed[@]}-1]="${word}"
    if names=$(PROGRAM completions bash -- "${typed[@]}" 2>/dev/null </dev/null); then
        while read -r name; do
            [[ -z "${name}" ]] || COMPREPLY+=("${name:${#word}-${#2}}")
        done <<<"${names}"
        compopt +o default +o bashdefault 2>/dev/null
        return 0
    fi"#;
const ZSH: &str = r#"
    local names
    if names=$(PROGRAM completions zsh -- "${(@Q)words[1,CURRENT]}" 2>/dev/null </dev/null); then
        compadd -- ${(f)names}
        return
    fi"#;
const FISH: &str = r#"
function __BINARY_find_streams
    set -l current (commandline -ct)
    set -g __liftbridge_streams (PROGRAM completions fish -- (commandline -opc) "$current" 2>/dev/null </dev/null)
end
complete -c BINARY -n __BINARY_find_streams -f -a '$__liftbridge_streams'"#;

/// A generated script, with the lines that ask for streams. `binary` is the first word of the command line.
pub(super) fn added_to(script: String, shell: Shell, program: Program, binary: &str) -> String {
    let own = |lines: &str| lines.replace("PROGRAM", program.name);
    let after = |line: &str, lines: &str| script.replacen(line, &format!("{line}{}", own(lines)), 1);
    match shell {
        Shell::Bash => after("COMPREPLY=()", BASH),
        Shell::Zsh => after("local ret=1", ZSH),
        Shell::Fish => format!("{script}{}", own(FISH).replace("BINARY", binary)),
        _ => script,
    }
}

/// The names that begin with `current`, or an empty list if the cluster does not answer. Returns `None` unless a
/// stream follows the words `before`.
pub(super) async fn fitting(program: Program, before: &[String], current: &str) -> Option<Vec<String>> {
    let mut connection = connection_if_stream_follows(program, before).filter(|_| !current.starts_with('-'))?;
    connection.credentials.missing_password = MissingPassword::Fail;
    let fetch = async { Ok::<_, Failure>(connection.connect().await?.fetch_metadata(&[]).await?) };
    let Ok(Ok(metadata)) = tokio::time::timeout(TIMEOUT, fetch).await else { return Some(Vec::new()) };
    let names = metadata.streams.into_iter().map(|stream| stream.name);
    // In a list such as `orders,ret`, only the last name is completed.
    let (listed, beginning) = current.split_at(current.rfind(',').map_or(0, |comma| comma + 1));
    Some(names.filter(|name| is_offered(name, beginning)).map(|name| format!("{listed}{name}")).collect())
}

/// Other users choose the names, and bash inserts them unquoted. So a name must not be code or an option.
fn is_offered(name: &str, current: &str) -> bool {
    let is_plain = !name.starts_with('-') && name.chars().all(|it| it.is_alphanumeric() || "._-/:".contains(it));
    let is_hidden = is_bookkeeping(name) && current.is_empty();
    is_plain && !is_hidden && name.starts_with(current)
}

fn connection_if_stream_follows(program: Program, before: &[String]) -> Option<ConnectionArguments> {
    let mut command_line = (program.command_line)().ignore_errors(true);
    let words = before.iter().map(|word| with_home(word.trim_matches(['"', '\'']))).chain([PLACEHOLDER.into()]);
    let parsed = command_line.try_get_matches_from_mut(words).ok()?;
    let mut parent = &command_line;
    let mut command = &command_line;
    let mut matches = &parsed;
    while let Some((name, inner)) = matches.subcommand() {
        parent = command;
        command = command.find_subcommand(name)?;
        matches = inner;
    }
    let argument = command.get_arguments().find(|argument| has_placeholder(matches, argument))?;
    takes_stream(parent, command, argument).then(|| ConnectionArguments::from_arg_matches(matches).ok())?
}

/// The shell has not expanded the words yet, and a certificate or a password is often below `~`.
fn with_home(word: &str) -> OsString {
    match word.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((path, home)) => home.join(path).into(),
        None => word.into(),
    }
}

fn has_placeholder(matches: &ArgMatches, argument: &Arg) -> bool {
    let values = matches.try_get_raw(argument.get_id().as_str()).ok().flatten();
    values.into_iter().flatten().any(|value| value == PLACEHOLDER)
}

fn takes_stream(parent: &Command, command: &Command, argument: &Arg) -> bool {
    match argument.get_value_names().and_then(<[_]>::first).map(|name| name.as_str()) {
        // These commands name streams of another cluster.
        _ if ["mount", "mirror", "merge"].contains(&command.get_name()) => false,
        Some("STREAM" | "STREAMS") => true,
        Some("NAME") if parent.get_name() == "streams" => command.get_name() != "create",
        _ => argument.get_long() == Some("stream"),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Arguments;

    #[test]
    fn the_cluster_is_asked_only_where_a_stream_follows() {
        let program = Program { name: "liftbridge-admin", command_line: Arguments::command };
        let asked = |line: &str| {
            let words = Vec::from_iter(format!("liftbridge-admin -a b:1 {line}").split(' ').map(str::to_owned));
            connection_if_stream_follows(program, &words).map(|connection| connection.addresses)
        };
        for line in ["publish", "topic describe", "subscribe --follow", "groups seek g --stream", "cursors get mine"] {
            assert_eq!(asked(line), Some(vec!["b:1".to_owned()]), "{line}");
        }
        for line in ["streams", "streams create", "publish orders", "subscribe --limit", "users add"] {
            assert_eq!(asked(line), None, "{line}");
        }
    }

    #[test]
    fn names_that_a_shell_would_interpret_are_not_offered() {
        let names = ["orders.eu", "a;reboot", "$(id)", "--yes", "__cursors"];
        assert_eq!(Vec::from_iter(names.into_iter().filter(|name| is_offered(name, ""))), ["orders.eu"]);
        assert!(is_offered("__cursors", "_"));
    }
}
