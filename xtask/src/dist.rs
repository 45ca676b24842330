//! Makes the files of a release: archive, Debian package, image, Helm chart, list of parts and checksums. macOS gets
//! only the archive, the list and the checksums.
//!
//! The same commit and the same tools give the same bytes. So every file has the time of the commit, and every archive
//! has a fixed order and owner.

mod chart;
mod deb;
mod files;
mod image;
mod parts;
mod programs;
mod release;
mod target;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace::{Failure, output_of, root};
use files::{copy, copy_tree, create_folder, failed, names_in, remove_folder, write};
use release::{Release, VERSION};
use target::Target;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DistArguments {
    /// The system to make the files for. Without it, that of this machine.
    #[arg(long, value_enum)]
    target: Option<Target>,
    /// Pack the three programs in this folder, and build none.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// Write to this folder, which must be new or empty. Without it, `dist/` is replaced.
    #[arg(long, value_name = "DIRECTORY")]
    out: Option<PathBuf>,
}

/// Builds the programs and packs them.
pub(crate) fn run(arguments: &DistArguments) -> Result<(), Failure> {
    // The build is long, so everything that can fail early comes before it.
    let target = Target::choose(arguments.target)?;
    check_tools(target)?;
    let release = Release::of_checkout(target, empty_output_folder(arguments.out.as_deref())?)?;
    let parts = parts::find(target)?;
    let mut names = Vec::new();
    if target.is_linux() {
        names.extend(chart::pack(&release)?);
    }
    let built = match &arguments.programs {
        Some(folder) => folder.clone(),
        None => programs::build(&release)?,
    };

    let usr = release.work().join("usr");
    let is_static = programs::install(target, &built, &usr)?;
    if target.is_linux() && !is_static {
        eprintln!("warning: the programs need shared libraries, so they do not start in the image");
    }
    write(&usr.join("share/doc/liftbridge/third-party-licenses.txt"), parts::licenses(&parts, is_static)?)?;

    names.push(pack_archive(&release, &usr)?);
    names.push(parts::write_list(&release, &parts, is_static)?);
    if target.is_linux() {
        names.push(deb::pack(&release, &usr, is_static)?);
        names.push(image::pack(&release, &usr)?);
    }
    names.sort();
    let sums = output_of(Command::new("sha256sum").args(&names).current_dir(&release.out))?;
    write(&release.out.join("SHA256SUMS"), &sums)?;
    remove_folder(&release.work())?;
    print!("{}:\n{sums}", release.out.display());
    Ok(())
}

/// Packs the programs in a folder for this machine. Returns the path of the archive.
pub(crate) fn pack(programs: &Path, out: &Path) -> Result<PathBuf, Failure> {
    run(&DistArguments { target: None, programs: Some(programs.to_owned()), out: Some(out.to_owned()) })?;
    Ok(out.join(format!("{}.tar.gz", archive_stem(Target::choose(None)?))))
}

fn archive_stem(target: Target) -> String {
    format!("liftbridge-{VERSION}-{}", target.platform())
}

/// Names all missing tools at once.
fn check_tools(target: Target) -> Result<(), Failure> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_missing = |tool: &str| !std::env::split_paths(&path).any(|folder| folder.join(tool).is_file());
    let missing = target.tools().into_iter().filter(|tool| is_missing(&tool.name));
    let mut lines: Vec<_> =
        missing.map(|tool| format!("`{}` is missing: install {}", tool.name, tool.source)).collect();
    if target.is_linux() && !Path::new(image::AUTHORITIES).is_dir() {
        lines.push(format!("`{}` is missing: install Debian's package `ca-certificates`", image::AUTHORITIES));
    }
    if lines.is_empty() { Ok(()) } else { Err(Failure(lines.join("\n       "))) }
}

/// Only `dist/` is emptied. A folder that the user names may hold other files.
fn empty_output_folder(given: Option<&Path>) -> Result<PathBuf, Failure> {
    let folder = given.map_or_else(|| root().join("dist"), Path::to_owned);
    if given.is_none() && folder.exists() {
        remove_folder(&folder)?;
    }
    create_folder(&folder)?;
    if !names_in(&folder)?.is_empty() {
        return Err(Failure(format!("`{}` is not empty: give `--out` a new or empty folder", folder.display())));
    }
    fs::canonicalize(&folder).map_err(failed("find", &folder))
}

/// The archive has the layout of `/usr/local`.
fn pack_archive(release: &Release, usr: &Path) -> Result<String, Failure> {
    let top = archive_stem(release.target);
    let folder = release.work().join("archive");
    let documents = folder.join(&top).join("share/doc/liftbridge");
    copy_tree(usr, &folder.join(&top))?;
    let for_systemd = ["ops/liftbridge.service", "ops/deb/liftbridge.yaml"];
    let sources = ["LICENSE"].into_iter().chain(for_systemd.into_iter().filter(|_| release.target.is_linux()));
    for source in sources.map(|path| root().join(path)) {
        copy(&source, &documents.join(source.file_name().unwrap_or_default()))?;
    }
    let name = format!("{top}.tar.gz");
    release.tar(&folder, &name)?;
    Ok(name)
}
