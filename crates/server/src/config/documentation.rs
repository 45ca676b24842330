//! The documentation of all flags and settings. docs/reference/configuration.md is a copy of it.

use std::fmt;

use super::key::{Key, Status};
use super::keys::TOPICS;

/// The page in Markdown that `liftbridged --settings` prints.
#[derive(Clone, Debug)]
pub(crate) struct Documentation {
    /// Each flag as the user types it, with its description.
    pub(crate) flags: Vec<(String, String)>,
}

const INTRODUCTION: &str = "\
# Configuration

`liftbridged` starts without any configuration. A flag wins over an environment variable, a variable over the YAML file of
`--config`, and the file over the defaults below. [production.md](../production.md) has a whole file for three machines.

- In the file, names may be nested, dotted or a mix of both, in any case: `streams.retention.max.bytes: 1024` is the same
  as `streams: {retention.max: {bytes: 1024}}`. An unknown name stops the start, with the nearest known one.
- An environment variable is the name in upper case with underscores, after `LIFTBRIDGE_`: `LIFTBRIDGE_LOGGING_LEVEL`. It
  works with and without a file. One set to nothing counts as unset; an unknown one is ignored with a warning.
- Durations have units, as in `7d`, `1h30m` or `250ms`; a bare number is nanoseconds. Sizes are bytes, or have units, as in
  `64MiB` or `1GB`. Lists are YAML lists, or texts with commas.
- Where `0` stands for no limit or for the default, `-1` does so too.
";

const FLAGS: &str = "
## Flags

| flag | sets |
| --- | --- |
";

const TABLE_HEAD: &str = "\
| name | kind | default | meaning |
| --- | --- | --- | --- |
";

const CERTIFICATES: &str = "
## Certificates

This makes a certificate that every client accepts, for a server at `localhost` and 127.0.0.1:

```sh
openssl req -x509 -newkey rsa:2048 -nodes -days 365 -keyout key.pem -out cert.pem -subj /CN=localhost \\
  -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE
liftbridged --tls-cert cert.pem --tls-key key.pem
liftbridge-admin --address localhost --tls-ca cert.pem streams list
```

- A file of authorities may also hold the certificate of a single server or client. With `CA:FALSE`, as above, it is accepted until it
  expires, for the names in its `subjectAltName`, and nothing that its key signs is accepted.
- A certificate with `CA:TRUE` is an authority: every certificate that its key signs is accepted, with any name. `openssl req -x509` makes
  such a certificate unless it is told `CA:FALSE`.
- Where clients need a certificate for HTTP (`http.tls`), those without one learn from `/health` and `/ready` only whether the server is alive
  and ready. The version, and the reason why it is not ready, take a certificate.
- Keys are RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519, and have no passphrase.
  `openssl pkey -in key.pem -out plain-key.pem` removes one.
- Files are PEM or DER. In a chain the server's own certificate comes first.
";

const SIGNALS: &str = "
## Signals

SIGTERM and SIGINT [stop the server](../operations.md#stopping), and a second one stops it at once. SIGHUP
[reloads](../operations.md#changing-the-configuration) settings, certificates, and the files of users and rules.
";

impl fmt::Display for Documentation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(INTRODUCTION)?;
        let anchor = |title: &str| title.to_lowercase().replace(',', "").replace(' ', "-");
        let links: Vec<String> = TOPICS.iter().map(|it| format!("[{}](#{})", it.title, anchor(it.title))).collect();
        write!(f, "\n{}\n{FLAGS}", links.join(" ·\n"))?;
        for (flag, about) in &self.flags {
            writeln!(f, "| `{flag}` | {about} |")?;
        }
        for topic in TOPICS {
            write!(f, "\n## {}\n\n{TABLE_HEAD}", topic.title)?;
            for key in topic.keys {
                let default = key.default.filter(|default| !default.is_empty()).map(|default| format!("`{default}`"));
                let default = default.unwrap_or_else(|| "unset".to_owned());
                writeln!(f, "| `{}` | {:#} | {default} | {} |", key.name, key.kind, meaning(key))?;
            }
        }
        f.write_str(CERTIFICATES)?;
        f.write_str(SIGNALS)
    }
}

fn meaning(key: &Key) -> String {
    match key.status {
        Status::Works => key.about.to_owned(),
        Status::NoEffect(reason) => format!("{} No effect: {reason}.", key.about),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Reads a page of the manual. With `include_str!`, each edit of the page would compile these tests again.
    fn page(name: &str) -> String {
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name)).unwrap()
    }

    #[test]
    fn the_page_in_the_repository_is_the_one_that_is_printed() {
        let found = page("reference/configuration.md");
        let expected = Documentation { flags: crate::arguments::flags() }.to_string();
        assert!(found == expected, "run `liftbridged --settings >docs/reference/configuration.md`");
    }

    #[test]
    fn the_list_of_limits_has_the_defaults_of_its_settings() {
        let page = page("reference/limits.md");
        let rows = page.lines().map(|row| Vec::from_iter(row.split(" | ")));
        let mut compared = 0;
        for row in rows.filter(|cells| cells.len() > 3 && cells[1].starts_with('`') && cells[2].starts_with('`')) {
            let key = crate::config::keys::find(row[2].trim_matches('`'));
            assert_eq!(key.and_then(|key| key.default), Some(row[1].trim_matches('`')), "{row:?}");
            compared += 1;
        }
        assert!(compared > 10, "the table has another form");
    }
}
