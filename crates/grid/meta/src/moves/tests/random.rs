//! Property test: the placement converges to the target under any sequence of events.

use super::*;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Event {
    Join(u8),
    Die(usize),
    Return(usize),
    Gone(usize),
    Remove(usize),
    Drain(usize),
    End(usize),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let one = prop_oneof![
        (0u8..4).prop_map(Event::Join),
        (0usize..8).prop_map(Event::Die),
        (0usize..8).prop_map(Event::Return),
        (0usize..8).prop_map(Event::Gone),
        (0usize..8).prop_map(Event::Remove),
        (0usize..8).prop_map(Event::Drain),
        (0usize..32).prop_map(Event::End),
        (0usize..32).prop_map(Event::End),
    ];
    prop::collection::vec(one, 0..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    /// In the end every partition is fully replicated on live, remaining nodes, no zone exceeds its share, and nothing
    /// moves.
    #[test]
    fn the_placement_becomes_the_target_whatever_happens_on_the_way(founders in 1u64..=3, events in events()) {
        let mut rows = grid(founders, 12, 3);
        let mut liveness = all_alive(&rows);
        for (at, event) in events.into_iter().enumerate() {
            let members: Vec<NodeId> = rows.view().members.keys().copied().collect();
            let pick = |index: usize| members[index % members.len()];
            match event {
                Event::Join(zone) => {
                    let id = 1000 + at as u64;
                    join(&mut rows, id, (zone > 0).then_some(["", "a", "b", "c"][zone as usize]));
                    liveness.alive.insert(NodeId(id));
                }
                Event::Die(index) => drop(liveness.alive.remove(&pick(index))),
                Event::Return(index) => {
                    liveness.gone.remove(&pick(index));
                    liveness.alive.insert(pick(index));
                }
                Event::Gone(index) => {
                    liveness.alive.remove(&pick(index));
                    liveness.gone.insert(pick(index));
                }
                Event::Remove(index) | Event::Drain(index) => {
                    let intent =
                        if matches!(event, Event::Remove(_)) { MemberIntent::Removing } else { MemberIntent::Draining };
                    if let Ok((_, changes)) = intend(&rows.view(), &pick(index).to_string(), intent) {
                        rows.write_all(&changes);
                    }
                }
                Event::End(index) => {
                    let view = rows.view();
                    let moving: Vec<_> = view.placement.values().filter(|p| p.row.is_moving()).collect();
                    if !moving.is_empty() {
                        end(&mut rows, moving[index % moving.len()].row.group);
                    }
                }
            }
            liveness.stuck = rows.view().placement.values().filter(|placed| {
                placed.row.learners.iter().any(|(_, node)| !liveness.alive.contains(node))
            }).map(|placed| placed.row.group).collect();
            let plan = plan_moves(&rows.view(), &liveness, &LIMITS).expect("a plan");
            rows.write_all(&plan.changes);
        }
        // All unreachable peers return.
        liveness = all_alive(&rows);
        settle(&mut rows, &liveness, &LIMITS);
        let view = rows.view();
        let active: BTreeSet<NodeId> = view.members.values().filter(|m| m.row.intent == MemberIntent::Active).map(|m| m.row.node).collect();
        let settled = plan_moves(&view, &liveness, &LIMITS).expect("a plan");
        prop_assert_eq!(settled, MovePlan::default());
        for row in view.table() {
            prop_assert!(row.len() >= 3.min(active.len()));
            let on_active = row.iter().filter(|node| active.contains(node)).count();
            prop_assert_eq!(on_active, 3.min(active.len()));
            prop_assert!(row.iter().all(|node| view.member(*node).is_some_and(|m| m.intent != MemberIntent::Removing)));
        }
    }
}
