//! `members --wait`: polls until the grid can tolerate losing another peer, for example during a rolling restart.

use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use keystead_node::{MemberInfo, MemberState, PartitionInfo, ReplicaState};
use std::time::Duration;

/// Interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until every member with data is there, fit and caught up, and no partition lacks a replica that a member could hold.
///
/// # Errors
/// On timeout, `NotReady` with the unmet condition, or the last poll's error if no poll succeeded.
pub(crate) async fn until_whole<F: Future<Output = Result<Client>>>(
    connect: impl Fn() -> F,
    within: Duration,
) -> Result<Client> {
    let deadline = Instant::now() + within;
    let client = loop {
        match connect().await {
            // The only endpoint may be the peer that restarts.
            Err(error) if error.code == Code::PeerUnreachable && Instant::now() < deadline => {
                clock::sleep(POLL_INTERVAL).await
            }
            connected => break connected?,
        }
    };
    loop {
        let poll = async {
            let members = client.members_by_data().await?.0;
            Ok(missing(&members, &client.partitions().await?))
        };
        let found: Result<Option<String>> = poll.await;
        let error = match found {
            Ok(None) => return Ok(client),
            Ok(Some(what)) => Error::new(Code::NotReady, what).remedy("wait, or check the named peer"),
            Err(error) => error,
        };
        if Instant::now() >= deadline {
            return Err(error);
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the first unmet condition, if any.
fn missing(members: &[MemberInfo], partitions: &[PartitionInfo]) -> Option<String> {
    for member in members {
        if let Some(trouble) = &member.trouble {
            return Some(format!("{}: {trouble}", member.name));
        }
        // An unreachable member without replicas does not matter: it may have been drained and shut down.
        let is_missed = match member.state {
            MemberState::Unreachable => member.replicas > 0,
            state => state == MemberState::Joining,
        };
        if is_missed {
            return Some(format!("{} is {}", member.name, crate::cli::commands::grid::state_name(member.state)));
        }
    }
    // A grid with fewer members than replicas is complete when each member holds each partition.
    let is_everywhere = |partition: &PartitionInfo| {
        let holds = |member: &MemberInfo| {
            partition.replicas.iter().any(|replica| replica.node == member.id && replica.state != ReplicaState::Coming)
        };
        members.iter().filter(|member| member.state == MemberState::Alive).all(holds)
    };
    let is_short = |partition: &PartitionInfo| partition.under_replicated > 0 && !is_everywhere(partition);
    let short = partitions.iter().filter(|partition| is_short(partition) || partition.leader.is_none());
    match short.count() {
        0 if partitions.is_empty() => Some("the grid has no partitions yet".to_owned()),
        0 => None,
        some => Some(format!("{some} of {} partitions lack a replica or a leader", partitions.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, PartitionId};

    fn member(state: MemberState, trouble: Option<&str>) -> MemberInfo {
        let (name, address) = ("n1".to_owned(), "a:1".to_owned());
        let (trouble, tasks) = (trouble.map(str::to_owned), Vec::new());
        MemberInfo { name, id: NodeId(1), address, zone: None, state, leaders: 1, replicas: 1, trouble, tasks }
    }

    fn partition(leader: Option<&str>, under_replicated: u32) -> PartitionInfo {
        let leader = leader.map(str::to_owned);
        let (id, replicas) = (PartitionId(0), Vec::new());
        PartitionInfo {
            id,
            first_slot: 0,
            last_slot: 1,
            leader,
            replicas,
            term: 1,
            applied: 1,
            rows: 0,
            bytes: 0,
            parked: false,
            under_replicated,
        }
    }

    #[test]
    fn a_grid_smaller_than_its_replica_count_is_complete_when_every_member_holds_everything() {
        let members = [1, 2].map(|id| MemberInfo { id: NodeId(id), ..member(MemberState::Alive, None) });
        let replica =
            |id, state| keystead_node::ReplicaInfo { replica: id, node: NodeId(id), name: String::new(), state };
        let mut partitions = [partition(Some("n1"), 2)];
        partitions[0].replicas = vec![replica(1, ReplicaState::Holding)];
        assert_eq!(missing(&members[..1], &partitions), None);
        partitions[0].replicas.push(replica(2, ReplicaState::Coming));
        assert!(missing(&members, &partitions).is_some());
        partitions[0].replicas[1].state = ReplicaState::Holding;
        assert_eq!(missing(&members, &partitions), None);
    }

    #[test]
    fn nothing_is_missing_only_when_all_are_there_and_have_caught_up() {
        let (there, whole) = (member(MemberState::Alive, None), partition(Some("n1"), 0));
        let missing = |member: &MemberInfo, partition: &PartitionInfo| {
            missing(std::slice::from_ref(member), std::slice::from_ref(partition))
        };
        assert_eq!(missing(&there, &whole), None);
        let drained = MemberInfo { replicas: 0, ..member(MemberState::Unreachable, None) };
        assert_eq!(missing(&drained, &whole), None, "it was drained and switched off");
        for (member, partition, part) in [
            (member(MemberState::Unreachable, None), &whole, "n1 is unreachable"),
            (member(MemberState::Alive, Some("catching up")), &whole, "n1: catching up"),
            (there.clone(), &partition(Some("n1"), 1), "1 of 1 partitions"),
            (there.clone(), &partition(None, 0), "1 of 1 partitions"),
        ] {
            assert!(missing(&member, partition).is_some_and(|said| said.contains(part)), "{part}");
        }
        assert!(super::missing(&[there], &[]).is_some());
    }
}
