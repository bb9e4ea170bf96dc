//! Pipelines on running grids, through the client and the `keystead` binary.

mod clients;
mod commands;
mod savepoints;
