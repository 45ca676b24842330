//! Builds the static programs, and installs them with their man pages and completion scripts.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::files::{create_folder, write};
use super::parts::Metadata;
use super::release::{Release, VERSION};
use crate::workspace::{Failure, cargo, output_of, root, run};

/// Each program is in the crate of the same name.
pub(super) const PROGRAMS: [&str; 3] = ["liftbridged", "liftbridge-admin", "liftbridge"];
pub(super) const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Returns the folder with the programs.
pub(super) fn build(release: &Release) -> Result<PathBuf, Failure> {
    let target_folder = Metadata::read()?.target_directory;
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
    let lookup = target_folder.join(TARGET).join("name_lookup.o");
    create_folder(&target_folder.join(TARGET))?;
    let mut compile = Command::new("cc");
    run(compile.args(["-c", "-O2", "-fPIE", "xtask/src/dist/name_lookup.c", "-o"]).arg(&lookup).current_dir(root()))?;
    let mut flags = vec!["-Ctarget-feature=+crt-static".to_owned(), format!("-Clink-arg={}", lookup.display())];
    flags.extend(prefixes.iter().map(|prefix| format!("--remap-path-prefix={prefix}")));

    // Without `--target`, the flags would also apply to macros, which cannot be static.
    let mut build = cargo(["build", "--locked", "--profile", "dist", "--target", TARGET]);
    build.args(PROGRAMS.iter().flat_map(|name| ["--package", name]));
    // This form of `RUSTFLAGS` allows spaces in paths.
    build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    build.env("CFLAGS", prefixes.map(|prefix| format!("'-ffile-prefix-map={prefix}'")).join(" "));
    build.env("CC_SHELL_ESCAPED_FLAGS", "1");
    run(build.env("SOURCE_DATE_EPOCH", &release.epoch).env("SOURCE_REVISION", &release.revision))?;
    Ok(target_folder.join(TARGET).join("dist"))
}

/// Fills `usr/bin` and `usr/share`. Returns whether all programs are static.
pub(super) fn install(built: &Path, usr: &Path) -> Result<bool, Failure> {
    let (bin, share) = (usr.join("bin"), usr.join("share"));
    create_folder(&bin)?;
    let mut is_static = true;
    for name in PROGRAMS {
        let (source, target) = (built.join(name), bin.join(name));
        let version = output_of(Command::new(&source).arg("--version"))?;
        if !version.split_whitespace().any(|word| word == VERSION) {
            return Err(Failure(format!("`{}` is `{}`, not version `{VERSION}`", source.display(), version.trim())));
        }
        run(Command::new("strip").arg("--remove-section=.comment").arg("-o").arg(&target).arg(&source))?;
        is_static &= !output_of(Command::new("readelf").arg("--dynamic").arg(&target))?.contains("(NEEDED)");
    }

    run(Command::new(bin.join("liftbridge")).arg("manuals").arg(&share))?;
    for (name, before) in [("liftbridge-admin", None), ("liftbridge", Some("admin"))] {
        for (shell, path) in [
            ("bash", format!("bash-completion/completions/{name}")),
            ("zsh", format!("zsh/vendor-completions/_{name}")),
            ("fish", format!("fish/vendor_completions.d/{name}.fish")),
        ] {
            let script = output_of(Command::new(bin.join(name)).args(before).args(["completions", shell]))?;
            write(&share.join(path), script)?;
        }
    }
    Ok(is_static)
}
