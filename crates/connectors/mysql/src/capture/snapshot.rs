//! Copies a view in the order of its key. Its connections take turns with chunks of rows.

use super::definition::{Definition, Key};
use super::page::{self, PAGE_BYTES};
use super::view::{Corrections, View};
use crate::binlog::Place;
use crate::catalog::select_list;
use crate::errors::{failed, unavailable};
use crate::literal::{self, identifier};
use crate::session::{Pool, Row, Session, Task, fetch, within};
use bytes::Bytes;
use keystead_stream::{Error, Result};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, error::TryRecvError};

/// A connection hands rows over in pieces, and reads this many ahead.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_AHEAD: usize = 64;
const SILENCE: Duration = Duration::from_secs(300);

/// Encoded rows, and the key up to which the table has been read; `None` at its end.
pub(super) type Page = (Vec<u8>, Option<Key>);

struct Chunk {
    query: String,
    is_last: bool,
}

enum Piece {
    Rows(Vec<u8>, Key),
    EndOfChunk,
    EndOfTable,
}

struct Plan {
    table: String,
    definition: Definition,
    corrections: Corrections,
    chunk_rows: u64,
}

fn interrupted() -> Error {
    unavailable("MySQL has stopped sending a table's rows")
}

impl Plan {
    /// The chunk after a key, which it moves to the chunk's end.
    async fn next_chunk(&self, connection: Option<&mut Conn>, after: &mut Option<Key>) -> Result<Chunk> {
        let Plan { table, definition, .. } = self;
        let columns = select_list(&definition.attributes);
        let Some(connection) = connection else {
            return Ok(Chunk { query: format!("SELECT {columns} FROM {table}"), is_last: true });
        };
        let order = Vec::from_iter(definition.key_columns().map(|it| identifier(&it.name))).join(", ");
        let rest = format!("FROM {table} FORCE INDEX (PRIMARY) WHERE {}", definition.bound(">", after.as_ref())?);
        let end = format!(
            "SELECT {} {rest} ORDER BY {order} LIMIT {}, 1",
            select_list(definition.key_columns()),
            self.chunk_rows - 1
        );
        let key_of = |row: Row| {
            let texts = definition.key_columns().enumerate().map(|(at, it)| it.text(row.get(at).unwrap_or_default()));
            texts.map(|text| Ok(Bytes::from(text?.into_owned()))).collect::<Result<Key>>()
        };
        *after = within(SILENCE, fetch(connection, end)).await?.map_err(failed)?.pop().map(key_of).transpose()?;
        let query = format!("SELECT {columns} {rest} AND {} ORDER BY {order}", definition.bound("<=", after.as_ref())?);
        Ok(Chunk { query, is_last: after.is_none() })
    }

    async fn deal(
        self: Arc<Self>,
        mut connection: Option<Conn>,
        mut after: Option<Key>,
        to: Vec<Sender<Result<Chunk>>>,
    ) {
        for copier in to.iter().cycle() {
            let chunk = self.next_chunk(connection.as_mut(), &mut after).await;
            let has_more = chunk.as_ref().is_ok_and(|chunk| !chunk.is_last);
            if copier.send(chunk).await.is_err() || !has_more {
                return;
            }
        }
    }

    async fn copy(
        self: Arc<Self>,
        mut connection: Conn,
        mut chunks: Receiver<Result<Chunk>>,
        to: Sender<Result<Piece>>,
    ) {
        while let Some(chunk) = chunks.recv().await {
            let end = async { self.copy_chunk(&mut connection, chunk?, &to).await }.await;
            let has_failed = end.is_err();
            if to.send(end).await.is_err() || has_failed {
                return;
            }
        }
    }

    async fn copy_chunk(&self, connection: &mut Conn, chunk: Chunk, to: &Sender<Result<Piece>>) -> Result<Piece> {
        let definition = &self.definition;
        let mut rows = within(SILENCE, connection.query_iter(chunk.query)).await?.map_err(failed)?;
        let (mut piece, mut last) = (Vec::new(), Vec::new());
        loop {
            let row = within(SILENCE, rows.next()).await?.map_err(failed)?.map(Row);
            if let Some(row) = &row {
                last = definition
                    .attributes
                    .iter()
                    .enumerate()
                    .map(|(at, it)| it.cell(row.get(at)))
                    .collect::<Result<_>>()?;
                if self.corrections.is_empty() || !self.corrections.contains_key(&definition.key_of(&last)) {
                    page::put_row(&mut piece, &last, &definition.key);
                }
            }
            if piece.len() >= PIECE_BYTES || row.is_none() && !piece.is_empty() {
                let rows = Piece::Rows(std::mem::take(&mut piece), definition.key_of(&last));
                to.send(Ok(rows)).await.map_err(|_| interrupted())?;
            }
            if row.is_none() {
                return Ok(if chunk.is_last { Piece::EndOfTable } else { Piece::EndOfChunk });
            }
        }
    }
}

/// The rows of a table, a page at a time.
pub(super) struct Pages {
    pub(super) place: Place,
    plan: Arc<Plan>,
    /// The connection with the next chunk is first.
    pieces: Vec<Receiver<Result<Piece>>>,
    /// The keys of the corrections that no page has reached.
    uncorrected: Vec<Key>,
    page: Page,
    _tasks: Vec<Task>,
}

impl Pages {
    /// Starts to copy the rows after a key, or all.
    pub(super) fn start(view: View, after: Option<Key>, chunk_rows: u64, pool: &Pool) -> Result<Pages> {
        let View { table, place, mut sessions, corrections } = view;
        let (name, uncorrected) =
            (literal::table(&table.capture.schema, &table.capture.table), corrections.keys().cloned().collect());
        let plan = Arc::new(Plan { table: name, definition: table.definition, corrections, chunk_rows });
        let mut connections = sessions.iter_mut().map(Session::take).collect::<Result<Vec<_>>>()?;
        let dealer = connections.pop_if(|_| plan.definition.is_ordered);
        let (mut copiers, mut pieces, mut tasks) = (Vec::new(), Vec::new(), Vec::new());
        for connection in connections {
            let ((copier, chunks), (sender, receiver)) = (mpsc::channel(1), mpsc::channel(PIECES_AHEAD));
            tasks.push(Task::spawn(plan.clone().copy(connection, chunks, sender))?);
            copiers.push(copier);
            pieces.push(receiver);
        }
        tasks.push(Task::spawn(plan.clone().deal(dealer, after.clone(), copiers))?);
        let mut pages = Pages { place, plan, pieces, uncorrected, page: Page::default(), _tasks: tasks };
        if after.is_some() {
            // Earlier segments get these changes from the log.
            pages.corrected((Vec::new(), after), pool)?;
        }
        Ok(pages)
    }

    /// `None` until a page is ready.
    pub(super) fn poll(&mut self, pool: &Pool) -> Result<Option<Page>> {
        loop {
            let piece = match self.pieces[0].try_recv() {
                Err(TryRecvError::Empty) => return Ok(None),
                piece => piece.map_err(|_| interrupted())??,
            };
            match piece {
                Piece::Rows(rows, key) if self.page.0.is_empty() || self.page.0.len() + rows.len() <= PAGE_BYTES => {
                    self.page.0.extend(rows);
                    self.page.1 = Some(key);
                }
                Piece::Rows(rows, key) => {
                    let full = std::mem::replace(&mut self.page, (rows, Some(key)));
                    return self.corrected(full, pool).map(Some);
                }
                Piece::EndOfChunk => self.pieces.rotate_left(1),
                Piece::EndOfTable => {
                    let rows = std::mem::take(&mut self.page.0);
                    return self.corrected((rows, None), pool).map(Some);
                }
            }
        }
    }

    /// Adds the corrections up to the page's end.
    fn corrected(&mut self, (mut rows, end): Page, pool: &Pool) -> Result<Page> {
        let Plan { definition, corrections, .. } = &*self.plan;
        let are_due = match &end {
            Some(end) if definition.is_ordered => definition.are_at_most(&self.uncorrected, end, pool)?,
            _ => vec![end.is_none(); self.uncorrected.len()],
        };
        for (key, is_due) in std::mem::take(&mut self.uncorrected).into_iter().zip(are_due) {
            if is_due { rows.extend(&corrections[&key]) } else { self.uncorrected.push(key) }
        }
        Ok((rows, end))
    }
}
