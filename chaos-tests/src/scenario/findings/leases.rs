//! The conditions for a safe read lease, under which a leader that a quorum has just acknowledged reads without
//! confirmation.
//!
//! Schedules: leader 1 has lost contact with 3 and has just been acknowledged by 2. Then either 2 restarts and forgets
//! that acknowledgement, or 1 transfers leadership to 2 and receives nothing more, or one of 2 and 3 campaigns at
//! once, so that only 2's promise is in the way. 2 and 3 could elect a leader immediately.
//!
//! Must hold: 1 serves no read that misses their later writes, although it still believes that it leads.

use super::ScriptResult;
use super::ask::{get, put, stamp};
use super::trio::{Death, Trio, direct};
use super::wire::Half;
use crate::checks::Violation;
use keystead::clock::{Instant, sleep};
use keystead_raft::Reason;
use keystead_raft::network::kind;
use std::time::Duration;

/// What happens after 2's acknowledgement.
#[derive(Clone, Copy, PartialEq)]
enum Next {
    Restart,
    Transfer,
    Campaign(u64),
}

pub(super) fn voter_starts_again(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, Next::Restart))
}

pub(super) fn handed_over(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, Next::Transfer))
}

pub(super) fn promise_of_a_voter(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, Next::Campaign(3)))
}

pub(super) fn promise_of_a_candidate(seed: u64) -> Vec<Violation> {
    direct(seed, |trio| script(trio, Next::Campaign(2)))
}

pub(super) fn short_promise(seed: u64) -> Vec<Violation> {
    direct(seed, async |trio| {
        trio.at(1)?.group.set_short_promise(true);
        script(trio, Next::Campaign(3)).await
    })
}

/// 3 has lost the leader and campaigns all the time, while 2's short promises end between heartbeats.
pub(super) fn lone_suspicion(seed: u64) -> Vec<Violation> {
    direct(seed, async |trio| {
        trio.at(1)?.group.set_short_promise(true);
        trio.all_have_it(1).await?;
        let (term, lease) = (trio.at(1)?.group.status().term, trio.at(1)?.group.lease());
        trio.wire.cut(1, 3);
        sleep(lease * 2).await;
        trio.at(1)?.group.confirm_leadership().await.map_err(|error| error.to_string())?;
        trio.wire.cut(1, 2);
        let begun = Instant::now();
        while begun.elapsed() < lease * 2 / 3 {
            trio.at(3)?.group.stand(Reason::Connection).await.map_err(|error| error.to_string())?;
            sleep(Duration::from_millis(2)).await;
        }
        match trio.at(3)?.group.status().term == term {
            true => Ok(()),
            false => Err("2 has supported an election without suspecting its leader".to_owned()),
        }
    })
}

async fn script(mut trio: Trio, next: Next) -> ScriptResult {
    trio.ask(1, put("k", 1, stamp(1)))?.done().await?;
    trio.all_have_it(1).await?;
    let lease = trio.at(3)?.group.lease();
    trio.ask(1, put("k", 2, stamp(2)))?.done().await?;
    trio.all_have_it(1).await?;
    trio.wire.cut(1, 3);
    // 3's promise to 1 has ended; 2's has not. A write now would leave 3 too far behind to win.
    sleep(lease * 2).await;
    trio.at(1)?.group.confirm_leadership().await.map_err(|error| error.to_string())?;
    if next == Next::Transfer {
        trio.at(1)?.group.transfer_leadership(2).await.map_err(|error| error.to_string())?;
        trio.until("2 is told", |trio| trio.wire.passed(1, 2, kind::TRANSFER, Half::Question) > 0).await?;
        trio.wire.cut(1, 2);
    } else {
        trio.wire.cut(1, 2);
    }
    if next == Next::Restart {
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
        // Repeated as a peer does, because a restarted replica drops the hint when it recalls its leader.
        for id in [2, 3] {
            trio.at(id)?.group.set_leader_suspected(true);
        }
        if next != Next::Transfer {
            let candidate = if let Next::Campaign(id) = next { id } else { 3 };
            trio.at(candidate)?.group.stand(Reason::Connection).await.map_err(|error| error.to_string())?;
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
