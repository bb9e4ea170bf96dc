//! The `keystead` command line.
//!
//! Commands print text or JSON on standard output, and one line on standard error if they fail. The exit status is 0
//! for success, 1 for failure, 2 for a usage error and 3 for not found. All access to a grid goes through
//! [`crate::client`], except that `start` runs a node.

mod args;
mod commands;
mod completions;
mod connect;
mod counter;
mod demo;
mod dev;
#[cfg(test)]
mod fuzz;
mod help;
mod local;
mod parse;
mod remote;
mod render;
mod security;
mod signals;
mod tree;

#[cfg(test)]
mod tests;

use crate::error::{Code, Error};
use clap::error::ErrorKind;
use std::ffi::OsString;
use std::io::Write;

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
    let command = match parse::parse(arguments) {
        Ok(command) => command,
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
    runtime.block_on(command.run(&mut std::io::stdout())).unwrap_or_else(|error| failed(&error, json))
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

/// Prints the error on standard error as one line of text or JSON, and a worker's stack trace below the text. Returns
/// the exit status for its code.
fn failed(error: &Error, json: bool) -> u8 {
    let is_from_worker = !json && matches!(error.code, Code::TaskFailed | Code::TaskPanicked);
    if let Some((what, trace)) = error.what.split_once(keystead_workers::TRACE_HEADING).filter(|_| is_from_worker) {
        let status = failed(&Error { what: what.to_owned(), ..error.clone() }, json);
        for line in trace.replace('\t', "  ").lines() {
            drop(writeln!(std::io::stderr(), "  {}", render::escape::text(line)));
        }
        return status;
    }
    let line = match json {
        true => render::escape::json(&render::output::error(error).to_string()),
        false => format!("keystead: {}", render::escape::text(&error.to_string().replace(['\n', '\r'], " "))),
    };
    drop(writeln!(std::io::stderr(), "{}", commands::start::fatal_line(error).unwrap_or(line)));
    error.code.exit_status()
}
