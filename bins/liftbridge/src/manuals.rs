//! Writes man pages and completion scripts from the command lines, so that they cannot be out of date.

use std::fs;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;

/// `liftbridge-admin` gets a page for each command. It prints its completion scripts itself, and so does `liftbridge`.
pub(crate) fn write(share: &Path, both: Command, mut server: Command, admin: Command) -> ExitCode {
    let written = || -> io::Result<()> {
        let pages = share.join("man/man1");
        fs::create_dir_all(&pages)?;
        clap_mangen::generate_to(admin, &pages)?;
        clap_mangen::Man::new(both).generate_to(&pages)?;
        clap_mangen::Man::new(server.clone()).generate_to(&pages)?;
        for (shell, folder, name) in [
            (Shell::Bash, "bash-completion/completions", "liftbridged"),
            (Shell::Zsh, "zsh/vendor-completions", "_liftbridged"),
            (Shell::Fish, "fish/vendor_completions.d", "liftbridged.fish"),
        ] {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut server, "liftbridged", &mut script);
            fs::create_dir_all(share.join(folder))?;
            fs::write(share.join(folder).join(name), script)?;
        }
        Ok(())
    };
    let Err(error) = written() else { return ExitCode::SUCCESS };
    eprintln!("liftbridge: cannot write to `{}`: {error}", share.display());
    ExitCode::FAILURE
}
