//! Keeps a connector built with the current values of its secrets, and decides what its errors mean for a pipeline.

use crate::secrets::Secret;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Stands for a value where a connector is built only to describe itself.
pub const PLACEHOLDER: &str = "unset";
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Shorter values occur in messages by chance, and hiding them there would give them away.
const MIN_HIDDEN_BYTES: usize = 4;

type Build<T> = Box<dyn Fn(&[String]) -> Result<T> + Send + Sync>;

/// Something that is built from the values of secrets at its first use, and again when they have changed.
pub struct Rotating<T> {
    secrets: Vec<Secret>,
    build: Build<T>,
    /// With when its values were last read.
    last: Mutex<Option<(Instant, Arc<Built<T>>)>>,
}

/// One build of a [`Rotating`].
#[non_exhaustive]
pub struct Built<T> {
    /// What was built.
    pub inner: T,
    /// What it was built with.
    pub values: Vec<String>,
}

impl<T> Rotating<T> {
    /// Does no I/O.
    pub fn new(secrets: Vec<Secret>, build: impl Fn(&[String]) -> Result<T> + Send + Sync + 'static) -> Self {
        Rotating { secrets, build: Box::new(build), last: Mutex::new(None) }
    }

    fn read(&self) -> Result<Vec<String>> {
        self.secrets.iter().map(Secret::read).collect()
    }

    fn current(&self) -> Result<Arc<Built<T>>> {
        #[allow(clippy::disallowed_methods, reason = "connectors to other systems are not simulated")]
        let (mut last, now) = (self.last.lock(), Instant::now());
        if let Some((_, built)) = last.as_ref().filter(|(read, _)| now < *read + READ_INTERVAL) {
            return Ok(built.clone());
        }
        let values = self.read()?;
        let built = match last.take() {
            Some((_, built)) if built.values == values => built,
            _ => Arc::new(Built { inner: (self.build)(&values).map_err(|error| hide(&error, &values))?, values }),
        };
        *last = Some((now, built.clone()));
        Ok(built)
    }

    /// Uses the current build. May block.
    pub fn with<R>(&self, work: impl FnOnce(&Arc<Built<T>>) -> Result<R>) -> Result<R> {
        let built = self.current()?;
        work(&built).map_err(|error| self.failed(&built, &error))
    }

    /// What an error of a build means. Whatever fails with outdated values is tried again with the new ones.
    pub fn failed(&self, built: &Arc<Built<T>>, error: &Error) -> Error {
        let is_outdated = self.read().is_ok_and(|values| values != built.values);
        if is_outdated || is_refused_login(error) {
            // A client may remember a refusal.
            self.last.lock().take_if(|(_, last)| Arc::ptr_eq(last, built));
        }
        if is_outdated { retried(&hide(error, &built.values)) } else { judge(error, &built.values) }
    }
}

/// An error without these values. A refused login is retried, since a server and a secret never change together.
pub fn judge(error: &Error, values: &[String]) -> Error {
    let hidden = hide(error, values);
    if values.is_empty() || !is_refused_login(error) {
        return hidden;
    }
    retried(&hidden).with_remedy(format!("{}; the pipeline continues when its secrets are right", hidden.remedy()))
}

/// No kind of error says this, but every connector's remedy does. Unlike a cause, it has no text of the other side.
fn is_refused_login(error: &Error) -> bool {
    let remedy = error.remedy();
    error.kind() == ErrorKind::Fatal
        && remedy.starts_with("check ")
        && ["password", "credentials", "permissions"].iter().any(|word| remedy.contains(word))
}

fn retried(error: &Error) -> Error {
    Error::new(ErrorKind::Unavailable, error.cause()).at(error.location()).with_remedy(error.remedy())
}

/// An error without these values, which a server may have quoted.
pub fn hide(error: &Error, values: &[String]) -> Error {
    // Of "Bearer TOKEN" and "user:password" it may quote the last part alone.
    let ends = values.iter().filter_map(|value| Some(value.split_once([' ', ':'])?.1));
    // Of a webhook's URL it may quote the path.
    let paths = values.iter().filter_map(|value| value.split_once("://")?.1.split_once('/')?.1.split('?').next());
    let mut parts = Vec::from_iter(values.iter().map(String::as_str).chain(ends).chain(paths));
    parts.retain(|part| part.len() >= MIN_HIDDEN_BYTES);
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    let clean = |text: &str| parts.iter().fold(text.to_owned(), |text, part| text.replace(part, "******"));
    Error::new(error.kind(), clean(error.cause()))
        .at(clean(error.location()))
        .with_remedy(clean(error.remedy()))
        .with_code(error.code())
}
