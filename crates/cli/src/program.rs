//! The name of the program that runs the commands. It is `liftbridge-admin`, or `liftbridge`, which has the same
//! commands after a word such as `admin`.

/// How advice begins each command that the user can type, here and in answers of servers.
const NAME_IN_ADVICE: &str = "`liftbridge-admin ";

/// The program that the user started.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// What a user types before a command, such as `liftbridge-admin`.
    pub name: &'static str,
    /// Returns the whole command line of the program, from which completion scripts are made.
    pub command_line: fn() -> clap::Command,
}

impl Program {
    /// The advice in `text`, with its commands as the user types them in this program.
    pub(crate) fn advise(&self, text: &str) -> String {
        text.replace(NAME_IN_ADVICE, &format!("`{} ", self.name))
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::Arguments;

    #[test]
    fn advice_names_commands_as_they_are_typed() {
        let advice = "`liftbridge-admin streams list` shows what there is";
        let program = |name| Program { name, command_line: Arguments::command };
        assert_eq!(program("liftbridge-admin").advise(advice), advice);
        assert_eq!(program("liftbridge admin").advise(advice), "`liftbridge admin streams list` shows what there is");
    }
}
