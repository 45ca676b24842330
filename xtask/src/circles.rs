//! Finds modules of a crate that depend on each other in a circle. None of them can be understood, tested or moved
//! without all the others. Small circles are fine.
//!
//! A module is a file. It depends on what it names in `use` statements and in paths that begin with `crate::`. A call
//! of a method counts only as a use of its type, even if another file defines the method.
//!
//! Top-level modules, each with all files below it, are checked as well. Some crates have
//! large circles of top-level modules. These may only become smaller.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use crate::workspace::{Failure, root};

/// The most modules in a circle.
const MODULES_MAX: usize = 5;

/// Crates with a larger circle of top-level modules, and its size.
const TOP_LEVEL_RATCHET: &[(&str, usize)] = &[("client", 9), ("metadata-raft", 6), ("partition", 10)];

/// Modules by their path, such as `read/cursors`; the crate's root is the empty path. Each has the modules that it
/// uses.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Reports every crate whose largest circle is not as large as allowed.
pub(crate) fn findings() -> Result<Vec<String>, Failure> {
    let failed = |error: io::Error| Failure(format!("cannot read the crates: {error}"));
    let mut findings = Vec::new();
    let crates = fs::read_dir(root().join("crates")).map_err(failed)?;
    for folder in crates.chain(fs::read_dir(root().join("bins")).map_err(failed)?) {
        let folder = folder.map_err(failed)?.path();
        let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut files = BTreeMap::new();
        read_modules(&folder.join("src"), "", &mut files).map_err(failed)?;
        let modules = graph(&files);
        let top_level_max = TOP_LEVEL_RATCHET.iter().find(|(of, _)| *of == name).map_or(MODULES_MAX, |(_, size)| *size);
        for (kind, graph, limit) in
            [("top-level modules", top_level(&modules), top_level_max), ("modules", modules, MODULES_MAX)]
        {
            let circle = Vec::from_iter(largest_circle(&graph));
            let count = circle.len();
            if count > limit {
                findings.push(format!("`{name}` has a circle of {count} {kind}, the limit is {limit}: {circle:?}"));
            } else if limit > MODULES_MAX && count < limit {
                findings.push(format!("`{name}`: the largest circle has {count} {kind}, lower the limit {limit}"));
            }
        }
    }
    findings.sort();
    Ok(findings)
}

/// The same graph with each top-level module and its submodules as one.
fn top_level(modules: &Graph) -> Graph {
    let top_of = |module: &String| module.split('/').next().unwrap_or_default().to_owned();
    let mut top_level = Graph::new();
    for (module, used) in modules {
        top_level.entry(top_of(module)).or_default().extend(used.iter().map(top_of));
    }
    top_level
}

/// The text without comments and without the tests at its end.
fn production_code(text: &str) -> String {
    let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
    lines.filter(|line| !line.trim_start().starts_with("//")).flat_map(|line| [line, "\n"]).collect()
}

/// Reads the code of all modules in a folder, without tests.
fn read_modules(folder: &Path, path: &str, files: &mut BTreeMap<String, String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let file = entry?.path();
        let name = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        if name.starts_with("test") {
            continue;
        }
        let module = if path.is_empty() { name.clone() } else { format!("{path}/{name}") };
        if file.is_dir() {
            read_modules(&file, &module, files)?;
        } else if file.extension().is_some_and(|extension| extension == "rs") {
            let code = production_code(&fs::read_to_string(&file)?);
            files.insert(if module == "lib" || module == "main" { String::new() } else { module }, code);
        }
    }
    Ok(())
}

fn graph(files: &BTreeMap<String, String>) -> Graph {
    // The user of a re-export depends on the module that defines the item.
    let handed_on: BTreeMap<&String, Vec<Vec<String>>> =
        files.iter().map(|(module, code)| (module, imports(code, module, true))).collect();
    let modules = files.iter().map(|(module, code)| {
        let used = imports(code, module, false).into_iter().map(|path| defining_module(&path, files, &handed_on));
        (module.clone(), used.filter(|used| used != module).collect())
    });
    modules.collect()
}

/// The module in which an item is defined.
fn defining_module(
    path: &[String],
    files: &BTreeMap<String, String>,
    handed_on: &BTreeMap<&String, Vec<Vec<String>>>,
) -> String {
    let mut path = path.to_vec();
    // A crate has only a few re-exports in a row.
    for _ in 0..8 {
        let depth = (0..=path.len()).rev().find(|depth| files.contains_key(&path[..*depth].join("/"))).unwrap_or(0);
        let module = path[..depth].join("/");
        let behind = path.get(depth).and_then(|item| {
            handed_on.get(&module)?.iter().find(|handed| handed.last() == Some(item) && **handed != path)
        });
        match behind {
            Some(behind) => path.clone_from(behind),
            None => return module,
        }
    }
    path.join("/")
}

/// The paths within the crate that `use` statements name, from its root. Either those that are handed on (`pub use`),
/// or all others.
fn imports(code: &str, module: &str, handed_on: bool) -> Vec<Vec<String>> {
    let here: Vec<&str> = module.split('/').filter(|part| !part.is_empty()).collect();
    let mut paths = Vec::new();
    let mut lines = code.lines().map(str::trim);
    while let Some(line) = lines.next() {
        let is_handed_on = line.starts_with("pub");
        let Some(first) = line.split_once("use ").filter(|(before, _)| before.is_empty() || is_handed_on) else {
            for (start, _) in line.match_indices("crate::").filter(|_| !handed_on) {
                let path = line[start..].split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':').next();
                expand(path.unwrap_or_default(), &[], &mut paths);
            }
            continue;
        };
        let mut statement = first.1.to_owned();
        while !statement.contains(';') {
            let Some(more) = lines.next() else { break };
            statement += more;
        }
        if is_handed_on == handed_on {
            expand(statement.trim_end_matches(';'), &[], &mut paths);
        }
    }
    paths.into_iter().filter_map(|path| from_root(&path, &here)).collect()
}

/// The single paths of a tree such as `a::{B, c::D}`.
fn expand(tree: &str, before: &[&str], paths: &mut Vec<Vec<String>>) {
    let (head, group) =
        tree.trim().split_once('{').map_or((tree, None), |(head, group)| (head, group.rsplit_once('}')));
    let parts = head.trim().split("::").map(|part| part.split(" as ").next().unwrap_or(part).trim());
    let path: Vec<&str> = before.iter().copied().chain(parts.filter(|part| !part.is_empty())).collect();
    let Some((group, _)) = group else { return paths.push(path.into_iter().map(str::to_owned).collect()) };
    let mut depth = 0;
    let members = group.split(|character| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ',' && depth == 0
    });
    members.filter(|member| !member.trim().is_empty()).for_each(|member| expand(member, &path, paths));
}

/// The same path from the crate's root. `None` if it leads to another crate.
fn from_root(path: &[String], here: &[&str]) -> Option<Vec<String>> {
    let above = path.iter().take_while(|part| *part == "super").count();
    let (base, rest) = match path.first()?.as_str() {
        "crate" => (&here[..0], &path[1..]),
        "self" => (here, &path[1..]),
        "super" => (&here[..here.len().checked_sub(above)?], &path[above..]),
        "std" | "core" => return None,
        // A module below this one, or another crate, which no module has the name of.
        _ => (here, path),
    };
    Some(base.iter().map(|part| (*part).to_owned()).chain(rest.iter().cloned()).collect())
}

/// The largest set of modules that all depend on each other.
fn largest_circle(graph: &Graph) -> BTreeSet<String> {
    let reachable: BTreeMap<&String, BTreeSet<String>> =
        graph.keys().map(|from| (from, reachable(graph, from))).collect();
    let circles = reachable.iter().map(|(module, others)| {
        let is_mutual = |other: &&String| reachable.get(other).is_some_and(|back| back.contains(*module));
        others.iter().filter(is_mutual).cloned().collect::<BTreeSet<String>>()
    });
    circles.max_by_key(BTreeSet::len).unwrap_or_default()
}

fn reachable(graph: &Graph, from: &String) -> BTreeSet<String> {
    let (mut found, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(module) = next.pop() {
        next.extend(graph.get(module).into_iter().flatten().filter(|used| found.insert((*used).clone())));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(files: &[(&str, &str)], circle: &[&str]) {
        let files = files.iter().map(|(module, code)| ((*module).to_owned(), production_code(code))).collect();
        assert_eq!(largest_circle(&graph(&files)).into_iter().collect::<Vec<_>>(), circle);
    }

    #[test]
    fn modules_that_need_each_other_are_a_circle() {
        check(&[("a", "use crate::b::B;"), ("b", "use std::fmt;"), ("c", "use crate::a::A;")], &[]);
        check(&[("a", "use crate::{b::B, c::{self, C}};"), ("b", ""), ("c", "    use super::a::A;")], &["a", "c"]);
    }

    #[test]
    fn paths_in_code_count_and_those_in_tests_and_comments_do_not() {
        let b = ("b", "use crate::a::A;");
        check(&[("a", "#[cfg(test)]\nmod tests;\nuse crate::b::B;"), b], &["a", "b"]);
        check(&[("a", "fn f() { crate::b::g(1) }"), b], &["a", "b"]);
        check(&[("a", "/// [`crate::b::B`]\n#[cfg(test)]\nmod tests {\nuse crate::b::B;\n}"), b], &[]);
    }

    #[test]
    fn a_re_export_counts_for_the_module_that_defines_the_item() {
        let parent = ("room", "mod inner;\npub(crate) use inner::{\n    Inner,\n    Other,\n};");
        check(&[parent, ("room/inner", "use crate::a::A;"), ("a", "use crate::room::Inner;")], &["a", "room/inner"]);
        check(&[parent, ("room/inner", ""), ("a", "use crate::room::Inner;")], &[]);
    }
}
