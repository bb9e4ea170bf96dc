//! Sends a process function's events to a worker, and applies the reply.

use super::key::{KeyEntry, NONE};
use super::{Event, Shape};
use crate::batch::{self, malformed};
use crate::callee::{reject, stopping};
use crate::pace::FULL_BYTES;
use bytes::Bytes;
use foldhash::{HashMap, HashMapExt};
use grid_proto::keystead::v1::{self, ProcessEventKind};
use keystead_sql_streaming::data::arrow::{to_array, to_values};
use keystead_sql_streaming::data::{Row, Value, codec};
use keystead_sql_streaming::operators::Changes;
use keystead_sql_streaming::operators::state::Keyed;
use keystead_stream::engine::{Context, Kind, Scope};
use keystead_stream::{Error, Result, Timestamp};
use std::collections::hash_map::Entry;

pub(super) fn run(
    shape: &Shape,
    keys: &mut Keyed<KeyEntry>,
    mut events: &[Event],
    cx: &mut Context<'_>,
    out: &mut Changes,
) -> Result<()> {
    let mut most = usize::MAX;
    while !events.is_empty() {
        let (call, request) =
            Call::gather(shape, keys, &events[..most.min(shape.callee.rows()).min(events.len())], cx)?;
        let count = call.events.len();
        match (call.send(request), call.events) {
            (Ok(reply), _) => call.apply(reply, keys, cx, out)?,
            (Err(error), [_, _, ..]) if error.is_about_one_event() => {
                most = count / 2;
                continue;
            }
            (Err(error), [event]) if event.kind != ProcessEventKind::Wake => {
                reject(cx, error, &event.row, &shape.input.columns)?;
            }
            (Err(error), _) => return Err(stopping(error)),
        }
        (events, most) = (&events[count..], most.saturating_mul(2));
    }
    Ok(())
}

struct Call<'a> {
    shape: &'a Shape,
    events: &'a [Event],
    /// By key: its scope with its latest event time, and its values.
    scopes: Vec<(Scope<'a>, i64)>,
    keys: Vec<Row>,
}

impl<'a> Call<'a> {
    /// Takes the first events, until their keys' state fills a call.
    fn gather(
        shape: &'a Shape,
        keys: &mut Keyed<KeyEntry>,
        events: &'a [Event],
        cx: &mut Context<'_>,
    ) -> Result<(Self, v1::ProcessEvents)> {
        let (constants, has_event_time) = (shape.constants.clone(), shape.spec.has_event_time);
        let mut request = v1::ProcessEvents { constants, now_ms: cx.now().0, has_event_time, ..Default::default() };
        let mut call = Call { shape, events, scopes: Vec::new(), keys: Vec::new() };
        let (mut indexes, mut bytes) = (HashMap::with_capacity(events.len()), 0);
        for event in events {
            let index = match indexes.entry(&event.key[..]) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(_) if bytes >= 4 * FULL_BYTES => break,
                Entry::Vacant(new) => {
                    let (held, mut key) =
                        (&keys.get(&(), cx, event.scope())?.held, Row::with_capacity(shape.keys.len()));
                    codec::read_row(&event.key, &mut key)?;
                    bytes += held.state.len();
                    request.states.push(held.state.clone());
                    call.scopes.push((event.scope(), held.latest));
                    call.keys.push(key);
                    *new.insert(call.keys.len() - 1)
                }
            };
            call.scopes[index].1 = call.scopes[index].1.max(event.time);
            request.key_indexes.push(index as u32);
            request.push_kinds(event.kind);
            request.times.push(event.time);
            request.watermarks.push(event.watermark);
        }
        call.events = &events[..request.kinds.len()];
        Ok((call, request))
    }

    fn send(&self, mut request: v1::ProcessEvents) -> Result<v1::FunctionReply> {
        let Shape { callee, spec, input, keys, .. } = self.shape;
        let rows = || self.events.iter().filter(|event| event.kind != ProcessEventKind::Wake).map(|event| &event.row);
        let arrays = spec.arguments.iter().map(|at| to_array(&input.columns[*at].ty, rows().map(|row| &row[*at])));
        let count = rows().count();
        let arguments = batch::encode(arrays.collect::<Result<_>>()?, count)?;
        request.keys = batch::encode_rows(keys, &self.keys)?;
        let call = v1::FunctionCall { arguments, rows: count as u32, events: Some(request), ..Default::default() };
        callee.call(call, self.events.len(), input.updating)
    }

    fn apply(
        &self,
        reply: v1::FunctionReply,
        keys: &mut Keyed<KeyEntry>,
        cx: &mut Context<'_>,
        out: &mut Changes,
    ) -> Result<()> {
        if [reply.event_wakes.len(), reply.processing_wakes.len()] != [self.keys.len(); 2] {
            return Err(malformed("it has the wrong number of wake times"));
        }
        for failure in reply.failures {
            let event = self.events.get(failure.index as usize).ok_or_else(|| malformed("a failure has no event"))?;
            let error = Error::failed(failure.message);
            match failure.timer_ms {
                None => reject(cx, error, &event.row, &self.shape.input.columns)?,
                Some(time) => {
                    let mut key = Row::new();
                    codec::read_row(&event.key, &mut key)?;
                    reject(cx, error.at(format!("the timer at {time} ms")), &key, &self.shape.keys)?;
                }
            }
        }
        for (at, (scope, latest)) in self.scopes.iter().enumerate() {
            let held = &mut keys.entry(&(), cx, *scope, &[])?.held;
            // A slice would keep the whole reply in memory.
            held.state = Bytes::copy_from_slice(&reply.states[at]);
            (held.wakes, held.latest) = ([reply.event_wakes[at], reply.processing_wakes[at]], *latest);
            held.arm(cx, *scope);
        }
        reply.outputs.iter().enumerate().try_for_each(|(number, output)| self.emit(number, output, cx.watermark(), out))
    }

    fn emit(&self, number: usize, output: &v1::FunctionOutput, watermark: Timestamp, out: &mut Changes) -> Result<()> {
        let (results, count) = (&self.shape.spec.function.results, output.key_indexes.len());
        if output.times.len() != count || output.key_indexes.iter().any(|key| *key as usize >= self.keys.len()) {
            return Err(malformed("an output row has no key or no time"));
        }
        let arrays = batch::decode(&output.batch, results[number].ty.fields(), count)?;
        let mut fields = arrays.iter().map(to_values).collect::<Result<Vec<_>>>()?;
        // What a timer in processing time emits must not be late.
        let punctual = watermark.0.checked_add(1).unwrap_or(NONE);
        for (at, (key, time)) in output.key_indexes.iter().map(|key| *key as usize).zip(&output.times).enumerate() {
            let time = match *time {
                _ if !self.shape.spec.has_event_time => Timestamp::MIN,
                NONE => Timestamp(self.scopes[key].1.max(punctual)),
                time => Timestamp(time),
            };
            let (key, width) = (&self.keys[key], self.shape.keys.len() + results.len());
            let mut row = Row::with_capacity(width + 1);
            row.extend_from_slice(key);
            row.resize(width, Value::Null);
            row[key.len() + number] = Value::List(fields.iter_mut().map(|it| std::mem::take(&mut it[at])).collect());
            row.push(Value::timestamp(time));
            out.push(Kind::Insert, time, row);
        }
        Ok(())
    }
}
