//! Repeatedly kills all peers simultaneously under load and restarts them.
//!
//! A kill is not a power loss, because unsynced writes survive it. `chaos-tests` covers power loss with a simulated
//! disk that discards unsynced data.

use super::progress;
use crate::answers::{Kind, quantile};
use crate::chart;
use crate::cli::{Options, PowerArgs};
use crate::conditions;
use crate::fleet::Settings;
use crate::load::Writes;
use crate::report::{Bound, Report, ms};
use crate::stage::{Demand, Stage};
use anyhow::Result;
use keystead::clock;
use std::time::Duration;

const PEERS: usize = 3;
/// How long all peers stay down.
const OFF: Duration = Duration::from_secs(1);
/// How long the load runs between the end of one cut and the next.
const WARM_UP: Duration = Duration::from_secs(2);
/// Timeout for the grid to serve again.
const SERVES_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const COLUMNS: usize = 100;

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed, or the grid does not recover.
pub async fn run(options: &Options, args: &PowerArgs) -> Result<Report> {
    let what = format!(
        "{PEERS} peers, {} entries of {} bytes, {} operations/s, half of them reads; {} times all peers are killed at \
         once and started again",
        args.entries, args.value_size, args.rate, args.cuts
    );
    let mut report = Report::new("power", what, conditions::describe(options));
    let writes = Writes::Values(args.value_size as usize);
    let demand = Demand { rate: args.rate, keys: args.entries, writes, simple: &[] };
    let mut stage = Stage::begin(PEERS, options, Settings::default(), demand).await?;
    let (mut times, mut marks) = (Vec::new(), Vec::new());
    for cut in 1..=args.cuts {
        clock::sleep(WARM_UP).await;
        marks.push(stage.load.now());
        stage.fleet.kill_all().await?;
        clock::sleep(OFF).await;
        for at in 0..PEERS {
            stage.fleet.start(at)?;
        }
        let started = stage.load.now();
        let (first, last) = serves(&mut stage, started).await?;
        progress(format!(
            "{cut} of {}: the first partition answers a write {:.0} ms after the last start, the last one {:.0} ms",
            args.cuts,
            ms(first),
            ms(last)
        ));
        times.push(last);
    }
    clock::sleep(WARM_UP).await;
    let end = stage.load.now();
    let finished = stage.load.finish().await?;
    stage.fleet.check_running()?;
    let slowest = quantile(times.clone(), 1.0);
    report.tell("from the last start until every partition answers a write, median", ms(quantile(times, 0.5)), "ms");
    report.judge("the same, longest", ms(slowest), "ms", Bound::Under(5000.0));
    report.judge("reads that miss something acknowledged", finished.lost as f64, "", Bound::AtMost(0.0));
    report.judge("entries that nobody wrote", finished.twice as f64, "", Bound::AtMost(0.0));
    report.tell("writes of unknown outcome", finished.unknown as f64, "");
    let failed = finished.answers.iter().filter(|answer| !answer.good).count();
    report.tell("failed operations, by the client's 10 s", failed as f64, "");
    let span = Duration::ZERO..end;
    let counts = chart::answered(finished.answers.iter(), &span, COLUMNS);
    let usual = f64::from(args.rate) * end.as_secs_f64() / COLUMNS as f64;
    let column = |mark: &Duration| (mark.as_secs_f64() / end.as_secs_f64() * COLUMNS as f64) as usize;
    let marks: Vec<(usize, char)> = marks.iter().map(|mark| (column(mark), 'x')).collect();
    report.picture.push(format!("answers |{}|", chart::bars(&counts, usual)));
    report.picture.push(format!("cuts     {}", chart::marks(COLUMNS, &marks)));
    report.remarks.extend(finished.failures());
    Ok(report)
}

/// The time from `started` until the first and the last partition acknowledged a write.
async fn serves(stage: &mut Stage, started: Duration) -> Result<(Duration, Duration)> {
    let partitions = stage.load.partitions();
    loop {
        clock::sleep(POLL).await;
        let mut first: Vec<Option<Duration>> = vec![None; partitions];
        let answers = stage.load.answers_since(started);
        for answer in answers.iter().filter(|answer| answer.good && answer.kind == Kind::Write) {
            let known = &mut first[usize::from(answer.partition)];
            *known = Some(known.map_or(answer.ended, |known| known.min(answer.ended)));
        }
        if let Some(all) = first.iter().copied().collect::<Option<Vec<Duration>>>() {
            let after = |time: Option<&Duration>| time.map_or(Duration::ZERO, |time| *time - started);
            return Ok((after(all.iter().min()), after(all.iter().max())));
        }
        stage.fleet.check_running()?;
        let lacking = first.iter().filter(|answered| answered.is_none()).count();
        anyhow::ensure!(
            stage.load.now() < started + SERVES_WITHIN,
            "{lacking} of {partitions} partitions answer no write {SERVES_WITHIN:?} after the last start"
        );
    }
}
