//! Passes the calls of SQL functions to workers. Their batches are opaque here.

use crate::Hub;
use crate::link::{Link, violation};
use crate::tasks::{TRACE_HEADING, shortened};
use grid_proto::keystead::v1::{self, WorkerFailureKind, from_worker, to_worker};
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
/// Together within what the error of a statement keeps.
const MAX_MESSAGE_BYTES: usize = 200;
const MAX_TRACE_BYTES: usize = 600;
/// What the app's log keeps of the trace of a call's first failure.
const LOGGED_TRACE_BYTES: usize = 4_000;

/// Checks a worker's declarations, and rewrites their types in one spelling.
pub type Checker = Arc<dyn Fn(&mut [v1::FunctionDeclaration]) -> Result<()> + Send + Sync>;

/// What a worker must agree on with a statement.
fn contract(function: &v1::FunctionDeclaration) -> String {
    let parameters = Vec::from_iter(function.parameters.iter().map(|it| it.sql_type.as_str()));
    let results = Vec::from_iter(function.results.iter().map(|it| format!("{} {}", it.name, it.sql_type)));
    let kind = match function.kind() {
        v1::FunctionKind::Aggregate => "aggregate ",
        v1::FunctionKind::Process => "process ",
        _ => "",
    };
    format!("{kind}function {}({}) ->{}", function.name.to_lowercase(), parameters.join(", "), results.join(", "))
}

fn raised(function: &str, code: &str, message: &str, trace: &str) -> String {
    let first = format!("{function} raised {}: {}", shortened(code, 60), shortened(message, MAX_MESSAGE_BYTES));
    match trace.trim_end() {
        "" => first,
        trace => format!("{first}{TRACE_HEADING}{}", shortened(trace, MAX_TRACE_BYTES)),
    }
}

impl Hub {
    /// How many rows an asynchronous function works on at a time; 0 for any other.
    pub fn concurrency(&self, function: &str) -> u32 {
        let view = self.node().ok().map(|node| node.directory.view());
        view.and_then(|view| Some(view.apps.function(function)?.1.concurrency)).unwrap_or(0)
    }

    /// Blocks until the reply, for as long as `is_awaited` says so. The message of each of its failures is complete.
    ///
    /// # Errors
    /// `NotReady` without a worker; `TaskNotCarried` if it was lost; `TaskOverrun`; `TaskPanicked` for an exception;
    /// `TooLarge`; `TaskCodec` for unreadable state; `TaskCancelled`.
    pub fn call_function(
        &self,
        wanted: &v1::FunctionDeclaration,
        call: v1::FunctionCall,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<v1::FunctionReply> {
        self.call_elsewhere(wanted, &call, is_awaited).unwrap_or_else(|| self.call_here(wanted, call, is_awaited))
    }

    /// The worker on this peer that would get a call.
    pub(crate) fn worker_of(&self, app: &str, wanted: &v1::FunctionDeclaration) -> Option<Arc<Link>> {
        let needed = contract(wanted);
        let fits = |has: &v1::FunctionDeclaration| contract(has) == needed && has.retracts >= wanted.retracts;
        self.local(app).worker_for(|link| link.functions.get(&wanted.name).is_some_and(fits))
    }

    pub(crate) fn call_here(
        &self,
        wanted: &v1::FunctionDeclaration,
        call: v1::FunctionCall,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<v1::FunctionReply> {
        let (name, view) = (&wanted.name, self.node()?.directory.view());
        let Some((app, _)) = view.apps.function(name) else {
            *self.orphan.lock() = Some((name.clone(), Instant::now()));
            return Err(Error::new(Code::NotReady, format!("no worker: no app has the function {name}"))
                .remedy("deploy its app, or roll that back"));
        };
        let local = self.local(app);
        let Some(link) = self.worker_of(app, wanted) else {
            let what = format!("the {}{}", contract(wanted), if wanted.retracts { " with retractions" } else { "" });
            return Err(Error { code: Code::NotReady, ..self.no_worker(app, shortened(&what, 400)) });
        };
        let began = Instant::now();
        let log =
            |trace: &str| shortened(trace, LOGGED_TRACE_BYTES).lines().for_each(|line| local.log(line.to_owned()));
        let outcome = exchange(&link, name, call, is_awaited).and_then(|body| reply_of(name, body, log));
        local.count_call(began.elapsed(), !outcome.as_ref().is_ok_and(|reply| reply.failures.is_empty()));
        outcome
    }
}

fn exchange(
    link: &Arc<Link>,
    name: &str,
    call: v1::FunctionCall,
    is_awaited: &dyn Fn() -> bool,
) -> Result<from_worker::Body> {
    let declared = &link.functions[name];
    let limit = Some(Duration::from_millis(declared.timeout_ms.into())).filter(|limit| !limit.is_zero());
    let body = to_worker::Body::Function(v1::FunctionCall { name: declared.name.clone(), ..call });
    link.call_patiently(body, limit.unwrap_or(DEFAULT_TIMEOUT), is_awaited).map_err(|error| match error.code {
        Code::TaskOverrun => error.at(format!("function {name}")).remedy("make it faster, or raise its timeout"),
        _ => error,
    })
}

fn reply_of(name: &str, body: from_worker::Body, log: impl Fn(&str)) -> Result<v1::FunctionReply> {
    match body {
        from_worker::Body::Reply(mut reply) => {
            reply.failures.iter().take(1).for_each(|first| log(&first.trace));
            reply.failures.iter_mut().for_each(|it| it.message = raised(name, &it.code, &it.message, &it.trace));
            Ok(reply)
        }
        from_worker::Body::Failure(failure) => {
            log(&failure.trace);
            let message = shortened(&failure.message, MAX_TRACE_BYTES);
            Err(match failure.kind() {
                WorkerFailureKind::State => {
                    Error::new(Code::TaskCodec, format!("{name} cannot read its state: {message}"))
                        .remedy("deploy a version that can, and run `keystead pipeline resume`")
                }
                WorkerFailureKind::TooLarge => {
                    Error::new(Code::TooLarge, format!("{name} returns too much: {message}")).remedy("return less")
                }
                _ => Error::new(Code::TaskPanicked, raised(name, &failure.code, &failure.message, &failure.trace)),
            })
        }
        _ => Err(violation("answered a SQL function's call as a task's")),
    }
}
