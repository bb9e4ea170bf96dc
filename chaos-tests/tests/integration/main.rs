//! Tests of the simulator and of the `chaos-tests` program. Planted bugs and failpoints are process-wide, so only child
//! processes use them.

#[cfg(feature = "faults")]
mod crashes;
mod findings;
#[cfg(feature = "faults")]
mod mutants;
mod simulate;
mod toy;
