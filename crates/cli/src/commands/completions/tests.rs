use std::process::Command;

use clap::CommandFactory;

use super::*;
use crate::Arguments;

/// The completions that bash offers for the last word of a line.
fn offered(program: Program, line: &str) -> String {
    const ASK: &str = r#"
        source "$2"
        read -ra COMP_WORDS <<<"$1"
        [[ "$1" == *" " ]] && COMP_WORDS+=("")
        COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        function=$(complete -p "${COMP_WORDS[0]}" | sed 's/.* -F \([^ ]*\) .*/\1/')
        "$function" "${COMP_WORDS[0]}" "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
        echo "${COMPREPLY[*]}"
    "#;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), script(Shell::Bash, program)).unwrap();
    let ran = Command::new("bash").args(["--norc", "-c", ASK, "bash", line]).arg(file.path()).output().unwrap();
    assert!(ran.stderr.is_empty(), "{line}: {}", String::from_utf8_lossy(&ran.stderr));
    String::from_utf8(ran.stdout).unwrap().trim_end().to_owned()
}

#[test]
fn bash_completes_every_word() {
    let program = Program { name: "liftbridge-admin", command_line: Arguments::command };
    for (line, expected) in [
        ("liftbridge-admin str", "streams"),
        ("liftbridge-admin streams cr", "create"),
        ("liftbridge-admin subscribe --fo", "--follow --format"),
        ("liftbridge-admin --address a:1 streams set-readonly orders --of", "--off"),
        ("liftbridge-admin streams create --compact-enabled ", "true false"),
        ("liftbridge-admin help streams tr", "truncate"),
    ] {
        assert_eq!(offered(program, line), expected, "{line}");
    }
}

#[test]
fn bash_completes_the_same_commands_behind_a_word_of_another_program() {
    let command_line = || clap::Command::new("liftbridge").subcommand(Arguments::command().name("admin"));
    let program = Program { name: "liftbridge admin", command_line };
    assert_eq!(offered(program, "liftbridge admin streams cr"), "create");
}

#[test]
fn zsh_is_told_where_the_name_of_a_value_ends() {
    let program = Program { name: "liftbridge-admin", command_line: Arguments::command };
    let script = script(Shell::Zsh, program);
    assert!(script.contains(r"]:HOST\:PORT:_default") && !script.contains("]:HOST:PORT:"));
}
