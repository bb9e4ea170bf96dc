//! The pipeline's clients during the faults: a producer, a subscriber, a reader of state, and an operator who pauses.

use super::super::clients::{check_error, connect, count_answer, is_unknown};
use super::definition::{ACCOUNTS, BALANCES, NAME, PUSH, SUBSCRIPTION};
use super::ledger::{ONCE, Read};
use super::workload::{Origin, Posting, Sum};
use super::{QUIET_FROM, Run};
use crate::dice::Dice;
use crate::machine::Life;
use crate::trace;
use keystead::client::{Client, RunningPipeline, SubscriptionToken};
use keystead::clock::{Instant, sleep, sleep_until, timeout};
use keystead::error::{Code, Result};
use keystead::stream::Key;
use std::collections::BTreeMap;
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(50);
/// A subscriber that has received nothing for this long starts again.
const SILENCE: Duration = Duration::from_millis(2_500);

impl Run {
    /// Connects and launches the pipeline. Every client launches it, since launching twice is launching once.
    pub(super) async fn launch(&self, life: &Life) -> (Client, RunningPipeline) {
        let mut endpoints = self.endpoints.clone();
        endpoints.rotate_left(Dice::new(self.workload.seed, &life.name).index(self.shape.founders));
        let client = connect(life, &endpoints).await;
        loop {
            match client.pipelines().launch(NAME, &self.workload).await {
                Ok(pipeline) => return (client, pipeline),
                failed => drop(self.answer(life, "launch", failed)),
            }
            sleep(RETRY).await;
        }
    }

    /// Counts an answer. An error that no fault excuses is a violation.
    pub(super) fn answer<T>(&self, life: &Life, call: &str, answer: Result<T>) -> Option<T> {
        count_answer(&answer);
        if let Err(error) = &answer {
            crate::event!(&life.name, "{call}: {error}");
            if !is_unknown(error) {
                check_error(error, &self.records);
            }
        }
        answer.ok()
    }

    /// Repeats a call until it is answered.
    pub(super) async fn insist<T>(&self, life: &Life, call: &str, mut ask: impl AsyncFnMut() -> Result<T>) -> T {
        loop {
            if let Some(answer) = self.answer(life, call, ask().await) {
                return answer;
            }
            sleep(RETRY).await;
        }
    }
}

/// Pushes the input at its rate. After an error, and now and then without one, it resends from an earlier number.
pub(super) async fn produce(life: &Life, run: &Run) {
    let (workload, (_, pipeline)) = (run.workload, run.launch(life).await);
    let (mut dice, began, count) = (Dice::new(workload.seed, "producer"), Instant::now(), workload.count());
    let mut acknowledged = 0;
    while acknowledged < count {
        let end = (acknowledged + dice.between(1, workload.rate / 4)).min(count);
        sleep_until(began + Duration::from_millis(end * 1_000 / workload.rate)).await;
        let first = acknowledged.saturating_sub(if dice.per_mille(250) { dice.between(1, 40) } else { 0 });
        let mut pusher = pipeline.pusher(PUSH, "producer").starting_at(first);
        let push = async {
            for index in first..end {
                pusher.send(&workload.entry(Origin::Push, index)).await?;
            }
            pusher.flush().await
        };
        match push.await {
            Err(error) if error.code == Code::ResendFrom => {
                return run.violation(ONCE, format!("{acknowledged} pushed events were acknowledged, then: {error}"));
            }
            pushed => match run.answer(life, "push", pushed) {
                Some(()) => acknowledged = end,
                None => sleep(RETRY).await,
            },
        }
    }
    let end = async || {
        let mut pusher = pipeline.pusher(PUSH, "producer").starting_at(count);
        if workload.is_bounded {
            return pusher.finish().await;
        }
        // It is filtered out, and takes the watermark past the last window.
        pusher.send(&workload.entry(Origin::Push, 2 * count)).await?;
        pusher.flush().await
    };
    run.insist(life, "last push", end).await;
}

/// Reads the subscription like a program that stores its token with its results, and crashes now and then.
pub(super) async fn subscribe(life: &Life, run: &Run) {
    let (_, pipeline) = run.launch(life).await;
    let mut dice = Dice::new(run.workload.seed, "subscriber");
    let (mut stored_token, mut stored_outputs) = (SubscriptionToken::default().to_string(), 0);
    // Outboxes are small under a memory limit, so a reader that acknowledges rarely would set the pipeline's pace.
    let idle_timeout = if run.shape.memory.bytes.is_some() { RETRY } else { SILENCE };
    loop {
        run.seen.borrow_mut().subscribed.truncate(stored_outputs);
        let Some(token) = run.answer(life, "token", stored_token.parse()) else { return };
        let mut subscriber = pipeline.subscribe::<Posting>(SUBSCRIPTION).resume_from(token);
        loop {
            let next = match timeout(idle_timeout, subscriber.next()).await {
                Ok(next) => next,
                Err(_) => {
                    // The pipeline may be waiting for this acknowledgement.
                    stored_token = subscriber.token().to_string();
                    stored_outputs = run.seen.borrow().subscribed.len();
                    run.answer(life, "acknowledge", subscriber.acknowledge().await);
                    let Ok(next) = timeout(SILENCE, subscriber.next()).await else { break };
                    next
                }
            };
            let Some(next) = run.answer(life, "subscription", next) else { break };
            let Some(posting) = next else {
                run.seen.borrow_mut().subscription_ended = true;
                return;
            };
            let (outputs, drawn) = (run.seen.borrow_mut().receive(posting), dice.below(100));
            if drawn < 6 || outputs >= run.expected.posted.len() {
                (stored_token, stored_outputs) = (subscriber.token().to_string(), outputs);
            }
            match drawn {
                0..3 => drop(run.answer(life, "acknowledge", subscriber.acknowledge().await)),
                99 => break,
                _ => {}
            }
        }
        sleep(RETRY).await;
    }
}

/// Queries balances in the keyed state, by key and by scan, and in the map.
pub(super) async fn query(life: &Life, run: &Run) {
    let (client, pipeline) = run.launch(life).await;
    let (mut dice, state) = (Dice::new(run.workload.seed, "reader"), pipeline.state(ACCOUNTS));
    let mut in_map: BTreeMap<u64, u64> = BTreeMap::new();
    loop {
        sleep(Duration::from_millis(dice.between(20, 200))).await;
        let (account, drawn) = (dice.below(run.workload.accounts), dice.below(10));
        let in_state = run.seen.borrow().counts.get(&account).copied();
        let (from, at_least, answer) = match drawn {
            0..7 => ("state", in_state, state.get(&account).await),
            7 => {
                let all = state.scan::<u64, Sum>().collect().await;
                ("state", in_state, all.map(|all| BTreeMap::from_iter(all).remove(&account)))
            }
            _ => ("map", in_map.get(&account).copied(), balance_in_map(&client, account).await),
        };
        let Some(balance) = run.answer(life, from, answer).map(Option::unwrap_or_default) else { continue };
        crate::event!(&life.name, "account {account} has {} events in the {from}", balance.count);
        if from == "map" {
            in_map.insert(account, balance.count);
        }
        let mut seen = run.seen.borrow_mut();
        seen.committed(account, balance);
        seen.reads.push(Read { from, account, at_least: at_least.unwrap_or(0), balance });
    }
}

pub(super) async fn balance_in_map(client: &Client, account: u64) -> Result<Option<Sum>> {
    let undecodable = Sum { count: u64::MAX, checksum: 0 };
    let stored = client.get(BALANCES, account.to_bytes()).await?;
    Ok(stored.map(|stored| rmp_serde::from_slice(&stored.value.data).unwrap_or(undecodable)))
}

/// Pauses the pipeline and resumes it. The more often, the shorter: a step may then be in flight across a pause.
pub(super) async fn interrupt(life: &Life, run: &Run) {
    let (_, pipeline) = run.launch(life).await;
    let mut dice = Dice::new(run.workload.seed, "pauses");
    let (pauses, apart_ms, longest_ms) = *dice.pick(&[(0, 0, 0), (1, 2_500, 800), (2, 2_000, 300), (10, 400, 0)]);
    for _ in 0..pauses {
        sleep(run.calm_until.saturating_sub(trace::now()) + Duration::from_millis(dice.between(0, apart_ms))).await;
        if trace::now() >= QUIET_FROM {
            return;
        }
        let paused = unless_finished(pipeline.pause().await);
        crate::event!(&life.name, "pause: {}", paused.is_ok());
        crate::tally::operations("pauses of the pipeline", run.answer(life, "pause", paused).iter().len());
        sleep(Duration::from_millis(dice.between(0, longest_ms))).await;
        run.insist(life, "resume", async || unless_finished(pipeline.resume().await)).await;
    }
}

/// A pipeline that has finished refuses to be paused or resumed.
pub(super) fn unless_finished<T>(answer: Result<T>) -> Result<()> {
    answer.map(drop).or_else(|error| if error.code == Code::ConditionFailed { Ok(()) } else { Err(error) })
}
