//! Finds the files that a path names: one file, the files in a directory, or the matches of a glob.

use super::errors::{fatal, io_error};
use super::limits::LISTED_FILES;
use super::place;
use keystead_connectors::errors::invalid;
use keystead_connectors::errors::{quoted, shown};
use keystead_connectors::store::Store;
use keystead_stream::{Error, Result};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const HIDDEN_PREFIXES: [&str; 3] = [".", "_", "~$"];
const TEMPORARY_SUFFIXES: [&str; 8] = ["~", ".tmp", ".temp", ".part", ".partial", ".filepart", ".crdownload", ".swp"];

/// What shows cheaply that a file may have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) modified_ns: u64,
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Stamp {
        let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Stamp { size: metadata.len(), modified_ns: modified.map_or(0, |since| since.as_nanos() as u64) }
    }
}

fn has_wildcard(path: &Path) -> bool {
    path.to_string_lossy().contains(['*', '?', '['])
}

/// The directory to which the names in a checkpoint are relative. It depends on the path's text alone.
pub(super) fn base(path: &Path) -> &Path {
    path.ancestors().skip(1).find(|directory| !has_wildcard(directory)).unwrap_or(Path::new(""))
}

fn is_ignored(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_ascii_lowercase();
    HIDDEN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || TEMPORARY_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// A directory such as `kind=spare.part` holds a value, and is not temporary.
fn is_ignored_directory(name: &OsStr) -> bool {
    let text = name.to_string_lossy();
    let is_value = text.contains('=') && !HIDDEN_PREFIXES.iter().any(|prefix| text.starts_with(prefix));
    is_ignored(name) && !is_value
}

/// Whether a listed file is ignored, given the end of its path in reverse.
fn is_in_ignored<'a>(mut names: impl Iterator<Item = &'a OsStr>) -> bool {
    names.next().is_some_and(is_ignored) || names.any(is_ignored_directory)
}

/// The files by their names relative to [`base`]. An existing path is taken literally, whatever characters it has.
pub(super) fn list(path: &Path) -> Result<BTreeMap<String, Stamp>> {
    let mut found = Found { path, files: BTreeMap::new() };
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => found.add(path)?,
        Ok(metadata) if metadata.is_dir() => {
            for entry in fs::read_dir(path).map_err(|error| io_error(path, &error))? {
                let entry = entry.map_err(|error| io_error(path, &error))?;
                if entry.path().is_dir() {
                    if holds_files(&entry.path())? {
                        return Err(has_subdirectory(path, &entry.file_name().to_string_lossy()));
                    }
                } else if !is_ignored(&entry.file_name()) {
                    found.add(&entry.path())?;
                }
            }
        }
        Ok(_) => {
            return Err(invalid("the input is a pipe or device, which cannot be read again after a failover")
                .at(shown(path))
                .with_remedy("save it to a file"));
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(io_error(path, &error)),
        Err(_) => found.add_matches()?,
    }
    Ok(found.files)
}

/// Whether a directory that is not ignored has a file that is not, at any depth.
fn holds_files(directory: &Path) -> Result<bool> {
    // The root of a mounted volume has a `lost+found`, which only root can read.
    if directory.file_name().is_some_and(|name| is_ignored_directory(name) || name == "lost+found") {
        return Ok(false);
    }
    let entries = match fs::read_dir(directory) {
        Ok(entries) => entries,
        // It was removed after it was listed.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(io_error(directory, &error)),
    };
    for entry in entries {
        let entry = entry.map_err(|error| io_error(directory, &error))?;
        let has_data =
            if entry.path().is_dir() { holds_files(&entry.path())? } else { !is_ignored(&entry.file_name()) };
        if has_data {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A subdirectory may hold more of the data, or files that have been put aside, so the path must say which.
fn has_subdirectory(path: &Path, name: &str) -> Error {
    invalid(format!("the directory has files in its subdirectory {}", quoted(name)))
        .at(shown(path))
        .with_remedy("end the path in /**/* to read subdirectories too, or in /* to leave them out")
}

/// As [`list`], for a name in a bucket. Empty objects are left out, since many tools mark folders with them.
pub(super) fn list_objects(bucket: &Store, name: &str, path: &Path) -> Result<BTreeMap<String, Stamp>> {
    let single = if name.is_empty() { None } else { bucket.stat(name)?.filter(|object| object.bytes > 0) };
    let objects = if let Some(object) = single {
        vec![object]
    } else {
        let literal = name.split('/').take_while(|segment| !has_wildcard(Path::new(segment))).collect::<Vec<_>>();
        let folder = literal.join("/");
        let wildcards = name[folder.len()..].trim_start_matches('/');
        let rest = if wildcards.is_empty() { "**/*" } else { wildcards };
        let pattern = glob::Pattern::new(rest)
            .map_err(|error| invalid(format!("the path is not a valid glob: {}", error.msg)).at(shown(path)))?;
        let options = glob::MatchOptions { require_literal_separator: true, ..glob::MatchOptions::new() };
        let mut objects = bucket.objects_in(&folder, rest.contains('/') || rest == "**")?;
        objects.retain(|object| {
            let inner = object.name.get(folder.len()..).unwrap_or_default().trim_start_matches('/');
            let is_hidden = is_in_ignored(inner.rsplit('/').map(OsStr::new));
            object.bytes > 0 && !inner.is_empty() && !is_hidden && pattern.matches_with(inner, options)
        });
        let subdirectory = objects.iter().filter(|_| wildcards.is_empty()).find_map(|object| {
            object.name.get(folder.len()..)?.trim_start_matches('/').split_once('/').map(|(name, _)| name)
        });
        if let Some(name) = subdirectory {
            return Err(has_subdirectory(path, name));
        }
        objects
    };
    if objects.len() > LISTED_FILES {
        return Err(too_many_files(path));
    }
    let skipped = base(Path::new(name)).as_os_str().len();
    let relative = |name: &str| name.get(skipped..).unwrap_or_default().trim_start_matches('/').to_owned();
    Ok(objects.iter().map(|object| (relative(&object.name), place::stamp(object))).collect())
}

pub(super) fn no_match(path: &Path) -> Error {
    invalid(format!("no file matches {}", shown(path)))
        .with_remedy("check the path, which every peer must see; hidden and temporary files are not read")
}

fn too_many_files(path: &Path) -> Error {
    let remedy = "narrow the path, or move files that have been read out of a watched directory";
    fatal(format!("there are more than {LISTED_FILES} files"), remedy).at(shown(path))
}

struct Found<'a> {
    path: &'a Path,
    files: BTreeMap<String, Stamp>,
}

impl Found<'_> {
    fn add(&mut self, file: &Path) -> Result<()> {
        let metadata = match fs::metadata(file) {
            Ok(metadata) if metadata.is_file() => metadata,
            Ok(_) => return Ok(()),
            // It was removed after it was listed. A broken link is an error.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !file.is_symlink() => return Ok(()),
            Err(error) => return Err(io_error(file, &error)),
        };
        let base = base(self.path);
        // The glob crate drops a leading `./`.
        let relative = file.strip_prefix(base).or_else(|_| file.strip_prefix(base.strip_prefix(".").unwrap_or(base)));
        let name = relative.unwrap_or(file).to_str().ok_or_else(|| not_unicode(file))?;
        self.files.insert(name.to_owned(), Stamp::of(&metadata));
        if self.files.len() > LISTED_FILES { Err(too_many_files(self.path)) } else { Ok(()) }
    }

    fn add_matches(&mut self) -> Result<()> {
        let path = self.path;
        let literal = path.ancestors().find(|directory| directory.is_dir()).unwrap_or(Path::new(""));
        let rest = path.strip_prefix(literal).unwrap_or(path);
        if !rest.iter().next().is_some_and(|first| has_wildcard(Path::new(first))) {
            return Err(no_match(path));
        }
        let escaped = PathBuf::from(glob::Pattern::escape(literal.to_str().ok_or_else(|| not_unicode(path))?));
        let pattern = escaped.join(rest);
        let matches = glob::glob(pattern.to_str().ok_or_else(|| not_unicode(path))?)
            .map_err(|error| invalid(format!("the path is not a valid glob: {}", error.msg)).at(shown(path)))?;
        let depth = |path: &Path| path.iter().filter(|name| *name != ".").count();
        for file in matches {
            let file = file.map_err(|error| io_error(error.path(), error.error()))?;
            if !is_in_ignored(file.iter().rev().take(depth(&file).saturating_sub(depth(literal)))) {
                self.add(&file)?;
            }
        }
        Ok(())
    }
}

fn not_unicode(path: &Path) -> Error {
    invalid("the file's name is not UTF-8").at(shown(path)).with_remedy("rename it")
}
