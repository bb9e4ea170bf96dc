//! Aggregates, rolling spans and windows, used from outside the crate and run in the test harness.

mod aggregates;
mod combining;
mod rolling;
mod support;
mod triggers;
mod window_model;
mod windows;
