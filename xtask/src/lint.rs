//! Runs the usual linters and type checkers of Python, Go, shell and JavaScript on files that are newer than a release.
//! Files of that release are left as they are.

mod new_files;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::conformance::libraries::{install, install_for_node, install_for_python};
use crate::workspace::{Failure, root, run_to_end, shown, target_directory};
use new_files::{Language, NewFiles, is_test};

/// It is written beside the libraries, because it imports them.
const ESLINT_CONFIG: &str = "import js from '@eslint/js';
import globals from 'globals';
export default [js.configs.recommended, { languageOptions: { globals: { ...globals.browser, ...globals.node } } }];
";

const MYPY: &str = "--strict --follow-imports=silent --ignore-missing-imports";
const TSC: &str = "--allowJs --checkJs --strict --noEmit --skipLibCheck --pretty false --target esnext --module preserve \
    --types node";

/// Runs all tools, and reports their findings together. A tool is installed only if it has files to check.
pub(crate) fn run() -> Result<(), Failure> {
    let (new, tools) = (NewFiles::find()?, target_directory()?.join("lint"));
    let mut commands = python(&new.of(Language::Python), &tools.join("python"))?;
    commands.extend(javascript(&new.of(Language::JavaScript), &tools.join("node"))?);
    commands.extend(go(&new.of(Language::Go)));
    commands.extend(for_files("shellcheck", &new.of(Language::Shell), |_| {}));
    commands.extend(for_files("actionlint", &new.of(Language::Workflow), |_| {}));
    let mut findings = Vec::new();
    for mut command in commands {
        println!("    {}", shown(&command));
        findings.extend(findings_of(&mut command, &new)?);
    }
    if findings.is_empty() { Ok(()) } else { Err(Failure(format!("lint\n{}", findings.join("\n")))) }
}

fn python(files: &[&Path], folder: &Path) -> Result<Vec<Command>, Failure> {
    if !files.is_empty() {
        install(&root().join("xtask/lint/requirements.txt"), folder, install_for_python)?;
    }
    let ruff = for_files(folder.join("bin/ruff"), files, |ruff| {
        ruff.args(["check", "--quiet", "--no-cache", "--output-format=concise"]);
    });
    let mypy = for_files(folder.join("bin/mypy"), &without_tests(files), |mypy| {
        mypy.args(MYPY.split(' ')).arg("--cache-dir").arg(folder.join("cache"));
    });
    Ok(ruff.into_iter().chain(mypy).collect())
}

fn javascript(files: &[&Path], folder: &Path) -> Result<Vec<Command>, Failure> {
    let config = folder.join("eslint.config.mjs");
    if !files.is_empty() {
        install(&root().join("xtask/lint/package.json"), folder, install_for_node)?;
        // The type checker reads the types of the libraries that the example imports.
        install_for_node(&root().join("examples/node"))?;
        fs::write(&config, ESLINT_CONFIG).map_err(|error| Failure(format!("{}: {error}", config.display())))?;
    }
    let eslint = for_files(folder.join("node_modules/.bin/eslint"), files, |eslint| {
        eslint.args(["--max-warnings", "0", "--config"]).arg(&config);
    });
    let tsc = for_files(folder.join("node_modules/.bin/tsc"), &without_tests(files), |tsc| {
        tsc.args(TSC.split_whitespace()).arg("--typeRoots").arg(folder.join("node_modules/@types"));
    });
    Ok(eslint.into_iter().chain(tsc).collect())
}

/// `go vet` takes whole packages.
fn go(files: &[&Path]) -> Vec<Command> {
    let mut packages: Vec<&Path> = files.iter().filter_map(|file| file.parent()).collect();
    packages.sort_unstable();
    packages.dedup();
    let vet = |package| {
        let mut go = Command::new("go");
        go.args(["vet", "."]).current_dir(root().join(package));
        go
    };
    packages.into_iter().map(vet).collect()
}

fn without_tests<'a>(files: &[&'a Path]) -> Vec<&'a Path> {
    files.iter().copied().filter(|file| !is_test(file)).collect()
}

/// The command that checks the files, if there are any.
fn for_files(program: impl Into<PathBuf>, files: &[&Path], options: impl FnOnce(&mut Command)) -> Option<Command> {
    let mut command = Command::new(program.into());
    options(&mut command);
    command.args(files).current_dir(root());
    (!files.is_empty()).then_some(command)
}

fn findings_of(command: &mut Command, new: &NewFiles) -> Result<Vec<String>, Failure> {
    let output = run_to_end(command)?;
    if output.status.success() {
        return Ok(Vec::new());
    }
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if text.trim().is_empty() {
        return Err(Failure(format!("{} failed ({})", shown(command), output.status)));
    }
    let folder = command.get_current_dir().map_or_else(root, Path::to_owned);
    Ok(without_old_files(&text, |file| new.is_old(&folder.join(file))))
}

/// `go vet` and `tsc` also report on the old files that a new one uses. Each finding begins with its file, and its
/// further lines are indented. `go vet` has a heading with `#`.
fn without_old_files(output: &str, is_old: impl Fn(&str) -> bool) -> Vec<String> {
    let mut is_left_out = false;
    let kept = output.lines().filter(|line| {
        if !line.starts_with(char::is_whitespace) {
            is_left_out = line.starts_with("# ") || is_old(line.split([':', '(']).next().unwrap_or_default());
        }
        !is_left_out
    });
    kept.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_findings_about_old_files_are_left_out() {
        let output = "# package\nold.js(1,2): error\n  more\nnew.go:3:1: unused\n  more\ngo: cannot find a module";
        let kept = without_old_files(output, |file| file == "old.js");
        assert_eq!(kept, ["new.go:3:1: unused", "  more", "go: cannot find a module"]);
    }
}
