//! A child's side of a change: it writes the pieces of its parents.

use super::{FILLING_ROW, reply};
use crate::entry::{self, RowWrite};
use crate::executor::BoxedJob;
use crate::executor::run::{Ended, Run, Waiting};
use crate::executor::turn::{Turn, own_rows};
use crate::repartition::{Piece, encode};
use bytes::Bytes;
use keystead_base::failpoint;

impl Run {
    /// Proposes a piece, and answers when it is committed.
    pub(super) async fn fill(&mut self, job: BoxedJob, piece: Piece) -> Result<(), Ended> {
        let (mut turn, is_first) = (Turn::default(), self.repartition.filling.is_empty());
        let accepted = match self.replica.memory().is_exhausted() {
            true => Err(self.memory_full()),
            false => self.repartition.filling.accept(&piece),
        };
        if accepted == Ok(true) {
            failpoint::reach("repartition-piece");
            if is_first {
                self.create_indexes(&mut turn);
            }
            for (row, value) in piece.rows {
                let write = if let Some(value) = value { RowWrite::put(row, value) } else { RowWrite::drop(row) };
                self.put_copied(&mut turn, write);
            }
            if let Some(start) = self.repartition.filling.start(piece.parents) {
                // The revision starts the change feed, so the entries need a batch of their own before it.
                self.propose(std::mem::take(&mut turn)).await?;
                own_rows(start.time, start.revision).into_iter().for_each(|write| self.put_copied(&mut turn, write));
            }
            let progress = RowWrite::put(Bytes::from_static(FILLING_ROW), encode(&self.repartition.filling));
            self.put_copied(&mut turn, progress);
        }
        // A repeated piece is answered like a read, once the batches before it are committed.
        turn.waiting.push(Waiting { job, body: accepted.and_then(|_| reply(&())) });
        self.propose(turn).await
    }

    /// All that derives from entries is copied with them, except indexes, which have rows for the whole partition.
    fn put_copied(&mut self, turn: &mut Turn, write: RowWrite) {
        turn.bytes += entry::encoded_len(&write);
        self.index(turn, &write);
        self.view.write(self.next, write.row.clone(), write.value().cloned());
        turn.add(write);
    }
}
