//! Kills and restarts peers one after another under load.
//!
//! In each round a peer is killed or stopped, stays down for a while, returns, and regains its leaderships. Gaps are
//! measured from the fault to the end of the round, so they include the cost of the return.

use super::{progress, timers};
use crate::answers::{self, Answer, Gap, longest_gaps, quantile};
use crate::chart;
use crate::cli::{FailoverArgs, Options};
use crate::conditions;
use crate::fleet::Settings;
use crate::load::{Finished, Writes};
use crate::report::{Bound, Report, ms};
use crate::stage::{Demand, Stage};
use anyhow::Result;
use keystead::client::Client;
use keystead::clock;
use std::time::Duration;

const PEERS: usize = 3;
/// Counters of the load.
const KEYS: u32 = 20_000;
/// How long the load runs before the first fault.
const WARM_UP: Duration = Duration::from_secs(3);
/// Timeout for a peer to regain its leaderships.
const BACK_WITHIN: Duration = Duration::from_secs(30);
/// How long a round continues after the peer's return, to confirm the recovery.
const SETTLE: Duration = Duration::from_millis(500);
/// Interval for polling the leaders.
const POLL: Duration = Duration::from_millis(100);
/// The chart's range before and after the fault.
const BEFORE: Duration = Duration::from_millis(500);
const AFTER: Duration = Duration::from_millis(3500);
const COLUMN: Duration = Duration::from_millis(50);

/// The effects of one fault.
struct Round {
    /// Partitions that the peer led.
    led: Vec<u16>,
    /// The longest gap of each partition.
    gaps: Vec<Gap>,
    /// The same, from the peer's return on.
    return_gaps: Vec<Gap>,
    /// Time from the peer's return until it led again; `None` on timeout.
    back: Option<Duration>,
    /// Responses over time, for the partitions that the peer led and for the others.
    shape: [Vec<f64>; 2],
}

impl Round {
    fn gaps_of_led(&self) -> Vec<Duration> {
        self.gaps.iter().filter(|gap| self.led.contains(&gap.partition)).map(|gap| gap.length).collect()
    }

    fn gaps_of_others(&self) -> Vec<Duration> {
        self.gaps.iter().filter(|gap| !self.led.contains(&gap.partition)).map(|gap| gap.length).collect()
    }
}

/// Runs the scenario.
///
/// # Errors
/// If the measurement could not be completed.
pub async fn run(options: &Options, args: &FailoverArgs) -> Result<Report> {
    let away = Duration::from_secs(u64::from(args.away.unwrap_or(if args.stop { 5 } else { 2 })));
    let done = if args.stop { "stopped" } else { "killed" };
    let what = format!(
        "{PEERS} peers, {} partitions, {} operations/s, half of them reads; {} times a peer is {done} for {} s",
        args.partitions,
        args.rate,
        args.kills,
        away.as_secs()
    );
    let mut report = Report::new("failover", what, conditions::describe(options));
    let settings = Settings { partitions: Some(args.partitions), ..Settings::default() };
    let demand = Demand { rate: args.rate, keys: KEYS, writes: Writes::Increments, simple: &[] };
    let mut stage = Stage::begin(PEERS, options, settings, demand).await?;
    if let Some(count) = args.timers {
        timers::launch(&stage.observer, count).await?;
    }
    let calm = stage.load.now() + WARM_UP / 2..stage.load.now() + WARM_UP;
    clock::sleep(WARM_UP).await;
    let answers = stage.load.answers_since(calm.start);
    let [median, slow] = [0.5, 0.99].map(|at| ms(answers::latency(&answers, &calm, at)));
    progress(format!("before the first fault: p50 {median:.1} ms, p99 {slow:.1} ms"));
    let mut rounds = Vec::new();
    for number in 0..args.kills as usize {
        let round = round(&mut stage, number % PEERS, args.stop, away).await?;
        progress(format!("{} of {}: n{} {done}, {}", number + 1, args.kills, number % PEERS + 1, line(&round)));
        rounds.push(round);
    }
    let finished = stage.load.finish().await?;
    stage.fleet.check_running()?;
    if args.timers.is_some() {
        report.tell("events of the pipeline", timers::check_progress(&stage.observer).await? as f64, "");
    }
    figures(&mut report, args, &rounds, &finished, &calm);
    Ok(report)
}

async fn round(stage: &mut Stage, at: usize, stop: bool, away: Duration) -> Result<Round> {
    let Stage { fleet, observer, load } = stage;
    let address = fleet.peers()[at].address.clone();
    let led = led_by(observer, &address).await?;
    let struck = load.now();
    match stop {
        true => fleet.signal(at, "STOP").await?,
        false => fleet.kill(at).await?,
    }
    clock::sleep(away).await;
    let returned = load.now();
    match stop {
        true => fleet.signal(at, "CONT").await?,
        false => fleet.start(at)?,
    }
    let mut back = None;
    while back.is_none() && load.now() < returned + BACK_WITHIN {
        clock::sleep(POLL).await;
        // The planner may leave one or two leaderships with other peers permanently.
        let leads = led_by(observer, &address).await?.len();
        back = (leads * 10 >= led.len() * 9).then(|| load.now() - returned);
    }
    clock::sleep(SETTLE).await;
    let answers = load.answers_since(struck.saturating_sub(BEFORE));
    let gaps = longest_gaps(&answers, &(struck..load.now()), load.partitions(), |_| true);
    let return_gaps = longest_gaps(&answers, &(returned..load.now()), load.partitions(), |_| true);
    let span = struck.saturating_sub(BEFORE)..struck + AFTER;
    let columns = ((BEFORE + AFTER).as_millis() / COLUMN.as_millis()) as usize;
    let is_led = |answer: &&Answer| led.contains(&answer.partition);
    let shape = [
        chart::answered(answers.iter().filter(is_led), &span, columns),
        chart::answered(answers.iter().filter(|answer| !is_led(answer)), &span, columns),
    ];
    Ok(Round { led, gaps, return_gaps, back, shape })
}

/// The partitions that a peer leads, according to the placement.
async fn led_by(observer: &Client, address: &str) -> Result<Vec<u16>> {
    let table = observer.placement().await?;
    let led = (0u16..).zip(&table.partitions).filter(|(_, (_, leader, _))| leader == address);
    Ok(led.map(|(partition, _)| partition).collect())
}

fn line(round: &Round) -> String {
    let (led, others) = (round.gaps_of_led(), round.gaps_of_others());
    format!(
        "led {}: gaps median {:.0} ms, longest {:.0} ms; others' longest {:.0} ms; {}",
        round.led.len(),
        ms(quantile(led.clone(), 0.5)),
        ms(quantile(led, 1.0)),
        ms(quantile(others, 1.0)),
        match round.back {
            Some(back) => format!("leads again after {:.1} s", back.as_secs_f64()),
            None => format!("does not lead again within {} s", BACK_WITHIN.as_secs()),
        }
    )
}

fn figures(
    report: &mut Report,
    args: &FailoverArgs,
    rounds: &[Round],
    finished: &Finished,
    calm: &std::ops::Range<Duration>,
) {
    let all = |pick: fn(&Round) -> Vec<Duration>| rounds.iter().flat_map(pick).collect::<Vec<_>>();
    let led = all(Round::gaps_of_led);
    let bound = Bound::Under(if args.stop { 3000.0 } else { 1000.0 });
    report.tell("gap in partitions that the peer led, median", ms(quantile(led.clone(), 0.5)), "ms");
    report.judge("the same, p99", ms(quantile(led.clone(), 0.99)), "ms", bound);
    report.tell("the same, longest", ms(quantile(led, 1.0)), "ms");
    let every = all(|round| round.gaps.iter().map(|gap| gap.length).collect());
    report.judge("gap in all partitions, p99", ms(quantile(every, 0.99)), "ms", bound);
    report.tell("gap in partitions of others, longest", ms(quantile(all(Round::gaps_of_others), 1.0)), "ms");
    let back = all(|round| round.return_gaps.iter().map(|gap| gap.length).collect());
    report.tell("gap while the peer comes back, p99", ms(quantile(back.clone(), 0.99)), "ms");
    report.tell("the same, longest", ms(quantile(back, 1.0)), "ms");
    let leads: Vec<Duration> = rounds.iter().filter_map(|round| round.back).collect();
    report.tell("until it leads again, median", quantile(leads.clone(), 0.5).as_secs_f64(), "s");
    report.tell("rounds in which it did not", (rounds.len() - leads.len()) as f64, "");
    let good = finished.answers.iter().filter(|answer| answer.good).count();
    report.tell("answers", good as f64, "");
    report.tell("p99 before the first fault", ms(answers::latency(&finished.answers, calm, 0.99)), "ms");
    let slowest = finished.answers.iter().map(Answer::took).max().unwrap_or_default();
    report.tell("slowest operation", ms(slowest), "ms");
    report.tell("failed operations", (finished.answers.len() - good) as f64, "");
    report.tell("of these, writes of unknown outcome", finished.unknown as f64, "");
    report.judge("reads that miss something acknowledged", finished.lost as f64, "", Bound::AtMost(0.0));
    report.judge("counters that counted something twice", finished.twice as f64, "", Bound::AtMost(0.0));
    report.tell("the load itself was late by at most", ms(finished.late), "ms");
    picture(report, rounds);
    report.remarks.extend(finished.failures());
}

/// Charts the response rate around the fault, averaged over all rounds.
fn picture(report: &mut Report, rounds: &[Round]) {
    let columns = rounds.first().map_or(0, |round| round.shape[0].len());
    let fault = (BEFORE.as_millis() / COLUMN.as_millis()) as usize;
    let second = (1000 / COLUMN.as_millis()) as usize;
    for (at, name) in [(0, "partitions it led"), (1, "the others")] {
        let sum = |column: usize| rounds.iter().map(|round| round.shape[at][column]).sum::<f64>();
        let sums: Vec<f64> = (0..columns).map(sum).collect();
        let calm = sums[..fault.min(columns)].iter().sum::<f64>() / fault as f64;
        report.picture.push(format!("{name:>17} |{}|", chart::bars(&sums, calm)));
    }
    let marks = [(fault, '0'), (fault + second, '1'), (fault + 2 * second, '2'), (fault + 3 * second, '3')];
    report.picture.push(format!("{:>17}  {}", "seconds", chart::marks(columns, &marks)));
    report.picture.push("answers per 50 ms, summed over all rounds; the fault is at 0".to_owned());
}
