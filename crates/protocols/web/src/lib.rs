//! The parts of Keystead's HTTP server that need no peer: the routes of the REST API, the checks on requests, login
//! sessions and the console's files.

pub mod assets;
#[cfg(test)]
mod fuzz;
pub mod guard;
pub mod input;
pub mod routes;
pub mod sessions;

/// The description of the REST API, in OpenAPI 3.1.
pub const OPENAPI: &str = include_str!("../openapi.json");
