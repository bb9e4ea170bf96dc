//! The operator of the stage. It stores input and messages, and at a block's timer takes that block a piece further.
//!
//! A superstep is computed at once in memory, and its effects are committed over as many steps as they need. If the
//! operator is lost in between, a new *attempt* computes it again. Receivers read only a sender's last attempt, and
//! the header names only that attempt's files, so a program need not give the same result twice.

use super::block::{Computed, Effect};
use super::rows::{self, HEADER, Header, INBOX, INPUT, PART_BYTES, Rows, sub};
use super::{Block, FIRST_INPUT, MESSAGE, Program, START};
use crate::codec::{self, Reader, damaged};
use bytes::Bytes;
use keystead_stream::engine::{Context, Kind, Operator, Output, Record, Scope, TimeDomain, Timer, contain};
use keystead_stream::{Collector, Data, Error, ErrorKind, Result, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The rows that one piece deletes.
const DELETES: usize = 64;
/// The tag and four numbers.
const MESSAGE_HEAD: usize = 17;

/// Passes an encoded result to the functions behind the stage.
pub(super) trait Emit: Send {
    fn emit(&mut self, event: &[u8], out: &mut Output) -> Result<()>;
}

pub(super) struct Emitter<T>(pub Box<dyn Collector<T>>);

impl<T: Data> Emit for Emitter<T> {
    fn emit(&mut self, event: &[u8], out: &mut Output) -> Result<()> {
        let decoded = codec::value::<T>(event)?;
        contain(|| self.0.collect(decoded, Timestamp::MAX.previous(), out))
            .or_else(|error| out.reject(error, &serde_json::to_string(&codec::value::<T>(event)?).unwrap_or_default()))
    }
}

pub(super) struct Supersteps {
    program: Arc<dyn Program>,
    keys: Arc<[Vec<u8>]>,
    next: Box<dyn Emit>,
    rows: Rows,
    /// By block: the headers that this step has read.
    headers: BTreeMap<usize, Header>,
    /// By block and input: the events of this step that are in no row yet.
    arrived: BTreeMap<(usize, u8), Vec<u8>>,
    /// A block's superstep that is committed in part.
    computed: Option<(usize, Computed)>,
}

impl Supersteps {
    pub fn new(program: Arc<dyn Program>, keys: Arc<[Vec<u8>]>, next: Box<dyn Emit>) -> Self {
        let (headers, arrived) = Default::default();
        Supersteps { program, keys, next, rows: Rows::new(), headers, arrived, computed: None }
    }

    /// The number at the start of a block's key.
    #[inline]
    fn block_of(&self, scope: Scope<'_>) -> Result<usize> {
        let digits = scope.key.iter().take_while(|byte| byte.is_ascii_digit());
        let block = digits.fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
        if block < self.keys.len() { Ok(block) } else { Err(damaged()) }
    }

    /// The caller puts it back, and [`Operator::flush`] stores it.
    fn take_header(&mut self, block: usize, cx: &Context<'_>) -> Result<Header> {
        if let Some(header) = self.headers.remove(&block) {
            return Ok(header);
        }
        let stored = self.rows.first(cx, Scope::of(&self.keys[block]), &[HEADER], 1)?;
        stored.first().map_or(Ok(Header::default()), |(_, bytes)| codec::value(bytes))
    }

    fn store_input(&mut self, (block, input): (usize, u8), events: Vec<u8>, cx: &mut Context<'_>) -> Result<()> {
        let mut header = self.take_header(block, cx)?;
        for (_, part) in rows::parts(events.into()) {
            self.rows.set(cx, Scope::of(&self.keys[block]), &sub(INPUT, &[input.into(), header.inputs]), Some(part))?;
            header.inputs += 1;
        }
        self.headers.insert(block, header);
        Ok(())
    }

    fn receive(&mut self, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        match *record.payload {
            [START] => cx.set_timer(TimeDomain::Event, record.scope, Timestamp(0), &[]),
            [MESSAGE, ..] => {
                let (head, part) = record.payload.split_at_checked(MESSAGE_HEAD).ok_or_else(damaged)?;
                self.rows.set(
                    cx,
                    record.scope,
                    &[&[INBOX], &head[1..]].concat(),
                    Some(Bytes::copy_from_slice(part)),
                )?;
            }
            [tag, ref event @ ..] => {
                let place = (self.block_of(record.scope)?, tag - FIRST_INPUT);
                let events = self.arrived.entry(place).or_default();
                events.extend_from_slice(event);
                if events.len() >= PART_BYTES {
                    let events = self.arrived.remove(&place).unwrap_or_default();
                    self.store_input(place, events, cx)?;
                }
            }
            _ => return Err(damaged()),
        }
        Ok(())
    }

    /// Does one piece of a block's work, and sets its timer for the next.
    fn advance(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        let (block, scope, mut next) = (self.block_of(timer.scope())?, timer.scope(), timer.time);
        self.store_inputs(cx)?;
        let mut header = self.take_header(block, cx)?;
        if let Some(prefix) = &header.output {
            if !self.emit_row(scope, prefix, cx)? {
                header.output = None;
            }
        } else if let Some(prefix) = header.garbage.last() {
            let rows = self.rows.first(cx, scope, prefix, DELETES)?;
            rows.iter().try_for_each(|(row, _)| self.rows.set(cx, scope, row, None))?;
            header.garbage.pop_if(|_| rows.len() < DELETES);
        } else if header.is_finished {
            return self.rows.set(cx, scope, &[HEADER], None);
        } else if timer.time.0 < header.superstep.into() {
            next = Timestamp(header.superstep.into());
        } else {
            self.commit_effect(block, scope, &mut header, cx)?;
        }
        self.headers.insert(block, header);
        cx.set_timer(TimeDomain::Event, scope, next, &[]);
        Ok(())
    }

    /// Returns whether there was a row of results left.
    fn emit_row(&mut self, scope: Scope<'_>, prefix: &[u8], cx: &mut Context<'_>) -> Result<bool> {
        let Some((row, events)) = self.rows.first(cx, scope, prefix, 1)?.pop() else { return Ok(false) };
        let (mut rest, enough) = (Reader(&events), cx.output().bytes() + PART_BYTES);
        // The functions behind the stage may make much more of a result.
        while rest.has_more() && cx.output().bytes() < enough {
            self.next.emit(rest.bytes()?, cx.output())?;
        }
        self.rows.set(cx, scope, &row, rest.has_more().then(|| events.slice_ref(rest.0))).map(|()| true)
    }

    fn commit_effect(
        &mut self,
        block: usize,
        scope: Scope<'_>,
        header: &mut Header,
        cx: &mut Context<'_>,
    ) -> Result<()> {
        let mut computed = match self.computed.take().filter(|(own, _)| *own == block) {
            Some((_, computed)) => computed,
            None => {
                let mut view = Block::new((block, self.keys.len()), (cx, &self.rows, scope), header);
                let flow = self.program.superstep(&mut view)?;
                let computed = view.into_effects(flow);
                header.attempts += 1;
                computed
            }
        };
        match computed.effects.pop_front() {
            Some(Effect::Write(row, bytes)) => self.rows.set(cx, scope, &row, Some(bytes))?,
            Some(Effect::Send(receiver, head, part)) => {
                cx.output().emit_with(0, Kind::Insert, Timestamp::MIN, |key, payload| {
                    key.extend_from_slice(&self.keys[receiver]);
                    payload.extend_from_slice(&head);
                    payload.extend_from_slice(&part);
                    Ok(())
                })?;
            }
            None => {}
        }
        if computed.effects.is_empty() {
            computed.counts.iter().for_each(|(name, amount)| cx.output().metrics().count(name, *amount));
            *header = computed.header;
        } else {
            self.computed = Some((block, computed));
        }
        Ok(())
    }

    fn store_inputs(&mut self, cx: &mut Context<'_>) -> Result<()> {
        std::mem::take(&mut self.arrived)
            .into_iter()
            .try_for_each(|(place, events)| self.store_input(place, events, cx))
    }
}

/// No part of an iteration can become a dead letter: the result would be wrong.
fn indivisible(work: impl FnOnce() -> Result<()>) -> Result<()> {
    contain(work).map_err(|error| match error.is_about_one_event() {
        true => Error::new(ErrorKind::Fatal, error.cause()).at(error.location()).with_remedy(error.remedy()),
        false => error,
    })
}

impl Operator for Supersteps {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        indivisible(|| self.receive(record, cx))
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        indivisible(|| self.advance(timer, cx))
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        indivisible(|| {
            self.store_inputs(cx)?;
            for (block, header) in std::mem::take(&mut self.headers) {
                let bytes = rmp_serde::to_vec_named(&header)?;
                self.rows.set(cx, Scope::of(&self.keys[block]), &[HEADER], Some(bytes.into()))?;
            }
            self.rows = Rows::new();
            Ok(())
        })
    }
}
