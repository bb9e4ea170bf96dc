//! Bulk and delta iterations.

use crate::{by_key, failure, finished, listed, setups};
use keystead_graph::{Iterate, Iteration, Limit, Superstep};
use keystead_stream::testing::Setup;
use keystead_stream::{Pipeline, Result};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// k-means on a line. A state is a point and its cluster. The total has each cluster's sum and size, and the moves.
struct Means;

type Clusters = (Vec<(f64, u64)>, u64);

impl Iteration<u64> for Means {
    type State = (f64, usize);
    type Message = ();
    type Total = Clusters;

    fn step(&self, state: &mut Option<(f64, usize)>, _: Vec<()>, cx: &mut Superstep<u64, (), Clusters>) -> Result<()> {
        let (point, cluster) = state.as_mut().unwrap();
        let distances = cx.total().0.iter().map(|(sum, size)| (sum / *size as f64 - *point).abs()).zip(0..);
        let nearest = distances.min_by(|a, b| a.partial_cmp(b).unwrap()).map_or(*cluster, |(_, at)| at);
        let mut sums = vec![(0.0, 0); nearest + 1];
        sums[nearest] = (*point, 1);
        cx.add((sums, u64::from(nearest != *cluster || cx.number() == 0)));
        *cluster = nearest;
        Ok(())
    }

    fn has_converged(&self, (_, moves): &Clusters) -> bool {
        *moves == 0
    }
}

fn clusters(setup: Setup, limit: Limit) -> Vec<usize> {
    let points = Vec::from_iter((0..).zip([0.0, 1.0, 2.0, 3.0, 10.0, 11.0].into_iter().zip([0, 1, 1, 1, 1, 1])));
    by_key(setup, |p| listed(p, "in", &points).iterate("k", limit.blocks(4), Means))
        .into_iter()
        .map(|(_, (_, at))| at)
        .collect()
}

#[test]
fn a_bulk_iteration_ends_at_its_test_or_its_limit() {
    for setup in setups() {
        assert_eq!(clusters(setup, Limit::FailAfter(4)), [0, 0, 0, 0, 1, 1]);
        assert_eq!(clusters(setup, Limit::StopAfter(2)), [0, 0, 0, 1, 1, 1]);
        assert_eq!(clusters(setup, Limit::StopAfter(0)), [0, 1, 1, 1, 1, 1]);
    }
    let points = [(0, (0.0, 0)), (1, (1.0, 1))];
    assert!(
        failure(|p| listed(p, "in", &points).iterate("k", Limit::FailAfter(1), Means)).contains("after 1 supersteps")
    );
    let twice = [points[0], points[0]];
    assert!(
        failure(|p| listed(p, "in", &twice).iterate("k", Limit::FailAfter(9), Means))
            .contains("more than one first state")
    );
}

/// Counts the Collatz sequences that pass each number, and forgets 16.
struct Collatz;

impl Iteration<u64> for Collatz {
    type State = u64;
    type Message = u64;
    type Total = ();

    fn step(&self, passed: &mut Option<u64>, sequences: Vec<u64>, cx: &mut Superstep<u64, u64, ()>) -> Result<()> {
        let ([count], number) = (<[u64; 1]>::try_from(sequences).expect("they are combined"), *cx.key());
        *passed = (number != 16).then(|| passed.unwrap_or(0) + count);
        if number > 1 {
            cx.send(&if number % 2 == 0 { number / 2 } else { 3 * number + 1 }, count);
        }
        Ok(())
    }

    fn combine(&self, into: &mut u64, other: u64) -> Option<u64> {
        *into += other;
        None
    }
}

#[test]
fn a_delta_iteration_runs_only_keys_with_messages_and_creates_and_removes_states() {
    let (states, starts) =
        ([(16, 7), (5, 100), (999_999, 42)], Vec::from_iter((1..20).chain([7]).map(|start| (start, 1))));
    let mut expected = std::collections::BTreeMap::from(states);
    for (start, _) in &starts {
        let next = |it: &u64| (*it > 1).then(|| [it / 2, 3 * it + 1][*it as usize % 2]);
        std::iter::successors(Some(*start), next).for_each(|number| *expected.entry(number).or_default() += 1);
    }
    expected.remove(&16);
    for setup in setups() {
        let define = |p: &Pipeline| {
            listed(p, "in", &states).iterate_delta(
                "c",
                &listed(p, "work", &starts),
                Limit::FailAfter(21).blocks(3),
                Collatz,
            )
        };
        assert_eq!(by_key(setup, define), Vec::from_iter(expected.clone()));
        assert_eq!(finished(setup, define).unwrap().stored_rows("c").unwrap(), 0);
    }
}

#[test]
fn one_iteration_feeds_the_next() {
    let define = |p: &Pipeline| {
        let (none, start) = (listed::<(u64, u64)>(p, "none", &[]), listed(p, "start", &[(4, 1)]));
        let first = none.iterate_delta("first", &start, Limit::FailAfter(9), Collatz);
        none.iterate_delta("second", &first, Limit::FailAfter(9), Collatz)
    };
    assert_eq!(by_key(Setup::batched().partitions(3), define), [(1, 3), (2, 2), (4, 1)]);
}

struct Undecided(AtomicBool);

impl Iteration<u64> for Undecided {
    type State = u8;
    type Message = ();
    type Total = ();

    fn step(&self, _: &mut Option<u8>, _: Vec<()>, _: &mut Superstep<u64, (), ()>) -> Result<()> {
        Ok(())
    }

    fn has_converged(&self, (): &()) -> bool {
        self.0.fetch_xor(true, Relaxed)
    }
}

#[test]
fn a_test_that_the_blocks_answer_differently_fails() {
    let error = failure(|p| listed(p, "in", &[(1, 1)]).iterate("u", Limit::StopAfter(9), Undecided(false.into())));
    assert!(error.contains("some blocks have ended the iteration and others have not"), "{error}");
}
