//! What a query over the grid does for each entry and each group.

#[doc(hidden)]
pub mod finish;
#[doc(hidden)]
pub mod piped;
#[doc(hidden)]
pub mod shape;
#[doc(hidden)]
pub mod step;

#[doc(inline)]
pub use step::Step;
