//! Keeps a peer from starting among peers of another protocol version.
//!
//! The first start of a release makes a data directory unusable for earlier ones. So before that start writes
//! anything, it probes every peer that it knows of. A directory that already has this version is not checked: its
//! upgrade is done, and a stray older peer must not keep it from restarting.

use super::settings::NodeSettings;
use crate::cluster::identity::{Identity, IdentityFile};
use crate::cluster::ports::Ports;
use crate::migrate;
use futures::StreamExt;
use keystead_base::PROTOCOL_VERSION;
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::GridId;
use keystead_net::Network;
use keystead_net::peer::{Probed, probe};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a member has to answer, and to be resolved. It is generous, because a directory is upgraded only once.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for the seeds of a peer without a grid, which has no data to lose and should start quickly.
const SEED_TIMEOUT: Duration = Duration::from_secs(1);
const CONCURRENT_PROBES: usize = 64;

/// The outcome of each probe that has ended in time, by address.
type Answers = BTreeMap<String, Result<Probed>>;

/// Checks that the peer may open its locked data directory, and changes nothing in it.
///
/// # Errors
/// `ProtocolMismatch` naming the running peers of another version; `InvalidConfig` if TLS hides their version; those
/// of [`IdentityFile::load`].
pub(super) async fn check(ports: &Ports, settings: &NodeSettings) -> Result<()> {
    let file = IdentityFile::new(ports.disk.clone(), &settings.data);
    let identity = match run_on(&ports.threads, ThreadKind::Backend, move || file.load()).await?? {
        Some((_, PROTOCOL_VERSION)) => return Ok(()),
        stored => stored.map(|(identity, _)| identity),
    };
    let mut names = BTreeSet::from_iter(settings.seeds.iter().cloned());
    if let Some(identity) = &identity {
        names.extend(stored_addresses(ports, settings, identity).await?);
    }
    names.remove(settings.advertise.as_ref().unwrap_or(&settings.listen));
    let grid = identity.filter(|identity| identity.founded).and_then(|identity| Some(identity.record?.grid));
    let timeout = if grid.is_some() { MEMBER_TIMEOUT } else { SEED_TIMEOUT };
    let answers = probe_all(&*ports.network, names, timeout).await;
    judge(grid, &answers).map_err(|error| error.at(settings.data.display().to_string()))
}

/// The addresses of the grid's members and founders. The founders count too, because the metadata may be incomplete.
async fn stored_addresses(ports: &Ports, settings: &NodeSettings, identity: &Identity) -> Result<Vec<String>> {
    let (disk, data) = (ports.disk.clone(), settings.data.clone());
    let read = move || migrate::member_addresses(&*disk, &data);
    let mut addresses = run_on(&ports.threads, ThreadKind::Backend, read).await??;
    if let Some(record) = &identity.record {
        addresses.extend(record.founders.iter().map(|founder| founder.address.clone()));
    }
    Ok(addresses)
}

/// Probes every address of these names.
async fn probe_all(network: &dyn Network, names: BTreeSet<String>, timeout: Duration) -> Answers {
    let resolve = |name: String| async move {
        clock::timeout(timeout, network.resolve(&name)).await.ok().and_then(|found| found.ok()).unwrap_or_default()
    };
    let resolved: Vec<Vec<String>> =
        futures::stream::iter(names).map(resolve).buffered(CONCURRENT_PROBES).collect().await;
    let addresses = BTreeSet::from_iter(resolved.into_iter().flatten());
    let ask = |address: String| async move {
        let answer = clock::timeout(timeout, probe(network, &address)).await;
        Some((address, answer.ok()?))
    };
    let answers: Vec<_> = futures::stream::iter(addresses).map(ask).buffer_unordered(CONCURRENT_PROBES).collect().await;
    answers.into_iter().flatten().collect()
}

/// Decides whether a peer of `grid`, or one without a grid, may start among the running peers.
fn judge(grid: Option<GridId>, answers: &Answers) -> Result<()> {
    // A peer of another grid may have taken over a member's address.
    let counts = |peer: &Probed| grid.is_none() || peer.identity.grid == grid;
    let running = answers.iter().filter_map(|(address, answer)| Some((address, answer.as_ref().ok()?)));
    let (same, others): (Vec<_>, Vec<_>) =
        running.filter(|(_, peer)| counts(peer)).partition(|(_, peer)| peer.protocol_version == PROTOCOL_VERSION);
    let has_running_grid = same.iter().any(|(_, peer)| peer.identity.grid.is_some());
    if grid.is_none() && has_running_grid {
        return Ok(());
    }
    if !others.is_empty() {
        return Err(mismatch(&others));
    }
    if grid.is_some() && !has_running_grid {
        return check_none_is_hidden(answers);
    }
    Ok(())
}

/// Fails if something runs at a member's address, but TLS keeps this peer from learning its version.
fn check_none_is_hidden(answers: &Answers) -> Result<()> {
    for (address, answer) in answers {
        if let Err(error) = answer
            && error.code == Code::Unauthorized
        {
            let what = format!(
                "cannot learn which release runs at {address}: {}; the data directory is unchanged",
                error.what
            );
            let remedy = "to upgrade, stop all peers first, and start each with the TLS options that it had";
            return Err(Error::new(Code::InvalidConfig, what).remedy(remedy));
        }
    }
    Ok(())
}

fn mismatch(others: &[(&String, &Probed)]) -> Error {
    let describe = |(address, peer): &(&String, &Probed)| {
        format!("{} at {address} (version {})", peer.identity.name, peer.protocol_version)
    };
    let what = format!(
        "this release speaks protocol version {PROTOCOL_VERSION}, and these running peers do not: {}; the data \
         directory is unchanged",
        Vec::from_iter(others.iter().map(describe)).join(", ")
    );
    let remedy = if others.iter().all(|(_, peer)| peer.protocol_version < PROTOCOL_VERSION) {
        "to upgrade, stop all peers and then start them all with this release; until then, start this peer with the \
         release that the others run"
    } else {
        "start this peer with the release that the others run"
    };
    Error::new(Code::ProtocolMismatch, what).remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::{Incarnation, NodeId};
    use keystead_net::peer::PeerIdentity;

    /// The verdict among running peers, each given by its protocol version and its grid.
    fn verdict(grid: Option<u128>, running: &[(u32, Option<u128>)]) -> Result<()> {
        let peer = |(node, (protocol_version, grid)): (u64, &(u32, Option<u128>))| {
            let name = format!("n{node}").into();
            let identity =
                PeerIdentity { grid: grid.map(GridId), node: NodeId(node), incarnation: Incarnation(1), name };
            (format!("h:{node}"), Ok(Probed { identity, protocol_version: *protocol_version }))
        };
        judge(grid.map(GridId), &(1..).zip(running).map(peer).collect())
    }

    #[test]
    fn a_member_starts_only_if_no_peer_of_its_grid_has_another_version() {
        assert_eq!(verdict(Some(7), &[]), Ok(()));
        assert_eq!(verdict(Some(7), &[(PROTOCOL_VERSION, Some(7)), (3, Some(8)), (3, None)]), Ok(()));
        let error = verdict(Some(7), &[(PROTOCOL_VERSION, Some(7)), (3, Some(7)), (1, Some(7))]).unwrap_err();
        assert!(error.what.contains(": n2 at h:2 (version 3), n3 at h:3 (version 1);"), "{error}");
        assert!(error.remedy.contains("stop all peers"), "{error}");
    }

    #[test]
    fn only_a_member_is_stopped_by_a_peer_that_tls_hides() {
        let answers = |code| Answers::from([("h:1".to_owned(), Err(Error::new(code, "no answer")))]);
        assert_eq!(judge(Some(GridId(7)), &answers(Code::Unauthorized)).unwrap_err().code, Code::InvalidConfig);
        assert_eq!(judge(Some(GridId(7)), &answers(Code::PeerUnreachable)), Ok(()));
        assert_eq!(judge(None, &answers(Code::Unauthorized)), Ok(()));
    }

    #[test]
    fn a_new_peer_is_refused_unless_a_seed_of_its_version_has_a_grid() {
        assert_eq!(verdict(None, &[(PROTOCOL_VERSION, None)]), Ok(()));
        assert_eq!(verdict(None, &[(3, Some(7)), (PROTOCOL_VERSION, Some(7))]), Ok(()));
        for seeds in [&[(3, Some(7))][..], &[(3, None), (PROTOCOL_VERSION, None)]] {
            assert_eq!(verdict(None, seeds).unwrap_err().code, Code::ProtocolMismatch);
        }
        let error = verdict(None, &[(PROTOCOL_VERSION + 1, Some(7))]).unwrap_err();
        assert_eq!(error.remedy, "start this peer with the release that the others run");
    }
}
