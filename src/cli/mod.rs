//! The `keystead` command line.
//!
//! Commands print text or JSON on standard output, and one line on standard error if they fail. The exit status is 0
//! for success, 1 for failure, 2 for a usage error and 3 for not found. All access to a grid goes through
//! [`crate::client`], except that `start` runs a node.

pub mod args;
mod commands;
mod completions;
mod counter;
mod demo;
mod dev;
#[cfg(test)]
mod fuzz;
mod local;
mod parse;
mod render;
mod security;
mod signals;

#[cfg(test)]
mod tests;

use crate::client::{Client, ClientConfig};
use crate::error::{Code, Error, Result};
use crate::types::{AckLevel, ReadLevel};
use args::{Ack, Command, Connection, Fresh};
use clap::error::ErrorKind;
use parse::Invocation;
use std::ffi::OsString;
use std::io::Write;
use std::time::Duration;

/// Exit status for wrong usage.
const USAGE: u8 = 2;

/// Runs the command that the arguments name; returns the exit status.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    run_all(arguments.into_iter().collect())
}

/// Not generic, so that the peer code is compiled once in this crate instead of in every calling program.
fn run_all(arguments: Vec<OsString>) -> u8 {
    // Detected by hand so that it also applies if parsing fails. Arguments after `--` are not options.
    let json = arguments.iter().take_while(|argument| *argument != "--").any(|argument| argument == "--json");
    let (invocation, security) = match parse::parse(arguments) {
        Ok(parsed) => parsed,
        Err(error) => {
            // Help and version are "errors" that go to standard output.
            if !error.use_stderr() {
                drop(error.print());
                return 0;
            }
            if json {
                let message = error.render().to_string();
                let message = message.strip_prefix("error: ").unwrap_or(&message).lines().next().unwrap_or_default();
                return failed(&Error::new(Code::InvalidConfig, message), true);
            }
            let message = match error.kind() {
                // No command was given, so print the help.
                ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
                    format!("{error}\nkeystead: {}: a command is missing\n", Code::InvalidConfig)
                }
                _ => usage(&error.render().to_string()),
            };
            drop(write!(std::io::stderr(), "{message}"));
            return USAGE;
        }
    };
    let runtime = match runtime().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&Error::internal(format!("could not start the runtime: {error}")), json),
    };
    security.apply(|| dispatch(&runtime, invocation)).unwrap_or_else(|error| failed(&error, json))
}

fn dispatch(runtime: &tokio::runtime::Runtime, invocation: Invocation) -> Result<u8> {
    let out = &mut std::io::stdout();
    match invocation {
        Invocation::Security(command) => runtime.block_on(commands::security::run(&command, out)).map(|()| 0),
        Invocation::Completions(args) => completions::completions(&args, out).map(|()| 0),
        Invocation::Command(command) => runtime.block_on(execute(*command, out)),
        Invocation::Start(args, more) => runtime.block_on(commands::start::run(*args, more)).map(|()| 0),
        #[cfg(feature = "sql")]
        Invocation::Sql(args) => runtime.block_on(Box::pin(commands::sql::sql(&args, out))).map(|()| 0),
        Invocation::Export(args) => runtime.block_on(commands::transfer::export(&args, out)).map(|()| 0),
        Invocation::Import(args) => runtime.block_on(commands::transfer::import(&args, out)).map(|()| 0),
        Invocation::PutFile(args, path) => {
            runtime.block_on(commands::transfer::put_file(&args, &path, out)).map(|()| 0)
        }
        Invocation::IncrWithTtl(args, ttl) => runtime.block_on(incr(&args, Some(ttl), out)).map(|()| 0),
        Invocation::Pipeline(command) => runtime.block_on(commands::pipeline::pipeline(&command, out)).map(|()| 0),
        Invocation::Backup(command) => runtime.block_on(commands::pipeline::backup(&command, out)).map(|()| 0),
        Invocation::Savepoint(command) => runtime.block_on(commands::pipeline::savepoint(&command, out)).map(|()| 0),
        Invocation::BenchPipeline(args, load) => {
            runtime.block_on(commands::pipeline::bench(&args, &load, out)).map(|()| 0)
        }
        Invocation::BenchTasks(args, buckets) => {
            runtime.block_on(commands::bench::tasks(&args, buckets, out)).map(|()| 0)
        }
        Invocation::DemoTasks(args) => runtime.block_on(demo::demo(&args, demo::Mode::Tasks, out)).map(|()| 0),
    }
}

/// Builds a runtime that leaves one core for the log thread, which is almost always busy under write load.
/// `TOKIO_WORKER_THREADS` overrides this.
fn runtime() -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        builder.worker_threads(cores.saturating_sub(1).max(1));
    }
    builder
}

/// Prefixes clap's usage error, including its suggestions, with the error code.
fn usage(message: &str) -> String {
    let message = message.strip_prefix("error: ").unwrap_or(message);
    format!("keystead: {}: {message}", Code::InvalidConfig)
}

/// Prints the error on standard error as one line of text or JSON. Returns the exit status for its code.
fn failed(error: &Error, json: bool) -> u8 {
    let line = match json {
        true => render::escape::json(&render::output::error(error).to_string()),
        false => format!("keystead: {}", render::escape::text(&error.to_string().replace(['\n', '\r'], " "))),
    };
    drop(writeln!(std::io::stderr(), "{}", commands::start::fatal_line(error).unwrap_or(line)));
    error.code.exit_status()
}

async fn connect(connection: &Connection) -> Result<Client> {
    connect_with(connection, ClientConfig::default()).await
}

/// Connects a client with these read and acknowledgement levels.
async fn connect_at(connection: &Connection, read: impl Into<ReadLevel>, ack: impl Into<AckLevel>) -> Result<Client> {
    connect_with(connection, ClientConfig { read: read.into(), ack: ack.into(), ..ClientConfig::default() }).await
}

async fn connect_with(connection: &Connection, config: ClientConfig) -> Result<Client> {
    let endpoints = crate::config::address_list(&connection.endpoint);
    if endpoints.is_empty() {
        let error = Error::new(Code::InvalidConfig, "the list of endpoints is empty").at("option endpoint");
        return Err(error.remedy("write HOST:PORT, as 127.0.0.1:7401"));
    }
    for endpoint in &endpoints {
        if crate::config::port_of("endpoint", endpoint)? == 0 {
            let what = format!("\"{endpoint}\" names port 0, which cannot be reached");
            return Err(Error::new(Code::InvalidConfig, what).at("option endpoint"));
        }
    }
    let deadline = Duration::from_secs(connection.timeout);
    let connect_deadline = config.connect_deadline.min(deadline);
    let config = ClientConfig { create_maps: true, deadline, connect_deadline, ..config };
    Client::builder().config(config).options(security::connect_options()?).connect(endpoints).await
}

async fn incr(args: &args::IncrArgs, ttl: Option<Duration>, out: &mut (dyn Write + Send)) -> Result<()> {
    commands::entries::incr(&connect_at(&args.connection, Fresh::default(), args.ack).await?, args, ttl, out).await
}

/// Executes a command and writes its output to `out`. Returns the exit status: 0, or 1 if a health check found
/// problems.
///
/// # Errors
/// Any error from the grid; `NoSuchKey` for a missing key.
pub async fn execute(command: Command, out: &mut (dyn Write + Send)) -> Result<u8> {
    let done = match command {
        Command::Doctor(only) => {
            return commands::doctor::doctor(&connect(&only.connection).await?, only.connection.json, out).await;
        }
        Command::Put(put) => {
            commands::entries::put(&connect_at(&put.connection, Fresh::default(), put.ack).await?, &put, out).await
        }
        Command::Touch(touch) => commands::entries::touch(&connect(&touch.connection).await?, &touch, out).await,
        Command::Get(get) => {
            commands::entries::get(&connect_at(&get.connection, get.read, Ack::default()).await?, &get, out).await
        }
        Command::Delete(delete) => {
            commands::entries::delete(
                &connect_at(&delete.connection, Fresh::default(), delete.ack).await?,
                &delete,
                out,
            )
            .await
        }
        Command::Incr(args) => incr(&args, None, out).await,
        Command::CreateMap(create) => commands::maps::create(&connect(&create.connection).await?, &create, out).await,
        Command::Watch(args) => commands::watch::watch(&connect(&args.connection).await?, &args, out).await,
        Command::Transact(transact) => {
            commands::scan::transact(&connect(&transact.connection).await?, &transact, out).await
        }
        Command::Scan(scan) => commands::scan::scan(&connect(&scan.connection).await?, &scan, out).await,
        Command::Size(size) => commands::scan::size(&connect(&size.connection).await?, &size, out).await,
        Command::Clear(clear) => commands::scan::clear(&connect(&clear.connection).await?, &clear, out).await,
        Command::Maps(maps) => commands::scan::maps(&connect(&maps.connection).await?, &maps, out).await,
        Command::Drop(drop) => commands::scan::drop(&connect(&drop.connection).await?, &drop, out).await,
        Command::Members(args) => {
            let client = connect(&args.connection).await?;
            if let Some(seconds) = args.wait {
                render::waiting::until_whole(&client, Duration::from_secs(seconds.into())).await?;
            }
            commands::grid::members(&client, args.connection.json, out).await
        }
        Command::Partitions(only) => {
            commands::grid::partitions(&connect(&only.connection).await?, only.connection.json, out).await
        }
        Command::Remove(remove) => commands::movement::remove(&connect(&remove.connection).await?, &remove, out).await,
        Command::Drain(drain) => commands::movement::drain(&connect(&drain.connection).await?, &drain, out).await,
        Command::Rebalance(command) => commands::rebalance::rebalance(&command, out).await,
        Command::Recover(args) => commands::recover::recover(&connect(&args.connection).await?, &args, out).await,
        Command::Explain(explain) => commands::grid::explain(&connect(&explain.connection).await?, &explain, out).await,
        Command::Task(task) => commands::task::task(&connect(&task.connection).await?, &task, out).await,
        Command::Broadcast(args) => commands::compute::broadcast(&connect(&args.connection).await?, &args, out).await,
        Command::Scatter(args) => {
            commands::compute::scatter(&connect(&args.options.connection).await?, &args, out).await
        }
        Command::WordCount(args) => {
            commands::compute::word_count(&connect(&args.options.connection).await?, &args, out).await
        }
        Command::TopK(args) => commands::compute::top_k(&connect(&args.options.connection).await?, &args, out).await,
        Command::Job(command) => {
            commands::jobs::job(&connect(commands::jobs::connection(&command)).await?, &command, out).await
        }
        Command::Jobs(only) => commands::jobs::jobs(&connect(&only.connection).await?, only.connection.json, out).await,
        Command::Cancel(args) => commands::compute::cancel(&connect(&args.connection).await?, &args, out).await,
        Command::Bench(bench) => commands::bench::bench(&connect(&bench.connection).await?, &bench, out).await,
        Command::Start(start) => commands::start::run(*start, commands::start::MoreArgs::default()).await,
        Command::Demo(demo) => demo::demo(&demo, demo::Mode::Pipeline, out).await,
        Command::Dev(dev) => dev::dev(&dev, out).await,
    };
    done.map(|()| 0)
}
