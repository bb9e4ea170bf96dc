//! Where a secret is, and how a peer reads it.

use crate::Allowlist;
use crate::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fmt, fs};

/// The most bytes of a secret's value.
pub const MAX_VALUE_BYTES: usize = 16 << 10;

type ReadNamed = Arc<dyn Fn(&str) -> Result<String> + Send + Sync>;

/// The secrets that `CREATE SECRET` has made in one grid. `GridBuilder::secrets` gives them.
#[derive(Clone)]
pub struct Secrets(ReadNamed);

impl Secrets {
    /// Secrets whose current values a function gives by name, for tests or another store of secrets.
    pub fn new(read: impl Fn(&str) -> Result<String> + Send + Sync + 'static) -> Self {
        Secrets(Arc::new(read))
    }

    /// The secret with this name. It need not exist yet.
    pub fn named(&self, name: impl Into<String>) -> Secret {
        Secret(Place::Named(name.into(), self.clone()))
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secrets")
    }
}

/// A reference to a secret. It holds no value.
#[derive(Clone, Debug)]
pub struct Secret(Place);

#[derive(Clone, Debug)]
enum Place {
    Named(String, Secrets),
    File(PathBuf),
    Variable(String),
}

impl Secret {
    /// The text of a file on each peer, without a byte order mark and its last line break. [`Allowlist::secrets`] must
    /// allow it.
    pub fn file(path: impl Into<PathBuf>) -> Self {
        Secret(Place::File(path.into()))
    }

    /// An environment variable of each peer. [`Allowlist::secrets`] must allow it.
    pub fn variable(name: impl Into<String>) -> Self {
        Secret(Place::Variable(name.into()))
    }

    /// Its current value. May block. One that is missing or empty is `Unavailable`: it may be being replaced.
    pub fn read(&self) -> Result<String> {
        self.read_within(Allowlist::installed())
    }

    pub(crate) fn read_within(&self, list: &Allowlist) -> Result<String> {
        let (bytes, place, remedy) = match &self.0 {
            Place::Named(name, secrets) => return (secrets.0)(name),
            Place::File(path) => {
                let target = path.canonicalize().ok();
                let bytes = match list.check_secret_file(path) {
                    Ok(()) => read_file(path),
                    // The list refuses a link that it cannot follow, which happens while Kubernetes renews a volume.
                    Err(_) if has_broken_link(path) || path.canonicalize().ok() != target => {
                        Err(io::Error::other("a link in its path cannot be followed"))
                    }
                    Err(refusal) => return Err(refusal),
                };
                (bytes, format!("file {path:?}"), "put the value into that file on every peer")
            }
            Place::Variable(name) => {
                list.check_secret_variable(name)?;
                let bytes = env::var_os(name).map(|value| value.into_encoded_bytes());
                let bytes = bytes.ok_or_else(|| io::Error::other("it is not set"));
                (bytes, format!("variable {}", quoted(name)), "start every peer with the value in that variable")
            }
        };
        let value = bytes.and_then(|bytes| match bytes.len() {
            0 => Err(io::Error::other("it is empty")),
            1..=MAX_VALUE_BYTES => String::from_utf8(bytes).map_err(|_| io::Error::other("it is not UTF-8")),
            _ => Err(io::Error::other(format!("it has more than {MAX_VALUE_BYTES} bytes"))),
        });
        value.map_err(|error| {
            let cause = format!("no secret can be read from the {place}: {error}");
            Error::new(ErrorKind::Unavailable, cause).with_remedy(remedy)
        })
    }
}

fn has_broken_link(path: &Path) -> bool {
    path.ancestors().any(|part| part.is_symlink() && !part.exists())
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    // Enough to exceed the limit also without a byte order mark and a line break.
    fs::File::open(path)?.take(MAX_VALUE_BYTES as u64 + 6).read_to_end(&mut bytes)?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    Ok(bytes.strip_suffix(b"\r\n").or(bytes.strip_suffix(b"\n")).unwrap_or(bytes).to_vec())
}
