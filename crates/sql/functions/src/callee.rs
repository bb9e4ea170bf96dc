//! One function as its callers have it, and what each fault of a call means for a step.

use crate::batch::{self, malformed};
use crate::pace::{self, Pace};
use crate::{aggregate, calc, process, scalar};
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use grid_proto::keystead::v1;
use keystead_sql_streaming::data::json::write_object;
use keystead_sql_streaming::data::{Column, SqlType, Value};
use keystead_sql_streaming::functions::workers::{FunctionKind, Signature, Workers};
use keystead_sql_streaming::functions::{AggregateFunction, Functions};
use keystead_sql_streaming::operators::{Built, WorkerOperators};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_stream::engine::Context;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Half of what the protocol allows. The rest is for state.
const MAX_ARGUMENT_BYTES: usize = 8 << 20;
pub(crate) const MAX_STATE_BYTES: usize = 1_000_000;
const MAX_PACES: usize = 4_096;
/// A lost worker may have run out of memory, but a call of this size is unlikely to be the cause.
const HARMLESS_ROWS: usize = 256;

pub enum Fault {
    /// The worker ended during the call.
    Lost(Error),
    Overrun(Error),
    Other(Error),
}

/// The way to this peer's workers.
pub trait Transport: Send + Sync {
    /// How many rows an asynchronous function works on at a time; 0 for any other.
    fn concurrency(&self, function: &str) -> usize;

    /// Blocks until a worker with this declaration replies. The message of each failure in the reply is complete.
    fn call(&self, function: &v1::FunctionDeclaration, call: v1::FunctionCall) -> Result<v1::FunctionReply, Fault>;
}

pub struct Calls {
    transport: Arc<dyn Transport>,
    paces: Mutex<BTreeMap<String, Arc<Pace>>>,
}

impl Calls {
    pub fn new(transport: Arc<dyn Transport>) -> Arc<Self> {
        Arc::new(Calls { transport, paces: Mutex::default() })
    }

    fn callee(&self, function: Signature) -> Callee {
        let mut paces = self.paces.lock();
        if paces.len() > MAX_PACES {
            paces.clear();
        }
        let pace = paces.entry(function.name.clone()).or_default().clone();
        Callee { transport: self.transport.clone(), pace, function }
    }
}

impl Workers for Calls {
    fn call(&self, function: &Signature, arguments: &[ArrayRef], mask: &BooleanBuffer) -> Result<ArrayRef> {
        scalar::call(&self.callee(function.clone()), arguments, mask)
    }

    fn aggregate(&self, function: Signature) -> Arc<dyn AggregateFunction> {
        Arc::new(aggregate::Aggregate(self.callee(function)))
    }

    fn operators(self: Arc<Self>) -> Box<dyn std::any::Any> {
        Box::new(self as Arc<dyn WorkerOperators>)
    }
}

impl WorkerOperators for Calls {
    fn operator(&self, plan: &Plan, node: usize, functions: &Functions) -> Result<Built> {
        let (node, input) = (&plan.nodes[node], &plan.nodes[plan.nodes[node].inputs[0]]);
        match &node.op {
            Op::Process(spec) => process::build(self.callee(spec.function.clone()), spec, input),
            _ => calc::build(self.transport.clone(), plan, node, functions),
        }
    }
}

pub(crate) struct Callee {
    transport: Arc<dyn Transport>,
    pace: Arc<Pace>,
    pub(crate) function: Signature,
}

impl Callee {
    /// How many rows or events the next call should have.
    pub(crate) fn rows(&self) -> usize {
        self.pace.rows(self.transport.concurrency(&self.function.name))
    }

    fn declaration(&self, retracts: bool) -> v1::FunctionDeclaration {
        let Signature { name, kind, parameters, results, .. } = &self.function;
        let field = |Column { name, ty, .. }: &Column| {
            let sql_type = SqlType::from_arrow(&ty.to_arrow()).as_ref().unwrap_or(ty).to_string();
            v1::FunctionField { name: name.clone(), sql_type }
        };
        let kind = match kind {
            FunctionKind::Scalar => v1::FunctionKind::Scalar,
            FunctionKind::Table => v1::FunctionKind::Table,
            FunctionKind::Aggregate => v1::FunctionKind::Aggregate,
            FunctionKind::Process => v1::FunctionKind::Process,
        };
        let [parameters, results] = [parameters, results].map(|fields| fields.iter().map(field).collect());
        v1::FunctionDeclaration {
            name: name.clone(),
            kind: kind.into(),
            parameters,
            results,
            retracts,
            ..Default::default()
        }
    }

    /// Makes a call of so many items. An error about one event may be about any of them.
    pub(crate) fn call(&self, call: v1::FunctionCall, items: usize, retracts: bool) -> Result<v1::FunctionReply> {
        let (name, began) = (&self.function.name, pace::now());
        let too_large = |what: &str, limit: usize, remedy: &str| {
            Err(Error::new(ErrorKind::TooLarge, format!("{what} of {name} exceeds {limit} bytes")).with_remedy(remedy))
        };
        if call.arguments.len() > MAX_ARGUMENT_BYTES {
            return too_large("the input", MAX_ARGUMENT_BYTES, "pass it smaller values");
        }
        let states = call.events.as_ref().map_or(call.groups.len(), |events| events.states.len());
        let reply = self.transport.call(&self.declaration(retracts), call).map_err(|fault| self.judge(fault, items))?;
        self.pace.record(items, began.elapsed());
        if reply.outputs.len() != self.function.results.len() || reply.states.len() != states {
            return Err(malformed("it has the wrong number of outputs or states"));
        }
        if reply.states.iter().any(|state| state.len() > MAX_STATE_BYTES) {
            return too_large("the state of one key", MAX_STATE_BYTES, "keep less, or use a finer key");
        }
        Ok(reply)
    }

    /// No row is set aside because a worker has ended: another call may have been the cause.
    fn judge(&self, fault: Fault, items: usize) -> Error {
        match fault {
            Fault::Lost(error) => {
                self.pace.set_back((items / 4).max(HARMLESS_ROWS));
                error
            }
            Fault::Overrun(error) => {
                self.pace.set_back(0);
                with_kind(if items > self.rows() { ErrorKind::Unavailable } else { ErrorKind::Fatal }, &error)
            }
            Fault::Other(error) => error,
        }
    }

    /// The one column of a reply.
    pub(crate) fn values(&self, reply: &v1::FunctionReply, rows: usize) -> Result<ArrayRef> {
        if reply.failures.iter().any(|failure| failure.index as usize >= rows) {
            return Err(malformed("a failure has no row"));
        }
        Ok(batch::decode(&reply.outputs[0].batch, &self.function.results, rows)?.remove(0))
    }
}

fn with_kind(kind: ErrorKind, error: &Error) -> Error {
    Error::new(kind, error.cause()).at(error.location()).with_remedy(error.remedy()).with_code(error.code())
}

/// Stops the job at once. The runtime would first repeat the calls, to find the row.
pub(crate) fn stopping(error: Error) -> Error {
    const REMEDY: &str = "correct the function or the row, and resume or create the job again; \
        with 'pipeline.on-error' = 'dead-letter' a job sets such rows aside";
    match error.is_about_one_event() {
        true if error.remedy().is_empty() => with_kind(ErrorKind::Fatal, &error).with_remedy(REMEDY),
        true => with_kind(ErrorKind::Fatal, &error),
        false => error,
    }
}

/// Applies the error policy to a row.
pub(crate) fn reject(cx: &mut Context<'_>, error: Error, row: &[Value], columns: &[Column]) -> Result<()> {
    let mut json = Vec::new();
    write_object(&mut json, row, columns);
    cx.output().reject(error, &String::from_utf8_lossy(&json)).map_err(stopping)
}
