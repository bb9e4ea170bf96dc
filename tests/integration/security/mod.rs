//! TLS, users and tokens, and the limits on files and URLs, against real peers.

mod allowlist;
mod commands;
mod file_modes;
mod grpc;
mod listeners;
mod postgres;
mod redis;
mod tls;
