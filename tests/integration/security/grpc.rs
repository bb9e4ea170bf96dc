//! Users, tokens and roles over gRPC.
#![allow(clippy::disallowed_methods)]

mod embedded;
mod faults;
mod first_user;
mod harness;
mod strangers;
mod users;
mod walk;
