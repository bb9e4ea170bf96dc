//! `deploy` and `app`: store users' code in the grid, and show its workers.

use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressFinish};
use keystead_wire::report::{AppInfo, AppList, MAX_APP_BYTES, WorkerInfo};
use serde_json::json;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than a peer gives a worker to start.
const ROLLOUT_WAIT: Duration = Duration::from_secs(90);
/// A peer may report an earlier failure until its next attempt.
const PROBLEM_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead deploy bank.py")]
pub(crate) struct DeployArgs {
    /// A Python file or a wheel
    file: PathBuf,
    /// The app's name [default: that of the file or package]
    #[arg(long, value_name = "APP")]
    name: Option<String>,
    /// Return before the peers have started it
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The app's name
    app: String,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AppCommand {
    /// List the apps, and their workers on each peer
    #[command(after_help = "Example:\n  keystead app list --json")]
    List(Connection),
    /// Print the last output of a deployed app on each peer
    #[command(after_help = "Example:\n  keystead app logs bank")]
    Logs(Named),
    /// Return to a stored version
    #[command(after_help = "Example:\n  keystead app rollback bank --to 3")]
    Rollback {
        /// The version [default: the one numbered before the active one]
        #[arg(long, value_name = "VERSION")]
        to: Option<u32>,
        #[command(flatten)]
        named: Named,
    },
    /// End an app's workers and delete its versions; its data stays
    #[command(after_help = "Example:\n  keystead app remove bank")]
    Remove(Named),
}

fn spinner(message: &'static str) -> ProgressBar {
    let spinner = ProgressBar::new_spinner().with_message(message).with_finish(ProgressFinish::AndClear);
    spinner.enable_steady_tick(POLL_INTERVAL);
    spinner
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let (mut content, place) = (Vec::new(), path.display().to_string());
    match std::fs::File::open(path).and_then(|file| file.take(MAX_APP_BYTES as u64 + 1).read_to_end(&mut content)) {
        Ok(..=MAX_APP_BYTES) => Ok(content),
        Ok(_) => Err(Error::new(Code::TooLarge, format!("the file has more than {} MiB", MAX_APP_BYTES >> 20))
            .at(place)
            .remedy("install large libraries and models on the peers")),
        Err(error) => Err(Error::new(Code::InvalidConfig, format!("the file cannot be read: {error}"))
            .at(place)
            .remedy("name a Python file or a wheel")),
    }
}

pub(crate) async fn deploy(args: &DeployArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let content = read(&args.file)?;
    let client = security.connect(&args.connection).await?;
    let app = store(&client, &args.file, args.name.as_deref(), content).await?;
    let silent = if args.no_wait { Vec::new() } else { roll_out(&client, &app).await? };
    print_active(&app, &silent, &args.connection, out)
}

/// Deploys a file under its own name, and prints nothing.
#[cfg(feature = "sql")]
pub(super) async fn deploy_and_wait(client: &Client, file: &Path) -> Result<()> {
    let app = store(client, file, None, read(file)?).await?;
    roll_out(client, &app).await.map(drop)
}

async fn store(client: &Client, file: &Path, name: Option<&str>, content: Vec<u8>) -> Result<AppInfo> {
    let file = file.with_extension(file.extension().unwrap_or_default().to_ascii_lowercase());
    let file_name = file.file_name().unwrap_or_default().to_string_lossy();
    let stem = file_name.split(if file_name.ends_with(".whl") { '-' } else { '.' }).next().unwrap_or_default();
    let _progress = spinner("trying and storing the file");
    client.deploy_app(name.unwrap_or(stem), &file_name, content.into()).await
}

/// Waits until every peer that answers runs the version, and returns the others.
async fn roll_out(client: &Client, app: &AppInfo) -> Result<Vec<String>> {
    let (began, version, _progress) = (Instant::now(), app.active_version, spinner("starting the workers"));
    loop {
        let list = client.list_apps(None).await?;
        if find(&list, &app.name)?.active_version != version {
            let what = format!("another version has replaced version {version} meanwhile");
            return Err(Error::new(Code::ConditionFailed, what).remedy("see `keystead app list`"));
        }
        let behind = list.workers.iter().filter(|worker| worker.app == app.name && worker.version != Some(version));
        let Some(WorkerInfo { peer, problem, .. }) = behind.min_by_key(|worker| worker.problem.is_empty()) else {
            return Ok(list.silent_peers);
        };
        let (why, wait) =
            if problem.is_empty() { ("it is starting", ROLLOUT_WAIT) } else { (&**problem, PROBLEM_WAIT) };
        if began.elapsed() > wait {
            let what = format!("version {version} is active, but does not run on peer {peer}: {why}");
            let remedy =
                format!("see `keystead app logs {0}`; repair the peer, or `keystead app rollback {0}`", app.name);
            return Err(Error::new(Code::TaskNotCarried, what).remedy(remedy));
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

fn find<'a>(list: &'a AppList, name: &str) -> Result<&'a AppInfo> {
    list.apps.iter().find(|app| app.name == name).ok_or_else(|| {
        Error::new(Code::NoSuchJob, format!("there is no app {name:?}")).remedy("`keystead app list` shows the apps")
    })
}

fn print_silent(peers: &[String], out: &mut (dyn Write + Send)) -> Result<()> {
    peers.iter().try_for_each(|peer| output::line(out, &format!("peer {peer} has not answered")))
}

fn function_names(app: &AppInfo) -> String {
    Vec::from_iter(app.functions.iter().map(|function| function.name.as_str())).join(", ")
}

fn print_active(app: &AppInfo, silent: &[String], connection: &Connection, out: &mut (dyn Write + Send)) -> Result<()> {
    if connection.json {
        let mut fields = json!(app);
        fields["silent_peers"] = json!(silent);
        return output::json(out, &fields);
    }
    let lists = [("tasks", app.tasks.join(", ")), ("functions", function_names(app))];
    let lists = lists.map(|(kind, names)| if names.is_empty() { names } else { format!("; {kind}: {names}") });
    output::line(out, &format!("{} is at version {}{}", app.name, app.active_version, lists.concat()))?;
    print_silent(silent, out)
}

pub(crate) async fn app(command: &AppCommand, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let (connection, log_of) = match command {
        AppCommand::List(connection) => (connection, None),
        AppCommand::Logs(named) => (&named.connection, Some(&*named.app)),
        AppCommand::Rollback { named, .. } | AppCommand::Remove(named) => (&named.connection, None),
    };
    let client = security.connect(connection).await?;
    let mut list = client.list_apps(log_of).await?;
    match command {
        AppCommand::List(_) if connection.json => output::json(out, &json!(list)),
        AppCommand::List(_) => print_list(&list, out),
        AppCommand::Logs(Named { app, .. }) => {
            find(&list, app)?;
            list.workers.retain(|worker| worker.app == *app);
            if connection.json {
                return output::json(out, &json!({ "workers": list.workers, "silent_peers": list.silent_peers }));
            }
            for WorkerInfo { peer, log, .. } in &list.workers {
                log.iter().try_for_each(|line| output::line(out, &format!("{peer}: {line}")))?;
            }
            print_silent(&list.silent_peers, out)
        }
        AppCommand::Rollback { named, to } => {
            let app = find(&list, &named.app)?;
            let earlier = app.versions.iter().map(|it| it.number).filter(|number| *number < app.active_version).max();
            let version = to.or(earlier).ok_or_else(|| {
                Error::new(Code::NoSuchJob, "the grid stores no earlier version").remedy("deploy the earlier file")
            })?;
            let app = client.activate_app(&app.name, version).await?;
            print_active(&app, &roll_out(&client, &app).await?, connection, out)
        }
        AppCommand::Remove(Named { app, .. }) => {
            client.remove_app(&find(&list, app)?.name).await?;
            match connection.json {
                true => output::json(out, &json!({ "removed": app })),
                false => output::line(out, &format!("{app} is removed")),
            }
        }
    }
}

fn print_list(list: &AppList, out: &mut (dyn Write + Send)) -> Result<()> {
    if list.apps.is_empty() {
        return output::line(out, "no apps; `keystead deploy` adds one");
    }
    let app = |app: &AppInfo| {
        let stored = Vec::from_iter(app.versions.iter().map(|version| version.number.to_string()));
        let active = if stored.is_empty() { "run by users".to_owned() } else { app.active_version.to_string() };
        vec![app.name.clone(), active, stored.join(", "), app.tasks.join(", "), function_names(app)]
    };
    output::table(
        out,
        &["APP", "VERSION", "STORED", "TASKS", "FUNCTIONS"],
        &[],
        &Vec::from_iter(list.apps.iter().map(app)),
    )?;
    output::line(out, "")?;
    let worker = |it: &WorkerInfo| {
        let version = it.version.map_or("-".to_owned(), |version| version.to_string());
        let mean = format!("{:.1}", it.call_micros as f64 / it.calls.max(1) as f64 / 1e3);
        let [calls, failures, restarts] = [it.calls, it.failures, it.restarts].map(|count| count.to_string());
        vec![it.app.clone(), it.peer.clone(), version, calls, failures, mean, restarts, it.problem.clone()]
    };
    let head = ["APP", "PEER", "VERSION", "CALLS", "FAILED", "MEAN MS", "RESTARTS", "PROBLEM"];
    output::table(out, &head, &head[2..7], &Vec::from_iter(list.workers.iter().map(worker)))?;
    print_silent(&list.silent_peers, out)
}
