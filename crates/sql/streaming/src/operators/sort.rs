//! `ORDER BY` event time: rows wait for the watermark under one key.

use super::state::{Buffer, KeyState, Keyed, Piece, Place, take_signed};
use super::{Built, Change, Changes, Input, RowOperator, decode, put_order};
use crate::plan::SortKey;
use keystead_stream::engine::{Context, Kind, Timer, varint};
use keystead_stream::{Result, Timestamp};

pub(super) fn build(order: &[SortKey], input: &Input) -> Result<Built> {
    input.require_inserts("ORDER BY a time attribute")?;
    input.check_columns(order.iter().map(|key| key.column))?;
    let (signature, order, width) = (input.row_signature(order), order.to_vec(), input.types.len());
    input.built("sort", &[], &signature, move || Sort {
        order: order.clone(),
        queue: Keyed::new(None),
        width,
        scratch: Vec::new(),
    })
}

/// The header is the buffer's, then the time of the last emitted row (signed varint).
struct Queue {
    waiting: Buffer,
    emitted: i64,
}

impl KeyState for Queue {
    type Shape = ();

    fn open((): &(), place: &Place, mut header: Option<&[u8]>) -> Result<Self> {
        let waiting = Buffer::open(place, 0, &mut header)?;
        Ok(Queue { waiting, emitted: header.as_mut().map_or(Ok(i64::MIN), take_signed)? })
    }

    fn save(&mut self, (): &(), cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        self.waiting.save(cx, header)?;
        varint::put_signed(header, self.emitted);
        Ok(true)
    }

    fn bytes(&self) -> usize {
        self.waiting.bytes()
    }
}

struct Sort {
    order: Vec<SortKey>,
    queue: Keyed<Queue>,
    width: usize,
    scratch: Vec<u8>,
}

impl RowOperator for Sort {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        let queue = self.queue.entry(&(), cx, change.scope, &[])?;
        if change.time.0 <= queue.emitted {
            cx.count_late();
            return Ok(());
        }
        put_order(&mut self.scratch, &self.order, change.row);
        queue.waiting.hold(cx, change, &self.scratch)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (queue, mut piece) = (self.queue.entry(&(), cx, timer.scope(), &[])?, Piece::default());
        while let Some(time) =
            queue.waiting.first_time(cx)?.filter(|time| *time <= cx.watermark().0 && !piece.is_full())
        {
            let row = queue.waiting.pop(cx)?;
            piece.count(&row);
            queue.emitted = time;
            out.push(Kind::Insert, Timestamp(time), decode(&row, self.width)?);
        }
        queue.waiting.wait(cx, timer.scope())
    }

    fn flush(&mut self, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.queue.flush(&(), cx, |_, _, _| Ok(()))
    }

    fn cached_bytes(&self) -> usize {
        self.queue.bytes()
    }
}
