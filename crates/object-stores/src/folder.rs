//! A folder as a store, such as one on a network drive. The folder itself is never created: if it is missing, the drive
//! may be.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_tiered_storage::{Cause, Listed};
use tokio::sync::{Semaphore, oneshot};

use crate::measured::{Failed, Requests};

/// A drive that hangs keeps at most so many threads.
const THREADS_MAX: usize = 24;
const TIMEOUT: Duration = Duration::from_mins(5);
/// The end of the name of a file that is being written.
const PARTIAL: &str = ".partial~";

#[derive(Debug)]
pub(crate) struct FolderStore {
    url: String,
    root: PathBuf,
    threads: Arc<Semaphore>,
}

impl FolderStore {
    pub(crate) fn new(url: String, root: PathBuf) -> Self {
        Self { url, root, threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// Runs `work` on a thread of its own. The runtime's threads read the local logs, and must not wait for this drive.
    async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failed> {
        let (root, path) = (self.root.clone(), self.root.join(name));
        let running = async {
            let (permit, (tell, told)) = (Arc::clone(&self.threads).acquire_owned().await, oneshot::channel());
            std::thread::Builder::new().name("archive".to_owned()).spawn(move || {
                let _permit = permit;
                drop(tell.send(work(&root, &path)));
            })?;
            told.await.map_err(io::Error::other)?
        };
        let result = tokio::time::timeout(TIMEOUT, running).await;
        let result = result.map_err(|_| Cause::Other("the drive does not answer. Check its connection".to_owned()))?;
        Ok(result.map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => Cause::Missing,
            ErrorKind::PermissionDenied => Cause::Denied { right: "access to the folder" },
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::ReadOnlyFilesystem => Cause::Full,
            _ => Cause::Other(error.to_string()),
        })?)
    }
}

impl Requests for FolderStore {
    fn url(&self) -> &str {
        &self.url
    }

    async fn put(&self, name: &str, content: Bytes) -> Result<(), Failed> {
        self.run(name, move |root, path| {
            let folder = path.parent().unwrap_or(root);
            make_folder(root, folder, &mut |parent| File::open(parent)?.sync_all())?;
            let partial = folder.join(format!("{:016x}{PARTIAL}", rand::random::<u64>()));
            let written = File::create_new(&partial).and_then(|mut file| {
                file.write_all(&content)?;
                file.sync_all()?;
                fs::rename(&partial, path)
            });
            written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
            File::open(folder)?.sync_all()
        })
        .await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, Failed> {
        self.run(name, move |_, path| {
            let mut file = File::open(path)?;
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let length = end.min(file.metadata()?.len()).saturating_sub(start);
            let mut bytes = Vec::with_capacity(usize::try_from(length).map_err(io::Error::other)?);
            file.seek(SeekFrom::Start(start))?;
            file.take(length).read_to_end(&mut bytes)?;
            Ok(bytes.into())
        })
        .await
    }

    async fn size(&self, name: &str) -> Result<u64, Failed> {
        self.run(name, |_, path| Ok(fs::metadata(path)?.len())).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<Listed>, Failed> {
        self.run(folder, |root, path| {
            let mut listed = Vec::new();
            match path.try_exists()? {
                true => list_into(&mut listed, path, "")?,
                false => fs::metadata(root).map(drop)?,
            }
            Ok(listed)
        })
        .await
    }

    async fn folders(&self) -> Result<Vec<String>, Failed> {
        self.run("", |root, _| {
            let entries = fs::read_dir(root)?.collect::<io::Result<Vec<_>>>()?;
            // The root of a drive has this folder, and only its administrator may look into it.
            let folders = entries.iter().filter(|entry| entry.path().is_dir() && entry.file_name() != "lost+found");
            Ok(folders.filter_map(|entry| entry.file_name().into_string().ok()).collect())
        })
        .await
    }

    async fn delete(&self, name: &str) -> Result<(), Failed> {
        self.run(name, |_, path| fs::remove_file(path)).await
    }
}

/// Durably creates the folders below `root`. The name of one that exists is synced too: another thread or server may
/// have just created it, or may have failed before its sync.
fn make_folder(root: &Path, folder: &Path, sync: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| folder != root) else { return Ok(()) };
    make_folder(root, parent, sync)?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists && !folder.is_dir() => Err(error),
        _ => sync(parent),
    }
}

fn list_into(listed: &mut Vec<Listed>, folder: &Path, prefix: &str) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => list_into(listed, &entry.path(), &format!("{name}/"))?,
            Ok(metadata) => listed.extend((!name.ends_with(PARTIAL)).then_some(Listed { name, bytes: metadata.len() })),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_folders_that_another_writer_has_created_are_synced() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("a/b");
        fs::create_dir_all(&folder).unwrap();
        let mut synced = Vec::new();
        let mut note = |parent: &Path| {
            synced.push(parent.to_owned());
            Ok(())
        };
        make_folder(root.path(), &folder, &mut note).unwrap();
        assert_eq!(synced, [root.path().to_owned(), root.path().join("a")]);
    }

    #[tokio::test]
    async fn objects_are_kept_below_a_root_that_is_never_created() {
        let parent = tempfile::tempdir().unwrap();
        let store = FolderStore::new(String::new(), parent.path().join("drive"));
        assert_eq!(store.put("a/b/c", "hello".into()).await, Err(Cause::Missing.into()));
        assert_eq!(store.list("a").await, Err(Cause::Missing.into()));
        fs::create_dir(&store.root).unwrap();
        store.put("a/b/c", "hello".into()).await.unwrap();
        assert_eq!(store.get("a/b/c", Some(3..9)).await.unwrap(), "lo");
        assert_eq!(store.list("a").await.unwrap(), [Listed { name: "b/c".to_owned(), bytes: 5 }]);
        assert_eq!((store.list("x").await.unwrap(), store.folders().await.unwrap()), (vec![], vec!["a".to_owned()]));
    }
}
