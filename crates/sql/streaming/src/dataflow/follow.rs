//! The scan of a table of the grid: turns the changes of its map into rows, and runs the steps behind it.

use super::source::Program;
use super::steps::{self, Target};
use crate::data::Row;
use crate::functions::clock;
use crate::plan::Scan;
use crate::tables::{MapFormat, managed};
use keystead_stream::engine::{Code, Context, EntryChange, Follow, Operator, Record};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;

pub(super) fn spec(scan: &Scan) -> Result<Follow> {
    let mut follow = managed::follow(&scan.table, MapFormat::new(&scan.table)?.map())?;
    follow.clock_lag_ms = match &scan.watermark {
        _ if follow.is_bounded => None,
        Some((time, _)) if scan.projection.get(*time).is_some_and(|time| time.is_clock()) => Some(0),
        Some(_) => follow.clock_lag_ms,
        None => None,
    };
    Ok(follow)
}

pub(super) fn code(scan: &Scan, program: Program) -> Result<Code> {
    let (format, read) = (Arc::new(MapFormat::new(&scan.table)?), Arc::<[usize]>::from(&scan.read[..]));
    Ok(Follow::code(move || {
        Box::new(Rows { format: format.clone(), read: read.clone(), program: program.clone(), whole: Row::new() })
    }))
}

struct Rows {
    format: Arc<MapFormat>,
    read: Arc<[usize]>,
    program: Program,
    whole: Row,
}

impl Operator for Rows {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (Rows { format, read, program, whole }, change) = (self, EntryChange::read(record.payload)?);
        let (is_on_clock, mut to) =
            (program.is_on_clock(), Target { out: cx.output(), location: &|| format.place(change.key) });
        // The watermark may be that of a peer whose clock is ahead.
        let earliest = if is_on_clock { Timestamp(to.out.watermark().0.saturating_add(1)) } else { Timestamp::MIN };
        clock::set(record.time.max(earliest));
        let text = || String::from_utf8_lossy(change.new.or(change.old).map_or(&[][..], |(_, value)| value));
        let mut times = [None, None];
        for (side, version) in [change.old, change.new].into_iter().enumerate() {
            let Some((codec, value)) = version else { continue };
            whole.clear();
            let computed = format.read(change.key, codec, value, whole).and_then(|()| {
                let row: Row = read.iter().map(|at| std::mem::take(&mut whole[*at])).collect();
                // Both versions are computed as new rows, so that an old one fails if it failed when it was new.
                program.compute(&row, 1, to.out)
            });
            match computed {
                Ok(computed) => times[side] = Some(computed),
                Err(error) if side == 0 && error.is_about_one_event() => {}
                Err(error) if error.location().is_empty() => to.out.reject(error.at((to.location)()), &text())?,
                Err(error) => to.out.reject(error, &text())?,
            }
            if side == 0 {
                program.calc.rows.swap(0, 1);
            }
        }
        let [old, new] = [0, 1].map(|side| times[side].map(|(time, _)| (time, &program.calc.rows[side][..])));
        if let Err(error) = steps::push(&mut program.steps, old, new, &mut to) {
            to.out.reject(error.at((to.location)()), &text())?;
        }
        if let Some((_, Some(watermark))) = times[1] {
            to.out.advance_watermark(if is_on_clock { watermark.previous() } else { watermark });
        }
        Ok(())
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}
