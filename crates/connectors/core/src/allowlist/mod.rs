//! Limits the files and servers that connectors and stores may use.
//!
//! The checks are made where a file is opened or a connection is set up, so they hold for SQL, for every kind of
//! pipeline and for backups alike.

#[cfg(test)]
mod fuzz;
mod paths;
mod secrets;
#[cfg(test)]
mod tests;
mod urls;

use crate::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use urls::Prefix;

/// Stands for every directory or URL.
const ANY: &str = "*";

static INSTALLED: OnceLock<Allowlist> = OnceLock::new();

/// The directories and URLs that the connectors and stores of this process may use. A new one allows everything,
/// except as the place of a [secret](Allowlist::secrets).
///
/// ```
/// use keystead_connectors::Allowlist;
///
/// Allowlist::default().files(["/srv/events"])?.urls(["s3://lake/events", "kafka://broker:9092"])?.install()?;
/// # Ok::<(), keystead_stream::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Allowlist {
    /// `None` allows every one.
    directories: Option<Vec<PathBuf>>,
    urls: Option<Vec<Prefix>>,
    protected: Vec<PathBuf>,
    secrets: Vec<secrets::Place>,
}

impl Allowlist {
    /// Allows only these directories, with everything below them; `*` allows all. A symbolic link that leads out of
    /// them is refused.
    pub fn files(mut self, directories: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<Self> {
        let resolved = directories.into_iter().map(|directory| match directory.as_ref() {
            any if any == Path::new(ANY) => Ok(PathBuf::from("/")),
            directory => resolved_setting(directory),
        });
        self.directories = Some(resolved.collect::<Result<_>>()?);
        Ok(self)
    }

    /// Allows only these URLs, with everything below them; `*` allows all.
    pub fn urls(mut self, urls: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        let (any, urls): (Vec<_>, Vec<_>) = urls.into_iter().partition(|url| url.as_ref() == ANY);
        let prefixes = urls.iter().map(|url| Prefix::parse(url.as_ref())).collect::<Result<_>>()?;
        self.urls = any.is_empty().then_some(prefixes);
        Ok(self)
    }

    /// Also allows the store at a URL or path, such as the default directory for savepoints.
    pub fn store(mut self, url: &str) -> Result<Self> {
        let address = crate::store::Address::parse(url, &[])?;
        match (address.scheme.as_str(), &mut self.directories, &mut self.urls) {
            ("file", Some(directories), _) => directories.push(resolved_setting(&Path::new("/").join(&address.path))?),
            ("file", None, _) | (_, _, None) => {}
            (_, _, Some(urls)) => urls.push(Prefix::parse(url)?),
        }
        Ok(self)
    }

    /// Refuses a file or directory even if it lies in one that [`Allowlist::files`] or [`Allowlist::secrets`] allows.
    pub fn protect(mut self, path: impl AsRef<Path>) -> Result<Self> {
        self.protected.push(resolved_setting(path.as_ref())?);
        // Resolved at each check too: a key is often renewed by pointing a link at a new file.
        self.protected.extend(std::path::absolute(path).ok());
        Ok(self)
    }

    /// Applies the list to the whole process. This can be done once.
    pub fn install(self) -> Result<()> {
        INSTALLED.set(self).map_err(|_| Error::new(ErrorKind::Invalid, "this process has an allowlist already"))
    }

    /// The list of this process. A program's own connectors can consult it.
    pub fn installed() -> &'static Allowlist {
        static EVERYTHING: Allowlist =
            Allowlist { directories: None, urls: None, protected: Vec::new(), secrets: Vec::new() };
        INSTALLED.get().unwrap_or(&EVERYTHING)
    }

    /// Checks a file, directory or glob, which need not exist.
    pub fn check_file(&self, path: &Path) -> Result<()> {
        let Some(directories) = &self.directories else { return Ok(()) };
        let real = paths::resolve(path);
        let is_in = |roots: &[PathBuf]| real.as_ref().is_some_and(|real| roots.iter().any(|it| real.starts_with(it)));
        let shown = || quoted_path(path);
        if !is_in(directories) {
            let cause = format!("{} is outside the directories that this peer may use", shown());
            Err(refused(cause, "use an allowed directory, or add this one to --allow-files on every peer"))
        } else if real.as_ref().is_some_and(|real| self.is_protected(real)) {
            Err(refused(format!("{} belongs to the peer itself", shown()), "use another directory"))
        } else {
            Ok(())
        }
    }

    fn is_protected(&self, real: &Path) -> bool {
        self.protected.iter().filter_map(|path| paths::resolve(path)).any(|path| real.starts_with(path))
    }

    /// Checks a server's URL, which must not hold secrets.
    pub fn check_url(&self, url: &str) -> Result<()> {
        let Some(allowed) = &self.urls else { return Ok(()) };
        let wanted = Prefix::parse(url).ok();
        if wanted.is_some_and(|wanted| allowed.iter().any(|prefix| prefix.contains(&wanted))) {
            return Ok(());
        }
        Err(url_refused(url))
    }

    /// Checks a store's location and options. Options can name another server or a local file, so those that are not
    /// known to be harmless must be part of the allowed URL, or name an allowed server.
    pub(crate) fn check_store(&self, location: &str, options: &BTreeMap<String, String>) -> Result<()> {
        let others = options.iter().filter(|(name, value)| !urls::is_harmless(name, value));
        let Some(allowed) = &self.urls else {
            let mut files = others.filter(|(name, _)| urls::names_a_file(name));
            return files.try_for_each(|(_, path)| self.check_file(Path::new(path)));
        };
        let wanted = Prefix::parse(location).map_err(|_| url_refused(location))?;
        let matching: Vec<_> = allowed.iter().filter(|prefix| prefix.contains(&wanted)).collect();
        if matching.is_empty() {
            return Err(url_refused(location));
        }
        for (name, value) in others {
            let is_listed = matching.iter().any(|prefix| prefix.has_option(name, value));
            let is_allowed_server = urls::names_an_endpoint(name) && self.check_url(value).is_ok();
            if !is_listed && !is_allowed_server {
                let cause = format!("this peer may not use {} with that value of {}", quoted(location), quoted(name));
                return Err(refused(cause, "remove the option, or add the URL with it to --allow-urls on every peer"));
            }
        }
        Ok(())
    }
}

/// A host as it is written in a URL, such that no part of it is read as a port, path or query.
pub fn host_in_url(host: &str) -> String {
    match host.parse::<std::net::Ipv6Addr>() {
        Ok(address) => format!("[{address}]"),
        Err(_) => url::form_urlencoded::byte_serialize(host.as_bytes()).collect(),
    }
}

fn resolved_setting(path: &Path) -> Result<PathBuf> {
    paths::resolve(path).ok_or_else(|| {
        Error::new(ErrorKind::Invalid, format!("the path {} cannot be resolved", quoted_path(path)))
            .with_remedy("give a path without `..` and broken links")
    })
}

fn quoted_path(path: &Path) -> String {
    format!("\"{}\"", crate::errors::shown(path))
}

fn url_refused(url: &str) -> Error {
    let cause = format!("\"{}\" is not among the URLs that this peer may use", crate::errors::printable(url, 300));
    refused(cause, "use an allowed URL, or add this one to --allow-urls on every peer")
}

fn refused(cause: String, remedy: &str) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy(remedy)
}
