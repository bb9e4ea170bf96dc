//! The operator of a push source: it decodes the JSON that clients send and gives each event its time.

use super::watermark::{SplitClock, Timing};
use crate::chain::Chain;
use crate::collector::{Collector, Data};
use crate::engine::{Code, Context, Operator, OrderedState, Record, Scope, StateId, StateSpec};
use crate::error::{Error, ErrorKind, Result};
use std::sync::Arc;

/// The state of the watermark generator: one row, and none if the generator has no state.
pub(super) fn state() -> StateSpec {
    StateSpec { name: "watermarks".to_owned(), kind: "watermark-generator/1".to_owned(), key: None }
}

pub(super) fn code<T: Data>(timing: Timing<T>, chain: Chain<T>) -> Code {
    let create = move || -> Box<dyn Operator> {
        Box::new(Push { timing: timing.clone(), clock: None, saved: OrderedState::new(StateId(0)), next: chain() })
    };
    Code::Operator {
        create: Arc::new(create),
        views: vec![Arc::new(|rows, _| Ok(rows.first().map(|(_, value)| value.to_vec())))],
    }
}

struct Push<T> {
    timing: Timing<T>,
    /// Restored at the first event of a step, and saved at its end.
    clock: Option<SplitClock<T>>,
    saved: OrderedState,
    next: Box<dyn Collector<T>>,
}

impl<T: Data> Operator for Push<T> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let event = serde_json::from_slice(record.payload).map_err(|error| {
            Error::new(ErrorKind::BadInput, format!("the pushed event is not valid: {error}"))
                .with_remedy("send JSON with the fields of the source's event type")
        })?;
        let clock = match &mut self.clock {
            Some(clock) => clock,
            unset => unset.insert(self.timing.start(&self.saved.get(cx, Scope::OPERATOR, &[])?.unwrap_or_default())?),
        };
        let watermark = clock.emit(event, record.time, false, self.next.as_mut(), cx.output())?;
        cx.output().advance_watermark(watermark.unwrap_or(crate::Timestamp::MIN));
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let saved = self.clock.take().map(|clock| clock.save()).transpose()?;
        if let Some(saved) = saved.filter(|saved| !saved.is_empty()) {
            self.saved.put(cx, Scope::OPERATOR, &[], saved);
        }
        self.saved.flush(cx)
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        String::from_utf8_lossy(record.payload).into_owned()
    }
}
