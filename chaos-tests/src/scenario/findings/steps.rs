//! Steps shared by several scenarios, which drive the three replicas to a required state.

use super::ask::{Asked, number};
use super::replica::batch;
use super::trio::Trio;
use super::wire::{Fate, Half};
use crate::checks::Violation;
use crate::nemesis::Plan;
use crate::simulation::Simulation;
use keystead::types::{ReplyBody, Request};
use keystead_raft::network::kind;
use std::cell::RefCell;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

const AT_MOST: Duration = Duration::from_secs(90);

/// A script's result; the error describes the violation.
pub(super) type ScriptResult = Result<(), String>;

/// Runs a script in a simulation of its own.
pub(super) fn stage(seed: u64, script: impl Future<Output = ScriptResult> + 'static) -> Vec<Violation> {
    let said: Rc<RefCell<Option<ScriptResult>>> = Rc::default();
    let tell = said.clone();
    let mut simulation = Simulation::new(seed, AT_MOST);
    simulation.client("director", move |_| async move {
        let outcome = script.await;
        *tell.borrow_mut() = Some(outcome);
    });
    let ended = simulation.run(Plan::calm(AT_MOST));
    let outcome = match (said.borrow_mut().take(), ended) {
        (Some(outcome), _) => outcome,
        (None, Err(what)) => Err(what),
        (None, Ok(_)) => Err("the director said nothing".to_owned()),
    };
    outcome.err().map(|what| Violation { check: "finding", what }).into_iter().collect()
}

/// Cuts a leader off and has it write something that gets into its own log alone; gives the index.
pub(super) async fn put_alone(trio: &Trio, leader: u64, request: Request) -> Result<(Asked, u64), String> {
    let last = trio.at(leader)?.last();
    trio.isolate(leader);
    let asked = trio.ask(leader, request)?;
    trio.until("the write is in its leader's log", |trio| trio.at(leader).is_ok_and(|at| at.last() > last)).await?;
    Ok((asked, last + 1))
}

/// Appends another batch to leader 1's log under the executor's next number, then has the executor compute its own.
/// Returns the index of the executor's batch. Neither has been replicated.
pub(super) async fn overtaken(trio: &Trio, key: &str, value: i64, request: Request) -> Result<(Asked, u64), String> {
    [2, 3].into_iter().for_each(|id| trio.wire.set(1, id, &[kind::APPEND], Half::Question, Fate::Held));
    let leader = trio.at(1)?;
    let (term, (run, last)) = (leader.term(), leader.last_batch().await?);
    let index = leader.last() + 2;
    let first = batch(term, run, last + 1, key, value);
    // The executor learns of this batch through the verdict on its own.
    drop(leader.group.propose(term, first).await.map_err(|error| error.to_string())?);
    let asked = trio.ask(1, request)?;
    trio.until("both batches are in the log", |trio| trio.at(1).is_ok_and(|at| at.last() >= index)).await?;
    let own = trio.at(1)?.last_batch().await?;
    if own != (run, last + 1) || trio.at(1)?.applied() + 2 > index {
        return Err(format!("two batches {} of a run were to wait for their commit; the last is {own:?}", last + 1));
    }
    Ok((asked, index))
}

/// Lets leader 1's entries go to the others.
pub(super) fn let_commit(trio: &Trio) {
    [2, 3].into_iter().for_each(|id| trio.wire.let_go(1, id, &[kind::APPEND], Half::Question));
}

/// Checks a read issued after a key's last write: it must return that value or be redirected.
pub(super) async fn fresh(read: Asked, expected: i64) -> ScriptResult {
    let Ok(reply) = read.answer().await? else { return Ok(()) };
    let shown = match &reply.body {
        ReplyBody::Entry(entry) | ReplyBody::ConditionFailed(entry) => entry.as_ref().and_then(number),
        _ => None,
    };
    if shown == Some(expected) {
        return Ok(());
    }
    Err(format!("{expected} was written, and a read that came later was answered with {:?}", reply.body))
}

/// Heals all faults, then checks that the replicas converge and the key has this value.
pub(super) async fn ends_with(trio: &mut Trio, key: &str, expected: Option<i64>) -> ScriptResult {
    let end = trio.converge(key).await?;
    if end == expected {
        return Ok(());
    }
    Err(format!("{key} ends with {end:?}; {expected:?} was acknowledged last"))
}
