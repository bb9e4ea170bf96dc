//! After the faults: waits for the pipeline to catch up, reads what it stored, and compares the replicas.

use super::super::movement;
use super::clients::{balance_in_map, unless_finished};
use super::definition::{ACCOUNTS, NAME, WINDOW_STAGES};
use super::ledger::Stored;
use super::workload::Sum;
use super::{QUIET_FROM, Run};
use crate::machine::Life;
use crate::{tally, trace};
use futures::TryStreamExt;
use keystead::client::{Client, RunningPipeline};
use keystead::clock::{sleep, timeout};
use keystead::stream::engine::DEAD_LETTERS;
use keystead::stream::{PipelineReport, PipelineState};
use serde::de::IgnoredAny;
use std::time::Duration;

/// From the end of the faults. The rate-limited input alone may take 5 s, and a call to a dead connection as long.
const CATCHES_UP_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn judge(life: &Life, run: &Run) {
    sleep(QUIET_FROM).await;
    let (client, pipeline) = run.launch(life).await;
    let limit = (QUIET_FROM + CATCHES_UP_WITHIN).saturating_sub(trace::now());
    if timeout(limit, catch_up(life, run, &client, &pipeline)).await.is_err() {
        let report = show(life, run, &pipeline).await;
        let stages = report.stages.iter().map(|stage| (&stage.uid, stage.events_in, stage.watermark, &stage.errors));
        let (missing, state) = (missing(run).unwrap_or("the end"), report.info.state);
        let what = format!("still waiting for {missing}; {state:?} with {:?}", stages.collect::<Vec<_>>());
        run.violation("watermarks advance", what);
    }
    tally::longest("catching up after the faults", trace::now().saturating_sub(QUIET_FROM));
    let checked = async {
        while !run.seen.borrow().copy_is_checked {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(CATCHES_UP_WITHIN, checked).await.is_err() {
        let lacks = run.seen.borrow().copy_lacks.unwrap_or("a savepoint, or its input");
        run.violation(super::savepoints::CHECK, format!("the copy still lacks {lacks}"));
    }
    if super::iteration::is_in(run) {
        super::iteration::judge(life, run, &client).await;
    }
    // A paused pipeline writes nothing, so that its replicas can be compared.
    run.insist(life, "pause", async || unless_finished(pipeline.pause().await)).await;
    let stored = read(life, run, &client, &pipeline).await;
    run.seen.borrow_mut().stored = Some(stored);
    movement::converge(&client, &run.shape, &run.records).await;
}

/// The first kind of output that is not complete.
fn missing(run: &Run) -> Option<&'static str> {
    let (folders, expected, seen) = (&run.folders, &run.expected, run.seen.borrow());
    let outputs = [
        ("the journal", folders.journal.count() >= expected.posted.len()),
        ("the totals", folders.totals.count() >= expected.totals.len()),
        ("the summaries", folders.summaries.count() >= expected.summaries.len()),
        ("the subscription", seen.subscribed.len() >= expected.posted.len()),
    ];
    outputs.into_iter().find(|(_, is_complete)| !is_complete).map(|(name, _)| name)
}

/// Waits until a bounded pipeline has finished, or an unbounded one has emitted everything.
async fn catch_up(life: &Life, run: &Run, client: &Client, pipeline: &RunningPipeline) {
    loop {
        let info = run.insist(life, "info", async || pipeline.info().await).await;
        match info.state {
            PipelineState::Failed => return run.violation("a pipeline goes on", format!("{:?}", info.error)),
            PipelineState::Finished if !run.workload.is_bounded => {
                return run.violation("watermarks are never early", "an unbounded pipeline finished".to_owned());
            }
            PipelineState::Finished if run.seen.borrow().subscription_ended => return,
            // A pause that timed out may take effect after its resume.
            PipelineState::Paused => drop(run.answer(life, "resume", unless_finished(pipeline.resume().await))),
            PipelineState::Running if !run.workload.is_bounded && missing(run).is_none() => {
                // Nothing else says when the maps have been written.
                let stored = read(life, run, client, pipeline).await;
                let in_map: u64 = stored.map.values().map(|balance| balance.count).sum();
                let expected = &run.expected;
                if in_map >= expected.posted.len() as u64 && stored.dead_letters.len() >= expected.poisoned.len() {
                    return;
                }
            }
            _ => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn show(life: &Life, run: &Run, pipeline: &RunningPipeline) -> PipelineReport {
    loop {
        let report = run.insist(life, "show", async || pipeline.show().await).await;
        if report.missing_partitions.is_empty() {
            return report;
        }
    }
}

async fn read(life: &Life, run: &Run, client: &Client, pipeline: &RunningPipeline) -> Stored {
    let mut stored = Stored::default();
    let balances = async || pipeline.state(ACCOUNTS).scan::<u64, Sum>().collect().await;
    stored.state.extend(run.insist(life, "scan", balances).await);
    for stage in WINDOW_STAGES {
        let open = async || pipeline.state(stage).scan::<u64, IgnoredAny>().collect().await;
        stored.open_windows += run.insist(life, "scan", open).await.len();
    }
    let gets = (0..run.workload.accounts).map(|account| async move {
        Some((account, run.insist(life, "get", async || balance_in_map(client, account).await).await?))
    });
    stored.map.extend(futures::future::join_all(gets).await.into_iter().flatten());
    let map = format!("{NAME}.{DEAD_LETTERS}");
    let letters: Vec<_> = run.insist(life, "scan", async || client.scan(&map, "").try_collect().await).await;
    stored.dead_letters = letters.iter().map(|(_, letter)| id_in(&letter.value.data).unwrap_or(u64::MAX)).collect();
    for stage in show(life, run, pipeline).await.stages {
        stored.late += stage.late;
        stored.events_in += if stage.uid == ACCOUNTS { stage.events_in } else { 0 };
    }
    stored
}

/// The id of the event in a dead letter, whose input may be truncated.
fn id_in(letter: &[u8]) -> Option<u64> {
    let letter: serde_json::Value = serde_json::from_slice(letter).ok()?;
    let (_, rest) = letter.get("input")?.as_str()?.split_once("\"id\":")?;
    rest.split([',', '}']).next()?.parse().ok()
}
