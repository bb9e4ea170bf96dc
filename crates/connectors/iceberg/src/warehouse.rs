//! The files of a table. Every location, whoever names it, is opened as a [`Store`] and so meets the allowlist.

use crate::catalog::Properties;
use crate::{fatal, invalid, unsupported};
use iceberg::io::{FileIO, OutputFile};
use keystead_connectors::errors::printable;
use keystead_connectors::{Allowlist, store::Store};
use keystead_stream::{Error, ErrorKind, Result};
use std::cell::RefCell;
use std::collections::HashMap;
use std::task::{Context, Poll, Waker};

const MAX_READ_BYTES: u64 = 256 << 20;
const MAX_STORES: usize = 16;
/// Iceberg's properties and the store's options for them.
const LOGIN: [(&str, &str); 3] = [
    ("s3.access-key-id", "access_key_id"),
    ("s3.secret-access-key", "secret_access_key"),
    ("s3.session-token", "session_token"),
];
const PLACE: [(&str, &str); 3] = [("s3.endpoint", "endpoint"), ("s3.region", "region"), ("client.region", "region")];

#[derive(Default)]
pub(crate) struct Warehouse {
    s3_options: Vec<(&'static str, String)>,
    /// By folder. They keep their connections.
    stores: RefCell<HashMap<String, Store>>,
}

/// The store's URL for a folder. Iceberg's locations are not percent-encoded, and readers take them literally.
pub(crate) fn store_url(folder: &str) -> Result<String> {
    let (scheme, path) = match folder.strip_prefix("file://").or(folder.strip_prefix("file:")).unwrap_or(folder) {
        local if local.starts_with('/') => ("file:///".to_owned(), local.trim_start_matches('/')),
        _ => folder.split_once("://").map(|(scheme, path)| (format!("{scheme}://"), path)).unwrap_or_default(),
    };
    let has_odd_part = path.trim_end_matches('/').split('/').any(|part| matches!(part, "" | "." | ".."));
    if has_odd_part || path.contains(['?', '#', '\\']) || path.contains(char::is_control) {
        let shown = printable(folder.split('?').next().unwrap_or_default(), 300);
        let remedy = "use a location such as s3://bucket/dir or file:///dir, without ?, #, .. or //";
        return Err(invalid(format!("the location \"{shown}\" cannot be used"), remedy));
    }
    Ok(scheme + &path.replace('%', "%25").replace(' ', "%20"))
}

/// Checks a folder for which there are no credentials yet.
pub(crate) fn check_allowed(folder: &str) -> Result<()> {
    let url = store_url(folder)?;
    if url.starts_with("file:") { Store::open(&url).map(drop) } else { Allowlist::installed().check_url(&url) }
}

impl Warehouse {
    /// Takes the user's properties, and the catalogue's where those are silent.
    pub(crate) fn configure(&mut self, own: &Properties, offered: &Properties) {
        let uses_role = own.get("s3.instance-role").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let login = if uses_role || own.contains_key(LOGIN[0].0) { own } else { offered };
        let mut options = Vec::from_iter(uses_role.then(|| ("instance_credentials", "true".to_owned())));
        for (names, from) in [(LOGIN, login), (PLACE, offered), (PLACE, own)] {
            options.extend(names.iter().filter_map(|(name, option)| Some((*option, from.get(*name)?.clone()))));
        }
        if options != self.s3_options {
            *self = Warehouse { s3_options: options, ..Warehouse::default() };
        }
    }

    pub(crate) fn open(&self, folder: &str) -> Result<Store> {
        let mut stores = self.stores.borrow_mut();
        if let Some(store) = stores.get(folder) {
            return Ok(store.clone());
        } else if stores.len() >= MAX_STORES {
            stores.clear();
        }
        let options = self.s3_options.iter().filter(|_| folder.starts_with("s3"));
        let store = Store::open_with(&store_url(folder)?, &Vec::from_iter(options.map(|(name, it)| (*name, &**it))))?;
        Ok(stores.entry(folder.to_owned()).or_insert(store).clone())
    }

    fn on<T>(&self, location: &str, work: impl FnOnce(Store, &str) -> Result<T>) -> Result<T> {
        let (folder, name) = location.rsplit_once('/').unwrap_or((location, ""));
        work(self.open(folder)?, name)
    }

    pub(crate) fn read<T>(&self, location: &str, parse: impl FnOnce(&[u8]) -> iceberg::Result<T>) -> Result<T> {
        let shown = || printable(location, 300);
        match self.on(location, |store, name| store.get_range(name, 0..MAX_READ_BYTES + 1))? {
            Some(bytes) if bytes.len() as u64 > MAX_READ_BYTES => {
                Err(fatal(format!("{} has over 256 MiB", shown()), "rewrite the table's manifests"))
            }
            Some(bytes) => parse(&bytes).map_err(unsupported),
            // Its snapshot may have been replaced and expired since the table was loaded.
            None => Err(Error::new(ErrorKind::Unavailable, format!("the table's file {} is missing", shown()))
                .with_remedy("if this lasts, make sure that all peers see the same warehouse")),
        }
    }

    pub(crate) fn write<T>(
        &self,
        location: &str,
        encode: impl AsyncFnOnce(OutputFile) -> iceberg::Result<T>,
    ) -> Result<T> {
        let (description, bytes) = Self::encode(location, encode)?;
        self.put(location, bytes).map(|()| description)
    }

    /// Lets the library encode a file in memory, where it never waits.
    pub(crate) fn encode<T>(
        location: &str,
        encode: impl AsyncFnOnce(OutputFile) -> iceberg::Result<T>,
    ) -> Result<(T, Vec<u8>)> {
        let memory = FileIO::new_with_memory();
        let mut encoding = Box::pin(async {
            let description = encode(memory.new_output(location)?).await?;
            iceberg::Result::Ok((description, memory.new_input(location)?.read().await?))
        });
        let Poll::Ready(encoded) = encoding.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
            return Err(unsupported("its encoder waits"));
        };
        encoded.map(|(description, bytes)| (description, bytes.into())).map_err(unsupported)
    }

    pub(crate) fn put(&self, location: &str, bytes: Vec<u8>) -> Result<()> {
        self.on(location, |store, name| store.put(name, bytes.into()))
    }

    /// Deletes a file that no snapshot names. If that fails it is an orphan, which readers never see.
    pub(crate) fn discard(&self, location: &str) {
        self.on(location, |store, name| store.delete(name)).ok();
    }
}
