use super::*;
use crate::testing::Rows;
use keystead_base::types::PartitionId;

const GROUP: GroupId = GroupId(1);

fn voters(ids: &[u64]) -> BTreeMap<ReplicaId, NodeId> {
    ids.iter().map(|id| (*id, NodeId(id * 11))).collect()
}

fn left(replica: u64, last: (u64, u64), voters: Vec<BTreeMap<ReplicaId, NodeId>>) -> SurvivingReplica {
    SurvivingReplica { group: GROUP, node: NodeId(replica * 11), replica, last: Some(last), voters, whole: true }
}

fn best(remains: &[SurvivingReplica]) -> Option<ReplicaId> {
    let losses = losses([GROUP], remains);
    losses.first().expect("lost").best.as_ref().map(|best| best.replica)
}

#[test]
fn a_group_is_lost_when_no_survivor_sees_a_majority() {
    let of_three = vec![voters(&[1, 2, 3])];
    let (one, two) = (left(1, (1, 5), of_three.clone()), left(2, (1, 5), of_three.clone()));
    assert_eq!(losses([GROUP], &[one.clone(), two]), []);
    let lost = losses([GROUP], std::slice::from_ref(&one));
    assert_eq!(lost[0].gone, BTreeSet::from([NodeId(22), NodeId(33)]));
    // A joint change needs a quorum of both sets; a replica that has seen it end needs only the new one.
    let joint = left(4, (2, 9), vec![voters(&[1, 2, 3]), voters(&[4, 5, 6])]);
    let others = [left(5, (2, 9), Vec::new()), left(6, (2, 9), Vec::new())];
    let with = |first: &SurvivingReplica| [&[first.clone()][..], &others].concat();
    assert_eq!(losses([GROUP], &with(&joint)).len(), 1);
    assert_eq!(losses([GROUP], &with(&left(4, (2, 9), vec![voters(&[4, 5, 6])]))), []);
}

#[test]
fn of_what_is_left_the_later_term_counts_before_the_longer_log() {
    let of_seven = vec![voters(&[1, 2, 3, 4, 5, 6, 7])];
    let long = left(1, (3, 900), of_seven.clone());
    let late = left(2, (4, 20), of_seven.clone());
    assert_eq!(best(&[long.clone(), late.clone()]), Some(2));
    // A partially transferred replica is the last resort; an empty one is never chosen.
    let torn = SurvivingReplica { whole: false, ..left(3, (5, 30), of_seven.clone()) };
    let empty = SurvivingReplica { last: None, ..left(4, (0, 0), of_seven) };
    assert_eq!(best(&[long, late, torn.clone()]), Some(2));
    assert_eq!(best(&[torn, empty.clone()]), Some(3));
    assert_eq!(best(&[empty]), None);
    assert_eq!(best(&[]), None);
}

fn ids(view: &MetaView, group: GroupId) -> Vec<(ReplicaId, NodeId)> {
    view.placement_of(group).expect("placed").all().collect()
}

#[test]
fn the_meta_group_goes_on_alone_and_the_others_are_refused() {
    let mut rows = Rows::founded(3);
    let (me, survivors) = ((1_000_050, NodeId(33)), BTreeSet::from([NodeId(33)]));
    let changes = force_recovered_meta(&rows.view(), me, &survivors).expect("planned");
    rows.write_all(&changes);
    let view = rows.view();
    assert_eq!(ids(&view, GroupId::META), [me]);
    assert!(view.placement_of(GroupId::META).expect("placed").formed);
    assert_eq!(view.removed.keys().copied().collect::<Vec<_>>(), [NodeId(11), NodeId(22)]);
    assert_eq!(view.replica_ids.as_ref().expect("ids").row.next, me.0 + 1, "no id is given twice");
    assert_eq!(force_recovered_meta(&view, me, &survivors).expect("planned"), [], "once");
}

#[test]
fn a_lost_partition_begins_with_what_is_left_and_its_remains_are_kept_until_it_is_formed() {
    let mut rows = Rows::founded(3);
    let group = PartitionId(0).group();
    let old: Vec<_> = ids(&rows.view(), group);
    let (replica, node) = old[0];
    let remains = SurvivingReplica {
        group,
        node,
        replica,
        last: Some((1, 7)),
        voters: vec![old.iter().copied().collect()],
        whole: true,
    };
    let survivors = BTreeSet::from([node]);
    let lost = losses([group], &[remains]);
    rows.write_all(&force_recovered_partitions(&rows.view(), &lost, &survivors).expect("planned"));
    let view = rows.view();
    let row = view.placement_of(group).expect("placed").clone();
    assert_eq!((row.founded_from, row.formed, row.replicas.len()), (Some(replica), false, 1));
    assert_ne!(row.replicas[0].0, replica, "an id of its own");
    assert!(!view.is_given_up(group, replica), "its state is still needed");
    assert_eq!(view.removed.len(), 2, "the peers of the lost replicas may no longer vote");
    assert_eq!(force_recovered_partitions(&view, &lost, &survivors).expect("planned"), [], "once");
    rows.write_all(&[crate::formed(&view, group).expect("planned").expect("a change")]);
    assert!(rows.view().is_given_up(group, replica));
}

#[test]
fn a_partition_without_any_copy_begins_empty() {
    let mut rows = Rows::founded(3);
    let group = PartitionId(3).group();
    let survivors = BTreeSet::from([NodeId(99)]);
    rows.write_all(&force_recovered_partitions(&rows.view(), &losses([group], &[]), &survivors).expect("planned"));
    let row = rows.view().placement_of(group).expect("placed").clone();
    assert_eq!((row.founded_from, row.replicas[0].1), (Some(0), NodeId(99)));
}
