//! `sql`: runs a script or an interactive shell, on a grid or on a peer of its own.

mod formats;
mod results;
mod shell;

use super::apps;
use crate::cli::args::Connection;
use crate::cli::local::worker_python;
use crate::cli::render::output;
use crate::cli::render::pipe::Pipe;
use crate::cli::security::SecurityArgs;
use crate::cli::signals::Signals;
use crate::client::{Client, SqlSession};
use crate::error::{Code, Error, Result};
use crate::grid::Grid;
use clap::{Args, ValueEnum};
use results::Printer;
use std::io::{IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

const MAX_SCRIPT_BYTES: u64 = 1 << 20;
const READY_WITHIN: Duration = Duration::from_secs(60);

/// `sql`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Without -e or -f it reads statements from standard input, on a terminal in a shell.
With --local, apps run in the interpreter that KEYSTEAD_WORKER_PYTHON names. The default is
that of this program's virtual environment, or else python3.

Example:
  keystead sql --local -f examples/sql/revenue.sql
  keystead sql --local --deploy app.py -e 'SELECT my_function(1)'
  keystead sql -e 'SELECT status, COUNT(*) FROM orders GROUP BY status' --format csv")]
pub(crate) struct SqlArgs {
    /// Run these statements
    #[arg(short = 'e', long, value_name = "SQL", allow_hyphen_values = true)]
    execute: Option<String>,
    /// Run the statements in this file, or on standard input for -
    #[arg(short, long, value_name = "FILE", conflicts_with = "execute")]
    file: Option<PathBuf>,
    /// How results are printed [default: table, or jsonl with --json]
    #[arg(long, value_enum, conflicts_with = "json")]
    format: Option<Format>,
    /// Print only the final result of bounded input, not its changes
    #[arg(long = "final")]
    is_final: bool,
    /// Run on a grid of one in a temporary directory, which is removed at the end
    #[arg(long)]
    local: bool,
    /// Partitions of that grid [default: four for each core, at most 12]
    #[arg(long, requires = "local")]
    partitions: Option<u32>,
    /// First deploy this Python file or wheel on that grid; may be repeated
    #[arg(long, value_name = "FILE", requires = "local")]
    deploy: Vec<PathBuf>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    Table,
    Csv,
    Jsonl,
}

pub(crate) async fn sql(args: &SqlArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let script = match (&args.execute, &args.file) {
        (Some(text), _) => Some(text.clone()),
        (None, Some(path)) => Some(read_script(path)?),
        (None, None) if std::io::stdin().is_terminal() => None,
        (None, None) => Some(read_script(Path::new("-"))?),
    };
    let mut signals = Signals::new()?;
    if !args.local {
        return run(args, &security.connect_for_scripts(&args.connection).await?, script, &mut signals, out).await;
    }
    // A partition computes nothing while it commits, so each core needs several.
    let partitions = std::thread::available_parallelism().map_or(4, |cores| cores.get().min(3) as u32 * 4);
    let mut builder = Grid::builder().listen("127.0.0.1:0").memory().partitions(args.partitions.unwrap_or(partitions));
    if let Some(python) = worker_python() {
        builder = builder.worker_python(python);
    }
    let grid = builder.start().await?;
    let ran = async {
        grid.wait_ready(READY_WITHIN).await?;
        let client = grid.client().await?;
        for file in &args.deploy {
            tokio::select! {
                biased;
                signal = signals.wait() => return Err(stopped_by(signal)),
                deployed = Box::pin(apps::deploy_and_wait(&client, file)) => deployed?,
            }
        }
        run(args, &client, script, &mut signals, out).await
    };
    let ran = Box::pin(ran).await;
    for error in grid.node().pipelines.release_all_resources().await {
        remark(&format!("warning: a job may have left its replication slot: {error}"));
    }
    grid.shutdown().await;
    ran
}

fn stopped_by(signal: impl std::fmt::Display) -> Error {
    Error::new(Code::TaskCancelled, format!("stopped by {signal}")).remedy("")
}

fn read_script(path: &Path) -> Result<String> {
    let refused = |code, what: String| Error::new(code, what).at(path.display().to_string());
    let mut bytes = Vec::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin().take(MAX_SCRIPT_BYTES + 1).read_to_end(&mut bytes),
        false => std::fs::File::open(path).and_then(|file| file.take(MAX_SCRIPT_BYTES + 1).read_to_end(&mut bytes)),
    };
    read.map_err(|error| {
        refused(Code::InvalidRequest, format!("the script cannot be read: {error}")).remedy("correct the path")
    })?;
    if bytes.len() as u64 > MAX_SCRIPT_BYTES {
        return Err(
            refused(Code::TooLarge, format!("a script has at most {MAX_SCRIPT_BYTES} bytes")).remedy("split it")
        );
    }
    let text = String::from_utf8(bytes)
        .map_err(|_| refused(Code::InvalidRequest, "the script is not UTF-8".to_owned()).remedy("save it as UTF-8"))?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(&text).to_owned())
}

async fn run(
    args: &SqlArgs,
    client: &Client,
    script: Option<String>,
    signals: &mut Signals,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let session = client.sql_session();
    if args.local {
        session.execute("SET 'table.dml-sync' = 'bounded'", &[]).await?;
    }
    let pipe = Pipe::default();
    let mut printer = Printer {
        out: &mut pipe.writer(out),
        format: args.format.unwrap_or(if args.connection.json { Format::Jsonl } else { Format::Table }),
        is_final: args.is_final,
        is_json: args.connection.json,
        is_shell: script.is_none(),
        jobs: Vec::new(),
    };
    let Some(script) = script else { return shell::run(&session, &mut printer, signals).await };
    let work = async {
        run_script(&session, &script, &mut printer).await?;
        // The jobs would end with this process.
        let jobs = printer.jobs.iter().filter(|_| args.local).map(|job| client.pipelines().get(job));
        let waits = jobs.map(|job| async move {
            job.wait().await.map(drop).or_else(|error| if error.code == Code::NoSuchJob { Ok(()) } else { Err(error) })
        });
        futures::future::try_join_all(waits).await.map(drop)
    };
    tokio::select! {
        biased;
        signal = signals.wait() => Err(stopped_by(signal)),
        ran = pipe.while_open(Box::pin(work)) => ran,
    }
}

async fn run_script(session: &SqlSession, script: &str, printer: &mut Printer<'_>) -> Result<()> {
    let mut next = session.script(script, &[]).await?;
    while let Some(mut result) = next {
        printer.print(&mut result).await?;
        next = result.next_statement().await?;
    }
    Ok(())
}

/// Tells the user something that is not a result.
fn remark(text: &str) {
    drop(output::line(&mut std::io::stderr(), text));
}
