//! The SQL engine of one peer: the threads and the memory that its sessions share.

use super::blocks::{self, Block};
use super::state::State;
use super::{Caller, Error, Guard, Host, Result, Session};
use datafusion::execution::runtime_env::RuntimeEnv;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use keystead_sql_batch::budget;
use keystead_sql_batch::corrections::pools;
use keystead_sql_planner::Parameter;
use keystead_sql_streaming::results::as_json;
use keystead_sql_syntax as syntax;
use keystead_sql_tables::Transaction;
use keystead_sql_tables::plan::{Direct, Plans, Template};
use keystead_sql_tables::push::Push;
use keystead_sql_types::budget::Budget;
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::functions::Functions;
use keystead_stream::ErrorKind;
use keystead_stream::engine::{Cancellation, Kind};
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The memory for the sorts, joins and aggregates of all queries on a peer, unless it is configured.
pub const DEFAULT_MEMORY_BYTES: usize = budget::MEMORY_BYTES;
/// Running scripts and pushes. Postgres connections have limits of their own, so they cannot lock these out.
const MAX_SESSIONS: usize = 128;
/// DataFusion recurses over plans and expressions, with large frames where it is not optimised.
pub(super) const STACK_BYTES: usize = 64 << 20;

/// Runs SQL on threads of its own, which start with the first statement.
#[derive(Clone)]
pub struct Engine(Arc<Pool>);

/// The catalogue at a version of the metadata.
type Decoded = parking_lot::Mutex<Option<Arc<super::Objects>>>;

/// What the sessions of a peer share.
struct Pool {
    host: Arc<dyn Host>,
    functions: Functions,
    memory_bytes: usize,
    resources: OnceLock<Result<Arc<RuntimeEnv>>>,
    runtime: OnceLock<Result<Runtime>>,
    sessions: Arc<Semaphore>,
    decoded: Decoded,
    plans: Arc<Plans>,
}

/// The engine as one session has it.
pub(crate) struct Shared {
    pub(crate) host: Guard,
    pub(crate) functions: Functions,
    pool: Arc<Pool>,
    permit: Option<Arc<OwnedSemaphorePermit>>,
}

/// A script to run.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Statements, separated by semicolons.
    pub script: String,
    /// The values of `$1`, `$2` and so on, as JSON scalars.
    pub parameters: Vec<String>,
    /// The session that an earlier reply returned; empty for a new one.
    pub session: String,
}

/// Each statement is answered by a `Start`, any number of `Rows`, and an `End`.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The statement has taken effect.
    Start(Start),
    /// Changes of its result. Each row is a JSON array.
    Rows(Vec<(Kind, String)>),
    /// The result is complete.
    End,
}

/// Bytes of the warnings of one statement.
const MAX_WARNING_BYTES: usize = 256 << 10;

/// The first warnings, as many as fit into a reply.
fn bounded(mut warnings: Vec<String>) -> Vec<String> {
    let mut bytes = 0;
    warnings.retain(|warning| {
        bytes += warning.len();
        bytes <= MAX_WARNING_BYTES
    });
    warnings
}

/// What a statement did, and what its result is like.
#[derive(Clone, Debug)]
pub struct Start {
    /// The kind of statement, such as `CREATE TABLE`.
    pub tag: String,
    /// The result's columns; none if there is no result.
    pub columns: Vec<Column>,
    /// Whether the result has retractions.
    pub is_updating: bool,
    /// Whether the result ends.
    pub is_bounded: bool,
    /// The pipeline that the statement launched and left running.
    pub job: Option<String>,
    /// The session after the statement, if the statement changed it.
    pub session: Option<String>,
    /// What the user should know about the result.
    pub warnings: Vec<String>,
    /// The rows that the statement has written, unless it is a job.
    pub row_count: Option<u64>,
    /// Whether it is the script's last statement.
    pub is_last: bool,
}

impl Engine {
    /// An engine whose queries share `memory_bytes`.
    pub fn new(host: Arc<dyn Host>, functions: Functions, memory_bytes: usize) -> Self {
        let (resources, runtime, sessions) = (OnceLock::new(), OnceLock::new(), Arc::new(Semaphore::new(MAX_SESSIONS)));
        Engine(Arc::new(Pool {
            host,
            functions,
            memory_bytes,
            resources,
            runtime,
            plans: Arc::default(),
            decoded: Decoded::default(),
            sessions,
        }))
    }

    /// Runs a script up to its first error. Dropping the stream cancels the statement that is running.
    pub fn run(&self, request: Request, caller: Arc<dyn Caller>) -> Result<BoxStream<'static, Result<Reply>>> {
        let shared = self.admit(caller.clone())?;
        let (replies, mut receiver) = mpsc::channel(2);
        let cancellation = Cancellation::default();
        let reading = cancellation.on_drop();
        self.spawn(async move {
            let mut script = AssertUnwindSafe(Box::pin(run_script(shared, request, &replies))).catch_unwind();
            let script = std::future::poll_fn(move |context| cancellation.run(|| script.poll_unpin(context)));
            let error = tokio::select! {
                () = replies.closed() => return,
                error = caller.revoked() => error,
                ran = script => match ran {
                    Ok(Ok(())) => return,
                    Ok(Err(error)) => error,
                    Err(_) => Error::new(ErrorKind::Panicked, "the statement panicked", "see the peer's log"),
                },
            };
            drop(replies.send(Err(error)).await);
        })?;
        let next = futures::stream::poll_fn(move |context| {
            let _owned = &reading;
            receiver.poll_recv(context)
        });
        Ok(next.boxed())
    }

    /// Writes pushed rows. Returns the producer's next number, and how many rows were new.
    pub fn push(&self, push: Push, caller: Arc<dyn Caller>) -> BoxFuture<'static, Result<[u64; 2]>> {
        let (reply, replied) = oneshot::channel();
        let spawned = self.admit(caller).map(Session::open).and_then(|session| {
            self.spawn(
                async move { drop(reply.send(budget::within(session.shared.budget(), session.push(&push)).await)) },
            )
        });
        let lost = |_| Error::new(ErrorKind::Unavailable, "the push was interrupted", "send it again");
        Box::pin(async move { spawned.map(|()| replied)?.await.map_err(lost)? })
    }

    /// Opens a session for a caller that has some role. It counts towards the limit until it is dropped.
    pub(crate) fn admit(&self, caller: Arc<dyn Caller>) -> Result<Arc<Shared>> {
        let shared = self.open(caller)?;
        let permit = self.0.sessions.clone().try_acquire_owned().map_err(|_| {
            let cause = format!("this peer runs {MAX_SESSIONS} SQL sessions, its limit");
            Error::new(ErrorKind::Unavailable, cause, "close some, or use another peer")
        })?;
        Ok(Arc::new(Shared { permit: Some(Arc::new(permit)), ..shared }))
    }

    /// The same outside of that limit.
    pub(crate) fn open(&self, caller: Arc<dyn Caller>) -> Result<Shared> {
        let (pool, host) = (self.0.clone(), Guard::new(self.0.host.clone(), caller));
        host.check_session()?;
        Ok(Shared { host, functions: pool.functions.clone(), pool, permit: None })
    }

    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        // Planning blocks its thread, so one is not enough.
        let threads = || std::thread::available_parallelism().map_or(2, |cores| cores.get().clamp(2, 8));
        self.0.runtime.get_or_init(|| start(threads())).as_ref().map_err(Error::clone)?.spawn(work);
        Ok(())
    }
}

fn start(threads: usize) -> Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name("keystead-sql").thread_stack_size(STACK_BYTES).enable_all();
    let cause = |error| format!("the threads for SQL could not be started: {error}");
    builder.build().map_err(|error| Error::new(ErrorKind::Unavailable, cause(error), "restart the peer"))
}

impl Shared {
    /// The same inside a transaction, or outside of any.
    pub(super) fn within(&self, transaction: Option<Arc<dyn Transaction>>) -> Shared {
        let mut host = self.host.clone();
        host.transaction = transaction;
        Shared { host, functions: self.functions.clone(), pool: self.pool.clone(), permit: self.permit.clone() }
    }

    /// Whether `CREATE DATABASE` has made one of this name.
    pub(crate) async fn has_database(&self, name: &str) -> Result<bool> {
        let objects = self.host.objects().await?;
        Ok(objects.contains_key(&syntax::databases::key(Some(name), "")))
    }

    /// The memory pool and the spill files of batch queries.
    pub(crate) fn resources(&self) -> Result<Arc<RuntimeEnv>> {
        self.pool.resources.get_or_init(|| Ok(pools::resources(self.memory_bytes())?)).clone()
    }

    /// The budget of a new statement. A lower limit only makes queries spill earlier.
    pub(crate) fn budget(&self) -> Budget {
        Budget::new(self.memory_bytes().max(budget::MEMORY_BYTES))
    }

    /// The way to the cached plans for a session with this number.
    pub(super) fn direct(&self, number: u32) -> Option<Direct> {
        let (gate, plans) = (Arc::new(self.host.clone()), self.pool.plans.clone());
        let memory_bytes = self.memory_bytes().max(budget::MEMORY_BYTES);
        self.pool.host.store().map(|_| Direct { gate, plans, number, memory_bytes })
    }

    pub(super) fn decoded(&self) -> &Decoded {
        &self.pool.decoded
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.pool.memory_bytes
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A plain drop would block, which panics in an asynchronous context.
        if let Some(Ok(runtime)) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn run_script(shared: Arc<Shared>, request: Request, replies: &mpsc::Sender<Result<Reply>>) -> Result<()> {
    let pieces = syntax::split(&request.script)?;
    let templates = Vec::from_iter(pieces.iter().copied().map(Template::of));
    let is_valid = templates.iter().all(|it| it.as_ref().is_some_and(|it| shared.pool.plans.last(it).is_some()));
    let mut statements = if is_valid { Vec::new() } else { syntax::parse(&request.script)? };
    let (controls, mut block) = (blocks::controls(&pieces, &statements)?, Block::default());
    let parameters: Vec<Parameter> = request.parameters.iter().map(|json| parameter(json)).collect::<Result<_>>()?;
    let mut session = Session::new(shared, State::decode(&request.session)?);
    let mut written = Vec::new();
    let mut known = session.state.clone();
    // If the receiver has gone, the caller drops this future.
    let send = |reply| replies.send(Ok(reply)).map(drop);
    for (at, template) in templates.iter().enumerate() {
        let outcome = budget::within(session.shared.budget(), async {
            if let Some(control) = controls.get(&at) {
                return block.run(&mut session, control).await;
            }
            statements.get(at).into_iter().try_for_each(|statement| block.admit(statement))?;
            if let Some(outcome) = session.execute_cached(template.as_ref(), &parameters).await? {
                return Ok(outcome);
            } else if statements.is_empty() {
                statements = syntax::parse(&request.script)?;
            }
            let scope = session.scope(pieces[at]).await?;
            if scope != syntax::Scope::default() {
                if written.is_empty() {
                    written = syntax::Written::all(&request.script)?;
                }
                statements[at] = written[at].parse(scope)?;
            }
            session.execute(&statements[at], &parameters).await
        });
        let outcome = outcome.await?;
        block.note(statements.get(at), &outcome);
        let start = Start {
            tag: outcome.tag,
            columns: outcome.rows.as_ref().map(|rows| rows.columns.clone()).unwrap_or_default(),
            is_updating: outcome.rows.as_ref().is_some_and(|rows| rows.is_updating),
            is_bounded: outcome.rows.as_ref().is_none_or(|rows| rows.is_bounded),
            job: outcome.job,
            session: (session.state != known).then(|| session.state.encode()).transpose()?,
            warnings: bounded(outcome.warnings),
            row_count: outcome.count,
            is_last: at + 1 == templates.len(),
        };
        if start.session.is_some() {
            known = session.state.clone();
        }
        send(Reply::Start(start)).await;
        if let Some(mut rows) = outcome.rows {
            while let Some(changes) = rows.changes.try_next().await? {
                for reply in as_json(changes, &rows.columns) {
                    send(Reply::Rows(reply)).await;
                }
            }
        }
        send(Reply::End).await;
    }
    Ok(())
}

/// A JSON scalar as a typed constant. The planner casts a string to the type that its place needs.
fn parameter(json: &str) -> Result<Parameter> {
    use serde_json::Value as Json;
    let refused = || {
        let shown: String = json.chars().take(100).collect();
        Error::invalid(format!("{shown} is not a valid parameter"), "pass null, a boolean, a number or a string")
    };
    Ok(match serde_json::from_str(json).map_err(|_| refused())? {
        Json::Null => (Value::Null, SqlType::Null),
        Json::Bool(value) => (Value::Bool(value), SqlType::Boolean),
        Json::String(text) => (Value::Text(text), SqlType::String),
        Json::Number(number) => match (number.as_i64(), number.as_u64()) {
            (Some(small), _) if i32::try_from(small).is_ok() => (Value::Int(small), SqlType::Int),
            (Some(large), _) => (Value::Int(large), SqlType::BigInt),
            (None, Some(larger)) => (Value::Decimal(larger.into()), SqlType::Decimal(20, 0)),
            (None, None) => (Value::Float(number.as_f64().ok_or_else(refused)?), SqlType::Double),
        },
        Json::Array(_) | Json::Object(_) => return Err(refused()),
    })
}
