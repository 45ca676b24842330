//! Builds the programs, static ones for Linux, and installs them with their man pages and completion scripts.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::files::{copy, create_folder, write};
use super::parts::Metadata;
use super::release::{Release, VERSION};
use super::target::Target;
use crate::workspace::{Failure, output_of, plain_cargo, root, run};

/// Each program is in the crate of the same name.
pub(super) const PROGRAMS: [&str; 3] = ["liftbridged", "liftbridge-admin", "liftbridge"];

/// Returns the folder with the programs.
pub(super) fn build(release: &Release) -> Result<PathBuf, Failure> {
    let target = release.target;
    let target_folder = Metadata::read(target)?.target_directory;
    let home = std::env::home_dir().unwrap_or_default();
    let cargo_home = std::env::var_os("CARGO_HOME").map_or_else(|| home.join(".cargo"), PathBuf::from);
    let sysroot = output_of(Command::new("rustc").args(["--print", "sysroot"]).current_dir(root()))?;
    // Panic messages contain the paths of source files. If several prefixes match, the last one applies.
    let prefixes = [
        (root(), "/liftbridge"),
        (target_folder.clone(), "/target"),
        (cargo_home.join("registry/src"), "/crates"),
        (PathBuf::from(sysroot.trim()), "/rust"),
    ];
    let prefixes = prefixes.map(|(real, shown)| format!("{}={shown}", real.display()));
    let own_folder = target_folder.join(target.triple());
    let mut flags = if target.is_linux() { static_linking(target, &own_folder)? } else { Vec::new() };
    flags.extend(prefixes.iter().map(|prefix| format!("--remap-path-prefix={prefix}")));

    // Without `--target`, the flags would also apply to macros, which cannot be static.
    let mut build = plain_cargo(["build", "--locked", "--profile", "dist", "--target", target.triple()]);
    build.args(PROGRAMS.iter().flat_map(|name| ["--package", name]));
    // This form of `RUSTFLAGS` allows spaces in paths.
    build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    build.env("CFLAGS", prefixes.map(|prefix| format!("'-ffile-prefix-map={prefix}'")).join(" "));
    build.env("CC_SHELL_ESCAPED_FLAGS", "1");
    run(build.env("SOURCE_DATE_EPOCH", &release.epoch).env("SOURCE_REVISION", &release.revision))?;
    Ok(own_folder.join("dist"))
}

/// Compiles the C file that static programs need into `folder`. Returns the compiler's flags that link them.
fn static_linking(target: Target, folder: &Path) -> Result<Vec<String>, Failure> {
    let lookup = folder.join("name_lookup.o");
    create_folder(folder)?;
    let mut compile = Command::new(target.tool("gcc"));
    run(compile.args(["-c", "-O2", "-fPIE", "xtask/src/dist/name_lookup.c", "-o"]).arg(&lookup).current_dir(root()))?;
    Ok(vec![
        "-Ctarget-feature=+crt-static".to_owned(),
        format!("-Clinker={}", target.tool("gcc")),
        format!("-Clink-arg={}", lookup.display()),
    ])
}

/// Fills `usr/bin` and `usr/share`. Returns whether all programs are static.
pub(super) fn install(target: Target, built: &Path, usr: &Path) -> Result<bool, Failure> {
    let bin = usr.join("bin");
    let share = usr.join("share");
    create_folder(&bin)?;
    let mut is_static = target.is_linux();
    for name in PROGRAMS {
        let source = built.join(name);
        let installed = bin.join(name);
        let version = output_of(target.command(&source).arg("--version"))?;
        if !version.split_whitespace().any(|word| word == VERSION) {
            return Err(Failure(format!("`{}` is `{}`, not version `{VERSION}`", source.display(), version.trim())));
        }
        if target.is_linux() {
            let mut strip = Command::new(target.tool("strip"));
            run(strip.arg("--remove-section=.comment").arg("-o").arg(&installed).arg(&source))?;
            let libraries = output_of(Command::new(target.tool("readelf")).arg("--dynamic").arg(&installed))?;
            is_static &= !libraries.contains("(NEEDED)");
        } else {
            // The linker has signed the program, and macOS does not start it after a change.
            copy(&source, &installed)?;
        }
    }

    run(target.command(&bin.join("liftbridge")).arg("manuals").arg(&share))?;
    for (name, before) in [("liftbridge-admin", None), ("liftbridge", Some("admin"))] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{name}")),
            ("zsh", format!("zsh/vendor-completions/_{name}")),
            ("fish", format!("fish/vendor_completions.d/{name}.fish")),
        ] {
            let script = output_of(target.command(&bin.join(name)).args(before).args(["completions", shell]))?;
            write(&share.join(path), script)?;
        }
    }
    Ok(is_static)
}
