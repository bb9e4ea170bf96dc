//! Cleans up however this program exits: kills the peers, then deletes their directory.
//!
//! A shell waits for EOF on a pipe that only this program holds, then removes every running or stopped peer and all
//! files. The peers share one process group, which a sleeping group leader keeps alive.

use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The cleanup script. It retries the removal because a killed process may take a moment to release its files.
const SCRIPT: &str = "\
trap '' INT TERM HUP
cat > /dev/null
kill -KILL \"-$1\"
for _ in 1 2 3 4 5 6 7 8 9 10; do rm -rf -- \"$2\" && break; sleep 0.2; done";

/// The cleanup shell. Dropping this triggers the cleanup and waits for it.
pub struct Janitor {
    shell: Child,
    sleeper: Child,
    group: i32,
}

impl Janitor {
    /// Starts it for the processes of [`Janitor::group`] and this directory.
    ///
    /// # Errors
    /// When no process can be started.
    pub fn start(directory: &Path) -> Result<Janitor> {
        let mut sleeper = Command::new("sleep");
        sleeper.arg("100000").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let sleeper = sleeper.spawn().context("sleep cannot be started")?;
        let group = i32::try_from(sleeper.id())?;
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT, "janitor", &group.to_string()]).arg(directory);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let shell = shell.spawn().context("no shell can be started")?;
        Ok(Janitor { shell, sleeper, group })
    }

    /// The process group that it kills.
    pub fn group(&self) -> i32 {
        self.group
    }
}

impl Drop for Janitor {
    fn drop(&mut self) {
        // EOF wakes the shell. Both children must be reaped, whatever their status.
        drop(self.shell.stdin.take());
        drop(self.shell.wait());
        drop(self.sleeper.wait());
    }
}
