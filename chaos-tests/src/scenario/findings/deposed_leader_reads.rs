//! A deposed leader serves no read, explicit or implicit (`a-bug-read-unconfirmed`).
//!
//! Schedules: leader 1 is cut off, or paused with its clock. A new leader acknowledges a write, and a read then reaches
//! 1, which still believes that it leads. A variant uses a failing conditional write without a session, which writes
//! nothing and is therefore a read.
//!
//! Must hold: 1 never responds with the old value, either then or when it returns.

use super::ScriptResult;
use super::ask::{get, put, put_if_absent, stamp};
use super::trio::{Trio, direct};
use crate::checks::Violation;
use keystead::clock::sleep;
use keystead::types::Request;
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
