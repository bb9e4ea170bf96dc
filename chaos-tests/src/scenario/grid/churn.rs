//! Keeps partitions moving during the faults: peers are drained and undrained in turn, new peers keep joining, and
//! restarted peers change weight. After healing, remaining drains are undone.

use super::clients::connect;
use super::shape::Shape;
use super::{QUIET_FROM, Records, survey};
use crate::dice::Dice;
use crate::machine::Life;
use keystead::client::Client;
use keystead::clock::{Instant, sleep};
use keystead_node::MemberState;
use std::time::Duration;

/// Poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum wait for a drain or undrain to cause a move.
const TURN: Duration = Duration::from_millis(1500);

/// More peers and partitions than in harsh runs, with few concurrent moves.
pub(super) fn shape(mut shape: Shape, dice: &mut Dice) -> Shape {
    (shape.peers, shape.founders, shape.continuous_moves) = (dice.between(5, 6) as usize, 3, true);
    shape.starts_ms = (0..shape.peers).map(|at| if at < 3 { 0 } else { dice.between(0, 9000) }).collect();
    // At most one peer leaves permanently, so three remain even while another is drained.
    shape.removals.truncate(1);
    if let Some((peer, _)) = shape.removals.first_mut() {
        *peer = dice.index(shape.peers);
    }
    (shape.partitions, shape.moves_at_once) = (dice.between(3, 6) as u32, dice.between(1, 2) as usize);
    shape
}

/// Drains and undrains one peer after another until the faults are healed.
pub(super) async fn churn(life: Life, seed: u64, endpoints: Vec<String>, shape: Shape, records: Records) {
    let start = Instant::now();
    let client = connect(&life, &endpoints).await;
    let mut dice = Dice::new(seed, "stirring");
    let leaving = shape.leaving();
    let names: Vec<String> = shape.names().into_iter().filter(|name| !leaving.contains(name)).collect();
    while start.elapsed() < QUIET_FROM {
        let name = dice.pick(&names).clone();
        for undo in [false, true] {
            let told = client.drain_member(&name, undo).await;
            crate::event!(&life.name, "drain {name}, undo {undo}: {:?}", told.map(drop).map_err(|error| error.code));
            turn(start, &mut dice, &records).await;
        }
    }
    take_back(&client, &shape, &records).await;
}

/// Waits until a move starts, and a little longer, so that the next change overlaps it.
async fn turn(start: Instant, dice: &mut Dice, records: &Records) {
    let since = Instant::now();
    while survey::moving(records) == 0 && since.elapsed() < TURN && start.elapsed() < QUIET_FROM {
        sleep(POLL_INTERVAL).await;
    }
    sleep(Duration::from_millis(dice.between(0, 300))).await;
}

/// Undoes all unplanned drains. An abandoned request may still take effect, so this repeats until the run ends.
async fn take_back(client: &Client, shape: &Shape, records: &Records) {
    let drained = shape.drained();
    while !*records.settled.borrow() {
        for member in client.members().await.unwrap_or_default() {
            if member.state == MemberState::Draining && !drained.contains(&member.name) {
                let told = client.drain_member(&member.id.to_string(), true).await;
                crate::event!("stirrer", "{} is taken back: {:?}", member.name, told.map(drop));
            }
        }
        sleep(Duration::from_millis(300)).await;
    }
}
