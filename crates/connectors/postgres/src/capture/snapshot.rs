//! Copies a table in the order of its key, over several connections that share one of the server's snapshots.

use super::catalog::{Definition, table_name};
use super::chunks::Chunks;
use super::position::{PAGE_BYTES, Position};
use super::session::{Session, Task, block_on, literal};
use super::visibility::Segment;
use super::{PostgresCdc, malformed, publication, slot, unavailable};
use crate::connection::failed as postgres_failed;
use bytes::{Buf, Bytes, BytesMut};
use futures::TryStreamExt;
use keystead_connectors::change::Cell;
use keystead_stream::Result;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, error::TryRecvError};

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
/// A connection hands rows over in pieces, and reads this many ahead.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_AHEAD: usize = 64;
const SILENCE: Duration = Duration::from_secs(300);
/// Stands for the values of a row that is too large. `COPY` has no such escape.
const TOO_LARGE: &[u8] = br"\X";

/// Whole lines, or `None` at the end. A channel that closes without that has failed.
type Lines = Result<Option<Bytes>>;
type Chunk = (Receiver<Lines>, Task);

/// A transaction that sees a table at one moment.
pub(super) struct View {
    session: Session,
    exported: String,
    table: String,
    pub(super) definition: Definition,
    pub(super) segment: Segment,
}

impl View {
    /// Blocks.
    pub(super) fn open(settings: &PostgresCdc, control: &Session, position: &Position, table: usize) -> Result<View> {
        slot::wait_for_barrier(control, position.barrier)?;
        let capture = &position.tables[table].capture;
        let (session, table) = (block_on(Session::connect_again(settings.database.clone()))?, table_name(capture));
        // The lock of any SELECT, but before the snapshot: a table that is rewritten after that would look empty.
        let row = session.row(format!(
            "{BEGIN}; LOCK {table} IN ACCESS SHARE MODE; SELECT pg_export_snapshot(), pg_current_snapshot()"
        ))?;
        // This commit also flushes the asynchronous ones that the snapshot sees, so that no crash takes them back.
        let horizon = control.row("SELECT pg_logical_emit_message(true, 'keystead', '') - '0/0'")?.number(0)?;
        let definition = publication::check_table(&session, capture, Some(&position.publication))?;
        let segment = Segment::parse(row.text(1), horizon).ok_or_else(malformed)?;
        Ok(View { session, exported: row.text(0).to_owned(), table, definition, segment })
    }

    /// Starts to copy the rows after a key, or all.
    pub(super) fn copy(self, settings: PostgresCdc, after: Option<Vec<String>>) -> Result<Pages> {
        let ((pages, receiver), (chunks, queue)) = (mpsc::channel(1), mpsc::channel(settings.connections));
        let task = Task::spawn(async move {
            let view = Arc::new(self);
            let copied = tokio::try_join!(view.start_chunks(settings, after, chunks), fill_pages(queue, &pages));
            drop(pages.send(copied.map(|_| None)).await);
        })?;
        Ok(Pages { receiver, _task: task })
    }

    async fn start_chunks(
        self: &Arc<Self>,
        settings: PostgresCdc,
        after: Option<Vec<String>>,
        chunks: Sender<Chunk>,
    ) -> Result<()> {
        let mut ranges = Chunks::new(&self.session, (&self.table, &self.definition), settings.chunk_rows, after);
        let ((give_back, mut idle), mut connections) = (mpsc::unbounded_channel(), 0);
        loop {
            let (query, is_last) = ranges.next().await?;
            let session = if is_last {
                self.session.clone()
            } else if connections < settings.connections && idle.is_empty() {
                connections += 1;
                let session = Session::connect_again(settings.database.clone()).await?;
                session.fetch(&format!("{BEGIN}; SET TRANSACTION SNAPSHOT {}", literal(&self.exported))).await?;
                session
            } else {
                idle.recv().await.ok_or_else(interrupted)?
            };
            let ((pieces, receiver), view, give_back) = (mpsc::channel(PIECES_AHEAD), self.clone(), give_back.clone());
            let task = Task::spawn(async move {
                let copied = view.copy_chunk(&session, &query, &pieces).await;
                drop(give_back.send(session));
                drop(pieces.send(copied.map(|()| None)).await);
            })?;
            if chunks.send((receiver, task)).await.is_err() || is_last {
                return Ok(());
            }
        }
    }

    async fn copy_chunk(&self, session: &Session, query: &str, pieces: &Sender<Lines>) -> Result<()> {
        let lines = session.0.copy_out(&format!("COPY ({query}) TO STDOUT")).await.map_err(postgres_failed)?;
        let (mut lines, mut piece) = (std::pin::pin!(lines), BytesMut::with_capacity(PIECE_BYTES));
        // The server sends one message for each row.
        while let Some(line) = lines.try_next().await.map_err(postgres_failed)? {
            let line = if line.len() > PAGE_BYTES { self.only_key(&line) } else { line };
            if piece.len() + line.len() > PIECE_BYTES {
                send(pieces, &mut piece).await?;
                piece.reserve(PIECE_BYTES);
            }
            piece.extend_from_slice(&line);
        }
        send(pieces, &mut piece).await
    }

    fn only_key(&self, line: &[u8]) -> Bytes {
        let fields = line[..line.len() - 1].split(|byte| *byte == b'\t').enumerate();
        let fields = fields.map(|(at, field)| if self.definition.key.contains(&at) { field } else { TOO_LARGE });
        [Vec::from_iter(fields).join(&b'\t'), vec![b'\n']].concat().into()
    }
}

fn interrupted() -> keystead_stream::Error {
    unavailable("PostgreSQL has stopped sending a table's rows")
}

async fn send(to: &Sender<Lines>, lines: &mut BytesMut) -> Result<()> {
    if lines.is_empty() {
        return Ok(());
    }
    to.send(Ok(Some(lines.split().freeze()))).await.map_err(|_| interrupted())
}

#[allow(clippy::disallowed_methods, reason = "no simulation reaches a database")]
async fn receive<T>(from: &mut Receiver<T>) -> Result<Option<T>> {
    tokio::time::timeout(SILENCE, from.recv()).await.map_err(|_| interrupted())
}

async fn fill_pages(mut chunks: Receiver<Chunk>, pages: &Sender<Lines>) -> Result<()> {
    let mut page = BytesMut::with_capacity(PAGE_BYTES);
    while let Some((mut pieces, _task)) = receive(&mut chunks).await? {
        while let Some(piece) = receive(&mut pieces).await?.ok_or_else(interrupted)?? {
            if page.len() + piece.len() > PAGE_BYTES {
                send(pages, &mut page).await?;
                page.reserve(PAGE_BYTES);
            }
            page.extend_from_slice(&piece);
        }
    }
    send(pages, &mut page).await
}

/// The rows of a table, a page at a time.
pub(super) struct Pages {
    receiver: Receiver<Lines>,
    _task: Task,
}

impl Pages {
    pub(super) fn poll(&mut self) -> Result<Poll<Option<Bytes>>> {
        match self.receiver.try_recv() {
            Ok(page) => page.map(Poll::Ready),
            Err(TryRecvError::Empty) => Ok(Poll::Pending),
            Err(TryRecvError::Disconnected) => Err(interrupted()),
        }
    }
}

/// Takes the first row off a page. The values of one that was too large are missing.
pub(super) fn take_row(page: &mut Bytes, columns: usize) -> Result<Vec<Cell>> {
    let line = &page[..memchr::memchr(b'\n', page).ok_or_else(malformed)?];
    let has_escapes = memchr::memchr(b'\\', line).is_some();
    let (mut row, mut start) = (Vec::with_capacity(columns), 0);
    for end in memchr::memchr_iter(b'\t', line).chain([line.len()]).take(columns) {
        row.push(match &line[start..end] {
            br"\N" => Cell::Null,
            TOO_LARGE => Cell::Missing,
            field if has_escapes && field.contains(&b'\\') => Cell::Text(unescape(field).into()),
            _ => Cell::Text(page.slice(start..end)),
        });
        start = end + 1;
    }
    page.advance(line.len() + 1);
    if row.len() == columns { Ok(row) } else { Err(malformed()) }
}

pub(super) fn last_row(page: &Bytes, columns: usize) -> Result<Vec<Cell>> {
    let start = memchr::memrchr_iter(b'\n', page).nth(1).map_or(0, |at| at + 1);
    take_row(&mut page.slice(start..), columns)
}

fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = field.iter().copied();
    let next = || match bytes.next()? {
        b'\\' => bytes.next().map(|escaped| match escaped {
            b'b' => 0x08,
            b't' => b'\t',
            b'n' => b'\n',
            b'v' => 0x0B,
            b'f' => 0x0C,
            b'r' => b'\r',
            other => other,
        }),
        byte => Some(byte),
    };
    std::iter::from_fn(next).collect()
}
