//! Reasons for moves, and the operator's pause. Pure.
//!
//! While movement is paused, no move starts and the transfers of moves in progress are suspended. Lost replicas are
//! still re-created unless the pause includes repairs.

use super::codec::{Extra, Row};
use super::keys::MetaKey;
use super::planner::RowChange;
use super::rows::PlacementRow;
use super::view::MetaView;
use keystead_base::error::Result;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a partition moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveReason {
    /// A replica's node is declared dead.
    Lost,
    /// There were fewer nodes than replicas.
    Missing,
    /// A replica's node is unreachable.
    Away,
    /// A replica's node is alive and being removed.
    Removed,
    /// A replica's node is being drained.
    Drained,
    /// Rebalancing, so that every node gets its share.
    Share,
    /// A reason added by a later version.
    #[serde(other)]
    Other,
}

impl MoveReason {
    /// Whether the move restores lost redundancy. By default a pause does not stop such moves.
    pub fn is_repair(self) -> bool {
        matches!(self, MoveReason::Lost | MoveReason::Missing | MoveReason::Away)
    }

    const ALL: [MoveReason; 6] = [
        MoveReason::Lost,
        MoveReason::Missing,
        MoveReason::Away,
        MoveReason::Removed,
        MoveReason::Drained,
        MoveReason::Share,
    ];

    /// Its name in rows and messages.
    pub fn name(self) -> &'static str {
        match self {
            MoveReason::Lost => "lost",
            MoveReason::Missing => "missing",
            MoveReason::Away => "away",
            MoveReason::Removed => "removed",
            MoveReason::Drained => "drained",
            MoveReason::Share => "share",
            MoveReason::Other => "other",
        }
    }

    /// The reason of this name.
    pub fn of_name(name: &str) -> MoveReason {
        MoveReason::ALL.into_iter().find(|reason| reason.name() == name).unwrap_or(MoveReason::Other)
    }

    /// A human-readable description.
    pub fn sentence(self) -> &'static str {
        match self {
            MoveReason::Lost => "a replica's peer is declared dead",
            MoveReason::Missing => "there were fewer peers than replicas",
            MoveReason::Away => "a replica's peer is unreachable",
            MoveReason::Removed => "a replica's peer is being removed",
            MoveReason::Drained => "a replica's peer is being drained",
            MoveReason::Share => "every peer gets its share",
            MoveReason::Other => "a reason that this version does not know",
        }
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.sentence())
    }
}

/// The row that exists while movement is paused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseRow {
    /// Who paused it (self-reported).
    pub by: String,
    /// When: Unix milliseconds.
    pub since_ms: u64,
    /// Whether repairs are paused too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repairs_too: bool,
    /// Fields of later versions.
    #[serde(flatten)]
    pub extra: Extra,
}

impl Row for PauseRow {}

impl PauseRow {
    /// Whether a move with this reason may start or continue.
    pub fn allows(&self, why: MoveReason) -> bool {
        why.is_repair() && !self.repairs_too
    }
}

impl MetaView {
    /// Whether moves with this reason may start or continue.
    pub fn may_move(&self, why: MoveReason) -> bool {
        self.pause.as_ref().is_none_or(|pause| pause.row.allows(why))
    }

    /// Whether snapshot transfers for this row may proceed. A transfer to a lagging replica outside a move is never
    /// paused.
    pub fn may_copy(&self, row: &PlacementRow) -> bool {
        !row.is_moving() || row.why.is_none_or(|why| self.may_move(why))
    }
}

/// Pauses movement, or updates an existing pause with the latest request.
///
/// # Errors
/// `Internal` when the row cannot be encoded.
pub fn pause(view: &MetaView, by: &str, now_ms: u64, repairs_too: bool) -> Result<Vec<RowChange>> {
    let present = view.pause.as_ref();
    if present.is_some_and(|pause| pause.row.by == by && pause.row.repairs_too == repairs_too) {
        return Ok(Vec::new());
    }
    let extra = present.map(|pause| pause.row.extra.clone()).unwrap_or_default();
    let row = PauseRow { by: by.to_owned(), since_ms: now_ms, repairs_too, extra };
    RowChange::of(&MetaKey::Pause, present.map(|pause| pause.revision), &row).map(|change| vec![change])
}

/// A guard for moves that were planned from this view, so that none starts after a pause that the view lacks.
pub(super) fn same_pause(view: &MetaView) -> Result<RowChange> {
    match &view.pause {
        Some(pause) => RowChange::of(&MetaKey::Pause, Some(pause.revision), &pause.row),
        None => Ok(RowChange::absent(&MetaKey::Pause)),
    }
}

/// Resumes movement; no change if it is not paused.
pub fn resume(view: &MetaView) -> Vec<RowChange> {
    view.pause.iter().map(|pause| RowChange::delete(&MetaKey::Pause, pause.revision)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::Rows;
    use super::*;

    #[test]
    fn a_pause_is_a_row_that_names_who_asked_and_spares_repairs() {
        let mut rows = Rows::founded(3);
        rows.write_all(&pause(&rows.view(), "ann", 5, false).expect("encodes"));
        assert_eq!(rows.rows["pause"].1, "\u{1}{\"by\":\"ann\",\"since_ms\":5}");
        let view = rows.view();
        assert!(pause(&view, "ann", 9, false).expect("encodes").is_empty(), "asked again: nothing new");
        assert!(view.may_move(MoveReason::Lost) && !view.may_move(MoveReason::Share));
        rows.write_all(&pause(&view, "bob", 9, true).expect("encodes"));
        assert_eq!(rows.rows["pause"].1, "\u{1}{\"by\":\"bob\",\"since_ms\":9,\"repairs_too\":true}");
        assert!(!rows.view().may_move(MoveReason::Lost));
        rows.write_all(&resume(&rows.view()));
        assert!(rows.view().may_move(MoveReason::Share) && resume(&rows.view()).is_empty());
    }

    #[test]
    fn a_reason_of_a_later_version_is_kept_for_a_reason() {
        let read = |text: &str| serde_json::from_str::<MoveReason>(text).expect("a reason");
        assert_eq!((read("\"drained\""), read("\"split\"")), (MoveReason::Drained, MoveReason::Other));
        for reason in MoveReason::ALL {
            assert_eq!(serde_json::to_value(reason).expect("text"), reason.name());
            assert_eq!(MoveReason::of_name(reason.name()), reason);
        }
    }
}
