//! Adds the options for TLS and credentials to a command that connects to a grid.

use super::security::SecurityArgs;
use clap::{Args, Subcommand};

// A command's own options, and those for TLS and credentials.
#[derive(Debug, Args)]
pub(crate) struct Remote<A: Args> {
    #[command(flatten)]
    pub(super) args: A,
    #[command(flatten)]
    pub(super) security: SecurityArgs,
}

// The same for a command with subcommands.
#[derive(Debug, Args)]
pub(crate) struct RemoteGroup<C: Subcommand> {
    #[command(subcommand)]
    pub(super) args: C,
    #[command(flatten)]
    pub(super) security: SecurityArgs,
}
