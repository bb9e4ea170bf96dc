//! Times and their windows, in milliseconds. The tests of SQL's window operators include this file too.

/// A kind of window, with its size or gap first.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// Size, offset.
    Tumbling(i64, i64),
    /// Size, slide, offset.
    Sliding(i64, i64, i64),
    /// Size, step, offset.
    Cumulating(i64, i64, i64),
    Sessions(i64),
}

use Shape::*;

/// Near the largest time that fits into 64 bits as microseconds. It is a multiple of 10¹⁵.
const FAR: i64 = 9_000_000_000_000_000;
const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
/// The longest size that both APIs accept.
const LONGEST: i64 = 366_000 * DAY;

/// A shape, the times of one key's events in the order of arrival, and each window's start, end and number of events,
/// in the order of their ends.
pub type Case = (Shape, &'static [i64], &'static [(i64, i64, i64)]);

pub const CASES: &[Case] = &[
    (Tumbling(10, 0), &[0, 9, 10], &[(0, 10, 2), (10, 20, 1)]),
    (Tumbling(10, 0), &[-1, -10, -11], &[(-20, -10, 1), (-10, 0, 2)]),
    (Tumbling(1, 0), &[-1, 0], &[(-1, 0, 1), (0, 1, 1)]),
    (Tumbling(10, 3), &[2, 3, -7, -8], &[(-17, -7, 1), (-7, 3, 2), (3, 13, 1)]),
    (Tumbling(10, -3), &[-4, -3, 6], &[(-13, -3, 1), (-3, 7, 2)]),
    (Tumbling(10, 43), &[2, 3], &[(-7, 3, 1), (3, 13, 1)]),
    (Tumbling(10, i64::MIN), &[1, 2], &[(-8, 2, 1), (2, 12, 1)]),
    (Tumbling(DAY, 16 * HOUR), &[0], &[(-8 * HOUR, 16 * HOUR, 1)]),
    (Tumbling(10, 3), &[FAR, -FAR], &[(-FAR - 7, -FAR + 3, 1), (FAR - 7, FAR + 3, 1)]),
    (Tumbling(LONGEST, 0), &[-1, 0], &[(-LONGEST, 0, 1), (0, LONGEST, 1)]),
    (Sliding(20, 10, 0), &[0, -1], &[(-20, 0, 1), (-10, 10, 2), (0, 20, 1)]),
    // The panes are narrower than the slide.
    (Sliding(15, 6, 0), &[2, 3], &[(-12, 3, 1), (-6, 9, 2), (0, 15, 2)]),
    (Sliding(15, 6, 44), &[-1, -2], &[(-16, -1, 1), (-10, 5, 2), (-4, 11, 2)]),
    (Sliding(15, 6, -1), &[-1], &[(-13, 2, 1), (-7, 8, 1), (-1, 14, 1)]),
    // Gaps between the windows.
    (Sliding(4, 10, 1), &[0, 1, 4, 5, -6, -5], &[(-9, -5, 1), (1, 5, 2)]),
    (Sliding(20, 10, 0), &[FAR], &[(FAR - 10, FAR + 10, 1), (FAR, FAR + 20, 1)]),
    (Sliding(20, 10, 0), &[-FAR - 1], &[(-FAR - 20, -FAR, 1), (-FAR - 10, -FAR + 10, 1)]),
    (Cumulating(30, 10, 0), &[0, 10, 29], &[(0, 10, 1), (0, 20, 2), (0, 30, 3)]),
    (Cumulating(30, 10, 0), &[-1, -11, 20], &[(-30, -10, 1), (-30, 0, 2), (0, 30, 1)]),
    // The offset moves the series, although it is a whole number of steps.
    (Cumulating(30, 10, 50), &[0], &[(-10, 10, 1), (-10, 20, 1)]),
    (Cumulating(30, 10, -3), &[-4, 7], &[(-33, -3, 1), (-3, 17, 1), (-3, 27, 1)]),
    (Cumulating(20, 10, 0), &[FAR, -FAR - 1], &[(-FAR - 20, -FAR, 1), (FAR, FAR + 10, 1), (FAR, FAR + 20, 1)]),
    // Sessions that only touch merge, from either side.
    (Sessions(10), &[0, 10, -10], &[(-10, 20, 3)]),
    (Sessions(10), &[0, 11, -11], &[(-11, -1, 1), (0, 10, 1), (11, 21, 1)]),
    (Sessions(10), &[-40, -20, 0, 20, -10], &[(-40, -30, 1), (-20, 10, 3), (20, 30, 1)]),
    (Sessions(10), &[0, 8, 4, 4], &[(0, 18, 4)]),
    (Sessions(10), &[FAR, -FAR], &[(-FAR, -FAR + 10, 1), (FAR, FAR + 10, 1)]),
    (Sessions(LONGEST), &[0, -LONGEST], &[(-LONGEST, LONGEST, 2)]),
];

/// Each of the spans once, with the number of times that it occurs, in the order of their ends.
pub fn counted(spans: impl Iterator<Item = (i64, i64)>) -> Vec<(i64, i64, i64)> {
    let mut spans: Vec<_> = spans.collect();
    spans.sort_by_key(|(start, end)| (*end, *start));
    spans.chunk_by(|a, b| a == b).map(|same| (same[0].0, same[0].1, same.len() as i64)).collect()
}
