//! Stands for the file sink: one file per batch id, in a folder that all peers share and no fault reaches.
//!
//! Like the file sink, it keeps the first file of a name. It also compares every later batch of that name with it.

use super::workload::{Posting, Sum};
use crate::checks::Violation;
use crate::dice::Dice;
use keystead::stream::{BatchId, Error, ErrorKind, Result, Sink, Timestamp, Windowed};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Of 1,000 publications, so many fail before they write, and as many after.
const FAILURES: u32 = 15;
/// In some folders, shard 0 can publish only in every third period of this length, so that its parts could overtake it.
const OUTAGE_MS: u128 = 500;

/// The folders of the pipeline's three sinks.
#[derive(Clone)]
pub(super) struct Folders {
    pub journal: Folder<Posting>,
    pub totals: Folder<Windowed<u64, Sum>>,
    pub summaries: Folder<Windowed<u64, Sum>>,
}

impl Folders {
    pub fn new(seed: u64) -> Self {
        let journal = Folder::new(seed, "journal");
        Folders { journal, totals: Folder::new(seed, "totals"), summaries: Folder::new(seed, "summaries") }
    }

    pub fn violations(&self) -> Vec<Violation> {
        let all = [self.journal.lock().changed.clone(), self.totals.lock().changed.clone()];
        let changed = all.into_iter().flatten().chain(self.summaries.lock().changed.clone());
        changed.map(|what| Violation { check: "a batch never changes", what }).collect()
    }
}

#[derive(Clone)]
pub(super) struct Folder<T>(Arc<Mutex<Content<T>>>);

struct Content<T> {
    /// By launch, partition and batch number.
    files: BTreeMap<(u64, u32, u64), Vec<(Timestamp, T)>>,
    /// The events, in the order in which their files were written.
    events: Vec<T>,
    /// The first batch that differed from its file.
    changed: Option<String>,
    /// The peer that has just written a new file.
    writer: Option<String>,
    has_outages: bool,
    dice: Dice,
}

impl<T: Clone> Folder<T> {
    fn new(seed: u64, label: &str) -> Self {
        let (dice, has_outages) = (Dice::new(seed, label), Dice::new(seed, "outages").per_mille(400));
        Folder(Arc::new(Mutex::new(Content {
            files: BTreeMap::new(),
            events: Vec::new(),
            changed: None,
            writer: None,
            has_outages,
            dice,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Content<T>> {
        self.0.lock()
    }

    /// The sink through which a peer writes here.
    pub fn sink(&self, host: &str, linger: Duration) -> ToFolder<T> {
        ToFolder { folder: self.clone(), host: host.to_owned(), linger }
    }

    /// The number of events in all files.
    pub fn count(&self) -> usize {
        self.lock().events.len()
    }

    /// The events of all files, in the order of their publication.
    pub fn events(&self) -> Vec<T> {
        self.lock().events.clone()
    }

    /// The peer that has written a file since the last call.
    pub fn take_writer(&self) -> Option<String> {
        self.lock().writer.take()
    }
}

pub(super) struct ToFolder<T> {
    folder: Folder<T>,
    host: String,
    linger: Duration,
}

impl<T: Clone + PartialEq + Send + 'static> Sink<T> for ToFolder<T> {
    fn describe(&self) -> String {
        "simulated files".to_owned()
    }

    fn linger(&self) -> Duration {
        self.linger
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()> {
        let content = &mut *self.folder.lock();
        let now = crate::trace::now();
        let is_out = content.has_outages && id.partition == 0 && !(now.as_millis() / OUTAGE_MS).is_multiple_of(3);
        let is_out = is_out && now < super::QUIET_FROM;
        let mut may_fail = || match is_out || content.dice.per_mille(FAILURES) {
            true => Err(Error::new(ErrorKind::Unavailable, "a planned failure of the sink")),
            false => Ok(()),
        };
        may_fail()?;
        let name = format!("{}/{}/{}", id.sink, id.partition, id.number);
        crate::event!(&self.host, "publishes {name} with {} events", events.len());
        match content.files.get(&(id.launch, id.partition, id.number)) {
            Some(file) if *file == events => crate::tally::operations("batches published again", 1),
            Some(file) => {
                let what = format!("{name} had {} events, then {} that differ", file.len(), events.len());
                content.changed.get_or_insert(what);
            }
            None => {
                content.events.extend(events.iter().map(|(_, event)| event.clone()));
                content.files.insert((id.launch, id.partition, id.number), events);
                content.writer = Some(self.host.clone());
            }
        }
        may_fail()
    }
}
