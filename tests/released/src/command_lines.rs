//! The facts about command lines: commands, flags, their other names, and the words that they take.

use clap::{Arg, Command};

use crate::facts::Facts;

pub(crate) fn facts(programs: &[Command]) -> Facts {
    let mut facts = Facts::default();
    programs.iter().for_each(|program| add_command(&mut facts, program.get_name(), program));
    facts
}

/// `typed` is the command as a user types it.
fn add_command(facts: &mut Facts, typed: &str, command: &Command) {
    command.get_all_aliases().for_each(|alias| facts.add(typed, format!("also `{alias}`")));
    let places = (1..).zip(command.get_positionals()).map(|(place, argument)| (format!("argument {place}"), argument));
    let flags = command.get_arguments().filter(|argument| !argument.is_positional());
    let mut required = Vec::new();
    for (name, argument) in places.chain(flags.map(|flag| (flag_name(flag), flag))) {
        add_argument(facts, &format!("{typed} {name}"), argument);
        required.extend(argument.is_required_set().then_some(name));
    }
    // All of them are one fact, so that one more is a break.
    required.sort();
    facts.add(typed, format!("command that requires [{}]", required.join(", ")));
    for inner in command.get_subcommands() {
        add_command(facts, &format!("{typed} {}", inner.get_name()), inner);
    }
}

fn flag_name(flag: &Arg) -> String {
    flag.get_long().map_or_else(|| format!("-{}", flag.get_short().unwrap_or_default()), |long| format!("--{long}"))
}

fn add_argument(facts: &mut Facts, subject: &str, argument: &Arg) {
    let takes_value = argument.get_action().takes_values();
    facts.add(subject, if takes_value { "takes a value" } else { "takes no value" });
    if matches!(argument.get_action(), clap::ArgAction::Append | clap::ArgAction::Count) {
        facts.add(subject, "can be repeated");
    }
    for alias in argument.get_all_aliases().unwrap_or_default() {
        facts.add(subject, format!("also `--{alias}`"));
    }
    for letter in argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default()) {
        facts.add(subject, format!("also `-{letter}`"));
    }
    if let Some(variable) = argument.get_env() {
        facts.add(subject, format!("also the variable `{}`", variable.display()));
    }
    for value in argument.get_possible_values().iter().filter(|_| takes_value) {
        value.get_name_and_aliases().for_each(|word| facts.add(subject, format!("takes `{word}`")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack() -> Arg {
        Arg::new("ack").long("ack").short('a').value_parser(["leader", "all"])
    }

    #[track_caller]
    fn check(command: &'static str, arguments: Vec<Arg>, broken: &[&str]) {
        let facts_of = |command: Command| facts(&[Command::new("admin").subcommand(command)]);
        let released = facts_of(Command::new("publish").arg(ack()));
        assert_eq!(facts_of(Command::new(command).args(arguments)).broken_subjects(&released), broken);
    }

    #[test]
    fn a_line_that_no_longer_parses_is_a_break() {
        check("send", vec![ack()], &["admin publish", "admin publish --ack"]);
        check("publish", vec![ack().long("acks")], &["admin publish --ack"]);
        check("publish", vec![ack().short('k')], &["admin publish --ack"]);
        check("publish", vec![ack().value_parser(["all"])], &["admin publish --ack"]);
        check("publish", vec![ack(), Arg::new("key").long("key").required(true)], &["admin publish"]);
    }

    #[test]
    fn new_flags_and_words_are_no_break() {
        check("publish", vec![ack().value_parser(["none", "leader", "all"]), Arg::new("key").long("key")], &[]);
    }
}
