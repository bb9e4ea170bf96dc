//! On complete peers: two commits each scan the map that the other writes, and are sent at the same moment. Neither
//! has written when the other's scan is checked, so only their locks show the conflict.
//!
//! Must hold: at most one of the two takes effect.

use super::peers::{MAP, NAMES, direct};
use super::splits::{prepare, settled};
use crate::checks::Violation;
use crate::dice::Dice;
use futures::future::{join, try_join};
use keystead::clock::sleep;
use keystead::error::{Code, Error, Result};
use keystead::types::{Condition, KeyCodec, Value, ValueCodec};
use keystead_base::types::table::Change;
use keystead_node::Node;
use keystead_transactions::Named;
use keystead_transactions::snapshots::look;
use keystead_transactions::tables::{Changes, Seen};
use std::time::Duration;

const OTHER: &str = "other";
const ROUNDS: usize = 8;

/// A commit that adds a key to one map, provided that another map stays as it is now.
async fn insert_after_scan(node: &Node, scanned: &str, written: &str, key: String) -> Result<Changes> {
    let (view, links) = (node.directory.view(), node.snapshots.links());
    let map = |name| view.map(name).ok_or_else(|| Error::new(Code::NotReady, "no map yet"));
    let mut changes = Changes::new(links.clone());
    for slots in links.partitions() {
        let (mark, _) = look(&**links, (None, slots), None).await?;
        changes.require(slots, Seen { map: map(scanned)?.id, mark, search: Named(None) });
    }
    changes.change(map(written)?, Change { key: key.into(), condition: Condition::Absent, value: Some(Value::i64(1)) });
    Ok(changes)
}

pub(super) fn scenario(seed: u64) -> Vec<Violation> {
    direct(seed, async move |peers| {
        let (client, ..) = prepare(&peers).await?;
        client.create_map(OTHER, KeyCodec::Utf8, ValueCodec::I64, 0).await.map_err(|error| error.to_string())?;
        client.set_partitions(3).await.map_err(|error| error.to_string())?;
        settled(&client).await;
        let (mut dice, mut commits) = (Dice::new(seed, "write skew"), 0);
        for round in 0..ROUNDS {
            sleep(Duration::from_millis(100)).await;
            let mut node = || peers.node(dice.index(NAMES.len())).ok_or("a peer does not run");
            let (first, second) = (node()?, node()?);
            let first = insert_after_scan(&first, MAP, OTHER, format!("first {round}"));
            let second = insert_after_scan(&second, OTHER, MAP, format!("second {round}"));
            let Ok((first, second)) = try_join(first, second).await else { continue };
            let mut id = || u128::from(dice.next_u64()) << 64 | u128::from(dice.next_u64());
            match join(first.commit(id()), second.commit(id())).await {
                (Ok(true), Ok(true)) => return Err(format!("both commits of round {round} have taken effect")),
                (Ok(true), _) | (_, Ok(true)) => commits += 1,
                _ => {}
            }
        }
        if commits == 0 { Err("one commit was to take effect".to_owned()) } else { Ok(()) }
    })
}
