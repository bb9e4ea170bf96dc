//! The REST API and the HTTP server. Every answer is also checked against `openapi.json`.

mod access;
mod failover;
mod guards;
mod http;
mod operations;
mod peers;
mod schema;
