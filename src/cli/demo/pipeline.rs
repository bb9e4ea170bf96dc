//! The demo as a pipeline: the peers read the input file themselves, and the demo subscribes to the totals.
//!
//! The demo only sets the pace, by telling the source how many events it may read. An event's latency is the time
//! from that release until its output arrives, so it includes any wait for a failover of the source.

use super::drive::{Drive, Outcome, PAUSE_PERCENT, Pause, Run, RunResult};
use super::event::Event;
use super::progress::Progress;
use crate::cli::render::escape;
use crate::client::{RunningPipeline, SubscriptionToken, failure_of};
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use crate::stream::PipelineState;
use crate::stream::builtin::demo::{Arguments, KIND, OUTPUT, TOTALS, Total};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

/// Interval between releases of events.
const TICK: Duration = Duration::from_millis(10);
/// With a rate, the input pauses at this percentage of the events if the joining peer does not lead its share yet.
const PACED_PAUSE_PERCENT: usize = 80;
/// Without a rate, one in this many events is in flight, so that the kill falls between the first output and the last.
const IN_FLIGHT_ONE_OF: usize = 10;
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(500);
/// The demo fails after this long without an output. It is longer than any pause.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(180);

/// Launches the pipeline over the invoice lines in `input`, or else over the run's events, and follows it to its end.
///
/// # Errors
/// What stops the pipeline, or keeps the demo from following it.
pub(super) async fn run(run: Run<'_>, input: Option<&Path>, skip_bad: bool, queries: &[Event]) -> Result<RunResult> {
    let directory = run.peers.path()?;
    let arguments = Arguments {
        input: std::path::absolute(input.unwrap_or(&directory.join("events.csv"))).map_err(cannot_write)?,
        invoices: input.is_some(),
        skip_bad,
        gate: std::path::absolute(directory.join("gate")).map_err(cannot_write)?,
    };
    if input.is_none() {
        write_events(&arguments.input, run.events).map_err(cannot_write)?;
    }
    let gate = File::create(&arguments.gate).map_err(cannot_write)?;
    let pipeline = run.client.pipelines().launch(KIND, &arguments).await?;
    let plan: Vec<String> = pipeline.info().await?.plan.lines().map(escape::text).collect();
    run.scenes.say(&format!("The pipeline is launched:\n{}", plan.join("\n")));

    // Collect names before and after the run: the victim exists only before, the joining peer only after.
    let mut names = process_names(run);
    let (drive, repeated) = drive(run, &pipeline, &gate).await?;
    names.extend(process_names(run));

    let stages = pipeline.show().await?.stages;
    let stage_reads = stages.iter().find(|stage| stage.uid == TOTALS).map_or(0, |stage| stage.events_in);
    let state: BTreeMap<String, Vec<i64>> = pipeline.state(TOTALS).scan().collect().await?.into_iter().collect();
    let stored = queries.iter().map(|query| state.get(&query.customer)?.first().copied()).collect();
    Ok(RunResult { drive, stored, repeated, stage_reads, names })
}

fn cannot_write(error: std::io::Error) -> Error {
    Error::new(Code::Internal, format!("a temporary file cannot be written: {error}"))
        .remedy("free disk space in the temporary directory, or set TMPDIR to another one")
}

fn write_events(path: &Path, events: &[Event]) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    writeln!(file, "row,customer,time_s,pence")?;
    for Event { row, customer, time_s, pence } in events {
        writeln!(file, "{row},{customer},{time_s},{pence}")?;
    }
    file.flush()
}

fn process_names(run: Run<'_>) -> BTreeMap<u64, String> {
    run.peers.all().iter().filter_map(|peer| Some((peer.process_id()?.into(), peer.name.clone()))).collect()
}

/// Runs the events through the pipeline. Also returns the number of duplicate outputs.
async fn drive(run: Run<'_>, pipeline: &RunningPipeline, gate: &File) -> Result<(Drive, u64)> {
    let began = Instant::now();
    let (sent, watch_sent) = watch::channel(0);
    let (received, watch_received) = watch::channel(0);
    let (joined, joins) = watch::channel(None);
    let (token, watch_token) = watch::channel(SubscriptionToken::default());
    let work = async {
        tokio::try_join!(
            release(run, gate, began, sent, watch_received, joins),
            receive(run.events, pipeline, began, &received, &token),
            run.kill_and_join(began, watch_sent, joined),
        )
    };
    let ((releases, pause), (mut outcomes, repeated), (kill, joiner)) = tokio::select! {
        done = work => done?,
        error = supervise(pipeline, watch_token) => return Err(error),
    };
    for (outcome, sent) in outcomes.iter_mut().zip(releases) {
        if let Some(outcome) = outcome {
            outcome.sent = sent.min(outcome.answered);
        }
    }
    Ok((Drive { outcomes, kill, joiner, pause }, repeated))
}

/// Opens the gate step by step. Returns when each event was released.
async fn release(
    run: Run<'_>,
    gate: &File,
    began: Instant,
    sent: watch::Sender<usize>,
    received: watch::Receiver<usize>,
    mut joins: watch::Receiver<Option<String>>,
) -> Result<(Vec<Duration>, Pause)> {
    let count = run.events.len();
    let pause_at = count * if run.rate == 0 { PAUSE_PERCENT } else { PACED_PAUSE_PERCENT } / 100;
    let (mut releases, mut pause) = (Vec::with_capacity(count), None);
    while releases.len() < count {
        if pause.is_none() && releases.len() == pause_at {
            pause = Some(run.pause(began, &mut joins).await);
        }
        let now = began.elapsed();
        let due = match run.rate {
            0 => *received.borrow() + count.div_ceil(IN_FLIGHT_ONE_OF),
            rate => due_by(pause.unwrap_or_default().without(now), rate),
        };
        let due = due.min(if pause.is_none() { pause_at } else { count });
        if due > releases.len() {
            gate.set_len(due as u64).map_err(cannot_write)?;
            releases.resize(due, now);
            sent.send_replace(due);
        }
        clock::sleep(TICK).await;
    }
    gate.set_len(count as u64 + 1).map_err(cannot_write)?;
    Ok((releases, pause.unwrap_or_default()))
}

/// How many events are due after this time.
fn due_by(time: Duration, rate: u64) -> usize {
    usize::try_from(time.as_micros() * u128::from(rate) / 1_000_000 + 1).unwrap_or(usize::MAX)
}

/// Reads the subscription to its end. Returns each event's outcome, and the number of repeated outputs.
async fn receive(
    events: &[Event],
    pipeline: &RunningPipeline,
    began: Instant,
    received: &watch::Sender<usize>,
    token: &watch::Sender<SubscriptionToken>,
) -> Result<(Vec<Option<Outcome>>, u64)> {
    let mut subscriber = pipeline.subscribe::<Total>(OUTPUT);
    let (mut outcomes, mut done, mut repeated) = (vec![None; events.len()], 0, 0);
    let mut progress = Progress::new(events.len());
    let silent = |_| {
        Error::new(Code::NotReady, format!("the pipeline has had no output for {} s", OUTPUT_TIMEOUT.as_secs()))
            .remedy("run the demo again, and do not change the input while it runs")
    };
    while let Some(totals) = clock::timeout(OUTPUT_TIMEOUT, subscriber.next_batch()).await.map_err(silent)?? {
        let answered = began.elapsed();
        for total in totals {
            let by = Some(total.process.into());
            match &mut outcomes[index_of(events, &total)?] {
                Some(_) => repeated += 1,
                none => {
                    *none = Some(Outcome { sent: answered, answered, total: Ok(total.pence), by });
                    done += 1;
                }
            }
        }
        progress.show(done, answered);
        received.send_replace(done);
        token.send_replace(subscriber.token().clone());
    }
    progress.finish();
    Ok((outcomes, repeated))
}

/// The event that an output belongs to.
fn index_of(events: &[Event], total: &Total) -> Result<usize> {
    let found = events.binary_search_by_key(&total.row, |event| event.row).ok();
    found.filter(|at| events[*at].customer == total.customer).ok_or_else(|| {
        let what = format!("the output for row {} and customer {:?} fits no event", total.row, total.customer);
        Error::internal(what).remedy("do not change the input while the demo runs; otherwise please report this")
    })
}

/// Acknowledges outputs, and returns only if that or the pipeline fails. It runs concurrently with the reader, because
/// an acknowledgement waits for every partition and would lengthen the output gap of a failover.
async fn supervise(pipeline: &RunningPipeline, token: watch::Receiver<SubscriptionToken>) -> Error {
    loop {
        clock::sleep(ACKNOWLEDGE_EVERY).await;
        let token = token.borrow().clone();
        let mut subscriber = pipeline.subscribe::<Total>(OUTPUT).resume_from(token);
        match tokio::try_join!(subscriber.acknowledge(), pipeline.info()) {
            Ok(((), info)) if info.state == PipelineState::Failed => return failure_of(info),
            Ok(_) => {}
            Err(error) => return error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_event_is_due_immediately_and_the_others_at_the_rate() {
        let us = Duration::from_micros;
        assert_eq!([0, 499, 500, 25_000_000].map(|time| due_by(us(time), 2000)), [1, 1, 2, 50_001]);
        assert_eq!(due_by(us(5_000_000), u64::MAX), usize::MAX);
    }

    #[test]
    fn an_output_needs_the_row_and_the_customer_of_an_event() {
        let events = [1, 4].map(|row| Event { row, customer: format!("c{row}"), time_s: 0, pence: 0 });
        let index = |row, customer: &str| {
            index_of(&events, &Total { row, customer: customer.to_owned(), pence: 0, process: 0 }).ok()
        };
        assert_eq!([index(4, "c4"), index(4, "c1"), index(2, "c1")], [Some(1), None, None]);
    }
}
