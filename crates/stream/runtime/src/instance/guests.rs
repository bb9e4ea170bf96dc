//! The splits that a peer without data reads for the leaders of their shards.
//!
//! A message is a tag byte and MessagePack with field names.

use super::Launched;
use super::batch::{Batch, Bounds, Opening, Reading};
use crate::errors::coded;
use crate::runtime::Runtime;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::Read;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub(crate) const MESSAGE_TAG: u8 = 0xB2;
pub(super) const KEEP_EVERY: Duration = Duration::from_secs(3);
/// A reader whose leader is silent for so long is closed. It may hold a replication slot.
const UNUSED_AFTER: Duration = Duration::from_secs(15);
/// The leader may hear of a launch a moment earlier.
const LAUNCH_WAIT: Duration = Duration::from_secs(1);
const LAUNCH_PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub launch: u64,
    pub revision: u64,
    pub shards: u32,
    /// The source's node and the split.
    pub split: (usize, u32),
    pub session: u64,
    pub order: Order,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// With an opening it replaces the split's session. Batches are numbered from 0, and each is read once.
    Read {
        opening: Option<Box<Opening>>,
        batch: u64,
        bounds: Bounds,
    },
    /// The session is still in use.
    Keep,
    Close,
}

struct Guest {
    session: u64,
    next_batch: u64,
    /// `None` while a thread has it.
    reading: Option<Box<Reading>>,
    used_at: Instant,
}

/// Those of one pipeline, by node and split. A reader is dropped outside of the lock, because that may wait.
#[derive(Default)]
pub(crate) struct Guests(Mutex<BTreeMap<(usize, u32), Guest>>);

impl Guests {
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub fn close_unused(&self) {
        self.close(|_, guest| guest.used_at.elapsed() >= UNUSED_AFTER);
    }

    fn close(&self, is_meant: impl Fn(&(usize, u32), &Guest) -> bool) {
        let mut guests = self.0.lock();
        let (closed, kept): (BTreeMap<_, _>, _) =
            std::mem::take(&mut *guests).into_iter().partition(|(split, guest)| is_meant(split, guest));
        *guests = kept;
        drop(guests);
        drop(closed);
    }

    /// Marks a request's session as used, if it is still open.
    fn with<T>(&self, request: &Request, work: impl FnOnce(&mut Guest) -> T) -> Option<T> {
        let mut guests = self.0.lock();
        let guest = guests.get_mut(&request.split).filter(|guest| guest.session == request.session)?;
        guest.used_at = Instant::now();
        Some(work(guest))
    }
}

impl Runtime {
    pub(crate) async fn read_for_leader(&self, payload: &[u8]) -> Result<Bytes> {
        let mut request: Request = decode(payload)?;
        let pipeline = self.launched_as(&request).await?;
        let close = |request: &Request| {
            pipeline.guests.close(|split, guest| (*split, guest.session) == (request.split, request.session));
        };
        let (opening, batch, bounds) = match &mut request.order {
            Order::Read { opening, batch, bounds } => (opening.take(), *batch, *bounds),
            Order::Keep => {
                pipeline.guests.with(&request, |_| ());
                return Ok(Bytes::new());
            }
            Order::Close => {
                close(&request);
                return Ok(Bytes::new());
            }
        };
        if let Some(opening) = opening {
            open(&pipeline, &request, *opening)?;
        }
        let batch = read(&pipeline, &request, batch, bounds).await;
        if !batch.as_ref().is_ok_and(|batch| batch.read != Read::End) {
            close(&request);
        }
        encode(&batch?)
    }

    async fn launched_as(&self, request: &Request) -> Result<Arc<Launched>> {
        let until = Instant::now() + LAUNCH_WAIT;
        loop {
            match self.launched(request.launch).transpose()? {
                Some(it) if (it.revision, it.layout.shards) == (request.revision, request.shards) => return Ok(it),
                _ if Instant::now() < until => clock::sleep(LAUNCH_PAUSE).await,
                _ => return Err(Error::new(Code::NotReady, "the pipeline does not run there as it does here")),
            }
        }
    }
}

fn open(pipeline: &Launched, request: &Request, opening: Opening) -> Result<()> {
    let (node, split) = request.split;
    if !pipeline.dataflow.portable.contains(&node) || opening.shard >= pipeline.layout.shards {
        return Err(Error::new(Code::ConditionFailed, "its code for the pipeline has no such portable source"));
    }
    let reading = Some(Reading::new(pipeline, node, split, opening));
    let guest = Guest { session: request.session, next_batch: 0, reading, used_at: Instant::now() };
    let former = pipeline.guests.0.lock().insert(request.split, guest);
    drop(former);
    Ok(())
}

async fn read(pipeline: &Launched, request: &Request, number: u64, bounds: Bounds) -> Result<Batch> {
    let reading = pipeline.guests.with(request, |guest| guest.reading.take().filter(|_| guest.next_batch == number));
    let reading = reading.flatten().ok_or_else(|| Error::new(Code::NotReady, "its reader was closed or replaced"))?;
    let first = reading.events();
    let (reading, batch) = pipeline.pool.io(move || reading.read_batch(bounds)).await?;
    pipeline.env.guest_events.fetch_add(reading.events() - first, Relaxed);
    let mut reading = Some(reading);
    pipeline.guests.with(request, |guest| (guest.reading, guest.next_batch) = (reading.take(), number + 1));
    batch.map_err(|error| coded(&error))
}

pub(super) fn encode<T: Serialize>(message: &T) -> Result<Bytes> {
    crate::query::encode_tagged(MESSAGE_TAG, message)
}

pub(super) fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    crate::query::decode_tagged(MESSAGE_TAG, payload)
}
