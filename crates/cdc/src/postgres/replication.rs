//! Receives a slot's messages in a task, which keeps the connection alive while the pipeline is slow.

use super::login::Wire;
use super::position::Position;
use super::session::{Task, block_on, identifier};
use super::unavailable;
use bytes::{BufMut, Bytes};
use keystead_connectors::postgres::Postgres;
use keystead_stream::Result;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend::CopyData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender, error::TryRecvError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What is received ahead of the reader, apart from one larger message.
const AHEAD_BYTES: usize = 4 << 20;
const STATUS_EVERY: Duration = Duration::from_millis(500);
/// The server is given up after this many unanswered reports. Decoding a large transaction can keep it silent.
const UNANSWERED: u32 = 240;
/// The server sends each message by itself. Letting them gather saves both sides a wake-up for each.
const GATHER: Duration = Duration::from_millis(1);
/// There is no such pause while a read gives this much.
const ENOUGH_BYTES: usize = 64 << 10;

type Received = Result<(Vec<Bytes>, OwnedSemaphorePermit)>;

pub(super) struct Replication {
    received: UnboundedReceiver<Received>,
    messages: std::vec::IntoIter<Bytes>,
    /// What the task is to confirm, or 0.
    confirmed: Arc<AtomicU64>,
    _task: Task,
}

impl Replication {
    /// Takes the slot. Blocks.
    pub(super) fn start(database: Postgres, user: String, position: &Position) -> Result<Replication> {
        let Position { slot, lsn, .. } = position;
        // This grammar has no strings with escapes.
        let publication = identifier(&position.publication).replace('\'', "''");
        let command = format!(
            "START_REPLICATION SLOT {} LOGICAL {:X}/{:X} (proto_version '1', publication_names '{publication}')",
            identifier(slot),
            lsn >> 32,
            *lsn as u32
        );
        let wire = block_on(async move { Wire::start(&database, &user, &command).await })?;
        let ((sender, received), confirmed) = (mpsc::unbounded_channel(), Arc::<AtomicU64>::default());
        let shared = confirmed.clone();
        let task = Task::spawn(async move {
            if let Err(error) = receive(wire, &sender, &shared).await {
                drop(sender.send(Err(error)));
            }
        })?;
        Ok(Replication { received, messages: Vec::new().into_iter(), confirmed, _task: task })
    }

    /// The next message, if one has arrived.
    pub(super) fn poll(&mut self) -> Result<Option<Bytes>> {
        if self.messages.len() == 0 {
            match self.received.try_recv() {
                Ok(received) => self.messages = received?.0.into_iter(),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => return Err(unavailable("the replication connection has ended")),
            }
        }
        Ok(self.messages.next())
    }

    /// Lets the server forget the transactions before an LSN.
    pub(super) fn confirm(&self, lsn: u64) {
        self.confirmed.store(lsn, Relaxed);
    }
}

#[allow(clippy::disallowed_methods, reason = "no simulation reaches a database")]
async fn receive(mut wire: Wire, sender: &UnboundedSender<Received>, confirmed: &AtomicU64) -> Result<()> {
    let (room, mut ticks) = (Arc::new(Semaphore::new(AHEAD_BYTES)), tokio::time::interval(STATUS_EVERY));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut messages, mut written, mut unanswered) = (Vec::new(), 0, 0);
    while unanswered < UNANSWERED {
        while let Some(message) = wire.take()? {
            if let Message::CopyData(body) = message {
                let keepalive = body.data().strip_prefix(b"k").and_then(<[u8]>::first_chunk);
                written = keepalive.map_or(written, |lsn| u64::from_be_bytes(*lsn));
                messages.push(body.into_bytes());
            }
        }
        let bytes = messages.iter().map(|it| it.len() + size_of::<Bytes>()).sum::<usize>().min(AHEAD_BYTES);
        tokio::select! {
            read = wire.read(), if messages.is_empty() => unanswered = read.map(|()| 0)?,
            Ok(permit) = room.clone().acquire_many_owned(bytes as u32), if !messages.is_empty() => {
                drop(sender.send(Ok((std::mem::take(&mut messages), permit))));
                if bytes < ENOUGH_BYTES {
                    tokio::time::sleep(GATHER).await;
                }
            }
            _ = ticks.tick() => {
                unanswered += u32::from(messages.is_empty());
                let status = status(written, confirmed.swap(0, Relaxed), messages.is_empty());
                wire.send(|out| CopyData::new(&status[..]).map(|data| data.write(out))).await?;
            }
        }
    }
    Err(unavailable("PostgreSQL does not answer on the replication connection"))
}

/// A server that shuts down waits until all that it has sent is flushed, or is written while `flushed` is 0.
fn status(written: u64, flushed: u64, wants_reply: bool) -> Vec<u8> {
    let mut status = vec![b'r'];
    [written.max(flushed), flushed, flushed, 0].into_iter().for_each(|number| status.put_u64(number));
    status.push(wants_reply.into());
    status
}
