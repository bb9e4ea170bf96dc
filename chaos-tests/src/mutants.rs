//! Tests the checks: each planted bug must be found by its expected check, and the unchanged code must pass the same
//! seeds. The seeds are searched in order, because any change to peer traffic changes which of them find a bug.
//!
//! Each seed runs in its own process (`one --planted NAME`), so a bug cannot leak into the next run. Needs the feature
//! `faults`.

use anyhow::{Context, bail};
use clap::Args;
use keystead_base::planted::Bug;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::Duration;

/// Real time after which a run counts as hung. A planted bug can cause a hang, but that does not count as catching it.
const HUNG_AFTER: Duration = Duration::from_secs(300);

/// Arguments of `mutants`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// One bug; default: all.
    #[arg(long)]
    bug: Option<String>,
    /// Seeds to search in order, the last one excluded.
    #[arg(long, value_parser = parse_seeds, default_value = "0..200")]
    seeds: Range<u64>,
    /// Does not stop at the first find, but counts the seeds that find each bug.
    #[arg(long)]
    count: bool,
    /// Concurrent processes; default: one per core.
    #[arg(long)]
    jobs: Option<usize>,
    /// Only the bugs that are found fast enough for a debug build.
    #[arg(long)]
    quick: bool,
    /// Prints the table as JSON.
    #[arg(long)]
    json: bool,
}

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let (first, end) = text.split_once("..").ok_or("expected A..B, for example 0..1000")?;
    let number = |part: &str| part.parse::<u64>().map_err(|error| format!("{part:?}: {error}"));
    Ok(number(first)?..number(end)?)
}

/// A bug, the scenario that exposes it, and the checks that must report it.
struct Mutant {
    bug: Bug,
    scenario: &'static str,
    /// One of these checks must report it; other violations do not count.
    checks: &'static [&'static str],
    /// Whether `--quick` includes it.
    quick: bool,
}

const LOST: &[&str] = &["no acknowledged write lost", "linearizability", "each request once"];

const TWICE: &[&str] = &["each request once", "linearizability"];

const MEMORY: &[&str] = &["no word of a replica that lost its memory"];

const LEDGER: &[&str] = &["windows are complete", "each event once"];

const WATCH: &[&str] = &["watch without gap or repeat"];

const TORN: &[&str] = &["transactions are whole", "no dependency cycle"];

/// All planted bugs. Some appear twice: a focused scenario finds the bug immediately, and a scenario with complete
/// peers must find it too. At least one seed in ten should find each, so that no change moves all finds out of the
/// searched range: measure it with `--count`.
const MUTANTS: &[Mutant] = &[
    Mutant { bug: Bug::SkipFsync, scenario: "grid", checks: LOST, quick: false },
    Mutant { bug: Bug::SkipFencing, scenario: "late-proposals", checks: LOST, quick: true },
    Mutant { bug: Bug::SkipBatchNumber, scenario: "late-proposals", checks: LOST, quick: false },
    Mutant { bug: Bug::ApplyTwice, scenario: "grid", checks: TWICE, quick: true },
    Mutant { bug: Bug::ForgetSessions, scenario: "grid", checks: TWICE, quick: false },
    Mutant { bug: Bug::StaleRead, scenario: "deposed-leader-reads", checks: &["finding"], quick: true },
    Mutant { bug: Bug::StaleRead, scenario: "apart", checks: &["linearizability"], quick: false },
    Mutant { bug: Bug::LongLease, scenario: "deposed-leader-reads", checks: &["finding"], quick: true },
    Mutant { bug: Bug::LongLease, scenario: "apart", checks: &["linearizability"], quick: false },
    Mutant { bug: Bug::VoteAtOnce, scenario: "voter-starts-again", checks: &["finding"], quick: true },
    Mutant { bug: Bug::OldReplicaId, scenario: "rotten-log", checks: &["log"], quick: true },
    Mutant { bug: Bug::OldReplicaId, scenario: "damaged-log", checks: MEMORY, quick: false },
    Mutant { bug: Bug::CutTail, scenario: "rotten-log", checks: &["log"], quick: true },
    Mutant { bug: Bug::CutTail, scenario: "damaged-log", checks: MEMORY, quick: false },
    Mutant { bug: Bug::IgnoreChecksum, scenario: "rotten-log", checks: &["log"], quick: true },
    Mutant { bug: Bug::ServeEarly, scenario: "catch-up", checks: &["local reads agree"], quick: false },
    Mutant { bug: Bug::PromoteEarly, scenario: "slow-joins", checks: &["live copies"], quick: false },
    Mutant { bug: Bug::AppliedTooLow, scenario: "local-reads", checks: &["a peer goes on"], quick: false },
    Mutant { bug: Bug::LeaveEarly, scenario: "elastic", checks: &["live copies"], quick: false },
    Mutant { bug: Bug::TrimEarly, scenario: "pipelines", checks: LEDGER, quick: false },
    Mutant { bug: Bug::ForgetMarks, scenario: "pipelines", checks: &["each event once"], quick: true },
    Mutant { bug: Bug::UngatedWatermark, scenario: "pipelines", checks: &["watermarks are never early"], quick: true },
    Mutant { bug: Bug::PublishEarly, scenario: "pipelines", checks: &["a batch never changes"], quick: true },
    Mutant { bug: Bug::ReplayAll, scenario: "pipelines", checks: &["savepoints are consistent cuts"], quick: true },
    Mutant { bug: Bug::SkipJournal, scenario: "views", checks: &["views equal a recomputation"], quick: false },
    Mutant { bug: Bug::StaleIndexRow, scenario: "views", checks: &["an index equals a scan"], quick: false },
    Mutant { bug: Bug::NoToken, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::ReadThroughLock, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::ForgetDecision, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::LockInMemory, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::UnlockOnTimeout, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::DeposedAnswers, scenario: "deposed-home", checks: &["finding"], quick: true },
    Mutant { bug: Bug::IgnoreProposed, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::NeverAsk, scenario: "transactions", checks: &["no lock stays"], quick: false },
    Mutant { bug: Bug::AnyHome, scenario: "transactions", checks: &["no deadlock"], quick: false },
    Mutant { bug: Bug::SnapshotWithoutDecisions, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::IgnoreExpiredHold, scenario: "transactions", checks: TORN, quick: false },
    Mutant { bug: Bug::CheckThroughLock, scenario: "write-skew", checks: &["finding"], quick: false },
    Mutant { bug: Bug::CommitUnsealed, scenario: "sealed-parent-is-lost", checks: &["finding"], quick: false },
    Mutant { bug: Bug::ReadSealed, scenario: "sealed-parent-reads", checks: &["finding"], quick: false },
    Mutant { bug: Bug::OpenUndecided, scenario: "repartition", checks: LOST, quick: false },
    Mutant { bug: Bug::UnsealStaleView, scenario: "stale-leader-of-a-parent", checks: &["finding"], quick: false },
    Mutant { bug: Bug::SealInMemory, scenario: "stale-leader-of-a-parent", checks: &["finding"], quick: false },
    Mutant { bug: Bug::ResumeCopy, scenario: "copier-dies", checks: &["finding"], quick: false },
    Mutant { bug: Bug::LatePiece, scenario: "late-piece", checks: &["finding"], quick: false },
    Mutant { bug: Bug::DropSessions, scenario: "retry-in-a-child", checks: &["finding"], quick: false },
    Mutant { bug: Bug::RevisionOfOneParent, scenario: "repartition", checks: WATCH, quick: false },
    Mutant { bug: Bug::WatchSkipsParent, scenario: "repartition", checks: WATCH, quick: false },
    Mutant { bug: Bug::StepLostInSharedEntry, scenario: "pipelines", checks: LEDGER, quick: false },
    Mutant { bug: Bug::SlowTaskUnlocked, scenario: "repartition", checks: TWICE, quick: false },
    Mutant { bug: Bug::RestartCancelled, scenario: "cancelled-pipeline", checks: &["finding"], quick: false },
    Mutant { bug: Bug::FreshMarks, scenario: "pipelines", checks: LEDGER, quick: false },
    Mutant { bug: Bug::OvertakeParent, scenario: "pipelines", checks: LEDGER, quick: false },
    Mutant { bug: Bug::OutboxNotRerouted, scenario: "pipelines", checks: LEDGER, quick: false },
    Mutant { bug: Bug::SkipBacklog, scenario: "views", checks: &["views equal a recomputation"], quick: false },
    Mutant { bug: Bug::NeverRelay, scenario: "one-cut-link", checks: &["finding"], quick: false },
    Mutant { bug: Bug::VoteEarly, scenario: "promise-of-a-voter", checks: &["finding"], quick: false },
    Mutant { bug: Bug::CampaignEarly, scenario: "promise-of-a-candidate", checks: &["finding"], quick: false },
    Mutant { bug: Bug::OwnPromise, scenario: "short-promise", checks: &["finding"], quick: false },
    Mutant { bug: Bug::TrustOwnClock, scenario: "clock-jumps", checks: &["finding"], quick: false },
    Mutant { bug: Bug::DropTombstoneEarly, scenario: "on-disk", checks: LOST, quick: false },
    Mutant { bug: Bug::StaleCachedRow, scenario: "on-disk", checks: LOST, quick: false },
    Mutant { bug: Bug::FilterMissesRow, scenario: "on-disk", checks: LOST, quick: false },
    Mutant { bug: Bug::SkipDueTimer, scenario: "on-disk", checks: LEDGER, quick: false },
];

/// Plants a bug in this process.
///
/// # Errors
/// If the name is unknown or the build lacks the feature `faults`.
pub fn plant(name: &str) -> anyhow::Result<()> {
    let bug = named(name)?;
    choose(bug)
}

fn named(name: &str) -> anyhow::Result<Bug> {
    let all: Vec<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
    Bug::named(name).with_context(|| format!("there is no bug {name:?}; there are: {}", all.join(", ")))
}

#[cfg(feature = "faults")]
fn choose(bug: Bug) -> anyhow::Result<()> {
    keystead_base::planted::choose(bug);
    Ok(())
}

#[cfg(not(feature = "faults"))]
fn choose(_: Bug) -> anyhow::Result<()> {
    bail!("this build can have no planted bugs: build it with `--features faults`")
}

/// The fields of a child process's report that are needed here.
#[derive(Deserialize)]
struct Report {
    violations: Vec<String>,
}

/// The result for one bug.
#[derive(Serialize)]
struct Row {
    bug: &'static str,
    scenario: &'static str,
    /// The check that reported it; empty if none did.
    check: String,
    first_seed: Option<u64>,
    seeds_tried: usize,
    /// The number of those that found it.
    finds: usize,
    seconds: f64,
    /// Violations of the unchanged code on the same seeds.
    unchanged: Vec<String>,
    /// Violations by other checks, of the seeds before.
    others: BTreeMap<String, u64>,
}

impl Row {
    fn passed(&self) -> bool {
        self.first_seed.is_some() && self.unchanged.is_empty()
    }
}

/// Runs the subcommand.
///
/// # Errors
/// When no process can be started, or the build can have no bugs.
pub fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    if cfg!(not(feature = "faults")) {
        bail!("`mutants` needs planted bugs: run `cargo run -p chaos-tests --release --features faults -- mutants`");
    }
    let wanted = arguments.bug.as_deref().map(named).transpose()?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or(cores).max(1);
    let mut clean = Clean::default();
    let mut rows = Vec::new();
    let is_wanted = |mutant: &&Mutant| wanted.is_none_or(|bug| bug == mutant.bug);
    for mutant in MUTANTS.iter().filter(is_wanted).filter(|mutant| !arguments.quick || mutant.quick) {
        let row = judge(mutant, arguments, jobs, &mut clean)?;
        if !arguments.json {
            eprintln!("{}: {}", row.bug, row.first_seed.map_or("not caught".to_owned(), |seed| format!("seed {seed}")));
        }
        rows.push(row);
    }
    if arguments.json {
        println!("{}", serde_json::to_string_pretty(&rows)?);
    } else {
        show(&rows);
    }
    Ok(if rows.iter().all(Row::passed) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn show(rows: &[Row]) {
    println!("| bug | scenario | check | first seed | finds | seconds |\n|---|---|---|---|---|---|");
    for row in rows {
        let first = row.first_seed.map_or("not caught".to_owned(), |seed| seed.to_string());
        let Row { bug, scenario, check, finds, seeds_tried, seconds, .. } = row;
        println!("| {bug} | {scenario} | {check} | {first} | {finds} of {seeds_tried} | {seconds:.1} |");
    }
    for row in rows {
        for what in &row.unchanged {
            println!("{}: the unchanged code is reported as well: {what}", row.bug);
        }
        if row.first_seed.is_none() {
            println!("{}: not caught; other checks reported {:?}", row.bug, row.others);
        }
    }
}

/// Violations of the unchanged code, cached by scenario and seed because several bugs share seeds.
type Clean = BTreeMap<(&'static str, u64), Vec<String>>;

fn judge(mutant: &Mutant, arguments: &Arguments, jobs: usize, clean: &mut Clean) -> anyhow::Result<Row> {
    let seeds = arguments.seeds.clone();
    let begun = keystead::clock::Instant::now();
    let name = mutant.bug.name();
    let is_named = |violation: &String| check_of(violation).is_some_and(|check| mutant.checks.contains(&check));
    let is_find = |found: &[String]| found.iter().any(is_named);
    let tried = each(seeds.clone(), jobs, Some(name), mutant.scenario, |found| !arguments.count && is_find(found))?;
    let caught = tried.iter().find_map(|(seed, found)| Some((*seed, found.iter().find(|what| is_named(what))?)));
    let mut others = BTreeMap::new();
    for what in tried.values().flatten().filter(|what| !is_named(what)) {
        *others.entry(check_of(what).unwrap_or(what).to_owned()).or_default() += 1;
    }
    let last = caught.map_or(seeds.end, |(seed, _)| seed + 1);
    let mut unchanged = Vec::new();
    if caught.is_some() {
        let missing: Vec<u64> =
            (seeds.start..last).filter(|seed| !clean.contains_key(&(mutant.scenario, *seed))).collect();
        for (seed, found) in each(missing, jobs, None, mutant.scenario, |_| false)? {
            clean.insert((mutant.scenario, seed), found);
        }
        let of_seed = |seed| clean.get(&(mutant.scenario, seed)).into_iter().flatten().map(move |what| (seed, what));
        unchanged = (seeds.start..last).flat_map(of_seed).map(|(seed, what)| format!("seed {seed}: {what}")).collect();
    }
    Ok(Row {
        bug: name,
        scenario: mutant.scenario,
        check: caught.and_then(|(_, what)| check_of(what)).unwrap_or_default().to_owned(),
        first_seed: caught.map(|(seed, _)| seed),
        seeds_tried: tried.len(),
        finds: tried.values().filter(|found| is_find(found)).count(),
        seconds: begun.elapsed().as_secs_f64(),
        unchanged,
        others,
    })
}

/// The check that a violation's text begins with.
fn check_of(violation: &str) -> Option<&str> {
    violation.split_once(": ").map(|(check, _)| check)
}

/// Runs seeds in order until `is_last` accepts one, and returns the violations of that seed and all earlier ones.
fn each(
    seeds: impl IntoIterator<Item = u64>,
    jobs: usize,
    bug: Option<&str>,
    scenario: &str,
    is_last: impl Fn(&[String]) -> bool + Sync,
) -> anyhow::Result<BTreeMap<u64, Vec<String>>> {
    let waiting: Mutex<Vec<u64>> = Mutex::new(seeds.into_iter().collect());
    waiting.lock().sort_unstable_by(|a, b| b.cmp(a));
    let (found, failed) = (Mutex::new(BTreeMap::new()), Mutex::new(None));
    let last = AtomicU64::new(u64::MAX);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let Some(seed) = waiting.lock().pop() else { return };
                    if seed > last.load(Ordering::Relaxed) || failed.lock().is_some() {
                        return;
                    }
                    match run_one(seed, bug, scenario) {
                        Ok(violations) => {
                            if is_last(&violations) {
                                last.fetch_min(seed, Ordering::Relaxed);
                            }
                            found.lock().insert(seed, violations);
                        }
                        Err(error) => *failed.lock() = Some(error),
                    }
                }
            });
        }
    });
    if let Some(error) = failed.into_inner() {
        return Err(error);
    }
    let mut found = found.into_inner();
    found.retain(|seed, _| *seed <= last.load(Ordering::Relaxed));
    Ok(found)
}

/// Runs one seed in its own process. An abnormal exit counts as a violation.
fn run_one(seed: u64, bug: Option<&str>, scenario: &str) -> anyhow::Result<Vec<String>> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["one", "--seed", &seed.to_string(), "--scenario", scenario]);
    command.args(bug.iter().flat_map(|bug| ["--planted", bug]));
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).stdin(Stdio::null()).spawn()?;
    Ok(wait(child).map_or_else(|error| vec![format!("runner: {error:#}")], |report| report.violations))
}

fn wait(child: Child) -> anyhow::Result<Report> {
    let id = child.id();
    let (sender, ended) = mpsc::channel();
    let waiter = std::thread::Builder::new().spawn(move || drop(sender.send(child.wait_with_output())))?;
    let Ok(output) = ended.recv_timeout(HUNG_AFTER) else {
        let _ = Command::new("kill").args(["-9", &id.to_string()]).status();
        let _ = waiter.join();
        bail!("hung for {} s of real time", HUNG_AFTER.as_secs());
    };
    let output = output?;
    if !output.status.success() {
        bail!("the process ended with {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    serde_json::from_slice(&output.stdout).context("the process gave no verdict")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_bug_is_looked_for_and_nowhere_twice() {
        let mut looked_for: Vec<Bug> = MUTANTS.iter().map(|mutant| mutant.bug).collect();
        looked_for.dedup();
        assert_eq!(looked_for, Bug::ALL);
        let places: BTreeSet<(&str, &str)> =
            MUTANTS.iter().map(|mutant| (mutant.bug.name(), mutant.scenario)).collect();
        assert_eq!(places.len(), MUTANTS.len());
    }

    #[test]
    fn a_violation_names_its_check() {
        assert_eq!(check_of("linearizability: key r0: no order"), Some("linearizability"));
        assert_eq!(check_of("nothing"), None);
    }
}
