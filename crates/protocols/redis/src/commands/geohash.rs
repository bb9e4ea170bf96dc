//! Points on the earth as the 52-bit scores that Redis gives them, distances, and the cells that cover an area.

use std::ops::Range;

const BITS: u32 = 26;
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// The limit of the Web Mercator projection.
pub(super) const MAX_LATITUDE: f64 = 85.051_128_78;

#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

fn interleave(longitude: u64, latitude: u64) -> u64 {
    (0..32).fold(0, |sum, bit| sum | (latitude >> bit & 1) << (2 * bit) | (longitude >> bit & 1) << (2 * bit + 1))
}

/// The index of a coordinate's cell, when the range up to `limit` has `2^bits` cells.
fn cell(coordinate: f64, limit: f64, bits: u32) -> i64 {
    ((coordinate + limit) / (2.0 * limit) * f64::from(1 << bits)).floor() as i64
}

impl Point {
    fn bits(self, max_latitude: f64) -> u64 {
        interleave(cell(self.longitude, 180.0, BITS) as u64, cell(self.latitude, max_latitude, BITS) as u64)
    }

    pub(super) fn score(self) -> f64 {
        self.bits(MAX_LATITUDE) as f64
    }

    /// The centre of a score's cell.
    pub(super) fn of_score(score: f64) -> Self {
        let centre = |shift: u32, limit: f64| {
            let cell = (0..32).fold(0, |sum, bit| sum | (score as u64 >> (2 * bit + shift) & 1) << bit);
            let edge = |cell: u64| -limit + cell as f64 / f64::from(1 << BITS) * (2.0 * limit);
            ((edge(cell) + edge(cell + 1)) / 2.0).clamp(-limit, limit)
        };
        Point { longitude: centre(1, 180.0), latitude: centre(0, MAX_LATITUDE) }
    }

    /// The standard geohash, whose latitudes reach the poles.
    pub(super) fn text(self) -> Vec<u8> {
        let digit = |at: u32| b"0123456789bcdefghjkmnpqrstuvwxyz"[(self.bits(90.0) >> (47 - 5 * at) & 31) as usize];
        (0..10).map(digit).chain(*b"0").collect()
    }

    /// The distance in metres, by the haversine formula.
    pub(super) fn distance(self, other: Point) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let v = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if v == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let u = ((to - from) / 2.0).sin();
        2.0 * EARTH_RADIUS_M * (u * u + from.cos() * to.cos() * v * v).sqrt().min(1.0).asin()
    }

    /// Ranges of scores that hold every point at most so many metres to the east or west, and north or south. The
    /// point's own cell comes first.
    pub(super) fn cover(self, east_m: f64, north_m: f64) -> Vec<Range<f64>> {
        let north = (north_m / EARTH_RADIUS_M).to_degrees();
        let narrowest = (self.latitude.abs() + north).min(MAX_LATITUDE).to_radians().cos();
        let half_chord = (east_m / EARTH_RADIUS_M / 2.0).min(std::f64::consts::FRAC_PI_2).sin();
        let east = 2.0 * (half_chord / narrowest).min(1.0).asin().to_degrees();
        // The smallest cells that are as large as the reach, so that the neighbours suffice.
        let fits =
            |bits: &u32| 360.0 / f64::from(1 << bits) > east && 2.0 * MAX_LATITUDE / f64::from(1 << bits) > north;
        let bits = (1..=BITS).rev().find(fits).unwrap_or(1);
        let (x, y) = (cell(self.longitude, 180.0, bits), cell(self.latitude, MAX_LATITUDE, bits));
        let mut ranges = Vec::new();
        for (dx, dy) in [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)] {
            let wrapped = |cell: i64| cell.rem_euclid(1 << bits) as u64;
            let (cell, shift) = (interleave(wrapped(x + dx), wrapped(y + dy)), 2 * (BITS - bits));
            let range = (cell << shift) as f64..((cell + 1) << shift) as f64;
            if !ranges.contains(&range) {
                ranges.push(range);
            }
        }
        ranges
    }
}
