//! A peer is lost with its disk, an empty peer joins, and all lost replicas are re-created on it.
//!
//! The rate is measured from the start of the first move to the end of the last, and compared with a plain copy of as
//! many bytes under the same load.

use super::progress;
use crate::answers;
use crate::cli::{Options, RecreateArgs};
use crate::conditions;
use crate::copy::copy;
use crate::fleet::{Peer, Settings};
use crate::gauges::metric;
use crate::load::Writes;
use crate::moves::{follow, held_by};
use crate::report::{Bound, Report, ms};
use crate::stage::{Demand, Stage};
use anyhow::Result;
use keystead::clock;
use std::time::Duration;

const PEERS: usize = 3;
/// The peer that is lost.
const LOST: usize = 2;
/// Replaces an unreachable peer sooner than the default, since that delay is not being measured.
const CONFIG: &str = "[limits]\nmove_replace_after_ms = 2000\n";
/// Time for a filled grid to rebalance its leaders.
const SETTLE: Duration = Duration::from_secs(20);
const MB: f64 = 1_000_000.0;

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed.
pub async fn run(options: &Options, args: &RecreateArgs) -> Result<Report> {
    let what = format!(
        "{} entries of {} bytes on {PEERS} peers, {} operations/s, half of them reads; n{} is lost with its disk, an \
         empty peer comes",
        args.entries,
        args.value_size,
        args.rate,
        LOST + 1
    );
    let mut report = Report::new("recreate", what, conditions::describe(options));
    let writes = Writes::Values(args.value_size as usize);
    let demand = Demand { rate: args.rate, keys: args.entries, writes, simple: &[] };
    let settings = Settings { config: Some(CONFIG), ..Settings::default() };
    let mut stage = Stage::begin(PEERS, options, settings, demand).await?;
    clock::sleep(SETTLE).await;
    stage.until_written().await?;
    let calm = stage.load.now()..stage.load.now() + Duration::from_secs(args.calm_seconds.into());
    clock::sleep(calm.end - calm.start).await;
    let baseline_p99 = answers::latency(&stage.load.answers_since(calm.start), &calm, 0.99);
    let lost: Vec<&Peer> = vec![&stage.fleet.peers()[LOST]];
    let bytes = metric(&lost, "keystead_row_bytes", &[]).await?;
    let copied = copy(bytes as u64, stage.fleet.directory()).await?;
    let copy_rate = bytes / MB / copied.as_secs_f64();
    progress(format!(
        "baseline: p99 {:.1} ms; a plain copy reaches {copy_rate:.0} MB/s; n{} is lost",
        ms(baseline_p99),
        LOST + 1
    ));
    stage.fleet.lose(LOST).await?;
    let gone = stage.load.now();
    let newcomer = stage.fleet.join()?;
    let name = stage.fleet.peers()[newcomer].name.clone();
    let partitions = stage.load.partitions();
    let all_there = |held: &[_]| held_by(held, &name) == partitions;
    let (moves, end) = follow(&mut stage, Duration::from_secs(args.within.into()), all_there).await?;
    let begun = moves.iter().map(|one| one.span.start).min().unwrap_or(gone).max(gone);
    let rate = bytes / MB / (end - begun).as_secs_f64();
    let finished = stage.load.finish().await?;
    stage.fleet.check_running()?;
    report.tell("bytes of the lost peer", bytes / MB, "MB");
    report.tell("from the loss until everything is there again", (end - gone).as_secs_f64(), "s");
    report.tell("of this, until the first partition moves", (begun - gone).as_secs_f64(), "s");
    report.tell("rate of the re-creation", rate, "MB/s");
    report.tell("rate of a plain copy", copy_rate, "MB/s");
    report.judge("share of the plain copy", rate / copy_rate, "", Bound::Over(0.5));
    let p99 = answers::latency(&finished.answers, &(begun..end), 0.99);
    report.tell("p99 before the loss", ms(baseline_p99), "ms");
    report.tell("p99 during the re-creation", ms(p99), "ms");
    let failed = finished.answers.iter().filter(|answer| !answer.good).count();
    report.tell("failed requests", failed as f64, "");
    report.judge("reads that miss something acknowledged", finished.lost as f64, "", Bound::AtMost(0.0));
    report.judge("entries that nobody wrote", finished.twice as f64, "", Bound::AtMost(0.0));
    report.remarks.extend(finished.failures());
    Ok(report)
}
