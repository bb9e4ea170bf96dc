//! Asks other peers what they have seen of this one, and answers that question.

use super::history::Sighting;
use crate::cluster::directory::Directory;
use crate::cluster::identity::Identity;
use crate::cluster::ports::Ports;
use crate::cluster::wire;
use crate::cluster::wire::kind;
use crate::lifecycle::settings::NodeSettings;
use crate::replicas::hosting::Hosting;
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, Incarnation, NodeId};
use keystead_net::peer::{AddressBook, Lane, PeerTransport};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of one question.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a peer that has just started may take to load its metadata before it answers without.
const LOAD_METADATA: Duration = Duration::from_millis(200);

/// A peer's record of the requesting peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Seen {
    pub(super) sightings: Vec<Sighting>,
    /// Addresses of the live members, and the last known one of the peer that asks.
    addresses: Vec<String>,
}

/// This peer's record of `node`.
///
/// # Errors
/// `NotReady` until the replica of the meta group has been started.
pub(crate) async fn inventory(hosting: &Hosting, node: NodeId) -> Result<Seen> {
    let directory = &hosting.parts.directory;
    if !directory.has_tried_meta() {
        return Err(Error::new(Code::NotReady, "this peer is starting"));
    }
    if hosting.get(GroupId::META).is_some_and(|meta| meta.state.applied_now() > 0) {
        let mut view = directory.watch_view();
        let _ = clock::timeout(LOAD_METADATA, view.wait_for(|view| view.grid.is_some())).await;
    }
    let view = directory.view();
    let mut sightings = hosting.parts.transport.positions_of(node);
    sightings.extend(view.member(node).map(|row| (row.incarnation, 0)));
    let members = view.members.keys().filter(|member| **member == node || directory.is_alive(**member));
    Ok(Seen { sightings, addresses: members.filter_map(|member| directory.address_of(*member)).collect() })
}

/// Records this start in `identity`, and fences the replicas if a peer has seen more than the directory contains.
/// Runs before the peer listens or gossips, so a copy that is refused does not disturb its original.
///
/// # Errors
/// `DataDirBusy` when a peer with the same identity is running.
pub(crate) async fn check_start(
    identity: &mut Identity,
    log_position: u64,
    settings: &NodeSettings,
    ports: &Ports,
) -> Result<()> {
    let previous = Incarnation(identity.incarnation.0.saturating_sub(1));
    // From the clock, so that a copy does not repeat an incarnation of its original: gossip would ignore it.
    identity.incarnation = identity.incarnation.max(Incarnation(ports.clock.unix_ms()));
    identity.history.begin(previous, identity.incarnation, log_position);
    if !identity.founded {
        return Ok(());
    }
    let sightings = ask_all(identity, settings, ports).await?;
    let newest = sightings.iter().map(|(incarnation, _)| *incarnation).max().unwrap_or(previous);
    if newest >= identity.incarnation || sightings.iter().any(|sighting| identity.history.lacks(*sighting)) {
        fence(identity, newest);
    }
    Ok(())
}

/// Fences all replica ids, and raises the incarnation above one that another directory has used.
pub(super) fn fence(identity: &mut Identity, foreign: Incarnation) {
    tracing::warn!("other peers have seen a later state of this data directory; its replicas get new ids");
    identity.incarnation = identity.incarnation.max(Incarnation(foreign.0.saturating_add(1)));
    let meta = identity.meta_replica.or_else(|| identity.bootstrap_replica()).unwrap_or(0);
    identity.history.fence(identity.incarnation, meta);
}

/// Queries the addresses in the directory, then the members that those peers name. The gate later queries any peer
/// that did not respond.
async fn ask_all(identity: &Identity, settings: &NodeSettings, ports: &Ports) -> Result<Vec<Sighting>> {
    let directory = Directory::new(&settings.name, identity.clone());
    let greeting = directory.greeting();
    let me = Arc::new(move || greeting.clone());
    let transport = PeerTransport::new(me, ports.network.clone(), directory, settings.peer.clone());
    let founders = identity.record.iter().flat_map(|record| &record.founders).map(|founder| &founder.address);
    let mut next: BTreeSet<String> =
        settings.seeds.iter().chain(founders).chain(&identity.history.address).cloned().collect();
    let (mut asked, mut sightings, mut twin) = (BTreeSet::new(), Vec::new(), None);
    for _round in 0..2 {
        let addresses = std::mem::take(&mut next);
        let answers = addresses.iter().map(|address| ask_address(&transport, identity.node, address));
        let answers = futures::future::join_all(answers).await;
        asked.extend(addresses);
        for answer in answers {
            match answer {
                Ok(seen) => {
                    sightings.extend(seen.sightings);
                    next.extend(seen.addresses.into_iter().filter(|address| !asked.contains(address)));
                }
                Err(error) => twin = Some(error.at(settings.data.display().to_string())),
            }
        }
    }
    transport.shutdown();
    twin.map_or(Ok(sightings), Err)
}

/// Fetches the record of the peer at an address, if it responds. Fails only if it has this peer's identity.
async fn ask_address(transport: &PeerTransport, me: NodeId, address: &str) -> Result<Seen> {
    // The round trip is not known yet, and the first call needs three. A dead address fails sooner, when it is dialled.
    let within = |kind| if kind == kind::HELLO { REQUEST_TIMEOUT * 3 } else { REQUEST_TIMEOUT };
    let call =
        |kind, payload| transport.call_address(address, Lane::Control, GroupId::META, kind, payload, within(kind));
    match call(kind::HELLO, Bytes::new()).await {
        Ok((peer, _)) if peer.node == me => {
            let what = format!("the data directory is a copy of that of peer {}, which runs at {address}", peer.name);
            Err(Error::new(Code::DataDirBusy, what)
                .remedy("to add a peer, start it with an empty data directory; to move this one, stop it first"))
        }
        Ok(_) => {
            let answer = call(kind::WITNESS, Bytes::new()).await;
            Ok(answer.and_then(|(_, seen)| wire::decode(&seen)).unwrap_or_default())
        }
        Err(_) => Ok(Seen::default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_golden_bytes() {
        let seen = Seen { sightings: vec![(Incarnation(2), 5)], addresses: vec!["h:1".to_owned()] };
        let bytes = wire::encode(&seen).expect("encodes");
        assert_eq!(&bytes[..], b"\x01\x82\xa9sightings\x91\x92\x02\x05\xa9addresses\x91\xa3h:1");
        assert_eq!(wire::decode::<Seen>(&bytes), Ok(seen));
    }
}
