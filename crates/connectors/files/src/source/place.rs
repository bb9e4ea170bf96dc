//! Where files are: on this machine's file system, or in a store. A store's options, which may hold secrets, are
//! split off here, so every path that the source passes around can be shown.

use super::listing::{self, Stamp};
use bytes::Bytes;
use keystead_connectors::Allowlist;
use keystead_connectors::errors::shown;
use keystead_connectors::store::{self, Object, Store};
use keystead_stream::{Error, Result};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// An object is fetched in parts of this size.
const PART_BYTES: u64 = 8 << 20;

/// The URL in a path, if it is one.
pub(crate) fn url_in(path: &Path) -> Option<&str> {
    path.to_str().filter(|text| store::is_url(text))
}

/// A path or URL as a user gave it, for a message.
pub(crate) fn redacted(path: &Path) -> String {
    url_in(path).map_or_else(|| shown(path), |url| shown(Path::new(&store::redact(url))))
}

/// A file, directory or glob.
pub(crate) struct Place {
    /// Without options.
    pub(crate) path: PathBuf,
    /// The whole bucket, and the text in front of its objects' names in a path.
    bucket: Option<(Store, String)>,
}

impl Place {
    /// Opens nothing.
    pub(crate) fn new(path: &Path) -> Result<Place> {
        let Some(url) = url_in(path) else {
            Allowlist::installed().check_file(path)?;
            return Ok(Place { path: path.to_owned(), bucket: None });
        };
        let (bucket, prefix, name) = Store::open(url)?.into_bucket();
        Ok(match prefix.as_str() {
            "file:///" => Place { path: format!("/{name}").into(), bucket: None },
            _ => Place { path: format!("{prefix}{name}").into(), bucket: Some((bucket, prefix)) },
        })
    }

    /// The bucket and the name in it of a path in this place; `None` for a local one.
    pub(crate) fn in_bucket<'a>(&self, path: &'a Path) -> Option<(&Store, &'a str)> {
        let (bucket, prefix) = self.bucket.as_ref()?;
        Some((bucket, path.to_str()?.strip_prefix(prefix.as_str())?))
    }

    /// The files, by the names that a checkpoint holds.
    pub(super) fn list(&self) -> Result<BTreeMap<String, Stamp>> {
        match self.in_bucket(&self.path) {
            Some((bucket, name)) => listing::list_objects(bucket, name, &self.path),
            None => listing::list(&self.path),
        }
    }

    /// The path of a listed file.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        match self.bucket.as_ref().zip(self.in_bucket(&self.path)) {
            Some(((_, prefix), (_, pattern))) => {
                format!("{prefix}{}", listing::base(Path::new(pattern)).join(name).display()).into()
            }
            None => listing::base(&self.path).join(name),
        }
    }

    pub(super) fn open(&self, file: &Path) -> io::Result<Handle> {
        let Some((bucket, name)) = self.in_bucket(file) else {
            Allowlist::installed().check_file(file).map_err(carry)?;
            return File::open(file).map(Handle::Local);
        };
        let stamp = stamp(&bucket.stat(name).map_err(carry)?.ok_or(io::ErrorKind::NotFound)?);
        let (bucket, name) = (bucket.clone(), name.to_owned());
        Ok(Handle::Object(OpenObject { bucket, name, stamp, position: 0, part: None }))
    }
}

/// In whole seconds: a listing may be more exact than the answer about one object.
pub(super) fn stamp(object: &Object) -> Stamp {
    let seconds = u64::try_from(object.modified_ms / 1_000).unwrap_or(0);
    Stamp { size: object.bytes, modified_ns: seconds.saturating_mul(1_000_000_000) }
}

/// A store's error on its way through readers that know only [`io::Error`].
#[derive(Debug)]
pub(super) struct Carried(pub(super) Error);

impl std::fmt::Display for Carried {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Carried {}

fn carry(error: Error) -> io::Error {
    io::Error::other(Carried(error))
}

/// An open file or object.
pub(super) enum Handle {
    Local(File),
    Object(OpenObject),
}

pub(super) struct OpenObject {
    bucket: Store,
    name: String,
    /// As it was opened.
    stamp: Stamp,
    position: u64,
    /// The part that was fetched last, and where it starts.
    part: Option<(u64, Bytes)>,
}

impl Handle {
    /// The stamp of a handle that has just been opened.
    pub(super) fn first_stamp(&self) -> io::Result<Stamp> {
        if let Handle::Object(object) = self { Ok(object.stamp) } else { self.stamp() }
    }

    /// The stamp now. That of a deleted file is the last one known.
    pub(super) fn stamp(&self) -> io::Result<Stamp> {
        match self {
            Handle::Local(file) => Ok(Stamp::of(&file.metadata()?)),
            Handle::Object(it) => Ok(it.bucket.stat(&it.name).map_err(carry)?.as_ref().map_or(it.stamp, stamp)),
        }
    }

    /// The content as a local file. An object is copied to a temporary file that has no name.
    pub(super) fn local_file(&mut self) -> io::Result<File> {
        self.rewind()?;
        if let Handle::Local(file) = self {
            return file.try_clone();
        }
        let mut copy = io::BufWriter::with_capacity(1 << 20, tempfile::tempfile()?);
        io::copy(self, &mut copy)?;
        copy.flush()?;
        copy.rewind()?;
        Ok(copy.into_parts().0)
    }
}

impl OpenObject {
    fn fetch(&self, start: u64) -> io::Result<Bytes> {
        let end = self.stamp.size.min(start + PART_BYTES);
        let part = self.bucket.get_range(&self.name, start..end).map_err(carry)?.ok_or(io::ErrorKind::NotFound)?;
        if part.len() as u64 != end - start {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it has become shorter while it was being read"));
        }
        Ok(part)
    }
}

impl Read for Handle {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let object = match self {
            Handle::Local(file) => return file.read(buffer),
            Handle::Object(object) if object.position >= object.stamp.size => return Ok(0),
            Handle::Object(object) => object,
        };
        let start = object.position - object.position % PART_BYTES;
        let part = match object.part.take() {
            Some((known, part)) if known == start => part,
            _ => object.fetch(start)?,
        };
        let count = (&part[(object.position - start) as usize..]).read(buffer)?;
        object.position += count as u64;
        object.part = Some((start, part));
        Ok(count)
    }
}

impl Seek for Handle {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let object = match self {
            Handle::Local(file) => return file.seek(to),
            Handle::Object(object) => object,
        };
        object.position = match to {
            SeekFrom::Start(offset) => offset,
            SeekFrom::End(offset) => object.stamp.size.saturating_add_signed(offset),
            SeekFrom::Current(offset) => object.position.saturating_add_signed(offset),
        };
        Ok(object.position)
    }
}
