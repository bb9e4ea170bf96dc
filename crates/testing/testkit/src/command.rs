//! Builds the command line of `keystead start`.

use std::path::Path;
use std::process::{Command, Stdio};

/// The options that every peer is started with.
#[derive(Clone, Copy, Debug)]
pub struct StartOptions<'a> {
    /// The peer's name; `None` for the default.
    pub name: Option<&'a str>,
    /// The address for clients and peers.
    pub listen: &'a str,
    /// The address for health checks and metrics.
    pub http: Option<&'a str>,
    /// The seed addresses; empty for a grid of one.
    pub seeds: &'a [String],
    /// The data directory.
    pub data: &'a Path,
}

impl StartOptions<'_> {
    /// Appends `start` and the options to a command, and removes the inherited `KEYSTEAD_*` variables, which would
    /// change the peer's settings.
    pub fn apply(&self, command: &mut Command) {
        command.args(["start", "--listen", self.listen, "--data"]).arg(self.data).stdin(Stdio::null());
        let seeds = self.seeds.join(",");
        let seeds = Some(seeds.as_str()).filter(|seeds| !seeds.is_empty());
        for (option, value) in [("--name", self.name), ("--http", self.http), ("--seeds", seeds)] {
            if let Some(value) = value {
                command.args([option, value]);
            }
        }
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KEYSTEAD_")) {
            command.env_remove(name);
        }
    }
}
