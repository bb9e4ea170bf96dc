//! The files and variables that a secret may name. They have a list of their own, so that no table can read them.

use super::{Allowlist, paths, quoted_path, refused};
use crate::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

/// A variable with such a name has no other purpose.
const OWN_VARIABLES: &str = "KEYSTEAD_SECRET_";

#[derive(Clone, Debug)]
pub(super) enum Place {
    /// Resolved at each check: a secret is often renewed by pointing a link at a new file or directory.
    Path(PathBuf),
    Variable(String),
    VariablePrefix(String),
}

impl Place {
    fn parse(text: &str) -> Result<Place> {
        match text.strip_prefix("env:").map(|name| name.split_once('*').ok_or(name)) {
            Some(Ok((prefix, ""))) => Ok(Place::VariablePrefix(prefix.to_owned())),
            Some(Err(name)) if !name.is_empty() => Ok(Place::Variable(name.to_owned())),
            None if Path::new(text).is_absolute() && !text.contains('*') => Ok(Place::Path(text.into())),
            _ => Err(Error::new(ErrorKind::Invalid, format!("{} is not a place for secrets", quoted(text)))
                .with_remedy("give an absolute path, env:NAME or env:PREFIX*")),
        }
    }
}

impl Allowlist {
    /// Lets secrets be read from these places: absolute paths with everything below them, `env:NAME` and `env:PREFIX*`.
    /// Without it, only `env:KEYSTEAD_SECRET_*` is allowed.
    pub fn secrets(mut self, places: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        self.secrets = places.into_iter().map(|place| Place::parse(place.as_ref())).collect::<Result<_>>()?;
        Ok(self)
    }

    /// Checks the file of a secret, which need not exist.
    pub fn check_secret_file(&self, path: &Path) -> Result<()> {
        let mut roots = self.secrets.iter().filter_map(|place| match place {
            Place::Path(root) => paths::resolve(root),
            _ => None,
        });
        match paths::resolve(path).filter(|real| path.is_absolute() && roots.any(|root| real.starts_with(root))) {
            None => Err(refused(
                format!("this peer may not read a secret from {}", quoted_path(path)),
                "give an absolute path, and add its directory to --allow-secrets on every peer",
            )),
            Some(real) if self.is_protected(&real) => {
                Err(refused(format!("{} belongs to the peer itself", quoted_path(path)), "use another file"))
            }
            Some(_) => Ok(()),
        }
    }

    /// Checks the environment variable of a secret.
    pub fn check_secret_variable(&self, name: &str) -> Result<()> {
        let covers = |place: &Place| match place {
            Place::Variable(allowed) => name == allowed,
            Place::VariablePrefix(prefix) => name.starts_with(prefix),
            Place::Path(_) => false,
        };
        if name.starts_with(OWN_VARIABLES) || self.secrets.iter().any(covers) {
            return Ok(());
        }
        Err(refused(
            format!("this peer may not read a secret from the variable {}", quoted(name)),
            "start its name with KEYSTEAD_SECRET_, or add env:NAME to --allow-secrets on every peer",
        ))
    }
}
