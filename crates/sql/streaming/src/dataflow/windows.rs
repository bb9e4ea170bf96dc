//! The windows that a point in time belongs to, for the window functions that need no state.

use crate::plan::Window;
use keystead_stream::engine::windows::{Grid, Span};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};

/// A source event has at most 65,535 outputs.
const MAX_WINDOWS: i64 = 50_000;

/// Refuses sizes that are not positive, and too many windows for one row.
pub(super) fn check(window: Window) -> Result<()> {
    let (step, size) = match window {
        Window::Tumble { size, .. } | Window::Session { gap: size } => (size, size),
        Window::Hop { slide: step, size, .. } | Window::Cumulate { step, size, .. } => (step, size),
    };
    if step <= 0 || size <= 0 {
        return Err(Error::new(ErrorKind::Invalid, "the intervals of a window must be positive"));
    }
    if size / step > MAX_WINDOWS {
        return Err(Error::new(ErrorKind::Invalid, format!("a row would belong to more than {MAX_WINDOWS} windows"))
            .with_remedy("use a larger slide or step"));
    }
    Ok(())
}

/// The start and end of each window, in milliseconds and ordered by their ends.
pub(super) fn assign(window: Window, time: Timestamp) -> impl Iterator<Item = Span> {
    // Event times come from microseconds, so this loses nothing and leaves room for the sums.
    let limit = |number: i64| number.clamp(i64::MIN / 8, i64::MAX / 8);
    let grid = match window {
        Window::Tumble { size, offset } => Some(Grid::sliding(limit(size), limit(size), offset)),
        Window::Hop { slide, size, offset } => Some(Grid::sliding(limit(size), limit(slide), offset)),
        Window::Cumulate { step, size, offset } => Some(Grid::cumulating(limit(size), limit(step), offset)),
        Window::Session { .. } => None,
    };
    grid.map(|grid| grid.windows(limit(time.0))).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::window_cases::{CASES, Shape, counted, window};

    #[test]
    fn windows_are_those_that_contain_the_time() {
        for (time, step, size, offset) in
            (-13..13).flat_map(|time| [(time, 2, 6, 0), (time, 3, 3, -1), (time, 4, 6, 9), (time, 5, 2, 1)])
        {
            let assigned = |window| assign(window, Timestamp(time)).collect::<Vec<_>>();
            let containing = |windows: Vec<(i64, i64)>| -> Vec<_> {
                windows.into_iter().filter(|(start, end)| (*start..*end).contains(&time)).collect()
            };
            let hops = |slide: i64| {
                containing((-20..20).map(|at| (at * slide + offset, at * slide + offset + size)).collect())
            };
            assert_eq!(assigned(Window::Hop { slide: step, size, offset }), hops(step));
            assert_eq!(assigned(Window::Tumble { size, offset }), hops(size));
            if size % step == 0 {
                let start = hops(size)[0].0;
                let growing = containing((1..=size / step).map(|at| (start, start + at * step)).collect());
                assert_eq!(assigned(Window::Cumulate { step, size, offset }), growing);
            }
        }
    }

    #[test]
    fn assigned_windows_are_those_of_the_shared_cases() {
        for &(shape, times, expected) in CASES.iter().filter(|(shape, ..)| !matches!(shape, Shape::Sessions(_))) {
            let assigned = times.iter().flat_map(|time| assign(window(shape), Timestamp(*time)));
            assert_eq!(counted(assigned), expected, "{shape:?}");
        }
    }
}
