//! Two peers join a filled grid simultaneously under load, then one of the original peers is drained.
//!
//! Measures the impact on clients, and the bytes transferred relative to the bytes that the new replicas hold.

use super::progress;
use crate::answers::{self, Answer, Kind, longest_gaps, quantile};
use crate::chart;
use crate::cli::{ElasticArgs, Options};
use crate::conditions;
use crate::fleet::{Peer, Settings};
use crate::gauges::metric;
use crate::host::{Host, Watch};
use crate::load::{Finished, Writes};
use crate::moves::{self, Move, follow, held_by};
use crate::report::{Bound, Report, ms};
use crate::stage::{Demand, Stage};
use anyhow::Result;
use keystead::clock::{self, SystemClock, WallClock};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

const PEERS: usize = 3;
/// The peer that is drained in the end. A simple client is connected to it, and one to another.
const DRAINED: usize = 1;
const SIMPLE: &[usize] = &[0, DRAINED];
/// Time for a filled grid to rebalance its leaders.
const FILLED: Duration = Duration::from_secs(20);
/// How long the run continues after the last phase.
const SETTLE: Duration = Duration::from_secs(5);
/// Focus partitions during the baseline: about as many as there are during moves.
const CLOSE: u16 = 12;
const COLUMNS: usize = 100;
/// The message kinds of a snapshot transfer: chunks and end markers.
const SNAPSHOTS: &[&str] = &["kind=\"6\"", "kind=\"7\""];

/// A phase of the run, and what it cost.
struct Phase {
    span: Range<Duration>,
    moves: Vec<Move>,
    /// Bytes of snapshots that were sent.
    sent: f64,
    /// Bytes that had to move.
    due: f64,
}

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed.
pub async fn run(options: &Options, args: &ElasticArgs) -> Result<Report> {
    let what = format!(
        "{} entries of {} bytes on {PEERS} peers, {} operations/s, half of them reads; two peers join, then n{} is \
         drained",
        args.entries,
        args.value_size,
        args.rate,
        DRAINED + 1
    );
    let mut report = Report::new("elastic", what, conditions::describe(options));
    let writes = Writes::Values(args.value_size as usize);
    let demand = Demand { rate: args.rate, keys: args.entries, writes, simple: SIMPLE };
    let settings = Settings { partitions: args.partitions, ..Settings::default() };
    let mut stage = Stage::begin(PEERS, options, settings, demand).await?;
    clock::sleep(FILLED).await;
    stage.until_written().await?;
    let watch = Watch::begin(stage.load.now());
    stage.load.focus_on((0..CLOSE.min(stage.load.partitions() as u16)).collect());
    let (calm, baseline_p99) = measure_baseline(&stage, Duration::from_secs(args.calm_seconds.into())).await;
    progress(format!("baseline: p99 {:.1} ms; two peers join", ms(baseline_p99)));
    let within = Duration::from_secs(args.within.into());
    let join = join(&mut stage, within).await?;
    progress(format!("joined after {:.1} s; n{} is drained", seconds(&join.span), DRAINED + 1));
    let drain = drain(&mut stage, within).await?;
    progress(format!("drained after {:.1} s", seconds(&drain.span)));
    clock::sleep(SETTLE).await;
    let end = stage.load.now();
    let partitions = stage.load.partitions();
    let begun_at = SystemClock.unix_ms().saturating_sub(end.as_millis() as u64);
    let host = watch.end();
    let finished = stage.load.finish().await?;
    if let Some(logs) = &options.logs {
        answers::keep(&finished.answers, begun_at, &logs.join("answers.csv"))?;
        moves::keep(join.moves.iter().chain(&drain.moves), begun_at, &logs.join("moves.csv"))?;
    }
    stage.fleet.check_running()?;
    processors(&mut report, &host, [("while nothing moves", &calm), ("join", &join.span), ("drain", &drain.span)]);
    figures(&mut report, &finished, baseline_p99, [("join", &join), ("drain", &drain)], (partitions, &host));
    picture(&mut report, &finished.answers, [&join, &drain], end);
    Ok(report)
}

/// Measures two spans without moves and returns the one with the lower p99. Background work from the fill may affect
/// the first, and an inflated baseline would make any move look good.
async fn measure_baseline(stage: &Stage, length: Duration) -> (Range<Duration>, Duration) {
    let begin = stage.load.now();
    // The slowest responses arrive after their span.
    clock::sleep(length * 2 + SETTLE).await;
    let answers = stage.load.answers_since(begin);
    let [first, second] = [begin, begin + length].map(|from| {
        let span = from..from + length;
        let p99 = answers::latency(&answers, &span, 0.99);
        (span, p99)
    });
    std::cmp::min_by_key(first, second, |(_, p99)| *p99)
}

fn seconds(span: &Range<Duration>) -> f64 {
    (span.end - span.start).as_secs_f64()
}

async fn join(stage: &mut Stage, within: Duration) -> Result<Phase> {
    let old: Vec<&Peer> = stage.fleet.peers().iter().collect();
    let before = metric(&old, "keystead_peer_bytes_sent_total", SNAPSHOTS).await?;
    let start = stage.load.now();
    let places = [stage.fleet.join()?, stage.fleet.join()?];
    let names = places.map(|at| stage.fleet.peers()[at].name.clone());
    // Each new peer's share is three replicas per partition divided by five peers. The old peers keep up to 10 % more
    // than their share, to avoid needless moves.
    let share = stage.load.partitions() * 3 / 5;
    let (moves, end) =
        follow(stage, within, |partitions| names.iter().all(|name| held_by(partitions, name) * 5 >= share * 4)).await?;
    let all: Vec<&Peer> = stage.fleet.peers().iter().collect();
    let sent = metric(&all, "keystead_peer_bytes_sent_total", SNAPSHOTS).await? - before;
    let due = metric(&places.map(|at| all[at]), "keystead_row_bytes", &[]).await?;
    Ok(Phase { span: start..end, moves, sent, due })
}

async fn drain(stage: &mut Stage, within: Duration) -> Result<Phase> {
    let all: Vec<&Peer> = stage.fleet.peers().iter().collect();
    let before = metric(&all, "keystead_peer_bytes_sent_total", SNAPSHOTS).await?;
    let due = metric(&[all[DRAINED]], "keystead_row_bytes", &[]).await?;
    let name = all[DRAINED].name.clone();
    let start = stage.load.now();
    stage.observer.drain_member(&name, false).await?;
    let (moves, end) = follow(stage, within, |partitions| held_by(partitions, &name) == 0).await?;
    let all: Vec<&Peer> = stage.fleet.peers().iter().collect();
    let sent = metric(&all, "keystead_peer_bytes_sent_total", SNAPSHOTS).await? - before;
    Ok(Phase { span: start..end, moves, sent, due })
}

/// The longest gap during each move. Either a read or a write ends a gap.
struct Pauses {
    /// In the moving partition.
    moving: Vec<Duration>,
    /// The same, excluding gaps in which the host stalled a CPU.
    undisturbed: Vec<Duration>,
    /// In the control partition, which shows the effect of the machine and the load alone.
    resting: Vec<Duration>,
}

fn pauses(answers: &[Answer], moves: &[Move], (partitions, host): (usize, &Host)) -> Pauses {
    let mut pauses = Pauses { moving: Vec::new(), undisturbed: Vec::new(), resting: Vec::new() };
    for one in moves {
        let meanwhile = |other: &&Move| other.span.start < one.span.end && one.span.start < other.span.end;
        let busy: BTreeSet<u16> = moves.iter().filter(meanwhile).map(|other| other.partition).collect();
        // Reads and writes alternate: either ends the pause, and so counts as both.
        let both = |answer: &Answer| [Kind::Read, Kind::Write].map(|kind| Answer { kind, ..*answer });
        let there = answers.iter().filter(|answer| one.span.contains(&answer.ended));
        let there: Vec<Answer> = there.flat_map(both).collect();
        let own =
            longest_gaps(&there, &one.span, partitions, |gap| gap.partition == one.partition && !host.disturbed(gap));
        pauses.undisturbed.extend(own.iter().map(|gap| gap.length));
        for gap in longest_gaps(&there, &one.span, partitions, |_| true) {
            if gap.partition == one.partition {
                pauses.moving.push(gap.length);
            } else if one.beside == Some(gap.partition) && !busy.contains(&gap.partition) {
                pauses.resting.push(gap.length);
            }
        }
    }
    pauses
}

/// Reports idle and stolen CPU time, because saturated or stalled CPUs delay everything.
fn processors(report: &mut Report, host: &Host, spans: [(&str, &Range<Duration>); 3]) {
    for (name, span) in spans {
        let Some(shares) = host.shares(span) else { continue };
        report.tell(format!("{name}: processors free"), shares.free * 100.0, "%");
        report.tell(format!("{name}: processors taken by the host"), shares.taken * 100.0, "%");
        report.tell(format!("{name}: times that it stopped one"), host.stops(span) as f64, "");
    }
}

fn figures(
    report: &mut Report,
    finished: &Finished,
    baseline_p99: Duration,
    phases: [(&str, &Phase); 2],
    among: (usize, &Host),
) {
    let failed = finished.answers.iter().filter(|answer| !answer.good).count();
    report.judge("failed requests", failed as f64, "", Bound::AtMost(0.0));
    report.tell("p99 while nothing moves", ms(baseline_p99), "ms");
    for (name, phase) in phases {
        let p99 = answers::latency(&finished.answers, &phase.span, 0.99);
        let times = ms(p99) / ms(baseline_p99).max(0.001);
        report.judge(format!("{name}: p99 against that"), times, "times", Bound::Under(3.0));
        let Pauses { moving, undisturbed, resting } = pauses(&finished.answers, &phase.moves, among);
        report.tell(format!("{name}: moves seen"), phase.moves.len() as f64, "");
        report.tell(format!("{name}: longest gap of a move, median"), ms(quantile(moving.clone(), 0.5)), "ms");
        report.judge(format!("{name}: the same, p99"), ms(quantile(moving, 0.99)), "ms", Bound::Under(100.0));
        let undisturbed = ms(quantile(undisturbed, 0.99));
        report.tell(format!("{name}: the same, while the host stopped no processor"), undisturbed, "ms");
        report.tell(format!("{name}: moves beside which a partition rested"), resting.len() as f64, "");
        report.tell(format!("{name}: longest gap there, p99"), ms(quantile(resting, 0.99)), "ms");
        report.judge(
            format!("{name}: bytes sent against those due"),
            phase.sent / phase.due.max(1.0),
            "times",
            Bound::AtMost(1.1),
        );
        report.tell(format!("{name}: bytes due"), phase.due / 1_048_576.0, "MiB");
        report.tell(format!("{name}: took"), seconds(&phase.span), "s");
    }
    report.judge("reads that miss something acknowledged", finished.lost as f64, "", Bound::AtMost(0.0));
    report.judge("entries that nobody wrote", finished.twice as f64, "", Bound::AtMost(0.0));
    report.tell("the load itself was late by at most", ms(finished.late), "ms");
    report.remarks.extend(finished.failures());
}

fn picture(report: &mut Report, answers: &[Answer], phases: [&Phase; 2], end: Duration) {
    let column = end / COLUMNS as u32;
    let spans = (0..COLUMNS as u32).map(|at| column * at..column * (at + 1));
    let slow: Vec<f64> = spans.map(|span| ms(answers::latency(answers, &span, 0.99))).collect();
    let most = slow.iter().copied().fold(0.0, f64::max);
    let at = |time: Duration| (time.as_secs_f64() / column.as_secs_f64()) as usize;
    let marks = [
        (at(phases[0].span.start), 'J'),
        (at(phases[0].span.end), 'j'),
        (at(phases[1].span.start), 'D'),
        (at(phases[1].span.end), 'd'),
    ];
    report.picture.push(format!("p99 |{}| up to {most:.0} ms", chart::bars(&slow, most)));
    report.picture.push(format!("     {}", chart::marks(COLUMNS, &marks)));
    report.picture.push(format!("{:.0} s; J two peers join, D one is drained; j, d it is over", end.as_secs_f64()));
}
