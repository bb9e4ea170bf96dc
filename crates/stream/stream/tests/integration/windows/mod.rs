//! Aggregates, rolling spans, windows, joins and patterns, used from outside the crate and run in the test harness.

mod aggregates;
mod arithmetic;
mod calendar;
mod cases;
mod combining;
mod joins;
mod kinds;
mod pattern_model;
mod patterns;
mod rolling;
mod support;
mod triggers;
mod window_model;
