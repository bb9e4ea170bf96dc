//! The state of process functions: typed handles, and the stores behind them.
//!
//! A handle is only an index. The stores belong to the operator, which flushes them at the end of a step.

mod broadcast;
mod declare;
mod elements;
mod expiry;
mod folding;
mod list;
mod map;
mod value;

pub use broadcast::BroadcastState;
pub use declare::{BroadcastStates, KeyedStates, OperatorStates};
pub use folding::{AggregatingState, ReducingState};
pub use list::{ListCursor, ListState};
pub use map::{MapCursor, MapState};
pub use value::ValueState;

pub(crate) use declare::Declared;
pub(crate) use map::read_key;

use crate::engine::{Context, Scope, StateId, Timer};
use crate::error::{Error, ErrorKind, Result};
use std::any::Any;

/// The context that state handles take: [`Keyed`](crate::Keyed) for the state of the current key, or
/// [`Unkeyed`](crate::Unkeyed) for operator state.
///
/// Methods that change state return nothing. If one fails, the event fails when the function returns, and none of
/// its changes or outputs take effect.
pub trait StateContext {
    #[doc(hidden)]
    fn access(&mut self) -> Access<'_>;
}

/// The rows and caches of one state in one partition.
pub(crate) trait Store: Any + Send {
    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()>;

    fn cached_bytes(&self) -> usize;

    /// Continues a chore for which it has set a timer.
    fn on_chore(&mut self, _chore: Chore<'_>, _cx: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}

/// The stores of a stage and the scope in which they are used.
pub struct Access<'a> {
    pub(crate) cx: Context<'a>,
    pub(crate) scope: Scope<'a>,
    pub(crate) stores: &'a mut [Box<dyn Store>],
    /// The first error of a call that returns none.
    pub(crate) failed: &'a mut Option<Error>,
}

impl<'a> Access<'a> {
    #[inline]
    pub(crate) fn reborrow(&mut self) -> Access<'_> {
        Access { cx: self.cx.reborrow(), scope: self.scope, stores: self.stores, failed: self.failed }
    }

    /// Keeps an error until the user's function returns.
    #[inline]
    pub(crate) fn defer(&mut self, result: Result<()>) {
        if let Err(error) = result {
            self.failed.get_or_insert(error);
        }
    }

    #[inline]
    fn open<S: Store>(self, id: StateId) -> Result<(&'a mut S, Context<'a>, Scope<'a>)> {
        let store = self.stores.get_mut(id.0 as usize).and_then(|store| (&mut **store as &mut dyn Any).downcast_mut());
        Ok((store.ok_or_else(foreign_handle)?, self.cx, self.scope))
    }

    #[inline]
    fn change<S: Store>(mut self, id: StateId, change: impl FnOnce(&mut S, &mut Context<'_>, Scope<'_>) -> Result<()>) {
        let result = self.reborrow().open(id).and_then(|(store, mut cx, scope)| change(store, &mut cx, scope));
        self.defer(result);
    }
}

#[cold]
pub(crate) fn foreign_handle() -> Error {
    Error::new(ErrorKind::Fatal, "a state or side output is used outside the stage that declared it")
        .with_remedy("declare it in the function that is passed to process")
}

#[cold]
fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "a row of state is damaged or from a newer version")
}

/// Cleanup that a store does in bounded pieces, on processing-time timers.
///
/// The timer's tag is persisted: the state's index (1) | 0 and the cursor for a sweep, or 1 for a purge. The timers
/// of user code have an empty tag.
pub(crate) enum Chore<'a> {
    /// Deletes expired rows of all keys, after the row key `after` unless that is empty.
    Sweep { after: &'a [u8] },
    /// Deletes the rows of a key's list or map that was too large to clear in one step.
    Purge(Scope<'a>),
}

impl<'a> Chore<'a> {
    /// The state and chore of a timer; `None` for a timer of user code.
    #[inline]
    pub(crate) fn of(timer: &'a Timer) -> Option<(usize, Chore<'a>)> {
        match timer.tag() {
            [state, 0, after @ ..] => Some((usize::from(*state), Chore::Sweep { after })),
            [state, 1] => Some((usize::from(*state), Chore::Purge(timer.scope()))),
            _ => None,
        }
    }

    fn schedule(&self, state: StateId, at: crate::Timestamp, cx: &mut Context<'_>) {
        let (scope, tag) = match self {
            Chore::Sweep { after } => (Scope::OPERATOR, [&[state.0 as u8, 0], *after].concat()),
            Chore::Purge(scope) => (*scope, vec![state.0 as u8, 1]),
        };
        cx.set_timer(crate::engine::TimeDomain::Processing, scope, at, &tag);
    }

    /// Continues in a later step. The processing time is constant during a step, so the timer cannot fire in this one.
    fn postpone(&self, state: StateId, cx: &mut Context<'_>) {
        self.schedule(state, crate::Timestamp(cx.now().0.saturating_add(1)), cx);
    }
}

/// The size of the deletes of one piece of cleanup. A step holds about 1 MiB.
const DELETE_BYTES: usize = 128 << 10;
