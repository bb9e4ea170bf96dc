//! Takes the parents of one change through the copy, the end of their transactions, and the seal.

use crate::repartition::messages::{Courier, Message, Plan, Progress, Sealed};
use futures::future::try_join_all;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::{Bug, planted};
use serde::de::DeserializeOwned;
use std::time::Duration;

/// Longer than a failover of the parent.
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The parents serve nothing meanwhile, so the change is given up early.
const SEAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The bounds of the interval at which a copy is polled.
const POLL: (Duration, Duration) = (Duration::from_millis(5), Duration::from_millis(200));
/// How long the first try waits for the running transactions. Each further one waits twice as long.
const FIRST_DRAIN: Duration = Duration::from_millis(250);
const DRAINS: u32 = 6;
/// The tries that wait for large commits.
const PATIENT_DRAINS: u32 = 5;

async fn ask_parents<T: DeserializeOwned>(
    courier: &dyn Courier,
    plan: &Plan,
    message: Message,
    within: Duration,
) -> Result<Vec<T>> {
    try_join_all(plan.parents.iter().map(|parent| message.send(courier, *parent, within))).await
}

/// Returns when all parents are sealed and the children have their rows. The caller then commits the change; after an
/// error it abandons it.
///
/// # Errors
/// Why a parent or a child has failed.
pub async fn coordinate(courier: &dyn Courier, plan: &Plan) -> Result<Vec<Sealed>> {
    for tries in 0..DRAINS {
        await_copies(courier, plan).await?;
        let patience = FIRST_DRAIN * (1 << tries);
        if drain(courier, plan, patience, tries >= PATIENT_DRAINS).await? {
            return seal(courier, plan).await;
        }
        clock::sleep(patience.min(Duration::from_secs(1))).await;
    }
    Err(Error::new(Code::Overloaded, "the transactions in a partition did not end"))
}

async fn await_copies(courier: &dyn Courier, plan: &Plan) -> Result<()> {
    let mut pause = POLL.0;
    loop {
        let progress: Vec<Progress> = ask_parents(courier, plan, Message::Copy(plan.clone()), ASK_TIMEOUT).await?;
        if progress.iter().all(|progress| progress.is_close) {
            return Ok(());
        }
        clock::sleep(pause).await;
        pause = (pause * 5 / 4).min(POLL.1);
    }
}

/// No parent is sealed before all are drained, since a transaction in one may need another.
async fn drain(courier: &dyn Courier, plan: &Plan, patience: Duration, is_urgent: bool) -> Result<bool> {
    let (began, order) = (Instant::now(), |lease| Message::Drain { change: plan.change, lease, is_urgent });
    while began.elapsed() < patience {
        if !ask_parents::<bool>(courier, plan, order(2 * patience), ASK_TIMEOUT).await?.contains(&false) {
            return Ok(true);
        }
        clock::sleep(Duration::from_millis(1).max(began.elapsed() / 8)).await;
    }
    ask_parents::<bool>(courier, plan, order(Duration::ZERO), ASK_TIMEOUT).await.map(|_| false)
}

async fn seal(courier: &dyn Courier, plan: &Plan) -> Result<Vec<Sealed>> {
    // To a parent and on to a child, each of which may finish another batch before it commits.
    let within = SEAL_TIMEOUT + courier.round_trip() * 6;
    let sealed = ask_parents::<Option<Sealed>>(courier, plan, Message::Seal(plan.change), within).await;
    let busy = || Error::new(Code::Overloaded, "a partition has begun a transaction just before its seal");
    match sealed.and_then(|sealed| sealed.into_iter().collect::<Option<_>>().ok_or_else(busy)) {
        Err(_) if planted(Bug::CommitUnsealed) => Ok(vec![Sealed::default(); plan.parents.len()]),
        sealed => sealed,
    }
}
