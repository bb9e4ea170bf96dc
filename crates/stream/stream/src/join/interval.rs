//! The interval join of encoded rows. A window join is one whose bounds are 0 and whose times are window ends.
//!
//! A pair is emitted when its second row arrives; a row without a partner when the watermark has passed its interval.
//!
//! The format is persisted. State 0 is a [`Buffer`] with the prefix side | time. A timer with the tag side | sub-key
//! deletes rows, from that sub-key on if it has one. While a row's pairs take several pieces, a timer without a tag
//! is set, and state 1 holds: side | time (signed) | found | copies | length and bytes of a sub-key | row.

use super::buffer::{Buffer, Entry, Side, damaged, read_time, time_bytes};
use crate::engine::rows::RowKey;
use crate::engine::{Budget, Context, OrderedScan, OrderedState, Scope, StateId, TimeDomain, Timer, varint};
use crate::error::Result;
use crate::time::Timestamp;
use crate::window::arithmetic::round_up;
use crate::window::span::check_time;
use std::time::Duration;

/// Wider bounds are cut to this, which exceeds the distance of any two event times and cannot overflow.
const MAX_BOUND: i64 = 1 << 60;

/// Which rows a join emits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinType {
    /// The pairs.
    Inner,
    /// The pairs, and the left rows that are in none.
    Left,
    /// The pairs, and the right rows that are in none.
    Right,
    /// The pairs, and all rows that are in none.
    Full,
    /// The left rows that have a partner.
    Semi,
    /// The left rows that have none.
    Anti,
}

impl JoinType {
    /// Whether it emits a row of this side that has no partner.
    #[inline]
    pub fn keeps_unmatched(self, side: Side) -> bool {
        match self {
            JoinType::Left | JoinType::Anti => side == Side::Left,
            JoinType::Right => side == Side::Right,
            JoinType::Full => true,
            JoinType::Inner | JoinType::Semi => false,
        }
    }

    /// Whether it emits pairs.
    #[inline]
    pub fn emits_pairs(self) -> bool {
        !matches!(self, JoinType::Semi | JoinType::Anti)
    }
}

/// What an [`IntervalJoin`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntervalSpec {
    /// Which rows it emits.
    pub join_type: JoinType,
    /// The least right time minus left time, in milliseconds.
    pub lower: i64,
    /// The greatest.
    pub upper: i64,
    /// Whether a pair has the time of its left row, not the later of the two. A single row has its own time.
    pub keeps_left_time: bool,
}

/// The front end of a join, which understands the rows. An error undoes the whole record or timer, so it should apply
/// the error policy to a pair itself.
pub trait Pairing {
    /// Whether two rows meet the condition. If so, and if there is a `time`, it emits their pair.
    fn pair(&mut self, left: &[u8], right: &[u8], time: Option<Timestamp>, cx: &mut Context<'_>) -> Result<bool>;

    /// Emits a row without a partner, or a left row of a semi join.
    fn single(&mut self, side: Side, row: &[u8], time: Timestamp, cx: &mut Context<'_>) -> Result<()>;
}

/// A new row on its way through the other side's rows.
struct Probe<'a> {
    side: Side,
    time: i64,
    row: &'a [u8],
    found: bool,
    /// Where to continue, and how many copies of the row there are done.
    from: &'a [u8],
    copies: u64,
}

impl<'a> Probe<'a> {
    fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.side as u8];
        varint::put_signed(&mut out, self.time);
        out.push(self.found.into());
        varint::put(&mut out, self.copies);
        varint::put_bytes(&mut out, self.from);
        out.extend_from_slice(self.row);
        out
    }

    fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let (side, time) = (Side::of((*bytes.split_off_first()?).into()), varint::take_signed(&mut bytes)?);
        let (found, copies) = (*bytes.split_off_first()? != 0, varint::take(&mut bytes)?);
        let from = varint::take_bytes(&mut bytes)?;
        Some(Probe { side, time, row: bytes, found, from, copies })
    }
}

fn prefix(side: Side, time: i64) -> [u8; 9] {
    let mut prefix = [side as u8; 9];
    prefix[1..].copy_from_slice(&time_bytes(time));
    prefix
}

/// Joins the rows of a key whose times are within an interval. It uses the stage's states 0 and 1 and its timers.
pub struct IntervalJoin {
    spec: IntervalSpec,
    buffer: Buffer,
    pending: OrderedState,
    /// The side, time and key of the last row, if the other side had no row from its interval on. A window's rows
    /// mostly come together, and then need not look again.
    unanswered: Option<(Side, i64, RowKey)>,
}

impl IntervalJoin {
    /// The names and formats of its states.
    pub const STATES: [(&'static str, &'static str); 2] =
        [("rows", "interval-join/1"), ("pending", "interval-probe/1")];

    /// A join with empty caches.
    pub fn new(spec: IntervalSpec) -> Self {
        let [lower, upper] = [spec.lower, spec.upper].map(|bound| bound.clamp(-MAX_BOUND, MAX_BOUND));
        let spec = IntervalSpec { lower, upper, ..spec };
        IntervalJoin { spec, buffer: Buffer::new(StateId(0)), pending: OrderedState::new(StateId(1)), unanswered: None }
    }

    /// What [`Operator::watermark_lag`](crate::engine::Operator::watermark_lag) must return.
    pub fn watermark_lag(&self) -> Duration {
        let IntervalSpec { join_type, keeps_left_time, .. } = self.spec;
        let shows_time = |side| {
            join_type.keeps_unmatched(side) || side == Side::Left && (keeps_left_time || join_type == JoinType::Semi)
        };
        let lag = [Side::Left, Side::Right].map(|side| if shows_time(side) { self.reach(side) } else { 0 });
        Duration::from_millis(lag[0].max(lag[1]).max(0).cast_unsigned())
    }

    /// How much later than a row its last partner can be.
    fn reach(&self, side: Side) -> i64 {
        if side == Side::Left { self.spec.upper } else { -self.spec.lower }
    }

    /// The distance between a key's timers. Rows that are only deleted share them.
    fn timer_spacing(&self, side: Side) -> i64 {
        if self.spec.join_type.keeps_unmatched(side) { 1 } else { ((self.spec.upper - self.spec.lower) / 2).max(1) }
    }

    /// Joins and stores a row. A row behind the watermark meets only the rows that have not been deleted yet.
    pub fn on_row(
        &mut self,
        (side, time, row): (Side, Timestamp, &[u8]),
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        front: &mut impl Pairing,
    ) -> Result<()> {
        let time = check_time(time)?;
        let from = prefix(side.other(), time - self.reach(side.other()));
        let probe = Probe { side, time, row, found: false, from: &from, copies: 0 };
        if self.unanswered.as_ref().is_some_and(|last| (last.0, last.1, &last.2[..]) == (side, time, scope.key)) {
            return self.store(&probe, scope, cx);
        }
        self.unanswered = Some((side, time, RowKey::from(scope.key)));
        self.probe(probe, scope, cx, front)
    }

    /// Handles one of its timers.
    pub fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, front: &mut impl Pairing) -> Result<()> {
        let scope = timer.scope();
        self.unanswered = None;
        if let Some((side, from)) = timer.tag().split_first() {
            return self.expire(Side::of((*side).into()), from, timer, cx, front);
        }
        let pending = self.pending.get(cx, scope, &[])?.ok_or_else(damaged)?;
        self.pending.delete(cx, scope, &[]);
        self.probe(Probe::decode(&pending).ok_or_else(damaged)?, scope, cx, front)
    }

    /// Writes the step's changes.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.buffer.rows.flush(cx)?;
        self.pending.flush(cx)
    }

    fn probe(
        &mut self,
        mut probe: Probe<'_>,
        scope: Scope<'_>,
        cx: &mut Context<'_>,
        front: &mut impl Pairing,
    ) -> Result<()> {
        let IntervalSpec { join_type, lower, upper, keeps_left_time } = self.spec;
        let (side, other, last) = (probe.side, probe.side.other(), probe.time + self.reach(probe.side));
        let mut scan = OrderedScan::new(&prefix(other, last)[..if lower == upper { 9 } else { 1 }], probe.from);
        let mut budget = Budget::default();
        while let Some((sub, value)) = scan.next(&self.buffer.rows, cx, scope)? {
            self.unanswered = None;
            let (time, entry) = (read_time(&sub)?, Entry::read(&value)?);
            if time > last {
                break;
            }
            let ((left, right), (left_time, right_time)) =
                (side.order(probe.row, entry.row), side.order(probe.time, time));
            let time = Timestamp(if keeps_left_time { left_time } else { left_time.max(right_time) });
            let mut copies = std::mem::take(&mut probe.copies);
            while copies < entry.count {
                if budget.is_spent() {
                    self.pending.put(cx, scope, &[], Probe { from: &sub, copies, ..probe }.encode());
                    Budget::postpone(cx, scope, &[]);
                    return Ok(());
                }
                if !front.pair(left, right, join_type.emits_pairs().then_some(time), cx)? {
                    budget.spend(0);
                    break;
                }
                budget.spend(left.len() + right.len() + scope.key.len());
                probe.found = true;
                if join_type == JoinType::Semi {
                    front.single(Side::Left, left, Timestamp(left_time), cx)?;
                }
                // In a semi or anti join, a left row is finished with its first partner.
                if !join_type.emits_pairs() && side == Side::Left {
                    return Ok(());
                }
                copies += 1;
            }
            if copies > 0 && !join_type.emits_pairs() {
                self.buffer.rows.delete(cx, scope, &sub);
            } else if copies > 0 && entry.matches == 0 && join_type.keeps_unmatched(other) {
                self.buffer.put(cx, scope, &sub, &Entry { matches: 1, ..entry });
            }
        }
        self.store(&probe, scope, cx)
    }

    fn store(&mut self, probe: &Probe<'_>, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        let Probe { side, time, row, found, .. } = *probe;
        let (sub, value) = self.buffer.find(cx, scope, &prefix(side, time), row)?;
        let entry = Entry::of(row, value.as_deref())?;
        let matches = entry.matches.max(found.into());
        self.buffer.put(cx, scope, &sub, &Entry { count: entry.count + 1, matches, ..entry });
        let expiry = time + self.reach(side) + 1;
        let due = round_up(expiry, self.timer_spacing(side));
        cx.set_timer(TimeDomain::Event, scope, Timestamp(due), &[side as u8]);
        Ok(())
    }

    fn expire(
        &mut self,
        side: Side,
        from: &[u8],
        timer: &Timer,
        cx: &mut Context<'_>,
        front: &mut impl Pairing,
    ) -> Result<()> {
        let (scope, last) = (timer.scope(), timer.time.0 - 1 - self.reach(side));
        // Earlier rows had earlier timers. Starting behind them saves skipping what this step has deleted.
        let first = prefix(side, last - self.timer_spacing(side) + 1);
        let (mut scan, mut budget) = (OrderedScan::new(&[side as u8], from.max(&first)), Budget::default());
        while let Some((sub, value)) = scan.next(&self.buffer.rows, cx, scope)? {
            let (time, mut entry) = (read_time(&sub)?, Entry::read(&value)?);
            if time > last {
                break;
            }
            if entry.matches > 0 || !self.spec.join_type.keeps_unmatched(side) {
                entry.count = 0;
            }
            while entry.count > 0 && !budget.is_spent() {
                front.single(side, entry.row, Timestamp(time), cx)?;
                budget.spend(entry.row.len());
                entry.count -= 1;
            }
            self.buffer.put(cx, scope, &sub, &entry);
            budget.spend(scope.key.len() + sub.len());
            if budget.is_spent() {
                cx.set_timer(TimeDomain::Event, scope, timer.time, &[&[side as u8], &sub[..]].concat());
                break;
            }
        }
        Ok(())
    }
}
