//! Runs two builds concurrently under the same load and compares their CPU time and latency.
//!
//! On a noisy machine, runs of one build vary by more than the effect of most changes. Concurrent runs see the same
//! noise, and their ratio over a few seconds varies by only a few percent.

use super::progress;
use crate::answers;
use crate::cli::{BesideArgs, Options};
use crate::conditions;
use crate::fleet::Settings;
use crate::gauges::cpu_seconds;
use crate::load::Writes;
use crate::report::{Report, ms};
use crate::stage::{Demand, Stage};
use anyhow::{Context, Result};
use keystead::clock::{self, Instant};
use std::path::Path;
use std::time::Duration;

/// Time for a new grid to balance its leaders.
const SETTLE: Duration = Duration::from_secs(5);
const KEYS: u32 = 10_000;

/// One of the two builds.
struct Side {
    stage: Stage,
    processes: Vec<u32>,
}

impl Side {
    async fn begin(options: &Options, args: &BesideArgs, program: Option<&Path>) -> Result<Side> {
        let options = Options { program: program.map(Path::to_owned), ..options.clone() };
        let writes = Writes::Values(args.value_size as usize);
        let demand = Demand { rate: args.rate, keys: KEYS, writes, simple: &[] };
        let stage = Stage::begin(args.peers as usize, &options, Settings::default(), demand).await?;
        let processes = stage.fleet.peers().iter().filter_map(|peer| peer.process()).collect();
        Ok(Side { stage, processes })
    }

    fn used(&self) -> Result<f64> {
        self.processes.iter().map(|process| cpu_seconds(*process)).sum()
    }
}

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed.
pub async fn run(options: &Options, args: &BesideArgs) -> Result<Report> {
    let what = format!(
        "two concurrent grids of {} peers, each with {} operations/s, half of them reads; {} rounds of {} s",
        args.peers, args.rate, args.rounds, args.seconds
    );
    let mut report = Report::new("beside", what, conditions::describe(options));
    let this = Side::begin(options, args, options.program.as_deref()).await?;
    let mut sides = [this, Side::begin(options, args, Some(&args.other)).await?];
    clock::sleep(SETTLE).await;
    let since = sides.each_ref().map(|side| side.stage.load.now());
    let (mut ratios, mut shares) = (Vec::new(), [0.0; 2]);
    for _ in 0..args.rounds {
        let (begun, before) = (Instant::now(), [sides[0].used()?, sides[1].used()?]);
        clock::sleep(Duration::from_secs(args.seconds.into())).await;
        let seconds = begun.elapsed().as_secs_f64();
        let used = [sides[0].used()? - before[0], sides[1].used()? - before[1]];
        progress(format!("{:.3} and {:.3} s of CPU time per second", used[0] / seconds, used[1] / seconds));
        ratios.push(used[1] / used[0].max(0.01));
        shares = [0, 1].map(|side| shares[side] + used[side] / seconds / f64::from(args.rounds));
    }
    ratios.sort_by(f64::total_cmp);
    let at = |place: usize| ratios.get(place).copied().context("no round was measured");
    for ((side, name), share) in sides.iter_mut().zip(["this build", "the other"]).zip(shares) {
        side.stage.fleet.check_running()?;
        report.tell(format!("{name}: CPU time of the peers per second"), share, "s");
    }
    for ((side, name), since) in sides.iter().zip(["this build", "the other"]).zip(since) {
        let (answers, span) = (side.stage.load.answers_since(since), since..side.stage.load.now());
        for (part, share) in [("median", 0.5), ("p99", 0.99)] {
            report.tell(format!("{name}: latency, {part}"), ms(answers::latency(&answers, &span, share)), "ms");
        }
    }
    report.tell("the other's CPU time over this one's, median", at(ratios.len() / 2)?, "times");
    report.tell("the same, least", at(0)?, "times");
    report.tell("the same, most", at(ratios.len() - 1)?, "times");
    for side in sides {
        let finished = side.stage.load.finish().await?;
        report.remarks.extend(finished.failures());
    }
    Ok(report)
}
