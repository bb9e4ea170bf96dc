//! Keeps one row per key of an input without retractions: the deduplications, and top-1.

use crate::data::{Row, Value};
use crate::operators::state::{KeyState, Keyed, Place, damaged, time_key, time_of};
use crate::operators::{Built, Change, Changes, Input, Replay, RowOperator, decode, put_order};
use crate::plan::{Rank, RankOrder};
use keystead_stream::engine::{Context, Kind, Scope, TimeDomain, Timer, varint};
use keystead_stream::{Result, Timestamp};

pub(super) fn build(rank: &Rank, input: &Input) -> Result<Built> {
    let (order, with_number, width, ttl_ms) = (rank.order.clone(), rank.with_number, input.types.len(), input.ttl_ms);
    let emits_versions = input.has_versions && order == RankOrder::LastByTime;
    input.built("single", &rank.keys, &input.row_signature(&rank.order), move || Single {
        order: order.clone(),
        with_number,
        emits_versions,
        width,
        kept: Keyed::new(ttl_ms),
        rank: Vec::new(),
    })
}

/// The header is: stage (1) | length of the rank (varint) | rank | row.
struct Kept {
    stage: Stage,
    rank_len: usize,
    /// The bytes that the row is compared by, then the row.
    bytes: Vec<u8>,
    /// If this step has changed it: the row from before with its time, if it had one.
    before: Option<Option<(Timestamp, Row)>>,
    time: Timestamp,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Empty = 0,
    /// The row waits for the watermark.
    Waiting = 1,
    /// The row was emitted, and a better one replaces it.
    Shown = 2,
    /// The row's output is final, so it is not kept.
    Final = 3,
}

impl KeyState for Kept {
    type Shape = ();

    fn open((): &(), _: &Place, header: Option<&[u8]>) -> Result<Self> {
        let mut kept = Kept { stage: Stage::Empty, rank_len: 0, bytes: Vec::new(), before: None, time: Timestamp::MIN };
        if let Some(header) = header {
            let (stage, mut rest) = header.split_first().ok_or_else(damaged)?;
            let stages = [Stage::Empty, Stage::Waiting, Stage::Shown, Stage::Final];
            kept.stage = *stages.get(usize::from(*stage)).ok_or_else(damaged)?;
            let rank = varint::take_bytes(&mut rest).ok_or_else(damaged)?;
            kept.set(rank, rest);
        }
        Ok(kept)
    }

    fn save(&mut self, (): &(), _: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        header.push(self.stage as u8);
        varint::put(header, self.rank_len as u64);
        header.extend_from_slice(&self.bytes);
        Ok(self.stage != Stage::Empty)
    }

    fn bytes(&self) -> usize {
        0
    }

    fn is_waiting(&self) -> bool {
        self.stage == Stage::Waiting
    }
}

impl Kept {
    fn set(&mut self, rank: &[u8], row: &[u8]) {
        self.rank_len = rank.len();
        self.bytes.clear();
        self.bytes.reserve_exact(rank.len() + row.len());
        self.bytes.extend_from_slice(rank);
        self.bytes.extend_from_slice(row);
    }

    fn rank(&self) -> &[u8] {
        &self.bytes[..self.rank_len]
    }

    fn row(&self) -> &[u8] {
        &self.bytes[self.rank_len..]
    }

    /// Emits the change since the last call, if there is one.
    fn emit(&mut self, width: usize, with_number: bool, out: &mut Changes) -> Result<()> {
        let Some(before) = self.before.take() else { return Ok(()) };
        let kind = if before.is_some() { Kind::UpdateAfter } else { Kind::Insert };
        if let Some((time, row)) = before {
            out.push(Kind::UpdateBefore, time, row);
        }
        out.push(kind, self.time, output(self.row(), width, with_number)?);
        Ok(())
    }

    fn finish(&mut self) {
        (self.stage, self.rank_len, self.bytes) = (Stage::Final, 0, Vec::new());
    }
}

struct Single {
    order: RankOrder,
    with_number: bool,
    /// Whether it emits every new row, not only the last of each step.
    emits_versions: bool,
    width: usize,
    kept: Keyed<Kept>,
    rank: Vec<u8>,
}

fn output(encoded: &[u8], width: usize, with_number: bool) -> Result<Row> {
    let mut row = decode(encoded, width + usize::from(with_number))?;
    row.extend(with_number.then_some(Value::Int(1)));
    Ok(row)
}

impl RowOperator for Single {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (order, rank) = (&self.order, &mut self.rank);
        rank.clear();
        match order {
            RankOrder::FirstByTime if change.time < change.watermark => {
                cx.count_late();
                return Ok(());
            }
            RankOrder::FirstByTime | RankOrder::LastByTime => rank.extend_from_slice(&time_key(change.time.0)),
            RankOrder::Columns(columns) => put_order(rank, columns, change.row),
            RankOrder::FirstByArrival | RankOrder::LastByArrival => {}
        }
        let is_better = |kept: &mut Kept, _: &Context<'_>| {
            Ok(match (kept.stage, order) {
                (Stage::Empty, _) => true,
                (Stage::Final, _) => false,
                (_, RankOrder::LastByTime | RankOrder::LastByArrival) => rank[..] >= *kept.rank(),
                _ => rank[..] < *kept.rank(),
            })
        };
        let Some(kept) = self.kept.entry_if(&(), cx, change.scope, &[], is_better)? else { return Ok(()) };
        match order {
            RankOrder::FirstByArrival => {
                kept.finish();
                out.push(Kind::Insert, change.time, output(change.encoded, self.width, self.with_number)?);
                return Ok(());
            }
            RankOrder::FirstByTime => {
                if kept.stage == Stage::Waiting {
                    cx.delete_timer(TimeDomain::Event, change.scope, Timestamp(time_of(kept.rank())), &[]);
                }
                cx.set_timer(TimeDomain::Event, change.scope, change.time, &[]);
                kept.stage = Stage::Waiting;
            }
            _ => {
                if kept.before.is_none() {
                    let before = (kept.stage == Stage::Shown).then(|| output(kept.row(), self.width, self.with_number));
                    let time =
                        if *order == RankOrder::LastByTime { Timestamp(time_of(kept.rank())) } else { change.time };
                    kept.before = Some(before.transpose()?.map(|row| (time, row)));
                }
                (kept.stage, kept.time) = (Stage::Shown, change.time);
            }
        }
        kept.set(rank, change.encoded);
        if self.emits_versions { kept.emit(self.width, self.with_number, out) } else { Ok(()) }
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        if !self.kept.tidy(&(), timer, cx)? {
            let kept = self.kept.entry(&(), cx, timer.scope(), &[])?;
            out.push(Kind::Insert, timer.time, output(kept.row(), self.width, self.with_number)?);
            kept.finish();
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (width, with_number) = (self.width, self.with_number);
        self.kept.flush(&(), cx, |kept, _, _| kept.emit(width, with_number, out))
    }

    fn decoded_columns(&self, _: usize) -> usize {
        super::columns_of(&self.order)
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.kept.bytes()
    }
}

impl Replay for Single {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        _: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        let kept = self.kept.get(&(), cx, scope)?;
        if kept.stage == Stage::Shown {
            rows.push(output(kept.row(), self.width, self.with_number)?);
        }
        Ok(None)
    }
}

/// The row at the end of the operator's part of a header, if it has one.
pub(super) fn stored_row(header: &[u8]) -> Result<Option<&[u8]>> {
    let (stage, mut rest) = header.split_first().ok_or_else(damaged)?;
    varint::take_bytes(&mut rest).ok_or_else(damaged)?;
    Ok((*stage != Stage::Final as u8).then_some(rest))
}
