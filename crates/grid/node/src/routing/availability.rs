//! Explains why a group is unavailable: too few of its peers are reachable, or the local disk is full and no other peer
//! has a replica.
//!
//! The resulting error names the unreachable peers. It is derived from local state only, so it is available
//! immediately.

use crate::cluster::directory::Directory;
use crate::replicas::hosting::Hosting;
use keystead_base::error::{Code, Error};
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::AddressBook;

/// The name of a group in messages.
pub(crate) fn group_name(group: GroupId) -> String {
    group.partition().map_or_else(|| "the meta group".to_owned(), |partition| format!("partition {partition}"))
}

/// The reason why a group is unavailable; `None` if no reason is known.
pub(crate) fn of_group(hosting: &Hosting, directory: &Directory, group: GroupId) -> Option<Error> {
    let hosted = hosting.get(group);
    let voters: Vec<NodeId> = match &hosted {
        Some(hosted) => hosted.group.status().voters.into_values().collect(),
        None => directory.view().replicas(group).iter().map(|(_, node)| *node).collect(),
    };
    let unreachable: Vec<NodeId> = voters.iter().copied().filter(|node| !directory.is_alive(*node)).collect();
    if !voters.is_empty() && voters.len() - unreachable.len() <= voters.len() / 2 {
        let named: Vec<String> = unreachable.iter().map(|node| name_and_address(directory, *node)).collect();
        let (down, all) = (unreachable.len(), voters.len());
        let what = format!("{down} of {all} peers of {} cannot be reached: {}", group_name(group), named.join(", "));
        let error = Error::new(Code::NoMajority, what);
        return Some(match directory.lost_quorum() {
            Some(_) => error.remedy("restart them; if their disks are permanently lost, see `keystead recover`"),
            None => error,
        });
    }
    let stopped = hosted.is_some_and(|hosted| hosted.group.has_stopped());
    of_log(hosting, group).filter(|_| stopped)
}

/// The reason why this peer cannot write to its log at the moment; `None` if it can.
pub(crate) fn of_log(hosting: &Hosting, group: GroupId) -> Option<Error> {
    let what = "this peer's disk is full: nothing was written";
    hosting.parts.log.is_full().then(|| Error::new(Code::DiskFull, what).at(group_name(group)))
}

/// Whether this is the only live peer with a replica of the group.
pub(crate) fn is_alone(directory: &Directory, group: GroupId) -> bool {
    let view = directory.view();
    let me = directory.me();
    !view.replicas(group).iter().any(|(_, node)| *node != me && directory.is_alive(*node))
}

fn name_and_address(directory: &Directory, node: NodeId) -> String {
    let name = directory.name_of(node);
    directory.address_of(node).map_or_else(|| name.clone(), |address| format!("{name} at {address}"))
}
