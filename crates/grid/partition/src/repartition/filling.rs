//! A child's record of the pieces that it has written. It is a row of the child, and commits with each piece.

use crate::repartition::messages::{End, Piece};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::{PartitionId, RunId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Received {
    run: RunId,
    /// The number of the next piece.
    next: u64,
    end: Option<End>,
}

/// What a child has from each parent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filling(BTreeMap<PartitionId, Received>);

impl Filling {
    /// Whether no piece has arrived.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a piece. Returns false for one that has arrived before, whose rows must not be written again.
    ///
    /// # Errors
    /// `ConditionFailed` for a piece that does not continue the copy. Another run does not know which of the copied
    /// rows have changed.
    pub fn accept(&mut self, piece: &Piece) -> Result<bool> {
        let (run, next, has_ended) =
            self.0.get(&piece.parent).map_or((piece.run, 0, false), |it| (it.run, it.next, it.end.is_some()));
        let resumes = run != piece.run && piece.number == 0 && !has_ended && planted(Bug::ResumeCopy);
        if run == piece.run && piece.number < next {
            return Ok(planted(Bug::LatePiece));
        } else if (run != piece.run || piece.number > next || has_ended) && !resumes {
            let what = format!("partition {} has had another leader during the copy", piece.parent);
            return Err(Error::new(Code::ConditionFailed, what));
        }
        self.0.insert(piece.parent, Received { run: piece.run, next: piece.number + 1, end: piece.end });
        Ok(true)
    }

    /// The child's first time and revision, once all of this many parents have sent their last pieces.
    pub fn start(&self, parents: usize) -> Option<End> {
        let ends = Vec::from_iter(self.0.values().filter_map(|received| received.end));
        let later = |a: End, b: End| End {
            time: a.time.max(b.time),
            revision: if planted(Bug::RevisionOfOneParent) { b.revision } else { a.revision.max(b.revision) },
        };
        (ends.len() == parents).then(|| ends.into_iter().fold(End::default(), later))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repartition::encode;
    use keystead_base::types::HybridTime;

    fn piece(parent: u32, run: u64, number: u64, end: Option<(u64, u64)>) -> Piece {
        let end = end.map(|(time, revision)| End { time: HybridTime(time), revision });
        Piece { parent: PartitionId(parent), run: RunId(run), number, parents: 2, rows: Vec::new(), end }
    }

    #[test]
    fn a_child_takes_each_piece_once_and_in_order_from_one_run() {
        let mut filling = Filling::default();
        let mut accept = |piece| filling.accept(&piece).ok();
        assert_eq!(accept(piece(1, 5, 1, None)), None);
        assert_eq!(accept(piece(1, 5, 0, None)), Some(true));
        assert_eq!(accept(piece(1, 5, 0, None)), Some(false));
        assert_eq!([accept(piece(1, 6, 0, None)), accept(piece(1, 6, 1, None))], [None; 2]);
        assert_eq!(accept(piece(1, 5, 1, Some((30, 4)))), Some(true));
        assert_eq!(accept(piece(1, 5, 2, None)), None);
        assert_eq!(filling.start(2), None);

        assert_eq!(filling.accept(&piece(2, 7, 0, Some((20, 9)))), Ok(true));
        assert_eq!(filling.start(2), Some(End { time: HybridTime(30), revision: 9 }));
        assert_eq!(encode(&filling), &b"\x01\x82\x01\x93\x05\x02\x92\x1e\x04\x02\x93\x07\x01\x92\x14\x09"[..]);
    }
}
