//! The conditions for a safe read lease, under which a leader that a quorum has just acknowledged reads without
//! confirmation.
//!
//! Schedules: leader 1 has lost contact with 3 and has just been acknowledged by 2. Then either 2 restarts and forgets
//! that acknowledgement, or 1 transfers leadership to 2 and receives nothing more. 2 and 3 could elect a leader
//! immediately.
//!
//! Must hold: 1 serves no read that misses their later writes, although it still believes that it leads.

use super::ScriptResult;
use super::ask::{get, put, stamp};
use super::trio::{Death, Trio, direct};
use super::wire::Half;
use crate::checks::Violation;
use keystead::clock::{Instant, sleep};
use keystead::raft::Reason;
use keystead::raft::network::kind;
use std::time::Duration;

pub(super) fn voter_starts_again(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, false))
}

pub(super) fn handed_over(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, true))
}

async fn script(mut trio: Trio, hand_over: bool) -> ScriptResult {
    trio.ask(1, put("k", 1, stamp(1)))?.done().await?;
    trio.all_have_it(1).await?;
    trio.wire.cut(1, 3);
    // 3's lease for 1 has expired; 2's has not.
    let lease = trio.at(3)?.group.lease();
    sleep(lease * 2).await;
    trio.ask(1, put("k", 2, stamp(2)))?.done().await?;
    if hand_over {
        trio.at(1)?.group.transfer_leadership(2).await.map_err(|error| error.to_string())?;
        trio.until("2 is told", |trio| trio.wire.passed(1, 2, kind::TRANSFER, Half::Question) > 0).await?;
        trio.wire.cut(1, 2);
    } else {
        trio.wire.cut(1, 2);
        trio.crash(2, Death::Kill);
        trio.start(2).await?;
    }
    let begun = Instant::now();
    let leader = loop {
        if let Some(leader) = [2, 3].into_iter().find(|id| trio.at(*id).is_ok_and(|at| *at.executor.leads().borrow())) {
            break leader;
        }
        if begun.elapsed() > lease * 20 {
            return Err("no leader is elected".to_owned());
        }
        if !hand_over {
            trio.at(3)?.group.stand(Reason::Connection).await.map_err(|error| error.to_string())?;
        }
        sleep(Duration::from_millis(2)).await;
    };
    trio.ask(leader, put("k", 7, stamp(3)))?.done().await?;
    if !trio.at(1)?.leads() {
        return Err("1 was still to take itself for the leader".to_owned());
    }
    let read = trio.ask(1, get("k"))?;
    sleep(Duration::from_millis(trio.dice.between(2, 300))).await;
    trio.heal();
    super::fresh(read, 7).await?;
    super::ends_with(&mut trio, "k", Some(7)).await
}
