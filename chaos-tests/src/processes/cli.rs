//! `chaos-tests processes`: runs rounds until the time limit, then prints the report.

use super::clients;
use super::fleet::Fleet;
use super::namespace;
use super::nemesis::Nemesis;
use super::pulse::Pulse;
use super::report::{self, Report};
use super::round::{Outcomes, Run};
use super::workload;
use anyhow::Context;
use clap::Args;
use keystead::clock::{self, Instant};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// How long the first peers may take to bootstrap the grid.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(90);
/// Clients, each with sessions of its own.
const CLIENTS: u32 = 8;

/// `processes`.
#[derive(Clone, Debug, Args)]
pub struct ProcessesArgs {
    /// Starts new rounds for this many minutes; at least one runs.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Initial number of peers, three to five.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(3..=5))]
    peers: u32,
    /// Seed of the faults and the workload; default: random.
    #[arg(long)]
    seed: Option<u64>,
    /// Partitions of the grid.
    #[arg(long, default_value_t = 8)]
    partitions: u32,
    /// Prints the table as JSON.
    #[arg(long)]
    json: bool,
    /// The program whose `start` command is run; default: this one, which contains the same code.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Also injects kernel faults (tc netem in a network namespace), where permitted.
    #[arg(long)]
    netem: bool,
    /// Keeps partitions moving during the faults; a kind of fault that never occurs during a move is a finding.
    #[arg(long)]
    moving: bool,
    /// Set when the program re-executes itself inside the namespace.
    #[arg(long, hide = true)]
    in_namespace: bool,
    /// Keeps the peers' directory even if all checks pass.
    #[arg(long)]
    keep: bool,
}

/// The hidden subcommand with which this program is `keystead`.
pub const AS_KEYSTEAD: &str = "keystead";

/// Runs the rounds.
///
/// # Errors
/// If the harness fails, which says nothing about the grid.
pub fn run(arguments: &ProcessesArgs) -> anyhow::Result<ExitCode> {
    if arguments.netem && !arguments.in_namespace {
        match namespace::permitted() {
            Ok(()) => return Err(namespace::enter(&["--in-namespace"])),
            Err(why) => eprintln!("without netem, which cannot be had here: {why}"),
        }
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let dir = std::env::temp_dir().join(format!("keystead-processes-{}", std::process::id()));
    std::fs::create_dir_all(&dir).with_context(|| dir.display().to_string())?;
    let report = runtime.block_on(rounds(arguments, &dir));
    runtime.shutdown_timeout(Duration::from_secs(5));
    let holds = report.as_ref().is_ok_and(|report| report.findings.is_empty());
    if holds && !arguments.keep {
        // Leftover files are harmless.
        let _ = std::fs::remove_dir_all(&dir);
    } else {
        eprintln!("what the peers said is in {0}/n*.log, what was done to them in {0}/timeline.txt,", dir.display());
        eprintln!("what clients were told in {}/round-*.txt; data directories stand beside them", dir.display());
    }
    let report = report?;
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        print!("{}", report.table());
    }
    Ok(if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn rounds(arguments: &ProcessesArgs, dir: &Path) -> anyhow::Result<Report> {
    let seed = arguments.seed.unwrap_or_else(|| keystead::clock::Random::next_u64(&keystead::clock::SystemRandom));
    eprintln!("seed {seed}, {} peers, {} partitions", arguments.peers, arguments.partitions);
    let (path, before) = match &arguments.program {
        Some(path) => (path.clone(), Vec::new()),
        None => (std::env::current_exe()?, vec![AS_KEYSTEAD.to_owned()]),
    };
    let fleet = Fleet::new(seed, dir.to_owned(), path, before, arguments.partitions)?;
    let fleet = Arc::new(tokio::sync::Mutex::new(fleet));
    let pulse = Pulse::start();
    // Another program may have no failpoints.
    let faults = cfg!(feature = "faults") && arguments.program.is_none();
    let (nemesis, settled) = (Nemesis::new(seed, arguments.in_namespace, faults, arguments.moving), BTreeMap::new());
    let mut run = Run { seed, fleet: fleet.clone(), nemesis, pulse, clients: CLIENTS, settled };
    let report = all_rounds(arguments, dir, &mut run).await;
    drop(run);
    // Any other reference belongs to a task that ends with the runtime; stop the peers here.
    if let Some(fleet) = Arc::into_inner(fleet) {
        fleet.into_inner().end().await;
    }
    report
}

async fn all_rounds(arguments: &ProcessesArgs, dir: &Path, run: &mut Run) -> anyhow::Result<Report> {
    let begun = Instant::now();
    found(run, arguments.peers).await?;
    let mut report = Report::default();
    loop {
        let round = report.rounds + 1;
        let before: u64 = report.faults.values().sum();
        let outcomes = run.round(round).await?;
        report.add(&outcomes, workload::keys(round).len());
        {
            let timeline = &run.fleet.lock().await.timeline;
            (report.faults, report.spared, report.moving) = (timeline.faults(), timeline.spared(), timeline.moving());
        }
        report.minutes = begun.elapsed().as_secs_f64() / 60.0;
        eprintln!("{}", report::line(round, &outcomes, report.faults.values().sum::<u64>() - before));
        if !outcomes.violations.is_empty() {
            tell(run, dir, round, &outcomes).await?;
            return Ok(report);
        }
        if begun.elapsed().as_secs_f64() >= arguments.minutes * 60.0 {
            if arguments.moving {
                for kind in report.never_moving() {
                    let finding = format!("{kind}: it never struck while data moved");
                    eprintln!("{finding}; see chaos-tests/README.md");
                    report.findings.push(finding);
                }
            }
            return Ok(report);
        }
    }
}

/// Starts the first peers, and waits until they serve.
async fn found(run: &Run, peers: u32) -> anyhow::Result<()> {
    run.fleet.lock().await.found(peers).await?;
    let lacks = || async {
        let mut fleet = run.fleet.lock().await;
        if let Err(error) = fleet.look().await {
            return Some(format!("{error:#}"));
        }
        for peer in fleet.peers() {
            if let Some(what) = peer.not_ready().await {
                return Some(what);
            }
        }
        None
    };
    let found = run.pulse.until(BOOTSTRAP_TIMEOUT, lacks).await;
    found.map_err(|what| anyhow::anyhow!("the grid did not bootstrap: {what}"))?;
    let client = run.judge().await?;
    let lacks = || async { clients::create_map(&client).await.err().map(|error| error.to_string()) };
    let created = run.pulse.until(BOOTSTRAP_TIMEOUT, lacks).await;
    created.map(drop).map_err(|what| anyhow::anyhow!("there is no map: {what}"))
}

/// Reports the violations and keeps the files for inspection.
async fn tell(run: &Run, dir: &Path, round: u32, outcomes: &Outcomes) -> anyhow::Result<()> {
    report::write_history(&dir.join(format!("round-{round}.txt")), &outcomes.operations)?;
    for violation in &outcomes.violations {
        println!("round {round} FAILED: {violation}");
        run.fleet.lock().await.timeline.note(violation);
    }
    // Let the peers write their last log lines.
    clock::sleep(Duration::from_millis(500)).await;
    Ok(())
}
