//! The names of a table's objects, such as `data/00000003-0000000017-5f0c9a21-v2.parquet`.
//!
//! A name has the epoch of its writer, a number that counts the writer's objects, and a random salt. So no object is
//! written twice, not even by a cluster that was set back to a copy of its disks.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// One object in the folder of a table. Later objects are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableObject {
    /// The epoch of its writer.
    pub epoch: u64,
    /// Its number within that epoch.
    pub number: u64,
    /// The random number of its writer.
    pub salt: u32,
    /// What it contains.
    pub kind: TableObjectKind,
}

/// What an object of a table contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TableObjectKind {
    /// Rows, in Parquet.
    Data {
        /// Files with the same version have the same columns.
        columns_version: u32,
    },
    /// A list of data files.
    Manifest,
    /// The manifests of a snapshot.
    ManifestList,
    /// The schemas and snapshots of the table.
    Metadata,
}

/// No server gives an object this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("this is not the name of a table's object")]
pub struct InvalidTableObject;

impl fmt::Display for TableObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stem = format_args!("{:08}-{:010}-{:08x}", self.epoch, self.number, self.salt);
        match self.kind {
            TableObjectKind::Data { columns_version } => write!(f, "data/{stem}-v{columns_version}.parquet"),
            TableObjectKind::Manifest => write!(f, "metadata/{stem}-manifest.avro"),
            TableObjectKind::ManifestList => write!(f, "metadata/{stem}-list.avro"),
            TableObjectKind::Metadata => write!(f, "metadata/{stem}.metadata.json"),
        }
    }
}

impl FromStr for TableObject {
    type Err = InvalidTableObject;

    /// Takes only the one spelling that [`fmt::Display`] gives.
    fn from_str(name: &str) -> Result<Self, InvalidTableObject> {
        parse(name).filter(|object| object.to_string() == name).ok_or(InvalidTableObject)
    }
}

fn parse(name: &str) -> Option<TableObject> {
    let (_, file) = name.split_once('/')?;
    let (stem, _) = file.split_once('.')?;
    let mut parts = stem.split('-');
    let epoch = parts.next()?.parse().ok()?;
    let number = parts.next()?.parse().ok()?;
    let salt = u32::from_str_radix(parts.next()?, 16).ok()?;
    let kind = match parts.next() {
        None => TableObjectKind::Metadata,
        Some("manifest") => TableObjectKind::Manifest,
        Some("list") => TableObjectKind::ManifestList,
        Some(version) => TableObjectKind::Data { columns_version: version.strip_prefix('v')?.parse().ok()? },
    };
    Some(TableObject { epoch, number, salt, kind })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_one_spelling() {
        let names = [
            "data/00000003-0000000017-00c09a21-v2.parquet",
            "metadata/00000003-0000000017-00c09a21-manifest.avro",
            "metadata/00000003-0000000017-00c09a21-list.avro",
            "metadata/00000003-0000000017-00c09a21.metadata.json",
        ];
        for name in names {
            let object: TableObject = name.parse().unwrap();
            assert_eq!((object.epoch, object.number, object.salt), (3, 17, 0x00c0_9a21));
            for other in
                [format!("../{name}"), format!("{name}/../../x"), name.replace("0017", "17"), name.to_uppercase()]
            {
                assert_eq!(other.parse::<TableObject>(), Err(InvalidTableObject), "{other}");
            }
        }
    }
}
