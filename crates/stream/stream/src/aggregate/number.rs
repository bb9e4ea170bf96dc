//! The numbers that can be summed, and the 64-bit types in which their totals are kept.

use crate::collector::Data;
use crate::engine::varint;

mod sealed {
    pub trait Sealed {}
    impl Sealed for i64 {}
    impl Sealed for u64 {}
    impl Sealed for f64 {}
}

/// A number that [`sum`](super::sum) and [`mean`](super::mean) accept: any integer of up to 64 bits, or a float.
pub trait Number: Copy + 'static {
    /// The type of its sums: `i64`, `u64` or `f64`.
    type Total: Total;

    /// The same number in that type.
    fn widen(self) -> Self::Total;
}

/// The type of a sum: `i64`, `u64` or `f64`.
pub trait Total: Data + Copy + Default + std::fmt::Debug + sealed::Sealed {
    /// The type's name.
    const NAME: &'static str;

    /// The sum; `None` if it overflows or is not finite.
    fn plus(self, other: Self) -> Option<Self>;

    /// The nearest float.
    fn to_f64(self) -> f64;

    /// Appends the stored form.
    fn put(self, out: &mut Vec<u8>);

    /// Takes the stored form from the front of the input.
    fn take(input: &mut &[u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($total:ty: $($number:ty),*) => {$(
        impl Number for $number {
            type Total = $total;

            #[inline]
            fn widen(self) -> $total {
                self as $total
            }
        }
    )*};
}
numbers!(i64: i8, i16, i32, i64, isize);
numbers!(u64: u8, u16, u32, u64, usize);
numbers!(f64: f32, f64);

macro_rules! integer_total {
    ($total:ty, $put:path, $take:path) => {
        impl Total for $total {
            const NAME: &'static str = stringify!($total);

            #[inline]
            fn plus(self, other: Self) -> Option<Self> {
                self.checked_add(other)
            }

            #[inline]
            fn to_f64(self) -> f64 {
                self as f64
            }

            #[inline]
            fn put(self, out: &mut Vec<u8>) {
                $put(out, self);
            }

            #[inline]
            fn take(input: &mut &[u8]) -> Option<Self> {
                $take(input)
            }
        }
    };
}
integer_total!(i64, varint::put_signed, varint::take_signed);
integer_total!(u64, varint::put, varint::take);

impl Total for f64 {
    const NAME: &'static str = "f64";

    #[inline]
    fn plus(self, other: Self) -> Option<Self> {
        Some(self + other).filter(|sum| sum.is_finite())
    }

    #[inline]
    fn to_f64(self) -> f64 {
        self
    }

    #[inline]
    fn put(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_le_bytes());
    }

    #[inline]
    fn take(input: &mut &[u8]) -> Option<Self> {
        Some(f64::from_le_bytes(input.split_off(..8)?.try_into().ok()?))
    }
}
