//! The REST API, the console and telemetry, against real peers.

mod browser;
mod rest;
mod telemetry;
