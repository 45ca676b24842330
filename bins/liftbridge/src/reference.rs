//! Keeps `docs/reference/commands.md` equal to the command line.

use std::fmt::Write as _;
use std::path::Path;

use clap::builder::StyledStr;
use clap::{Arg, Command, CommandFactory as _};
use liftbridge_cli::{Arguments, commands_behind};

const INTRODUCTION: &str = "\
# Commands

<!-- `cargo xtask test liftbridge` writes this page from the help texts. -->

`liftbridge-admin COMMAND` and `liftbridge admin COMMAND` are the same. `liftbridge server` starts `liftbridged`, whose flags are in
[configuration.md](configuration.md#flags). Each command has `--help`.

Output shows control characters and marks for the direction of text as escapes, such as `\\u{1b}`, and in JSON as `\\u001b`. Only CSV and
the values of messages keep them, when they go to a file or a pipe.
";

fn page() -> String {
    // The default must not come from a variable of the developer.
    let admin = Arguments::command().mut_args(|it| match it.get_id().as_str() {
        "addresses" => it.default_value("127.0.0.1:9292"),
        _ => it,
    });
    let admin = commands_behind("liftbridge-admin", admin);
    let mut page = format!("{INTRODUCTION}\n| command | does |\n|---|---|\n");
    let mut commands = Vec::from_iter(admin.get_subcommands());
    commands.sort_by_key(|command| command.get_display_order());
    for command in &commands {
        writeln!(page, "| [`{0}`](#{0}) | {1} |", command.get_name(), text(command.get_about())).unwrap();
    }
    let demo = crate::command_line().find_subcommand("demo").unwrap().clone();
    writeln!(page, "| [`liftbridge demo`](#liftbridge-demo) | {} |", text(demo.get_about())).unwrap();
    page += "\n## Options of all commands\n";
    write_details(&mut page, &admin);
    for command in commands {
        write_command(&mut page, command.get_name(), "liftbridge-admin ", command);
    }
    write_command(&mut page, "liftbridge demo", "", &demo);
    page
}

/// A user types `program`, and then `name`.
fn write_command(page: &mut String, name: &str, program: &str, command: &Command) {
    let level = if program.is_empty() || !name.contains(' ') { "##" } else { "###" };
    writeln!(page, "\n{level} {name}\n\n{}", text(command.get_long_about().or(command.get_about()))).unwrap();
    if !command.has_subcommands() {
        let usage = command.clone().bin_name(format!("{program}{name}")).render_usage().to_string();
        let lines: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
        writeln!(page, "\n```text\n{}\n```", lines.join("\n")).unwrap();
    }
    write_details(page, command);
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        write_command(page, &format!("{name} {}", inner.get_name()), program, inner);
    }
}

/// The table of arguments, and the text that the help has after them.
fn write_details(page: &mut String, command: &Command) {
    let rows: String = command.get_arguments().filter(|argument| !argument.is_hide_set()).map(row).collect();
    if !rows.is_empty() {
        write!(page, "\n| argument | meaning |\n|---|---|\n{rows}").unwrap();
    }
    if let Some(after) = command.get_after_long_help().or(command.get_after_help()) {
        writeln!(page, "\n```text\n{after}\n```").unwrap();
    }
}

fn row(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let value = argument.get_value_names().and_then(<[_]>::first).filter(|_| takes_value);
    let flags = [argument.get_short().map(|it| format!("-{it},")), argument.get_long().map(|it| format!("--{it}"))];
    let typed: Vec<String> = flags.into_iter().flatten().chain(value.map(ToString::to_string)).collect();
    let mut meaning = text(argument.get_long_help().or(argument.get_help()));
    let words: Vec<String> = argument.get_possible_values().iter().map(|word| word.get_name().to_owned()).collect();
    if takes_value && !words.is_empty() {
        write!(meaning, " One of `{}`.", words.join("`, `")).unwrap();
    }
    if let Some(default) = argument.get_default_values().first().filter(|it| takes_value && !it.is_empty()) {
        write!(meaning, " Default: `{}`.", default.display()).unwrap();
    }
    format!("| `{}` | {} |\n", typed.join(" "), meaning.trim_start().replace('|', r"\|"))
}

/// A help text in one line, with the full stop that clap removes.
fn text(help: Option<&StyledStr>) -> String {
    let words = help.map(ToString::to_string).unwrap_or_default();
    let line = words.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.is_empty() || line.ends_with('.') { line } else { line + "." }
}

#[test]
fn the_reference_follows_the_help_texts() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/commands.md");
    let page = page();
    if std::fs::read_to_string(&path).ok().as_ref() != Some(&page) {
        std::fs::write(&path, page).unwrap();
        panic!("docs/reference/commands.md did not follow the help texts and was written anew: commit it");
    }
}
