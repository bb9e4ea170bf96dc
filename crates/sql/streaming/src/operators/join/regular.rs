//! The regular join: it keeps all rows of both inputs, and its output follows their inserts, updates and deletes.
//!
//! A change reads only its own row and the other side's rows of its key. A row that can be emitted alone counts the
//! distinct rows that it matches, or stops at 1 if those are never retracted.
//!
//! The format is persisted. State 0 is a `Buffer` whose prefix is the side. While a change takes several pieces, a
//! timer without a tag is set, and state 1 holds the [`Probe`]: flags | time (signed) | found | copies | the sub-key,
//! old row and new row, each after its length.

use super::rows::Rows;
use super::store::{Open, Place, Store};
use crate::data::Row;
use crate::operators::state::{Expiry, damaged, take_count, take_key};
use crate::operators::{Change, Changes, Replay, RowOperator};
use keystead_stream::engine::join::{Entry, JoinType, Side};
use keystead_stream::engine::rows::split;
use keystead_stream::engine::{Budget, Context, Kind, OrderedScan, OrderedState, Scope, StateId, Timer, varint};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};

/// An insert, update or delete on its way through the other side's rows.
#[derive(Clone, Copy)]
struct Probe<'a> {
    side: Side,
    time: Timestamp,
    old: Option<&'a [u8]>,
    new: Option<&'a [u8]>,
    /// Whether `old` was the last copy of its row, and whether `new` is the first.
    was_last: bool,
    is_first: bool,
    /// Whether `old` was emitted alone, and that is still to be retracted.
    was_alone: bool,
    /// The distinct rows that `new` has matched.
    found: u64,
    /// Where to continue, and how many copies of the row there are done.
    from: &'a [u8],
    copies: u64,
}

impl<'a> Probe<'a> {
    fn encode(&self) -> Vec<u8> {
        let Probe { side, old, new, was_last, is_first, was_alone, .. } = *self;
        let flags = [side == Side::Right, old.is_some(), new.is_some(), was_last, is_first, was_alone];
        let mut out = vec![flags.iter().rev().fold(0, |all, flag| all << 1 | u8::from(*flag))];
        varint::put_signed(&mut out, self.time.0);
        [self.found, self.copies].into_iter().for_each(|number| varint::put(&mut out, number));
        [Some(self.from), old, new].into_iter().flatten().for_each(|bytes| varint::put_bytes(&mut out, bytes));
        out
    }

    fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let flags = *bytes.split_off_first()?;
        let [is_right, has_old, has_new, was_last, is_first, was_alone] =
            std::array::from_fn(|at| flags >> at & 1 == 1);
        let (side, time) = (Side::of(is_right.into()), Timestamp(varint::take_signed(&mut bytes)?));
        let (found, copies) = (varint::take(&mut bytes)?, varint::take(&mut bytes)?);
        let from = varint::take_bytes(&mut bytes)?;
        let old = if has_old { Some(varint::take_bytes(&mut bytes)?) } else { None };
        let new = if has_new { Some(varint::take_bytes(&mut bytes)?) } else { None };
        Some(Probe { side, time, old, new, was_last, is_first, was_alone, found, from, copies })
    }
}

fn emit(out: &mut Changes, time: Timestamp, removed: Option<Row>, added: Option<Row>) {
    match (removed, added) {
        (Some(removed), Some(added)) => {
            out.push(Kind::UpdateBefore, time, removed);
            out.push(Kind::UpdateAfter, time, added);
        }
        (Some(removed), None) => out.push(Kind::Delete, time, removed),
        (None, Some(added)) => out.push(Kind::Insert, time, added),
        (None, None) => {}
    }
}

pub(super) struct RegularJoin {
    rows: Rows,
    /// By side: whether it has retractions.
    updating: [bool; 2],
    store: Store,
    pending: OrderedState,
    expiry: Expiry,
    /// The first half of an update, until the second arrives in the same step.
    before: Option<Vec<u8>>,
}

impl RegularJoin {
    pub(super) const STATES: [(&str, &str); 2] = [("rows", "join/1"), ("pending", "join-probe/1")];

    pub(super) fn new(rows: Rows, updating: [bool; 2], ttl_ms: Option<u64>) -> Self {
        let (store, pending) = (Store::new(StateId(0)), OrderedState::new(StateId(1)));
        RegularJoin { rows, updating, store, pending, expiry: Expiry::new(StateId(0), ttl_ms), before: None }
    }

    /// Whether the output has a row of this side alone while it has this many partners.
    fn is_alone(&self, side: Side, matches: u64) -> bool {
        match self.rows.join_type {
            JoinType::Semi => side == Side::Left && matches > 0,
            join_type => join_type.keeps_unmatched(side) && matches == 0,
        }
    }

    /// Whether nothing can change what was emitted for a row, so that it need not be kept.
    fn is_finished(&self, side: Side, matches: u64) -> bool {
        !self.rows.join_type.emits_pairs() && side == Side::Left && matches > 0 && self.updating == [false; 2]
    }

    fn single(&self, side: Side, row: Option<&[u8]>) -> Result<Option<Row>> {
        row.map(|row| self.rows.single(side, row)).transpose()
    }

    fn is_live(&self, entry: &Entry<'_>, cx: &Context<'_>) -> bool {
        self.expiry.is_live(entry.written.0, cx.now())
    }

    /// Where a row is stored, with the value there unless it has expired.
    fn place(&mut self, side: Side, row: &[u8], key: Open<'_>, cx: &Context<'_>) -> Result<Place> {
        let mut place = self.store.place(cx, key, side, row)?;
        if !self.is_live(&Entry::of(row, place.value.as_deref())?, cx) {
            place.value = None;
        }
        Ok(place)
    }

    /// Removes the old row, and then joins both.
    fn begin(&mut self, mut probe: Probe<'_>, key: Open<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let side = probe.side;
        // The retraction of a row that has expired is ignored.
        if let Some(old) = probe.old.take()
            && let Some((sub, value)) =
                self.store.read(cx, key, &[side]).find_stored(cx, key.scope, &[side as u8], old)?
            && let entry = Entry::read(&value)?
            && self.is_live(&entry, cx)
        {
            if probe.new == Some(old) {
                let written = Timestamp(self.expiry.stamp(cx));
                if written != entry.written {
                    self.store.put(cx, key, &sub, &Entry { written, ..entry })?;
                }
                return Ok(());
            }
            (probe.old, probe.was_last) = (Some(old), entry.count == 1);
            probe.was_alone = self.is_alone(side, entry.matches);
            self.store.put(cx, key, &sub, &Entry { count: entry.count.saturating_sub(1), ..entry })?;
        }
        let place = probe.new.map(|new| self.place(side, new, key, cx)).transpose()?;
        probe.is_first = place.as_ref().is_some_and(|place| place.value.is_none());
        self.run(probe, place, key, cx, out)
    }

    fn run(
        &mut self,
        mut probe: Probe<'_>,
        place: Option<Place>,
        key: Open<'_>,
        cx: &mut Context<'_>,
        out: &mut Changes,
    ) -> Result<()> {
        let (side, emits_pairs) = (probe.side, self.rows.join_type.emits_pairs());
        let needs_partners = match side {
            _ if emits_pairs => probe.old.or(probe.new).is_some(),
            Side::Left => probe.new.is_some(),
            Side::Right => probe.was_last || probe.is_first,
        };
        let needs_one = !emits_pairs && side == Side::Left && !self.updating[1];
        let mut partners = if needs_partners { self.store.partners(cx, key, side.other(), probe.from)? } else { None };
        let mut budget = Budget::default();
        while let Some(partners) = &mut partners
            && !(needs_one && probe.found > 0)
            && let Some((sub, value)) = partners.next(&self.store, cx, key)?
        {
            let entry = Entry::read(value)?;
            let is_done = match self.is_live(&entry, cx) {
                _ if budget.is_spent() => false,
                true => self.meet(&mut probe, (sub, entry), &mut budget, key, cx, out)?,
                false => true,
            };
            if !is_done {
                self.pending.put(cx, key.scope, &[], Probe { from: sub, ..probe }.encode());
                Budget::postpone(cx, key.scope, &[]);
                return Ok(());
            }
            probe.copies = 0;
            budget.spend(0);
        }

        let removed = self.single(side, probe.old.filter(|_| probe.was_alone))?;
        emit(out, probe.time, removed, self.single(side, probe.new.filter(|_| self.is_alone(side, probe.found)))?);
        if let Some(new) = probe.new.filter(|_| !self.is_finished(side, probe.found)) {
            let place = place.map_or_else(|| self.place(side, new, key, cx), Ok)?;
            let (entry, written) = (Entry::of(new, place.value.as_deref())?, Timestamp(self.expiry.stamp(cx)));
            let matches = if entry.count == 0 { probe.found } else { entry.matches };
            self.store.add(cx, key, &place, &Entry { count: entry.count + 1, matches, written, row: new })?;
        }
        Ok(())
    }

    /// Emits what the change means for the copies of one row of the other side. Returns whether the budget was enough.
    fn meet(
        &mut self,
        probe: &mut Probe<'_>,
        (sub, entry): (&[u8], Entry<'_>),
        budget: &mut Budget,
        key: Open<'_>,
        cx: &mut Context<'_>,
        out: &mut Changes,
    ) -> Result<bool> {
        let (side, other, emits_pairs) = (probe.side, probe.side.other(), self.rows.join_type.emits_pairs());
        let mut pair = |row: Option<&[u8]>| {
            let Some((left, right)) = row.map(|row| side.order(row, entry.row)) else { return Ok(None) };
            self.rows.recycle(out);
            self.rows.pair(left, right, cx)
        };
        let (mut removed, mut added) = (pair(probe.old)?, pair(probe.new)?);
        let (loses, gains) = (removed.is_some() && probe.was_last, added.is_some() && probe.is_first);
        let is_partner = added.is_some();
        let matches = match self.updating[side as usize] {
            _ if self.is_alone(other, 0) == self.is_alone(other, 1) => entry.matches,
            true => (entry.matches + u64::from(gains)).saturating_sub(loses.into()),
            false => entry.matches.max(gains.into()),
        };
        if !emits_pairs {
            (removed, added) = (None, None);
        }
        match (self.is_alone(other, entry.matches), self.is_alone(other, matches)) {
            (true, false) => removed = self.single(other, Some(entry.row))?,
            (false, true) => added = self.single(other, Some(entry.row))?,
            _ => {}
        }

        let bytes = [probe.old, probe.new].into_iter().flatten().map(|row| row.len() + entry.row.len()).sum::<usize>();
        while probe.copies < entry.count && (removed.is_some() || added.is_some()) {
            if budget.is_spent() {
                return Ok(false);
            }
            budget.spend(bytes + key.scope.key.len());
            probe.copies += 1;
            let (mut removed, added) = match probe.copies == entry.count {
                true => (removed.take(), added.take()),
                false => (removed.clone(), added.clone()),
            };
            // A consumer that keeps rows by key must see the old row go before the new one comes.
            if added.is_some() && std::mem::take(&mut probe.was_alone) {
                emit(out, probe.time, std::mem::replace(&mut removed, self.single(side, probe.old)?), None);
            }
            emit(out, probe.time, removed, added);
        }
        probe.found += u64::from(is_partner);
        if matches != entry.matches {
            budget.spend(key.scope.key.len() + entry.row.len());
            let count = if self.is_finished(other, matches) { 0 } else { entry.count };
            self.store.put(cx, key, sub, &Entry { count, matches, ..entry })?;
        }
        Ok(true)
    }
}

impl RowOperator for RegularJoin {
    fn on_row(&mut self, input: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (side, time) = (Side::of(input), change.time.max(cx.watermark()));
        let (row, before) = (self.rows.relevant(side, change.encoded), self.before.take());
        let (old, new) = match change.kind {
            Kind::UpdateBefore => {
                self.before = Some(row.to_vec());
                return Ok(());
            }
            Kind::Insert | Kind::UpdateAfter => (before.as_deref(), Some(row)),
            Kind::Delete => (Some(row), None),
        };
        // Both halves of an update have the same key.
        if self.rows.has_null_key(side, change.row) {
            if self.is_alone(side, 0) {
                emit(out, time, self.single(side, old)?, self.single(side, new)?);
            }
            return Ok(());
        }
        let (was_last, is_first, was_alone) = (false, false, false);
        let probe = Probe { side, time, old, new, was_last, is_first, was_alone, found: 0, from: &[], copies: 0 };
        let key = self.store.open(cx, change.scope)?;
        self.begin(probe, key, cx, out)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let Some(expired) = self.expiry.sweep(timer, cx)? else {
            let pending = self.pending.get(cx, timer.scope(), &[])?.ok_or_else(damaged)?;
            self.pending.delete(cx, timer.scope(), &[]);
            let key = self.store.open(cx, timer.scope())?;
            return self.run(Probe::decode(&pending).ok_or_else(damaged)?, None, key, cx, out);
        };
        for row in expired {
            let (scope, sub) = split(&row).ok_or_else(damaged)?;
            let key = self.store.open(cx, scope)?;
            // This step may have written the row again.
            if let Some(value) = self.store.read(cx, key, &[Side::Left, Side::Right]).rows.get(cx, scope, sub)?
                && !self.is_live(&Entry::read(&value)?, cx)
            {
                self.store.put(cx, key, sub, &Entry::of(&[], None)?)?;
            }
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        if self.before.is_some() {
            return Err(Error::new(ErrorKind::Fatal, "a join has received only the first half of an update"));
        }
        self.store.flush(cx)?;
        self.pending.flush(cx)
    }

    fn decoded_columns(&self, input: usize) -> usize {
        self.rows.strict_keys[input].iter().max().map_or(0, |last| last + 1)
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        Some(self)
    }

    fn cached_bytes(&self) -> usize {
        self.store.bytes()
    }
}

impl Replay for RegularJoin {
    fn replay(
        &mut self,
        scope: Scope<'_>,
        cursor: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>> {
        // The cursor is: the sub-key of a row and that of its partner, each after its length | the copies that are done.
        let (from, mut partner, mut done) = match &mut &cursor[..] {
            [] => Default::default(),
            rest => (take_key(rest)?, take_key(rest)?, take_count(rest)?),
        };
        let key = self.store.open(cx, scope)?;
        self.store.read(cx, key, &[Side::Left, Side::Right]);
        let (mut scan, mut budget) = (OrderedScan::new(&[], &from), Budget::default());
        while let Some((sub, value)) = scan.next(&self.store.read(cx, key, &[]).rows, cx, scope)? {
            let (entry, side) = (Entry::read(&value)?, Side::of(usize::from(*sub.first().ok_or_else(damaged)?)));
            let (is_live, is_alone) = (self.is_live(&entry, cx), self.is_alone(side, entry.matches));
            let mut partners = OrderedScan::new(&[Side::Right as u8], &std::mem::take(&mut partner));
            let mut emit = |row: Option<Row>, copies: u64, bytes: usize, partner: &[u8]| {
                while done < if row.is_some() { copies } else { 1 } {
                    if budget.is_spent() {
                        let mut cursor = Vec::new();
                        [&sub[..], partner].into_iter().for_each(|sub| varint::put_bytes(&mut cursor, sub));
                        varint::put(&mut cursor, done);
                        return Some(cursor);
                    }
                    budget.spend(bytes);
                    rows.extend(row.clone());
                    done += 1;
                }
                done = 0;
                None
            };
            if is_alone || !is_live || side == Side::Right || !self.rows.join_type.emits_pairs() {
                let row = self.single(side, (is_alone && is_live).then_some(entry.row))?;
                match emit(row, entry.count, value.len(), &[]) {
                    None => continue,
                    cursor => return Ok(cursor),
                }
            }
            while let Some((at, stored)) = partners.next(&self.store.read(cx, key, &[]).rows, cx, scope)? {
                let other = Entry::read(&stored)?;
                let row = if self.is_live(&other, cx) { self.rows.pair(entry.row, other.row, cx)? } else { None };
                if let Some(cursor) =
                    emit(row, entry.count.saturating_mul(other.count), value.len() + stored.len(), &at)
                {
                    return Ok(Some(cursor));
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_has_golden_bytes() {
        let bytes = b"\x2f\x03\x04\x05\x01f\x01o\x02nn";
        let probe = Probe::decode(bytes).unwrap();
        let Probe { side, time, old, new, was_last, is_first, was_alone, found, from, copies } = probe;
        assert_eq!((side, time, found, copies), (Side::Right, Timestamp(-2), 4, 5));
        assert_eq!((from, old, new), (&b"f"[..], Some(&b"o"[..]), Some(&b"nn"[..])));
        assert_eq!((was_last, is_first, was_alone), (true, false, true));
        assert_eq!(probe.encode(), bytes);
    }
}
