//! The rows of a window stage. The format is persisted; numbers are varints, and a window is its start (signed) and
//! its length.
//!
//! - Sub-key 0, for merging windows: the key's windows in order.
//! - Sub-key 1 | window: timer count | each timer's domain (1 byte) and time (signed) | the trigger's state
//!   (MessagePack) | 0, or 1 and the contents.
//! - Sub-key 2 | window | index (4 bytes, big-endian), for `process`: one event (MessagePack with field names).
//!
//! A window's timers have its sub-key as their tag.

use super::Window;
use super::function::WindowFunction;
use super::trigger::TriggerTimers;
use crate::aggregate::{damaged, take_named};
use crate::collector::Data;
use crate::engine::{StateCodec, TimeDomain, varint};
use crate::error::Result;
use crate::time::Timestamp;
use std::marker::PhantomData;

pub(super) const INDEX: u8 = 0;
pub(super) const WINDOW: u8 = 1;
pub(super) const EVENTS: u8 = 2;

pub(super) fn put_window(out: &mut Vec<u8>, window: Window) {
    varint::put_signed(out, window.start.0);
    varint::put(out, window.end.0.abs_diff(window.start.0));
}

pub(super) fn take_window(input: &mut &[u8]) -> Result<Window> {
    let (start, length) = varint::take_signed(input).zip(varint::take(input)).ok_or_else(damaged)?;
    Ok(Window { start: Timestamp(start), end: Timestamp(start.saturating_add_unsigned(length)) })
}

/// Replaces `out` with a window's sub-key or sub-key prefix.
pub(super) fn set_sub_key(out: &mut Vec<u8>, kind: u8, window: Window) {
    out.clear();
    out.push(kind);
    put_window(out, window);
}

/// The codec of a key's list of merging windows.
pub(super) struct IndexCodec;

impl StateCodec<Vec<Window>> for IndexCodec {
    fn encode(windows: &Vec<Window>, out: &mut Vec<u8>) -> Result<()> {
        windows.iter().for_each(|window| put_window(out, *window));
        Ok(())
    }

    fn decode(mut input: &[u8]) -> Result<Vec<Window>> {
        std::iter::from_fn(|| (!input.is_empty()).then(|| take_window(&mut input))).collect()
    }
}

/// One window of one key.
pub(super) struct WindowState<S, C> {
    pub(super) timers: TriggerTimers,
    pub(super) trigger: S,
    /// `None` after a purge.
    pub(super) contents: Option<C>,
}

impl<S: Default, C> WindowState<S, C> {
    pub(super) fn new() -> Self {
        WindowState { timers: TriggerTimers::new(), trigger: S::default(), contents: None }
    }
}

/// The codec of a window's row.
pub(super) struct WindowCodec<T, F>(PhantomData<fn(T, F)>);

impl<T, F: WindowFunction<T>, S: Data> StateCodec<WindowState<S, F::Contents>> for WindowCodec<T, F> {
    fn encode(state: &WindowState<S, F::Contents>, out: &mut Vec<u8>) -> Result<()> {
        varint::put(out, state.timers.len() as u64);
        for (domain, time) in &state.timers {
            out.push(*domain as u8);
            varint::put_signed(out, time.0);
        }
        rmp_serde::encode::write_named(out, &state.trigger)?;
        out.push(state.contents.is_some().into());
        state.contents.iter().try_for_each(|contents| F::encode(contents, out))
    }

    fn decode(mut input: &[u8]) -> Result<WindowState<S, F::Contents>> {
        let timer = |input: &mut &[u8]| {
            let domain = *[TimeDomain::Event, TimeDomain::Processing].get(usize::from(*input.split_off_first()?))?;
            Some((domain, Timestamp(varint::take_signed(input)?)))
        };
        let count = varint::take(&mut input).ok_or_else(damaged)?;
        let timers = (0..count).map(|_| timer(&mut input).ok_or_else(damaged)).collect::<Result<_>>()?;
        let trigger = take_named(&mut input)?;
        let contents = match input.split_off_first() {
            Some(0) => None,
            Some(1) => Some(F::decode(&mut input)?),
            _ => return Err(damaged()),
        };
        Ok(WindowState { timers, trigger, contents })
    }
}
