//! A run begins only when the first entry of its term is applied (`a-bug-start-early`).
//!
//! Schedule: leader 1 acknowledges an increment that 2 has stored without learning of the commit. 1 loses power, 2 is
//! elected, and 3 receives no entry of the new term. 2 gets another increment before it has applied the first.
//!
//! Must hold: 2 executes nothing before its marker is applied, so the second increment builds on the first.

use super::ScriptResult;
use super::ask::{increment, stamp};
use super::trio::{Death, Trio, direct};
use super::wire::{Fate, Half, LOG};
use crate::checks::Violation;
use keystead::clock::sleep;
use keystead_raft::network::kind;
use std::time::Duration;

pub(super) fn scenario(seed: u64) -> Vec<Violation> {
    direct(seed, script)
}

async fn script(mut trio: Trio) -> ScriptResult {
    let first = trio.ask(1, increment("k", stamp(1)))?.number().await?;
    trio.until("2 has applied the first", |trio| trio.at(2).is_ok_and(|at| at.applied_number("k") == first)).await?;
    trio.wire.cut(1, 3);
    trio.wire.set(1, 2, &[kind::HEARTBEAT], Half::Question, Fate::Held);
    trio.wire.set(1, 2, &[kind::APPEND], Half::Question, Fate::Few(1));
    trio.ask(1, increment("k", stamp(2)))?.done().await?;
    let last = trio.at(1)?.last();
    trio.wire.cut(1, 2);
    trio.crash(1, Death::PowerHard);
    trio.wire.set(2, 3, &LOG, Half::Question, Fate::Held);
    trio.until("2 takes itself for the leader", |trio| trio.at(2).is_ok_and(super::replica::Replica::leads)).await?;

    let mut third = trio.ask(2, increment("k", stamp(3)))?;
    sleep(Duration::from_millis(trio.dice.between(20, 200))).await;
    let at = trio.at(2)?;
    if at.last() < last || at.applied() >= last || !at.leads() {
        return Err(format!("2 was to lead without having applied {last}: {} of {}", at.applied(), at.last()));
    }
    third.must_wait("nothing of the new term has committed")?;
    trio.wire.let_go(2, 3, &LOG, Half::Question);
    let third = third.number().await?;
    if third != Some(3) {
        return Err(format!("the third increment gave {third:?}"));
    }
    super::ends_with(&mut trio, "k", Some(3)).await
}
