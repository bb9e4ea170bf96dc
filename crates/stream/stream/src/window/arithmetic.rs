//! The arithmetic of windows, panes and sessions, in milliseconds. The typed operators and SQL's share it.
//!
//! Nothing overflows while times and lengths are within ±2⁶⁰. Callers check that, and that lengths are positive.

use std::ops::RangeInclusive;

/// A window's start, and its end, which is not a part of it.
pub type Span = (i64, i64);

/// Windows at regular intervals. One of them ends every `slide`.
#[derive(Clone, Copy, Debug)]
pub struct Grid {
    size: i64,
    slide: i64,
    offset: i64,
    is_cumulating: bool,
}

impl Grid {
    /// Windows of one size, of which one starts at `offset`. They tumble if the slide equals the size.
    #[inline]
    pub fn sliding(size: i64, slide: i64, offset: i64) -> Grid {
        Grid { size, slide, offset: reduce(offset, slide), is_cumulating: false }
    }

    /// Windows that share their start and grow by `step` until they have the size. One series starts at `offset`.
    #[inline]
    pub fn cumulating(size: i64, step: i64, offset: i64) -> Grid {
        Grid { size, slide: step, offset: reduce(offset, size), is_cumulating: true }
    }

    /// The length of the longest window.
    #[inline]
    pub fn size(self) -> i64 {
        self.size
    }

    /// Whether the windows grow.
    #[inline]
    pub fn is_cumulating(self) -> bool {
        self.is_cumulating
    }

    /// The windows that contain a time, in the order of their ends. There are none in a gap between windows.
    #[inline]
    pub fn windows(self, time: i64) -> impl Iterator<Item = Span> {
        let series = self.is_cumulating.then(|| self.floor(time, self.size));
        let numbers = match series {
            Some(start) => (time - start) / self.slide + 1..=self.size / self.slide,
            None => self.numbers(time),
        };
        numbers
            .map(move |number| series.map_or_else(|| self.window(number), |start| (start, start + number * self.slide)))
    }

    /// The numbers of the sliding windows that contain a time. The range starts at the first that ends after the time,
    /// even if it is empty.
    #[inline]
    pub(super) fn numbers(self, time: i64) -> RangeInclusive<i64> {
        let last = (time - self.offset).div_euclid(self.slide);
        (if self.size == self.slide { last } else { self.first_after(time) })..=last
    }

    /// The number of the first sliding window that ends after a time.
    #[inline]
    pub(super) fn first_after(self, time: i64) -> i64 {
        (time - self.offset - self.size).div_euclid(self.slide) + 1
    }

    /// The sliding window with a number. Window 0 starts at the offset.
    #[inline]
    pub(super) fn window(self, number: i64) -> Span {
        let start = number * self.slide + self.offset;
        (start, start.saturating_add(self.size))
    }

    /// The end of the first window that ends after a time.
    #[inline]
    pub fn next_end(self, time: i64) -> i64 {
        self.window(self.first_after(time)).1
    }

    /// The end of the last window that starts at or before a time.
    #[inline]
    pub fn last_end(self, time: i64) -> i64 {
        self.floor(time, if self.is_cumulating { self.size } else { self.slide }) + self.size
    }

    /// The widest panes that no window cuts through.
    pub fn panes(self) -> PaneGrid {
        let (mut width, mut rest) = (self.size, self.slide);
        while rest > 0 {
            (width, rest) = (rest, width % rest);
        }
        PaneGrid { width: width.max(1), offset: self.offset }
    }

    #[inline]
    fn floor(self, time: i64, unit: i64) -> i64 {
        time - (time - self.offset).rem_euclid(unit)
    }
}

/// An equivalent offset that is shorter than the period. A definition with a period of zero runs to its end before it
/// is refused, so that must not panic.
#[inline]
fn reduce(offset: i64, period: i64) -> i64 {
    if (0..period).contains(&offset) { offset } else { offset.checked_rem(period).unwrap_or(0) }
}

/// Spans of equal width that make up the windows of a [`Grid`]. Pane 0 starts at the grid's offset.
#[derive(Clone, Copy, Debug)]
pub struct PaneGrid {
    width: i64,
    offset: i64,
}

impl PaneGrid {
    pub(super) fn width(self) -> i64 {
        self.width
    }

    /// The number of the pane that contains a time.
    #[inline]
    pub fn number(self, time: i64) -> i64 {
        (time - self.offset).div_euclid(self.width)
    }

    /// The pane with a number.
    #[inline]
    pub fn span(self, number: i64) -> Span {
        let start = number * self.width + self.offset;
        (start, start + self.width)
    }
}

/// The session that results from merging `new` with those that it overlaps or touches, each of which goes to `absorb`.
///
/// `earlier` are the open sessions that start at or before the end of `new`, latest first.
#[inline]
pub fn merge_sessions(new: Span, earlier: impl Iterator<Item = Span>, mut absorb: impl FnMut(Span)) -> Span {
    earlier.take_while(|(_, end)| *end >= new.0).fold(new, |(start, end), other| {
        absorb(other);
        (start.min(other.0), end.max(other.1))
    })
}

/// The first multiple of `period` at or after a time, saturating. Timers that are rounded to it coincide.
#[inline]
pub fn round_up(time: i64, period: i64) -> i64 {
    time.saturating_add((period - time.rem_euclid(period)) % period)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up_without_overflow() {
        assert_eq!([-11, -10, -1, 0, 1, i64::MAX - 1].map(|time| round_up(time, 10)), [-10, -10, 0, 0, 10, i64::MAX]);
    }
}
