//! The public error type: a stable code, a message, a location and a remedy.
//!
//! One table ([`Code::facts`]) fixes each code's number, class and retry advice; gRPC status and exit status follow
//! from the class. Codes are never renumbered.

pub use keystead_base::error::{Class, Code, Error, Result, Retry};
