//! Savepoints under faults: a copy that is restored from one must end like the original, and lose no output.
//!
//! The copy runs on the same grid under the same faults, with sinks of its own. In some seeds it is stopped with a
//! savepoint and restored once more, which must neither lose nor repeat anything.

use super::definition::{ACCOUNTS, COPY, PUSH};
use super::workload::{Origin, Sum, Windows};
use super::{CALM_UNTIL, QUIET_FROM, Run};
use crate::dice::Dice;
use crate::machine::Life;
use crate::{tally, trace};
use keystead::client::{Pipelines, RunningPipeline};
use keystead::clock::sleep;
use keystead::error::Code;
use keystead::stream::{Checkpoints, PipelineState, Restore, SavepointInfo, Windowed};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) const CHECK: &str = "savepoints are consistent cuts";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A stop whose answer was lost has ended this long after the faults.
const SETTLES_WITHIN: Duration = Duration::from_secs(6);

/// The outputs in some folders.
struct Outputs {
    ids: Vec<u64>,
    totals: Vec<Windowed<u64, Sum>>,
    summaries: Vec<Windowed<u64, Sum>>,
}

impl Outputs {
    fn of(folders: &super::files::Folders) -> Outputs {
        let ids = folders.journal.events().iter().map(|posting| posting.id).collect();
        Outputs { ids, totals: folders.totals.events(), summaries: folders.summaries.events() }
    }
}

pub(super) async fn save_and_restore(life: &Life, run: &Run) {
    let (client, original) = run.launch(life).await;
    let (pipelines, mut dice) = (client.pipelines(), Dice::new(run.workload.seed, "savepoints"));
    let takes_checkpoints = dice.per_mille(300);
    if takes_checkpoints {
        let schedule = Checkpoints::every(Duration::from_millis(300)).directory("/checkpoints").keep(100);
        run.insist(life, "checkpoints", async || original.set_checkpoints(Some(schedule.clone())).await).await;
    }
    sleep((CALM_UNTIL + Duration::from_millis(dice.below(2_500))).saturating_sub(trace::now())).await;
    let checkpoints = run.insist(life, "list", async || pipelines.savepoints(Some("/checkpoints")).await).await;
    let saved = match checkpoints.into_iter().next_back() {
        Some(checkpoint) => checkpoint,
        None => {
            run.insist(life, "savepoint", async || inspect(run, original.savepoint(Some("/savepoints")).await)).await
        }
    };
    // All that the original had published at the cut, and more.
    let before = Outputs::of(&run.folders);
    tally::operations("restores from incremental checkpoints", usize::from(saved.own_bytes < saved.bytes));
    let mut copy = restore(life, run, &pipelines, &saved).await;
    if dice.per_mille(500) {
        sleep(Duration::from_millis(dice.below(1_000))).await;
        let stopped = stop(life, run, &pipelines, &copy).await;
        copy = restore(life, run, &pipelines, &stopped).await;
    }
    if takes_checkpoints {
        run.insist(life, "checkpoints", async || original.set_checkpoints(None).await).await;
    }
    push_all(life, run, &copy).await;
    check(life, run, &copy, &before).await;
    run.seen.borrow_mut().copy_is_checked = true;
}

/// The coordinator checks each cut itself, and reports an inconsistent one as an internal error.
fn inspect<T>(run: &Run, saved: keystead::error::Result<T>) -> keystead::error::Result<T> {
    if let Some(error) = saved.as_ref().err().filter(|error| error.code == Code::Internal) {
        run.violation(CHECK, error.to_string());
    }
    saved
}

async fn restore(life: &Life, run: &Run, pipelines: &Pipelines, saved: &SavepointInfo) -> RunningPipeline {
    crate::event!(&life.name, "restores {saved:?}");
    tally::operations("restores during the faults", usize::from(trace::now() < QUIET_FROM));
    // The copy has no subscription, whose output it therefore drops.
    let arguments = serde_json::json!(run.workload);
    let restore = Restore::from_savepoint(&saved.url).name(COPY).kind(COPY, arguments).allow_non_restored_state(true);
    run.insist(life, "restore", async || pipelines.restore(&restore).await).await
}

async fn stop(life: &Life, run: &Run, pipelines: &Pipelines, copy: &RunningPipeline) -> SavepointInfo {
    tally::operations("stops with a savepoint", 1);
    if let Some(saved) = run.answer(life, "stop", copy.stop_with_savepoint(Some("/stop")).await) {
        return saved;
    }
    sleep((QUIET_FROM + SETTLES_WITHIN).saturating_sub(trace::now())).await;
    let again = async || match copy.stop_with_savepoint(Some("/again")).await {
        Err(error) if error.code == Code::NoSuchJob => pipelines.savepoints(Some("/stop")).await?.pop().ok_or(error),
        stopped => stopped,
    };
    run.insist(life, "stop", again).await
}

/// Pushes the whole input. The copy must skip what the savepoint has.
async fn push_all(life: &Life, run: &Run, copy: &RunningPipeline) {
    let workload = run.workload;
    let push = async || {
        let mut pusher = copy.pusher(PUSH, "producer").starting_at(0);
        for index in 0..workload.count() {
            pusher.send(&workload.entry(Origin::Push, index)).await?;
            if index % 50 == 49 {
                pusher.flush().await?;
            }
        }
        if workload.is_bounded {
            return pusher.finish().await;
        }
        pusher.send(&workload.entry(Origin::Push, 2 * workload.count())).await?;
        pusher.flush().await
    };
    if workload.has_push {
        run.insist(life, "push to the copy", push).await;
    }
}

async fn check(life: &Life, run: &Run, copy: &RunningPipeline, before: &Outputs) {
    loop {
        sleep(POLL_INTERVAL).await;
        let report = run.insist(life, "show", async || copy.show().await).await;
        let balances = async || copy.state(ACCOUNTS).scan::<u64, Sum>().collect().await;
        let state = BTreeMap::from_iter(run.insist(life, "scan", balances).await);
        let (after, expected) = (Outputs::of(&run.copies), &run.expected);
        let late = report.stages.iter().map(|stage| stage.late).sum::<u64>();
        let wrong = (report.info.error.map(|error| format!("it has failed: {error}")))
            .or_else(|| (late > 0).then(|| format!("{late} events were late")))
            .or_else(|| repeated(&after.ids))
            .or_else(|| wrong_window(&expected.totals, &after.totals))
            .or_else(|| wrong_window(&expected.summaries, &after.summaries));
        if let Some(what) = wrong {
            return run.violation(CHECK, format!("the copy: {what}"));
        }
        let ids: BTreeSet<&u64> = before.ids.iter().chain(&after.ids).collect();
        let fired = |a: &[Windowed<u64, Sum>], b: &[Windowed<u64, Sum>]| {
            a.iter().chain(b).map(|window| (window.key, window.start)).collect::<BTreeSet<_>>().len()
        };
        let missing = [
            ("the right balances", state == expected.balances),
            ("postings", ids.len() == expected.posted.len()),
            ("totals", fired(&before.totals, &after.totals) == expected.totals.len()),
            ("summaries", fired(&before.summaries, &after.summaries) == expected.summaries.len()),
            ("its end", !run.workload.is_bounded || report.info.state == PipelineState::Finished),
        ];
        let missing = missing.into_iter().find(|(_, is_there)| !is_there).map(|(what, _)| what);
        run.seen.borrow_mut().copy_lacks = missing;
        if missing.is_none() {
            run.insist(life, "pause", async || super::clients::unless_finished(copy.pause().await)).await;
            return;
        }
    }
}

fn repeated(ids: &[u64]) -> Option<String> {
    let mut seen = BTreeSet::new();
    ids.iter().find(|id| !seen.insert(**id)).map(|id| format!("event {id} was published twice"))
}

fn wrong_window(expected: &Windows, fired: &[Windowed<u64, Sum>]) -> Option<String> {
    let mut left = expected.clone();
    let wrong = fired.iter().find(|window| left.remove(&(window.key, window.start.0)) != Some(window.value));
    wrong.map(|window| format!("{window:?} is wrong or fired twice"))
}
