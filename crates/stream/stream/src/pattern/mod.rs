//! Complex event processing: finds sequences of events in each key's stream.

mod automaton;
mod builder;
mod detector;
mod operator;
mod partial;
mod progress;

pub use builder::{AfterMatch, Pattern};
pub use operator::{Matched, PatternMatch};

/// The pattern matcher under the typed API, for other front ends.
pub mod untyped {
    pub use super::automaton::{Automaton, MAX_STEPS, Skip, Step};
    pub use super::detector::{Detector, MAX_EVENTS, MAX_PARTIAL_MATCHES, Matching};
    pub use super::partial::Taken;
}
