//! References to secrets in the options of Keystead's connectors. In the repository, `docs/SECRETS.md` is the guide.
//!
//! A [`Secret`] says where a password is. [`source`] and [`sink`] build a connector with its current value, and build
//! it again when that changes, so a pipeline's arguments and savepoints need not hold it.

mod rotating;
mod secret;
#[cfg(test)]
mod tests;
mod typed;

#[doc(hidden)]
pub use rotating::{Built, PLACEHOLDER, Rotating, hide, judge};
pub use secret::{MAX_VALUE_BYTES, Secret, Secrets};
pub use typed::{sink, source};
