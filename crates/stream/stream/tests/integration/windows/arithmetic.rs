//! The window arithmetic and both window operators, on the cases that SQL's operators share.

use crate::windows::cases::{CASES, Shape, counted};
use crate::windows::kinds::fired;
use crate::windows::support::*;
use keystead_stream::engine::windows::Grid;
use keystead_stream::testing::Setup;
use keystead_stream::*;

#[test]
fn grids_give_the_windows_of_the_cases() {
    for &(shape, times, expected) in CASES {
        let grid = match shape {
            Shape::Tumbling(size, offset) => Grid::sliding(size, size, offset),
            Shape::Sliding(size, slide, offset) => Grid::sliding(size, slide, offset),
            Shape::Cumulating(size, step, offset) => Grid::cumulating(size, step, offset),
            Shape::Sessions(_) => continue,
        };
        assert_eq!(counted(times.iter().flat_map(|time| grid.windows(*time))), expected, "{shape:?}");
        for &time in times {
            let (windows, panes): (Vec<_>, _) = (grid.windows(time).collect(), grid.panes());
            let (start, end) = panes.span(panes.number(time));
            assert!((start..end).contains(&time), "{shape:?}, {time}");
            assert!(windows.iter().all(|window| window.0 <= start && end <= window.1), "{shape:?}, {time}");
            match windows.first().zip(windows.last()) {
                Some((first, last)) => assert_eq!((grid.next_end(time), grid.last_end(time)), (first.1, last.1)),
                None => assert!(grid.last_end(time) <= time && time < grid.next_end(time) - grid.size()),
            }
        }
    }
}

/// The windows that fire, with the assigner's own operator and with the general one, which a chosen trigger selects.
fn outputs(assigner: impl WindowAssigner<Event> + Copy, times: &[i64]) -> Vec<Vec<(i64, i64, i64)>> {
    let run = |setup, is_general| {
        let mut harness = keyed(setup, |events| match is_general {
            true => events.window(assigner).trigger(EndTrigger).aggregate("w", total()),
            false => events.window(assigner).aggregate("w", total()),
        });
        send(&mut harness, &times.iter().map(|time| (*time, 1)).collect::<Vec<_>>());
        harness.end_input().unwrap();
        fired(&mut harness)
    };
    Setup::both().into_iter().flat_map(|setup| [run(setup, false), run(setup, true)]).collect()
}

#[test]
fn operators_give_the_windows_of_the_cases() {
    for &(shape, times, expected) in CASES {
        // This API takes only offsets within the slide, and has no cumulating windows.
        let outputs = match shape {
            Shape::Tumbling(size, offset) => outputs(Tumbling::of(ms(size)).offset(ms(offset.rem_euclid(size))), times),
            Shape::Sliding(size, slide, offset) => {
                outputs(Sliding::of(ms(size), ms(slide)).offset(ms(offset.rem_euclid(slide))), times)
            }
            Shape::Sessions(gap) => outputs(Sessions::with_gap(ms(gap)), times),
            Shape::Cumulating(..) => continue,
        };
        assert_eq!(outputs, [expected; 4], "{shape:?}");
    }
}
