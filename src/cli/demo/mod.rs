//! `demo`: a rolling total on real peer processes, with a split, a kill and a join on the way.
//!
//! It starts three peers, computes each customer's total over the past week at every event, splits the partitions,
//! kills the peer that leads most of them, starts a fourth, and compares every total with an independent computation.
//! It leaves no process or directory behind, and fails if a total differs or the fourth peer took over nothing.

mod drive;
mod event;
mod expected;
mod figures;
#[cfg(test)]
mod fuzz;
mod generate;
mod output;
mod pipeline;
mod progress;
mod readings;
mod report;
mod retail;
mod scenes;
mod tasks;
mod verify;

use super::args::DemoArgs;
use super::local::{BOOTSTRAP_PEERS, Peers};
use super::render::output::{json, print};
use super::signals::Signals;
use crate::client::{Client, ClientConfig};
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use drive::{Drive, Run, RunResult};
use event::Event;
use figures::Figures;
use output::Output;
use readings::StateReads;
use retail::{Input, InputFile};
use scenes::Scenes;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use verify::{Answered, Verdict, judge};

/// Deadline for one event, including its retries during the failover. It is generous because thousands of events are in
/// flight and a busy machine may process only a hundred per second, which must not fail the demo.
const EVENT_DEADLINE: Duration = Duration::from_secs(120);
/// Timeout, after the peers are ready, for every partition to get its replicas and a leader.
const FORMED_WITHIN: Duration = Duration::from_secs(60);
/// Interval between polls of the partitions.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How the grid computes the totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Mode {
    /// A pipeline reads the input.
    #[default]
    Pipeline,
    /// The demo sends one task for each event.
    Tasks,
}

/// Runs the demo and writes its output to `out`.
///
/// # Errors
/// Any error that prevents the run, `ShuttingDown` if it is interrupted, and `Internal` if the grid's results differ
/// from the expected ones.
pub(super) async fn demo(args: &DemoArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let mode = if args.tasks { Mode::Tasks } else { Mode::Pipeline };
    let file = args.input.as_deref().map(InputFile::open).transpose()?;
    let Input { events, skipped } = events(args, file.as_ref(), mode)?;
    let output = args.output.as_deref().map(|path| Output::open(path, args.input.as_deref())).transpose()?;
    let mut signals = Signals::new()?;
    let peers = Peers::start()?;
    let ran = tokio::select! {
        biased;
        signal = signals.wait() => Err(stopped_by(signal)),
        ran = Box::pin(run(&peers, &events, file.as_ref().map(InputFile::path), args, mode)) => ran,
    };
    let log_tail = ran.as_ref().map(|(drive, ..)| peers.log_tail(&drive.joiner.peer)).unwrap_or_default();
    peers.stop();
    let (drive, mut figures, ring) = ran?;
    figures.skipped_rows = skipped;
    if let Some(output) = output {
        output.write(&events, &drive.outcomes)?;
    }
    print(out, ring.as_bytes())?;
    show(args, &drive, &figures, out)?;
    match (figures.agrees, figures.joiner_led) {
        (true, true) => Ok(()),
        (true, false) => Err(joiner_led_too_little(&figures, &log_tail)),
        (false, _) => Err(disagreement(&figures)),
    }
}

fn joiner_led_too_little(figures: &Figures, log_tail: &str) -> Error {
    let least = figures::JOINER_PERCENT;
    let what = format!(
        "peer {} joined and answered {:.1} % of the events as a leader, less than {least} %; its last log lines: \
         {log_tail}",
        figures.joined, figures.joined_percent
    );
    Error::new(Code::NotReady, what)
        .remedy("the run must last some seconds after the join: use more events or a lower --rate")
}

fn stopped_by(signal: &str) -> Error {
    Error::new(Code::ShuttingDown, format!("the demo was stopped by {signal}")).remedy("run it again")
}

fn disagreement(figures: &Figures) -> Error {
    Error::internal(report::sentence(figures)).remedy("please report this, with the input and the figures")
}

fn events(args: &DemoArgs, file: Option<&InputFile>, mode: Mode) -> Result<Input> {
    let input = match file {
        Some(file) => file.read(args.skip_bad, mode)?,
        None => Input { events: generate::card_transactions(args.events as usize, args.seed), skipped: 0 },
    };
    if input.events.is_empty() {
        let place = args.input.as_ref().map_or("option --events".to_owned(), |path| path.display().to_string());
        return Err(Error::new(Code::InvalidRequest, "there is no event to send")
            .at(place)
            .remedy("name another input"));
    }
    Ok(input)
}

async fn run(
    peers: &Peers,
    events: &[Event],
    input: Option<&Path>,
    args: &DemoArgs,
    mode: Mode,
) -> Result<(Drive, Figures, String)> {
    let scenes = Scenes { shown: !args.json };
    scenes.say(&format!("Starting {BOOTSTRAP_PEERS} peers, each a process of its own."));
    peers.wait_ready().await?;
    let config = ClientConfig {
        deadline: EVENT_DEADLINE,
        // Higher than the number of events in flight, so that the client accepts each event immediately.
        max_outstanding: 2 * tasks::WINDOW_PACED,
        ..ClientConfig::default()
    };
    let client = Client::connect(peers.addresses(), config).await?;
    wait_formed(&client).await?;
    let before = StateReads::sum(peers, StateReads::none()).await;
    let (run, queries) = (Run { client: &client, peers, events, rate: args.rate, scenes }, final_queries(events));
    let ran = match mode {
        Mode::Pipeline => pipeline::run(run, input, args.skip_bad, &queries).await?,
        Mode::Tasks => tasks::run(run, &queries).await?,
    };
    let mut reads = StateReads::sum(peers, ran.drive.kill.reads).await.since(before);
    reads.local = reads.local.map(|by_tasks| by_tasks + ran.stage_reads);
    let figures = figures::figures(&ran.drive, queries.len(), verdict(events, &queries, &ran), reads, &ran.names);
    Ok((ran.drive, Figures { mode, ..figures }, scenes.end(&client, peers).await))
}

/// Waits until every partition has its replicas and a leader.
async fn wait_formed(client: &Client) -> Result<()> {
    let deadline = Instant::now() + FORMED_WITHIN;
    loop {
        let partitions = client.partitions().await?;
        let is_whole = |partition: &keystead_node::PartitionInfo| {
            partition.leader.is_some() && partition.under_replicated == 0 && partition.replicas.len() >= BOOTSTRAP_PEERS
        };
        let whole = partitions.iter().filter(|partition| is_whole(partition)).count();
        if whole == partitions.len() && whole > 0 {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let what =
                format!("{whole} of {} partitions have {BOOTSTRAP_PEERS} replicas and a leader", partitions.len());
            return Err(Error::new(Code::NotReady, what).remedy("run the demo again"));
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Builds a zero-amount event for each customer, at the time of that customer's last event. Its result reveals the
/// total that the grid has stored.
fn final_queries(events: &[Event]) -> Vec<Event> {
    let mut last: BTreeMap<&str, &Event> = BTreeMap::new();
    for event in events {
        let newest = last.entry(&event.customer).or_insert(event);
        if event.time_s >= newest.time_s {
            *newest = event;
        }
    }
    last.into_values().map(|event| Event { pence: 0, ..event.clone() }).collect()
}

fn verdict(events: &[Event], queries: &[Event], ran: &RunResult) -> Verdict {
    let mut ledger = expected::Ledger::default();
    let answers = ran.drive.outcomes.iter().map(|outcome| outcome.as_ref()?.total.clone().ok());
    let all = events.iter().chain(queries).zip(answers.chain(ran.stored.iter().copied()));
    let verdict = judge(all.map(|(event, answer)| Answered { event, expected: ledger.add(event), answer }));
    Verdict { duplicated: verdict.duplicated + ran.repeated, ..verdict }
}

fn show(args: &DemoArgs, drive: &Drive, figures: &Figures, out: &mut (dyn Write + Send)) -> Result<()> {
    if args.json {
        let value = serde_json::to_value(figures).map_err(|error| Error::internal(error.to_string()))?;
        return json(out, &value);
    }
    let outcomes: Vec<&drive::Outcome> = drive.outcomes.iter().flatten().collect();
    let marks = [
        (drive.kill.at, format!("{} killed", drive.kill.peer)),
        (drive.joiner.at, format!("{} joins", drive.joiner.peer)),
    ];
    let picture = report::picture(&figures::answer_times(&outcomes), &marks);
    let mut text = format!("{}\n{picture}", report::table(figures));
    if figures.agrees {
        text.push_str(&format!("\n{}\n", report::sentence(figures)));
    }
    print(out, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joined_peer_that_led_too_little_is_an_error_with_its_log_tail() {
        let figures = Figures { joiner_led: false, joined_percent: 1.25, ..figures::tests::sample() };
        let error = joiner_led_too_little(&figures, "KS3004: not ready");
        assert_eq!((error.code, error.code.exit_status()), (Code::NotReady, 1));
        assert!(error.what.contains("peer n4 joined and answered 1.2 % of the events as a leader, less than 5 %"));
        assert!(error.what.ends_with("its last log lines: KS3004: not ready") && error.remedy.contains("more events"));
    }

    #[test]
    fn the_final_query_uses_the_last_time_and_adds_nothing() {
        let event = |row, customer: &str, time_s| Event { row, customer: customer.to_owned(), time_s, pence: 5 };
        let queries = final_queries(&[event(1, "b", 10), event(2, "a", 20), event(3, "b", 30), event(4, "b", 25)]);
        let seen: Vec<(&str, i64, i64)> =
            queries.iter().map(|event| (event.customer.as_str(), event.time_s, event.pence)).collect();
        assert_eq!(seen, [("a", 20, 0), ("b", 30, 0)]);
    }
}
