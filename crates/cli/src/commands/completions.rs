//! `completions`: prints a script that completes this command line in a shell.

mod stream_names;

use clap_complete::Shell;

use crate::failure::Failure;
use crate::output::Output;
use crate::program::Program;

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArguments {
    /// Which shell.
    #[arg(value_enum)]
    shell: Shell,
    /// The scripts pass the words up to the cursor, and get the names of the streams that fit there. The command
    /// fails if that word is not a stream.
    #[arg(last = true, hide = true)]
    words: Vec<String>,
}

pub(crate) async fn run(
    arguments: &CompletionsArguments,
    program: Program,
    output: &mut Output,
) -> Result<(), Failure> {
    match arguments.words.split_last() {
        None => output.line(&script(arguments.shell, program))?,
        Some((current, before)) => {
            for name in stream_names::fitting(program, before, current).await.ok_or(Failure::NoStreamAtCursor)? {
                output.line(&name)?;
            }
        }
    }
    output.flush()
}

fn script(shell: Shell, program: Program) -> String {
    let mut command_line = (program.command_line)();
    let name = command_line.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command_line, &name, &mut script);
    let script = String::from_utf8_lossy(&script).trim_end().to_owned();
    let script = stream_names::added_to(script, shell, program, &name);
    match shell {
        Shell::Bash => with_one_name_for_each_command(&script, &name),
        Shell::Zsh => with_colons_in_value_names(&script, &command_line),
        _ => script,
    }
}

/// `clap_complete` writes the hyphen in a program's name in two different ways: one where the script finds the
/// current command, another where it lists the options of that command. So bash would offer no options after the
/// first word. See clap's issue 6421.
fn with_one_name_for_each_command(script: &str, program: &str) -> String {
    script.replace(&program.replace('-', "__subcmd__"), &program.replace('-', "__"))
}

/// In zsh, a colon ends the name of a value, but `clap_complete` does not escape colons in names. So zsh would offer
/// nothing after `--address HOST:PORT`.
fn with_colons_in_value_names(script: &str, command_line: &clap::Command) -> String {
    // Global options can follow the first or the second word of a line.
    let commands = std::iter::once(command_line).chain(command_line.get_subcommands());
    let names = commands.flat_map(clap::Command::get_arguments).filter_map(clap::Arg::get_value_names).flatten();
    let with_colon = names.filter(|name| name.contains(':'));
    with_colon.fold(script.to_owned(), |script, name| {
        script.replace(&format!("]:{name}:"), &format!("]:{}:", name.replace(':', "\\:")))
    })
}

#[cfg(test)]
mod tests;
