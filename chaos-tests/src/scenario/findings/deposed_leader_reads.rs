//! A deposed leader serves no read, explicit or implicit (`a-bug-read-unconfirmed`).
//!
//! Schedules: leader 1 is cut off, or paused with its clock. A new leader acknowledges a write, and a read then reaches
//! 1, which still believes that it leads. A variant uses a failing conditional write without a session, which writes
//! nothing and is therefore a read. Another asks 1 about a claim of a later run, which it must not call aborted.
//!
//! Must hold: 1 never responds with the old value, either then or when it returns.

use super::ScriptResult;
use super::ask::{TIMEOUT, get, put, put_if_absent, stamp};
use super::trio::{Trio, direct};
use crate::checks::Violation;
use keystead::clock::sleep;
use keystead_base::types::{Op, Request, RunId, Slot};
use keystead_transactions::{ClaimId, Message};
use std::time::Duration;

pub(super) fn cut_off(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, get("k"), false))
}

pub(super) fn paused(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, get("k"), true))
}

pub(super) fn refused_condition(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, put_if_absent("k", 9), false))
}

pub(super) fn asked_about_a_claim(seed: u64) -> Vec<Violation> {
    direct(seed, async |mut trio| {
        trio.ask(1, put("k", 1, stamp(1)))?.done().await?;
        trio.isolate(1);
        trio.leader_of(&[2, 3]).await?;
        if !trio.at(1)?.leads() {
            return Err("1 was still to take itself for the leader".to_owned());
        }
        let question = Message::Ask(ClaimId { home: Slot(0), run: RunId(u64::MAX), number: 1 }).to(Slot(0));
        let mut asked = trio.ask(1, Request::new(Op::Step(question), TIMEOUT))?;
        sleep(Duration::from_millis(trio.dice.between(50, 800))).await;
        asked.must_wait("its leader is cut off")?;
        trio.heal();
        asked.refused("another replica leads").await.map(drop)
    })
}

async fn script(mut trio: Trio, read: Request, pause: bool) -> ScriptResult {
    trio.ask(1, put("k", 1, stamp(1)))?.done().await?;
    if pause {
        trio.at(1)?.gate.shut(true);
        sleep(Duration::from_millis(trio.dice.between(0, 500))).await;
    } else {
        trio.isolate(1);
    }
    let leader = trio.leader_of(&[2, 3]).await?;
    trio.ask(leader, put("k", 7, stamp(2)))?.done().await?;
    if !trio.at(1)?.leads() {
        return Err("1 was still to take itself for the leader".to_owned());
    }
    let mut stale = trio.ask(1, read)?;
    if pause {
        trio.at(1)?.gate.open();
    } else {
        sleep(Duration::from_millis(trio.dice.between(50, 800))).await;
        stale.must_wait("its leader is cut off")?;
        trio.heal();
    }
    super::fresh(stale, 7).await?;
    super::ends_with(&mut trio, "k", Some(7)).await
}
