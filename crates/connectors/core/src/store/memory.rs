//! Stores in memory, for simulations and tests.

use super::address::Address;
use super::{Backend, Object, Store, Stores};
use bytes::Bytes;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Serves every URL from one set of objects in memory; only the URL's path counts. Clones share the objects.
#[derive(Clone, Default)]
pub struct MemoryStores {
    objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    is_down: Arc<AtomicBool>,
    write_time: Duration,
    observer: Option<Observer>,
}

type Observer = Arc<dyn Fn(Moment, &str) + Send + Sync>;

/// When [`MemoryStores::observed`] calls its observer.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    BeforeWrite,
    AfterWrite,
    AfterRead,
}

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for MemoryStores {}
impl std::panic::RefUnwindSafe for MemoryStores {}

impl MemoryStores {
    /// Stores whose writes block for this long in real time, so not for simulations.
    pub fn slow(write_time: Duration) -> Self {
        MemoryStores { write_time, ..MemoryStores::default() }
    }

    /// While it is down, every call fails with the kind `Unavailable`.
    pub fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Relaxed);
    }

    /// The same objects, with an observer that gets each access's path. It may block, to delay a caller in a test.
    #[doc(hidden)]
    pub fn observed(&self, observer: impl Fn(Moment, &str) + Send + Sync + 'static) -> Self {
        MemoryStores { observer: Some(Arc::new(observer)), ..self.clone() }
    }

    fn observe(&self, moment: Moment, path: &str) {
        if let Some(observer) = &self.observer {
            observer(moment, path);
        }
    }

    fn write<T>(&self, path: &str, write: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T) -> Result<T> {
        if !self.write_time.is_zero() {
            std::thread::sleep(self.write_time);
        }
        self.observe(Moment::BeforeWrite, path);
        let outcome = write(&mut *self.objects()?);
        self.observe(Moment::AfterWrite, path);
        Ok(outcome)
    }

    fn objects(&self) -> Result<MutexGuard<'_, BTreeMap<String, Bytes>>> {
        if self.is_down.load(Relaxed) {
            return Err(Error::new(ErrorKind::Unavailable, "the store is not available"));
        }
        Ok(self.objects.lock())
    }
}

impl Stores for MemoryStores {
    fn open(&self, url: &str) -> Result<Store> {
        Ok(Store { backend: Arc::new(self.clone()), address: Address::parse(url, &[])? })
    }
}

fn inside<'a>(folder: &str, path: &'a str) -> Option<&'a str> {
    if folder.is_empty() { Some(path) } else { path.strip_prefix(folder)?.strip_prefix('/') }
}

impl Backend for MemoryStores {
    fn put(&self, path: &str, content: Bytes) -> Result<()> {
        self.write(path, |objects| drop(objects.insert(path.to_owned(), content)))
    }

    fn put_new(&self, path: &str, content: Bytes) -> Result<bool> {
        self.write(path, |objects| !objects.contains_key(path) && objects.insert(path.to_owned(), content).is_none())
    }

    fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let within = |at: u64, content: &Bytes| at.min(content.len() as u64) as usize;
        let found = self.objects()?.get(path).cloned();
        self.observe(Moment::AfterRead, path);
        Ok(found.map(|content| content.slice(within(start, &content)..within(end, &content))))
    }

    fn size(&self, path: &str) -> Result<Option<u64>> {
        Ok(self.objects()?.get(path).map(|content| content.len() as u64))
    }

    fn list(&self, folder: &str) -> Result<Vec<Object>> {
        let objects = self.objects()?;
        let below = objects.iter().filter(|(path, _)| inside(folder, path).is_some());
        Ok(below.map(|(path, it)| Object { name: path.clone(), bytes: it.len() as u64, modified_ms: 0 }).collect())
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self
            .objects()?
            .keys()
            .filter_map(|path| Some(inside(folder, path)?.split_once('/')?.0.to_owned()))
            .collect())
    }

    fn delete(&self, path: &str) -> Result<()> {
        self.objects()?.remove(path);
        Ok(())
    }
}
