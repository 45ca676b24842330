//! Lists the crates that are in the programs: as a CycloneDX document, and with the texts of their licenses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};

use super::files::{names_in, read, write};
use super::programs::PROGRAMS;
use super::release::{Release, VERSION};
use super::target::Target;
use crate::workspace::{Failure, cargo, output_of, root};

/// Crates keep their licenses in files whose names begin like this.
const LICENSE_FILES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
const C_LIBRARY_LICENSE: &str = "/usr/share/common-licenses/LGPL-2.1";

/// The output of `cargo metadata`.
#[derive(Deserialize)]
pub(super) struct Metadata {
    pub(super) target_directory: PathBuf,
    packages: Vec<Package>,
}

impl Metadata {
    pub(super) fn read(target: Target) -> Result<Self, Failure> {
        let text =
            output_of(cargo(["metadata", "--locked", "--format-version=1", "--filter-platform"]).arg(target.triple()))?;
        serde_json::from_str(&text).map_err(|error| Failure(format!("cannot read cargo's metadata: {error}")))
    }
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    /// `None` for a crate of this workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

pub(super) struct Part {
    package: Package,
    /// The package URLs of the crates that this crate uses.
    dependencies: BTreeSet<String>,
}

/// The crates in the programs, by their package URLs.
pub(super) type Parts = BTreeMap<String, Part>;

pub(super) fn find(target: Target) -> Result<Parts, Failure> {
    // The graph of `cargo metadata` also has the crates that only tests turn on.
    let mut tree =
        cargo(["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", "--target", target.triple()]);
    let mut graph = parse_tree(&output_of(tree.args(PROGRAMS.iter().flat_map(|name| ["--package", name])))?);
    let parts = Metadata::read(target)?.packages.into_iter().filter_map(|package| {
        let (url, dependencies) = graph.remove_entry(&package_url(&package.name, &package.version))?;
        Some((url, Part { package, dependencies }))
    });
    Ok(parts.collect())
}

/// Reads lines such as `2bytes v1.12.0`, which begin with the depth in the tree.
fn parse_tree(text: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut graph = BTreeMap::<String, BTreeSet<String>>::new();
    let mut ancestors = Vec::<String>::new();
    for line in text.lines() {
        let (depth, rest) = line.split_at(line.find(|c: char| !c.is_ascii_digit()).unwrap_or(0));
        let mut words = rest.split(' ');
        let (Ok(depth), Some(name), Some(version)) = (depth.parse(), words.next(), words.next()) else { continue };
        let url = package_url(name, version.trim_start_matches('v'));
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            graph.entry(parent.clone()).or_default().insert(url.clone());
        }
        graph.entry(url.clone()).or_default();
        ancestors.push(url);
    }
    graph
}

fn package_url(name: &str, version: &str) -> String {
    format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"))
}

/// Writes the CycloneDX document, and returns its name. It has no time and no serial number, which would differ.
pub(super) fn write_list(release: &Release, parts: &Parts, is_static: bool) -> Result<String, Failure> {
    let lock = read(&root().join("Cargo.lock"))?;
    let mut components: Vec<_> = parts.iter().map(|(url, part)| component(url, &part.package, &lock)).collect();
    let mut contents = PROGRAMS.map(|name| package_url(name, VERSION)).to_vec();
    if is_static {
        // An update of the system does not mend this library inside the programs. So scanners must know of it.
        let version = c_library_version(release.target)?;
        let url = format!("pkg:generic/glibc@{version}");
        let licenses = json!([{ "expression": "LGPL-2.1-or-later" }]);
        components.push(json!({
            "type": "library", "bom-ref": url, "purl": url, "name": "glibc", "version": version, "licenses": licenses,
        }));
        contents.push(url);
    }
    let mut dependencies = vec![json!({ "ref": "release", "dependsOn": contents })];
    dependencies.extend(parts.iter().map(|(url, part)| json!({ "ref": url, "dependsOn": part.dependencies })));
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": { "type": "application", "bom-ref": "release", "name": "Liftbridge", "version": VERSION },
            "properties": [{ "name": "liftbridge:revision", "value": release.revision }],
        },
        "components": components,
        "dependencies": dependencies,
    });
    let name = format!("liftbridge-{VERSION}-{}.cdx.json", release.target.platform());
    write(&release.out.join(&name), format!("{document:#}\n"))?;
    Ok(name)
}

/// The version of the C library that the target's compiler links, such as `2.36`.
fn c_library_version(target: Target) -> Result<String, Failure> {
    let list_macros = ["-E", "-dM", "-include", "features.h", "-x", "c", "/dev/null"];
    let macros = output_of(std::process::Command::new(target.tool("gcc")).args(list_macros))?;
    let value = |name: &str| {
        let found = macros.lines().find_map(|line| line.strip_prefix(&format!("#define {name} ")));
        found.ok_or_else(|| Failure(format!("`{}` does not use the GNU C Library", target.tool("gcc"))))
    };
    Ok(format!("{}.{}", value("__GLIBC__")?, value("__GLIBC_MINOR__")?))
}

fn component(url: &str, package: &Package, lock: &str) -> Value {
    let Package { name, version, license, .. } = package;
    let kind = if PROGRAMS.contains(&name.as_str()) { "application" } else { "library" };
    let mut component = json!({ "type": kind, "bom-ref": url, "purl": url, "name": name, "version": version });
    if let Some(license) = license {
        // Older crates write `MIT/Apache-2.0`, which is no SPDX expression.
        let choices: Vec<_> = license.split('/').map(str::trim).collect();
        component["licenses"] = json!([{ "expression": choices.join(" OR ") }]);
    }
    if let Some(sum) = checksum(lock, name, version) {
        component["hashes"] = json!([{ "alg": "SHA-256", "content": sum }]);
    }
    component
}

/// The checksum of a crate in the text of `Cargo.lock`. Crates of this workspace have none.
fn checksum<'a>(lock: &'a str, name: &str, version: &str) -> Option<&'a str> {
    let start = format!("\nname = \"{name}\"\nversion = \"{version}\"\n");
    let entry = lock.split("[[package]]").find(|entry| entry.starts_with(&start))?;
    entry.lines().find_map(|line| line.strip_prefix("checksum = \"")?.strip_suffix('"'))
}

/// Most licenses demand that their text goes with the program. Each text stands once, below the crates that have it.
pub(super) fn licenses(parts: &Parts, is_static: bool) -> Result<String, Failure> {
    let mut owners = BTreeMap::<String, Vec<String>>::new();
    for Package { name, version, license, manifest_path, .. } in
        parts.values().map(|part| &part.package).filter(|package| package.source.is_some())
    {
        let mut texts = license_texts(manifest_path.parent().unwrap_or(manifest_path))?;
        if texts.is_empty() {
            texts.push("The package of the crate has no license file.".to_owned());
        }
        let owner = format!("{name} {version} ({})", license.as_deref().unwrap_or("no license named"));
        texts.into_iter().for_each(|text| owners.entry(text).or_default().push(owner.clone()));
    }
    if is_static {
        let owner = "GNU C Library (LGPL-2.1-or-later)".to_owned();
        owners.entry(read(Path::new(C_LIBRARY_LICENSE))?).or_default().push(owner);
    }
    let rule = "=".repeat(80);
    Ok(owners.iter().map(|(text, owners)| format!("{rule}\n{}\n{rule}\n{text}\n\n", owners.join("\n"))).collect())
}

fn license_texts(folder: &Path) -> Result<Vec<String>, Failure> {
    let mut names = names_in(folder)?;
    names.retain(|name| {
        let upper_case = name.to_string_lossy().to_uppercase();
        LICENSE_FILES.iter().any(|start| upper_case.starts_with(start)) && folder.join(name).is_file()
    });
    names.iter().map(|name| Ok(read(&folder.join(name))?.trim_end().to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_depends_on_the_lines_one_level_below_it() {
        let graph = parse_tree("0a v1.0.0 (/a)\n1b v2.0.0\n2c v3.0.0+z\n1d v4.0.0\n\n0e v5.0.0 (/e)\n1b v2.0.0 (*)\n");
        let used_by = |url: &str| Vec::from_iter(graph[url].iter().map(String::as_str));
        assert_eq!(used_by("pkg:cargo/a@1.0.0"), ["pkg:cargo/b@2.0.0", "pkg:cargo/d@4.0.0"]);
        assert_eq!(used_by("pkg:cargo/b@2.0.0"), ["pkg:cargo/c@3.0.0%2Bz"]);
        assert_eq!(used_by("pkg:cargo/e@5.0.0"), ["pkg:cargo/b@2.0.0"]);
        assert_eq!(graph.len(), 5);
    }

    #[test]
    fn a_crate_never_gets_the_checksum_of_the_next_one() {
        let lock = "[[package]]\nname = \"a\"\nversion = \"1.0.0\"\n\n\
                    [[package]]\nname = \"a\"\nversion = \"2.0.0\"\nchecksum = \"ff\"\n";
        assert_eq!(checksum(lock, "a", "1.0.0"), None);
        assert_eq!(checksum(lock, "a", "2.0.0"), Some("ff"));
    }
}
