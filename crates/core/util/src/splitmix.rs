//! SplitMix64 (Steele, Lea and Flood, 2014). Its output must never change: generated sources are replayed after an
//! upgrade, and every replica must draw the same numbers.

const STEP: u64 = 0x9E37_79B9_7F4A_7C15;

/// A generator of reproducible numbers, with its seed or state.
#[derive(Clone, Copy, Debug)]
pub struct SplitMix(pub u64);

impl SplitMix {
    /// The next number of the sequence.
    #[inline]
    pub fn next_u64(&mut self) -> u64 {
        let number = mix(self.0);
        self.0 = self.0.wrapping_add(STEP);
        number
    }

    /// A number below `bound`, whose bias is at most `bound / 2^64`.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }
}

/// Hashes a number: the first output of [`SplitMix`] with this seed.
#[inline]
pub fn mix(number: u64) -> u64 {
    let bits = number.wrapping_add(STEP);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As Java's `new SplittableRandom(0).nextLong()` gives them.
    #[test]
    fn the_sequence_is_the_published_one() {
        let mut numbers = SplitMix(0);
        let first = [(); 3].map(|()| numbers.next_u64());
        assert_eq!(first, [0xE220_A839_7B1D_CDAF, 0x6E78_9E6A_A1B9_65F4, 0x06C4_5D18_8009_454F]);
    }
}
