//! Decodes the next pieces of a large file on other cores, while the reader emits rows in the file's order.
//!
//! A piece ends at a line break, which may turn out to be within a quoted cell. It therefore counts only if all pieces
//! before it were decoded to their end.

use super::records::Records;
use crate::TextFiles;
use keystead_connectors::sql::source::{Batch, Prepare, Prepared};
use keystead_stream::Result;
use keystead_stream::engine::{CancelOnDrop, Cancellation};
use keystead_util::PROCESS_MEMORY;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock, Mutex, Weak};

/// The rows that a piece may have, which is far more than it usually has.
const PIECE_ROWS: usize = 8_192;
/// The reader could not emit the rows of more threads.
static THREADS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1).min(4));

/// The files that a process decodes ahead at a time.
const MOST_FILES: usize = 4;
/// Under a memory limit, one for so many bytes of it. A file takes up to 80 MiB.
const LIMIT_PER_FILE: u64 = 512 << 20;
static FILES: AtomicUsize = AtomicUsize::new(0);

/// One of [`MOST_FILES`].
struct Permit;

impl Drop for Permit {
    fn drop(&mut self) {
        FILES.fetch_sub(1, Relaxed);
    }
}

pub(super) struct Decoded {
    pub(super) batch: Batch,
    pub(super) prepared: Option<Prepared>,
    pub(super) rows: Vec<Range<usize>>,
    pub(super) used: usize,
    /// Whether the next piece starts at a record.
    pub(super) is_whole: bool,
}

/// The thread that locks it first decodes it.
struct Piece {
    text: Vec<u8>,
    decoded: Option<Decoded>,
}

struct Worker {
    records: Records,
    prepare: Option<Prepare>,
}

impl Worker {
    /// Returns whether the piece was waiting.
    fn decode(&mut self, piece: &mut Piece) -> bool {
        let text = std::mem::take(&mut piece.text);
        if !text.is_empty() {
            self.records.decode(&text, false, PIECE_ROWS);
            let (rows, used) = (std::mem::take(&mut self.records.rows), std::mem::take(&mut self.records.used));
            piece.decoded = self.records.columns.finish().ok().filter(|_| !rows.is_empty()).map(|batch| {
                let prepared = self.prepare.as_ref().and_then(|prepare| prepare(&batch));
                Decoded { batch, prepared, rows, used, is_whole: used == text.len() }
            });
        }
        !text.is_empty()
    }

    fn try_decode(&mut self, piece: &Mutex<Piece>) -> bool {
        piece.try_lock().is_ok_and(|mut piece| self.decode(&mut piece))
    }
}

/// It is valid within one file. Its threads end when it is dropped.
pub(super) struct Ahead {
    own: Worker,
    threads: Vec<SyncSender<Weak<Mutex<Piece>>>>,
    /// With their lengths, from the start of the window on.
    pieces: VecDeque<(usize, Arc<Mutex<Piece>>)>,
    piece_bytes: usize,
    _running: (CancelOnDrop, Permit),
}

impl Ahead {
    /// `None` without a second core or a permit.
    pub(super) fn start(records: impl Fn() -> Records, prepare: Option<&Prepare>, piece_bytes: usize) -> Option<Self> {
        let (others, permit) = (FILES.fetch_add(1, Relaxed), Permit);
        if others >= PROCESS_MEMORY.share(LIMIT_PER_FILE, MOST_FILES) || PROCESS_MEMORY.is_short() {
            return None;
        }
        let (worker, cancellation) =
            (|| Worker { records: records(), prepare: prepare.cloned() }, Cancellation::default());
        let spawn = |_| {
            let (sender, pieces) = sync_channel::<Weak<_>>(16);
            let (mut worker, cancellation) = (worker(), cancellation.clone());
            let work = move || {
                for piece in pieces.iter().filter_map(|piece| piece.upgrade()) {
                    cancellation.run(|| worker.try_decode(&piece));
                }
            };
            // It inherits the reader's low priority. The rows do not depend on its timing, so it needs no port.
            std::thread::Builder::new().name("keystead-decode".into()).spawn(work).ok().map(|_| sender)
        };
        let threads = Vec::from_iter((0..*THREADS).filter_map(spawn));
        let (pieces, _running) = (VecDeque::new(), (cancellation.on_drop(), permit));
        (!threads.is_empty()).then(|| Ahead { own: worker(), threads, pieces, piece_bytes, _running })
    }

    /// The rows at the start of the window. After `None` or a piece that is not whole, it must be dropped.
    pub(super) fn next(&mut self, files: &mut TextFiles) -> Result<Option<Decoded>> {
        while self.pieces.len() < 3 * (self.threads.len() + 1) && self.add_piece(files)? {}
        let Some((_, first)) = self.pieces.pop_front() else { return Ok(None) };
        while first.try_lock().is_err() && self.pieces.iter().any(|(_, later)| self.own.try_decode(later)) {}
        // After a panic, the reader meets its cause again and reports it.
        let Ok(mut piece) = first.lock() else { return Ok(None) };
        self.own.decode(&mut piece);
        Ok(piece.decoded.take())
    }

    fn add_piece(&mut self, files: &mut TextFiles) -> Result<bool> {
        let start: usize = self.pieces.iter().map(|(length, _)| length).sum();
        while matches!(files.window(), (text, false) if text.len() < start + self.piece_bytes) {
            files.fill()?;
        }
        let text = files.window().0.get(start..start + self.piece_bytes).unwrap_or_default();
        let Some(last) = memchr::memrchr(b'\n', text) else { return Ok(false) };
        let piece = Arc::new(Mutex::new(Piece { text: text[..=last].to_vec(), decoded: None }));
        self.threads.iter().for_each(|thread| drop(thread.try_send(Arc::downgrade(&piece))));
        self.pieces.push_back((last + 1, piece));
        Ok(true)
    }
}
