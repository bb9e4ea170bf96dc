//! A directory as a store. The local store of `object_store` never syncs, so its objects would not survive a power loss.

use super::{Backend, Object};
use crate::Allowlist;
use bytes::Bytes;
use keystead_stream::{Error, ErrorKind, Result};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Ends the names of files that are being written. Listings leave them out.
const TEMPORARY_SUFFIX: &str = ".keystead.tmp";

pub(super) struct Local {
    /// The mode of new files, before the umask.
    mode: u32,
}

impl Local {
    /// For output that other programs read.
    pub(super) const SHARED: Local = Local { mode: 0o666 };
    /// For copies of the grid's own data.
    pub(super) const PRIVATE: Local = Local { mode: 0o600 };
}

pub(super) fn file(path: &str) -> PathBuf {
    Path::new("/").join(path)
}

/// Each path is checked, since a link or a protected directory may lie below an allowed one.
fn allowed(path: &str) -> Result<PathBuf> {
    let file = file(path);
    Allowlist::installed().check_file(&file).map(|()| file)
}

fn explain(error: &io::Error) -> Error {
    use io::ErrorKind::*;
    match error.kind() {
        PermissionDenied | NotADirectory | IsADirectory | AlreadyExists | ReadOnlyFilesystem | InvalidFilename
        | InvalidInput | NotFound => Error::new(ErrorKind::Fatal, format!("the directory cannot be used: {error}"))
            .with_remedy("name a directory that every peer may read and write"),
        _ => Error::new(ErrorKind::Unavailable, format!("the file system is not available: {error}")),
    }
}

fn optional<T>(result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(|error| explain(&error)),
    }
}

/// Returns whether it wrote the file.
fn write(target: &Path, content: &[u8], mode: u32, may_replace: bool) -> io::Result<bool> {
    let directory = target.parent().unwrap_or(target);
    let missing = directory.ancestors().take_while(|ancestor| !ancestor.is_dir()).count();
    fs::create_dir_all(directory)?;
    let mut builder = tempfile::Builder::new();
    let builder = builder.prefix(".").suffix(TEMPORARY_SUFFIX).rand_bytes(12);
    let mut temporary =
        builder.make_in(directory, |path| OpenOptions::new().write(true).create_new(true).mode(mode).open(path))?;
    temporary.write_all(content)?;
    temporary.as_file().sync_all()?;
    let is_written = match if may_replace { temporary.persist(target) } else { temporary.persist_noclobber(target) } {
        Ok(_) => true,
        Err(failed) if may_replace => return Err(failed.error),
        Err(failed) if failed.error.kind() == io::ErrorKind::AlreadyExists || target.is_file() => false,
        // Some file systems have only a plain rename.
        Err(failed) => failed.file.persist(target).map(|_| true)?,
    };
    // One level more than was missing, since another writer may have created the directory a moment ago.
    for changed in directory.ancestors().take(missing + 2) {
        match File::open(changed) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            opened => opened?.sync_all()?,
        }
    }
    Ok(is_written)
}

fn store(path: &str, content: &[u8], mode: u32, may_replace: bool) -> Result<bool> {
    let target = allowed(path)?;
    // A concurrent delete may remove the directory while it is still empty.
    let written = write(&target, content, mode, may_replace).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => write(&target, content, mode, may_replace),
        _ => Err(error),
    });
    written.map_err(|error| explain(&error))
}

fn read(path: &Path, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
    let Some(range) = range else { return fs::read(path) };
    let (mut file, mut content) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(range.start))?;
    file.take(range.end - range.start).read_to_end(&mut content)?;
    Ok(content)
}

/// A directory's entries with UTF-8 names. Links are not followed.
fn entries(folder: &str) -> Result<Vec<(String, fs::Metadata)>> {
    let mut found = Vec::new();
    for entry in optional(fs::read_dir(allowed(folder)?))?.into_iter().flatten() {
        let entry = entry.map_err(|error| explain(&error))?;
        let name = entry.file_name().into_string().ok().filter(|name| !name.ends_with(TEMPORARY_SUFFIX));
        found.extend(name.zip(optional(entry.metadata())?));
    }
    Ok(found)
}

impl Backend for Local {
    fn put(&self, path: &str, content: Bytes) -> Result<()> {
        store(path, &content, self.mode, true).map(drop)
    }

    fn put_new(&self, path: &str, content: Bytes) -> Result<bool> {
        store(path, &content, self.mode, false)
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        Ok(optional(read(&allowed(path)?, range))?.map(Bytes::from))
    }

    fn size(&self, path: &str) -> Result<Option<u64>> {
        Ok(optional(fs::metadata(allowed(path)?))?.filter(fs::Metadata::is_file).map(|metadata| metadata.len()))
    }

    fn list(&self, folder: &str) -> Result<Vec<Object>> {
        let (mut objects, mut folders) = (Vec::new(), vec![folder.to_owned()]);
        while let Some(folder) = folders.pop() {
            for (name, metadata) in entries(&folder)? {
                let name = if folder.is_empty() { name } else { format!("{folder}/{name}") };
                if metadata.is_dir() {
                    folders.push(name);
                } else if metadata.is_file() {
                    let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
                    let modified_ms = modified.map_or(0, |since| since.as_millis() as i64);
                    objects.push(Object { name, bytes: metadata.len(), modified_ms });
                }
            }
        }
        Ok(objects)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        Ok(entries(folder)?.into_iter().filter(|(_, metadata)| metadata.is_dir()).map(|(name, _)| name).collect())
    }

    fn delete(&self, path: &str) -> Result<()> {
        let target = allowed(path)?;
        if optional(fs::remove_file(&target))?.is_some() {
            // As in an object store, a folder disappears with its last object. This fails while it has others.
            drop(target.parent().map(fs::remove_dir));
        }
        Ok(())
    }
}
