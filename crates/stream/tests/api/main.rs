//! The typed API, used from outside the crate and run in the test harness.

mod streams;
