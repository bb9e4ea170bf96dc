//! What a query over the grid does for each entry and each group.

pub mod finish;
pub mod piped;
pub mod shape;
pub mod step;

#[doc(inline)]
pub use step::Step;
