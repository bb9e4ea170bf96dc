//! Receives a slot's messages on a thread, which keeps the connection alive while the pipeline is slow.

use super::login::Wire;
use super::pgoutput;
use super::position::Position;
use super::session::{TIMEOUT, identifier};
use super::unavailable;
use crate::Postgres;
use bytes::{BufMut, Bytes};
use keystead_stream::Result;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend::CopyData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender, error::TryRecvError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_postgres::config::Host;

/// What is received ahead of the reader, apart from one larger message.
const AHEAD_BYTES: usize = 4 << 20;
const STATUS_EVERY: Duration = Duration::from_millis(500);
/// The server is given up after this many unanswered reports. Decoding a large transaction can keep it silent.
const UNANSWERED: u32 = 240;
/// The server sends each message by itself. A pause saves both sides a wake-up for each. During a long one TCP
/// also joins them into fewer packets.
const SHORTEST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(32);
/// There is no such pause while a read gives this much.
const ENOUGH_BYTES: usize = 32 << 10;

type Received = Result<(Vec<Bytes>, OwnedSemaphorePermit)>;

pub(super) struct Replication {
    received: UnboundedReceiver<Received>,
    messages: std::vec::IntoIter<Bytes>,
    /// What the thread is to confirm, or 0.
    confirmed: Arc<AtomicU64>,
    _running: oneshot::Sender<()>,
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
        let ((sender, received), confirmed) = (mpsc::unbounded_channel(), Arc::<AtomicU64>::default());
        let (shared, (started, has_started)) = (confirmed.clone(), std::sync::mpsc::sync_channel(1));
        // A Unix socket holds only some hundred messages, and the server would wait for the rest of a long pause.
        let is_local = matches!(database.endpoint()?.0.get_hosts(), [Host::Unix(_)]);
        let longest_pause = if is_local { SHORTEST_PAUSE } else { LONGEST_PAUSE };
        let work = async move {
            let wire = match Wire::start(&database, &user, &command).await {
                Ok(wire) => wire,
                Err(error) => return drop(started.send(Err(error))),
            };
            drop(started.send(Ok(())));
            if let Err(error) = receive(wire, &sender, &shared, longest_pause).await {
                drop(sender.send(Err(error)));
            }
        };
        let _running = spawn(work)?;
        has_started.recv_timeout(TIMEOUT).map_err(|_| unavailable("PostgreSQL does not answer"))??;
        Ok(Replication { received, messages: Vec::new().into_iter(), confirmed, _running })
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

/// Runs work until the result is dropped. It has a thread of its own, because a shared runtime would still be woken by
/// every packet during a pause.
fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Result<oneshot::Sender<()>> {
    let (running, dropped) = oneshot::channel();
    let no_thread = |error| unavailable(format!("no thread can start: {error}"));
    let run = move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
        runtime.block_on(futures::future::select(std::pin::pin!(work), dropped));
    };
    std::thread::Builder::new().name("keystead-slot".into()).spawn(run).map_err(no_thread)?;
    Ok(running)
}

/// How far the server is behind its commits, in microseconds of its own clock.
#[derive(Default)]
struct Lag {
    committed: i64,
    sent: i64,
}

impl Lag {
    fn note(&mut self, message: &[u8]) {
        if let Some((sent, committed)) = pgoutput::times(message) {
            (self.sent, self.committed) = (sent, committed.unwrap_or(self.committed));
        }
    }

    /// Adds about a tenth to the delay that changes have already.
    fn pause(&self, longest: Duration) -> Duration {
        let micros = u64::try_from(self.sent.saturating_sub(self.committed)).unwrap_or(0);
        Duration::from_micros(micros / 10).clamp(SHORTEST_PAUSE, longest)
    }
}

#[allow(clippy::disallowed_methods, reason = "no simulation reaches a database")]
async fn receive(
    mut wire: Wire,
    sender: &UnboundedSender<Received>,
    confirmed: &AtomicU64,
    longest_pause: Duration,
) -> Result<()> {
    let (room, mut ticks) = (Arc::new(Semaphore::new(AHEAD_BYTES)), tokio::time::interval(STATUS_EVERY));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut messages, mut written, mut unanswered, mut lag) = (Vec::new(), 0, 0, Lag::default());
    while unanswered < UNANSWERED {
        while let Some(message) = wire.take()? {
            if let Message::CopyData(body) = message {
                let keepalive = body.data().strip_prefix(b"k").and_then(<[u8]>::first_chunk);
                written = keepalive.map_or(written, |lsn| u64::from_be_bytes(*lsn));
                lag.note(body.data());
                messages.push(body.into_bytes());
            }
        }
        let bytes = messages.iter().map(|it| it.len() + size_of::<Bytes>()).sum::<usize>().min(AHEAD_BYTES);
        tokio::select! {
            read = wire.read(), if messages.is_empty() => unanswered = read.map(|()| 0)?,
            Ok(permit) = room.clone().acquire_many_owned(bytes as u32), if !messages.is_empty() => {
                drop(sender.send(Ok((std::mem::take(&mut messages), permit))));
                if bytes < ENOUGH_BYTES {
                    std::thread::sleep(lag.pause(longest_pause));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_age_of_the_transaction_that_is_being_sent() {
        let data = |sent_ms: i64, body: &[u8]| [b"w", &[0; 16][..], &(sent_ms * 1_000).to_be_bytes(), body].concat();
        let begin = |ms: i64| [b"B", &[0; 8][..], &(ms * 1_000).to_be_bytes(), &[0; 4]].concat();
        let messages = [
            data(500, &begin(499)),
            data(539, b"U"),
            b"k".to_vec(),
            data(900, b"C"),
            data(901, &begin(900)),
            data(902, &begin(950)),
        ];
        let mut lag = Lag::default();
        let pauses = messages.map(|message| {
            lag.note(&message);
            lag.pause(LONGEST_PAUSE).as_millis()
        });
        assert_eq!(pauses, [1, 4, 4, 32, 1, 1]);
    }
}
