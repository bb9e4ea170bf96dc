//! Variable-length integers (LEB128), as records, rows and packed state use them.

/// The high bits of eight bytes.
const CONTINUES: u64 = 0x8080_8080_8080_8080;

/// Appends an unsigned integer.
#[inline]
pub fn put(out: &mut Vec<u8>, number: u64) {
    if number < 0x80 { out.push(number as u8) } else { put_long(out, number) }
}

fn put_long(out: &mut Vec<u8>, mut number: u64) {
    // Lengths vary at random, so the usual case has no branch on them.
    if number < 1 << 56 && out.capacity() - out.len() >= 8 {
        let last = (number | 1).ilog2() as usize / 7;
        let (end, word) = (out.len() + last + 1, number & 0x0FFF_FFFF | number >> 28 << 32);
        let word = word & 0x0000_3FFF_0000_3FFF | (word & 0x0FFF_C000_0FFF_C000) << 2;
        let word = word & 0x007F_007F_007F_007F | (word & 0x3F80_3F80_3F80_3F80) << 1;
        out.extend_from_slice(&(word | CONTINUES & ((1 << (8 * last)) - 1)).to_le_bytes());
        return out.truncate(end);
    }
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Appends a signed integer in zigzag form, so that small magnitudes are short.
#[inline]
pub fn put_signed(out: &mut Vec<u8>, number: i64) {
    put(out, ((number << 1) ^ (number >> 63)).cast_unsigned());
}

/// Appends bytes after their length.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Takes an unsigned integer from the front of the input.
#[inline]
pub fn take(input: &mut &[u8]) -> Option<u64> {
    let [byte @ ..0x80, rest @ ..] = *input else { return take_long(input) };
    *input = rest;
    Some((*byte).into())
}

fn take_long(input: &mut &[u8]) -> Option<u64> {
    if let Some(word) = input.first_chunk().map(|bytes| u64::from_le_bytes(*bytes))
        && let ends @ 1.. = !word & CONTINUES
    {
        *input = &input[ends.trailing_zeros() as usize / 8 + 1..];
        let word = word & (ends ^ (ends - 1));
        let word = word & 0x007F_007F_007F_007F | (word & 0x7F00_7F00_7F00_7F00) >> 1;
        let word = word & 0x0000_3FFF_0000_3FFF | (word & 0x3FFF_0000_3FFF_0000) >> 2;
        return Some(word & 0x0FFF_FFFF | word >> 32 << 28);
    }
    let mut number = 0;
    for (at, byte) in input.iter().enumerate().take(10) {
        number |= u64::from(byte & 0x7F) << (7 * at);
        if *byte < 0x80 {
            *input = &input[at + 1..];
            return Some(number);
        }
    }
    None
}

/// Takes what [`put_signed`] wrote.
#[inline]
pub fn take_signed(input: &mut &[u8]) -> Option<i64> {
    let number = take(input)?;
    Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
}

/// Takes what [`put_bytes`] wrote.
#[inline]
pub fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take(input)?).ok()?;
    input.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_has_its_bytes_with_and_without_room() {
        for number in (0..64).flat_map(|shift| [u64::MAX >> shift, 1 << shift, 0x9E37_79B9_7F4A_7C15 >> shift]) {
            let groups = std::iter::successors(Some(number), |rest| Some(rest / 128).filter(|rest| *rest > 0));
            let expected = Vec::from_iter(groups.map(|rest| (rest % 128) as u8 + if rest < 128 { 0 } else { 128 }));
            for (room, filler) in [(0, 0), (16, 1), (16, 255)] {
                let mut out = Vec::with_capacity(room);
                put(&mut out, number);
                assert_eq!(out, expected);
                out.extend(vec![filler; room]);
                let rest = &mut &out[..];
                assert_eq!((take(rest), rest.len()), (Some(number), room));
            }
        }
    }
}
