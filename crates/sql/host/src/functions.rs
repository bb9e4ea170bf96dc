//! Connects SQL to the functions of this peer's workers.

use crate::coded;
use grid_proto::keystead::v1;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_functions::{Calls, Fault, Transport};
use keystead_meta::{MetaView, RowChange, apps};
use keystead_sql::session::AppFunctions;
use keystead_sql_planner::functions::declarations;
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::workers::{FunctionKind, Signature};
use keystead_stream::ErrorKind;
use keystead_stream::engine::Cancellation;
use keystead_workers::Hub;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// How long a statement waits for a worker. A job repeats its step instead.
const WORKER_WAIT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A statement's call may itself be what ends the worker.
const MAX_LOSSES: usize = 3;
const MAX_CONCURRENCY: u32 = 8_192;
const MAX_TIMEOUT_MS: u32 = 3_600_000;

/// Returns the functions for jobs, and those for statements.
pub fn connect(hub: &Arc<Hub>, compiled: &Functions) -> [Functions; 2] {
    let taken = compiled.clone();
    hub.sql.get_or_init(|| Arc::new(move |declared| check_all(declared, &taken)));
    [false, true].map(|retries| compiled.with_workers(Calls::new(Arc::new(ToWorkers { hub: hub.clone(), retries }))))
}

fn invalid(cause: impl Into<String>) -> keystead_stream::Error {
    keystead_stream::Error::new(ErrorKind::Invalid, cause).with_remedy("correct its declaration")
}

fn signature(declared: &v1::FunctionDeclaration) -> keystead_stream::Result<Signature> {
    let kind = match declared.kind() {
        v1::FunctionKind::Scalar => FunctionKind::Scalar,
        v1::FunctionKind::Table => FunctionKind::Table,
        v1::FunctionKind::Aggregate => FunctionKind::Aggregate,
        v1::FunctionKind::Process => FunctionKind::Process,
        v1::FunctionKind::Unspecified => return Err(invalid("the function is of an unknown kind")),
    };
    let fields = |fields: &[v1::FunctionField]| -> keystead_stream::Result<_> {
        fields.iter().map(|field| declarations::field(&field.name, &field.sql_type)).collect()
    };
    let (parameters, results) = (fields(&declared.parameters)?, fields(&declared.results)?);
    let function =
        Signature { name: declared.name.to_lowercase(), kind, parameters, results, retracts: declared.retracts };
    declarations::check_shape(&function).map(|()| function)
}

fn check_all(all: &mut [v1::FunctionDeclaration], compiled: &Functions) -> Result<()> {
    let mut names = BTreeSet::new();
    let mut check = |declared: &mut v1::FunctionDeclaration| {
        let Signature { name, kind, parameters, results, .. } = signature(declared)?;
        declarations::check_name(&declared.name, kind, compiled)?;
        if !names.insert(name) {
            return Err(invalid("two functions have one name in SQL, which ignores case"));
        } else if declared.concurrency > MAX_CONCURRENCY || declared.timeout_ms > MAX_TIMEOUT_MS {
            return Err(invalid(format!("the concurrency is at most {MAX_CONCURRENCY}, and the timeout an hour")));
        }
        let fields = declared.parameters.iter_mut().chain(&mut declared.results);
        fields.zip(parameters.iter().chain(&results)).for_each(|(field, read)| field.sql_type = read.ty.to_string());
        Ok(())
    };
    all.iter_mut()
        .try_for_each(|it| check(it).map_err(|error| coded(error.at(format!("function {:.128}", it.name)).into())))
}

/// A function whose declaration cannot be read is left out.
pub(crate) fn of_apps(view: &MetaView) -> AppFunctions {
    let mut all = AppFunctions::default();
    for (owner, app) in view.apps.all() {
        let declared =
            app.functions.iter().flat_map(|(name, it)| signature(&keystead_wire::function_to_wire(name, it)));
        all.declared.extend(declared.map(|function| (function.name.clone(), (owner.clone(), function))));
        all.aliases.extend(app.aliases.clone());
    }
    all
}

/// Gives a function a further name, or removes that name.
pub(crate) fn rename(view: &MetaView, name: &str, function: Option<&str>) -> Result<Vec<RowChange>> {
    let has = |app: &apps::App| function.map_or(app.aliases.contains_key(name), |own| app.functions.contains_key(own));
    let changed = || Error::new(Code::ConditionFailed, "the functions have changed meanwhile").remedy("try again");
    let Some((owner, app)) = view.apps.all().find(|(_, app)| has(app)) else {
        return function.map_or(Ok(Vec::new()), |_| Err(changed()));
    };
    let mut app = app.clone();
    match function {
        Some(own) if app.aliases.get(name).is_some_and(|other| other != own) => return Err(changed()),
        Some(own) => app.aliases.insert(name.to_owned(), own.to_owned()),
        None => app.aliases.remove(name),
    };
    apps::replace(view, owner, Some(app))
}

struct ToWorkers {
    hub: Arc<Hub>,
    retries: bool,
}

impl ToWorkers {
    fn once(&self, function: &v1::FunctionDeclaration, call: v1::FunctionCall) -> Result<v1::FunctionReply> {
        let work = Cancellation::current();
        self.hub.call_function(function, call, &|| {
            work.note_wait();
            !work.is_cancelled()
        })
    }

    fn retrying(&self, function: &v1::FunctionDeclaration, call: &v1::FunctionCall) -> Result<v1::FunctionReply> {
        let (mut since, mut losses) = (Instant::now(), 0);
        loop {
            match self.once(function, call.clone()) {
                Err(error) if error.code == Code::TaskNotCarried && losses + 1 < MAX_LOSSES => {
                    (since, losses) = (Instant::now(), losses + 1);
                }
                Err(error)
                    if error.code == Code::NotReady
                        && since.elapsed() < WORKER_WAIT
                        && Cancellation::check().is_ok() =>
                {
                    std::thread::sleep(RETRY_PAUSE);
                }
                outcome => return outcome,
            }
        }
    }
}

impl Transport for ToWorkers {
    fn concurrency(&self, function: &str) -> usize {
        self.hub.concurrency(function) as usize
    }

    fn call(&self, function: &v1::FunctionDeclaration, call: v1::FunctionCall) -> Result<v1::FunctionReply, Fault> {
        let outcome = match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            _ if !self.retries => self.once(function, call),
            // Other statements share these few threads.
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(|| self.retrying(function, &call)),
            _ => self.retrying(function, &call),
        };
        outcome.map_err(|Error { code, what, place, remedy, .. }| {
            let error = |kind| keystead_stream::Error::new(kind, &what).at(&place).with_remedy(&remedy);
            // A client must not repeat a whole script because of a worker.
            let waiting = if self.retries { ErrorKind::Fatal } else { ErrorKind::Unavailable };
            match code {
                Code::TaskNotCarried => Fault::Lost(error(waiting)),
                Code::NotReady | Code::ShuttingDown => Fault::Other(error(waiting)),
                Code::TaskOverrun => Fault::Overrun(error(ErrorKind::Fatal).with_code(Some(code as u16))),
                Code::TaskPanicked => Fault::Other(keystead_stream::Error::failed(&what)),
                Code::TooLarge => Fault::Other(error(ErrorKind::TooLarge)),
                _ => Fault::Other(error(ErrorKind::Fatal)),
            }
        })
    }
}
