//! The facts about command lines: commands, flags, their other names, and the words that they take.

use clap::{Arg, Command};

use crate::facts::Facts;

/// Many arguments have a parser of their own, and clap does not know their words. So each parser is tried with these.
const SAMPLES: &str = "none leader all earliest latest new offset:5 time:1798106400 -1h \
    2026-12-24T10:00:00+01:00 commit never producer gzip snappy lz4 zstd zstd:1 tab ; read write admin Publish open \
    observe enforce auto on off true 0 1 -1 100000 0.5 100ms 10s 5min 1h 7d 7days 64KiB 10GiB 1MB a=b windows-1252 \
    role:a group:a 10.0.0.0/8 debug";

/// The commands that the `--help` of a program lists.
pub(crate) fn add_listed_commands(facts: &mut Facts, program: &str, help: &str) {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    for name in lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).filter(|name| !name.is_empty()) {
        facts.add(&format!("{program} {name}"), "command");
    }
}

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
    if takes_value {
        let alone = Arg::new("value").long("value").value_parser(argument.get_value_parser().clone());
        let mut parser = Command::new("").no_binary_name(true).arg(alone);
        let mut accepts = |word: &str| parser.try_get_matches_from_mut([format!("--value={word}")]).is_ok();
        let accepted: Vec<&str> = SAMPLES.split_whitespace().filter(|word| accepts(word)).collect();
        if accepted.len() == SAMPLES.split_whitespace().count() {
            facts.add(subject, "takes any text");
        } else {
            accepted.iter().for_each(|word| facts.add(subject, format!("takes `{word}`")));
        }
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
    fn a_word_that_an_own_parser_no_longer_takes_is_a_break() {
        let facts_of = |words: &'static [&str]| {
            let parser = |word: &str| words.contains(&word).then_some(true).ok_or("unknown");
            facts(&[Command::new("admin").arg(Arg::new("from").long("from").value_parser(parser))])
        };
        assert_eq!(facts_of(&["latest"]).broken_subjects(&facts_of(&["earliest", "latest"])), ["admin --from"]);
    }

    #[test]
    fn new_flags_and_words_are_no_break() {
        check("publish", vec![ack().value_parser(["none", "leader", "all"]), Arg::new("key").long("key")], &[]);
    }
}
