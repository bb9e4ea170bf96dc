//! Tuples of aggregates, which compute several results from the same events.

use super::Aggregate;
use crate::error::Result;

macro_rules! tuple {
    ($($part:ident $at:tt),*) => {
        impl<T, $($part: Aggregate<T>),*> Aggregate<T> for ($($part,)*) {
            type Acc = ($($part::Acc,)*);
            type Out = ($($part::Out,)*);

            fn accumulator(&self) -> Self::Acc {
                ($(self.$at.accumulator(),)*)
            }

            fn add(&self, acc: &mut Self::Acc, event: &T) -> Result<()> {
                $(self.$at.add(&mut acc.$at, event)?;)*
                Ok(())
            }

            fn merge(&self, acc: &mut Self::Acc, other: &Self::Acc) -> Result<()> {
                $(self.$at.merge(&mut acc.$at, &other.$at)?;)*
                Ok(())
            }

            fn result(&self, acc: &Self::Acc) -> Result<Self::Out> {
                Ok(($(self.$at.result(&acc.$at)?,)*))
            }

            fn format() -> String {
                format!("({})", [$($part::format()),*].join(", "))
            }

            fn encode(acc: &Self::Acc, out: &mut Vec<u8>) -> Result<()> {
                $($part::encode(&acc.$at, out)?;)*
                Ok(())
            }

            fn decode(input: &mut &[u8]) -> Result<Self::Acc> {
                Ok(($($part::decode(input)?,)*))
            }
        }
    };
}
tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);
tuple!(A 0, B 1, C 2, D 3, E 4);
tuple!(A 0, B 1, C 2, D 3, E 4, F 5);
tuple!(A 0, B 1, C 2, D 3, E 4, F 5, G 6);
tuple!(A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7);
