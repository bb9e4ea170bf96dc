//! Makes a file appear atomically and durably, also if another writer creates it at the same time.

use super::names::{BatchName, TEMPORARY_SUFFIX};
use keystead_connectors::store::Store;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A temporary file of this age has no writer any more, whichever launch it is from.
const ABANDONED_AFTER: Duration = Duration::from_secs(3_600);
const RANDOM_BYTES: usize = 12;

/// Creates the directory for a file, such that it survives a power loss.
pub(super) fn create_directories(root: &Path, subdirectories: &[String]) -> io::Result<PathBuf> {
    let mut directory = std::path::absolute(root)?;
    let missing = directory.ancestors().take_while(|ancestor| !ancestor.is_dir()).count();
    directory.extend(subdirectories);
    fs::create_dir_all(&directory)?;
    // Directories that exist are synced too: another writer may have created them a moment ago.
    for parent in directory.ancestors().skip(1).take(subdirectories.len() + missing.max(1)) {
        match File::open(parent) {
            // The root's parent need not be readable.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            opened => opened?.sync_all()?,
        }
    }
    Ok(directory)
}

/// Writes the batch's file unless it exists.
pub(super) fn write_once(directory: &Path, name: &BatchName, content: &[u8]) -> io::Result<()> {
    let target = directory.join(name.file());
    if !target.is_file() {
        // Another writer of this batch may have won the race and removed our temporary file.
        write_new(directory, name, &target, content).or_else(|error| target.is_file().then_some(()).ok_or(error))?;
    }
    File::open(directory)?.sync_all()
}

/// Writes the batch's object unless it exists. A put is atomic, and two writers that race put the same events.
pub(super) fn put_once(
    bucket: &Store,
    folder: &str,
    subdirectories: &[String],
    name: &BatchName,
    content: Vec<u8>,
) -> keystead_stream::Result<()> {
    let path = object_name(folder, subdirectories, name);
    if bucket.size(&path)?.is_some() { Ok(()) } else { bucket.put(&path, content.into()) }
}

pub(super) fn object_name(folder: &str, subdirectories: &[String], name: &BatchName) -> String {
    [&[folder.to_owned()][..], subdirectories, &[name.file()]].concat().join("/").trim_start_matches('/').to_owned()
}

/// Whether the file system takes the longest path that writing the batch's file needs.
pub(super) fn is_possible(root: &Path, subdirectories: &[String], name: &BatchName) -> bool {
    use io::ErrorKind::{InvalidFilename, InvalidInput, NotADirectory};
    let temporary = format!("{}{}{TEMPORARY_SUFFIX}", name.temporary_prefix(), "x".repeat(RANDOM_BYTES));
    let inside: PathBuf = subdirectories.iter().chain([&temporary]).collect();
    let found = std::path::absolute(root).and_then(|root| fs::metadata(root.join(inside)));
    !found.is_err_and(|error| matches!(error.kind(), InvalidFilename | InvalidInput | NotADirectory))
}

fn write_new(directory: &Path, name: &BatchName, target: &Path, content: &[u8]) -> io::Result<()> {
    let mut temporary = tempfile::Builder::new()
        .prefix(&name.temporary_prefix())
        .suffix(TEMPORARY_SUFFIX)
        .rand_bytes(RANDOM_BYTES)
        // Unlike the default, this leaves the permissions to the umask.
        .make_in(directory, |path| File::create_new(path))?;
    temporary.write_all(content)?;
    temporary.as_file().sync_all()?;
    match temporary.persist_noclobber(target) {
        Ok(_) => Ok(()),
        Err(failed) if failed.error.kind() == io::ErrorKind::AlreadyExists => Err(failed.error),
        // Some file systems have only a plain rename, which at worst replaces the file with the same events.
        Err(failed) => failed.file.persist(target).map(drop).map_err(|failed| failed.error),
    }
}

/// Removes the temporary files of crashed writers. A failure is ignored, since readers skip those files.
pub(super) fn remove_leftovers(directory: &Path, published: &BatchName) {
    let modified = |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
    // The file system's own clock, which may differ from this peer's.
    let now = modified(&directory.join(published.file()));
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| name.starts_with('.') && name.ends_with(TEMPORARY_SUFFIX)) else {
            continue;
        };
        let age = now.zip(modified(&entry.path())).and_then(|(now, then)| now.duration_since(then).ok());
        if published.supersedes(name) || age.is_some_and(|age| age > ABANDONED_AFTER) {
            let _ = fs::remove_file(entry.path());
        }
    }
}
