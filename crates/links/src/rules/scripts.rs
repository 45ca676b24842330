//! Runs the scripts in the folder `scripts` against the rules of a failover. A script has commands, each after `> `,
//! with its expected result on the lines below. Lines that begin with `#` are comments.

mod clusters;
mod job;

use std::path::Path;

#[derive(Default)]
struct World {
    clusters: clusters::Clusters,
    job: job::Job,
    users: super::applications::StreamUsers,
}

impl World {
    fn run(&mut self, words: &[&str]) -> Vec<String> {
        match words {
            ["job", command @ ..] => self.job.run(command),
            [group, "uses", streams @ ..] => {
                self.users.add((*group).to_owned(), streams.iter().map(ToString::to_string));
                Vec::new()
            }
            ["plan", streams @ ..] => {
                let needed = self.users.needed_by(&streams.iter().map(ToString::to_string).collect());
                needed.iter().map(|(stream, group)| format!("{stream} comes along for {group}")).collect()
            }
            command => self.clusters.run(command),
        }
    }
}

#[test]
fn each_command_of_each_script_has_its_expected_result() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/rules/scripts");
    let mut paths = Vec::from_iter(std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()));
    paths.retain(|path| path.extension().is_some_and(|it| it == "txt"));
    assert!(!paths.is_empty());
    for path in paths {
        let text = std::fs::read_to_string(&path).unwrap();
        let mut lines = (1..).zip(text.lines()).filter(|(_, it)| !it.is_empty() && !it.starts_with('#')).peekable();
        let mut world = World::default();
        while let Some((number, command)) = lines.next() {
            let mut expected = Vec::new();
            while let Some((_, line)) = lines.next_if(|(_, line)| !line.starts_with('>')) {
                expected.push(line);
            }
            let words = Vec::from_iter(command.split_whitespace().skip(1));
            assert_eq!(world.run(&words), expected, "{}:{number}: {command}", path.display());
        }
    }
}
