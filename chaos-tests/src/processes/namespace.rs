//! Kernel-level delay, loss and reordering through `tc netem`, in addition to the proxy's faults.
//!
//! The program re-executes itself in its own network namespace, if one is available without privileges, and shapes that
//! namespace's loopback device.

use keystead::clock;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

/// How long `tc` may take.
const WITHIN: Duration = Duration::from_secs(20);

/// Shell command that brings up the loopback device and executes its arguments.
const INSIDE: &str = "ip link set lo up && exec \"$0\" \"$@\"";

/// Checks that a namespace with netem is available.
///
/// # Errors
/// The reason why it is not.
pub fn permitted() -> Result<(), String> {
    let mut command = Command::new("unshare");
    command.args(["-Urn", "sh", "-c", INSIDE, "tc", "qdisc", "add", "dev", "lo", "root", "netem", "delay", "1ms"]);
    match command.stdin(Stdio::null()).output() {
        Err(error) => Err(format!("unshare cannot be run: {error}")),
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
    }
}

/// Re-executes this program inside a namespace with more arguments. Returns only on failure.
pub fn enter(more: &[&str]) -> anyhow::Error {
    let program = match std::env::current_exe() {
        Ok(program) => program,
        Err(error) => return error.into(),
    };
    let mut command = Command::new("unshare");
    command.args(["-Urn", "sh", "-c", INSIDE]).arg(program).args(std::env::args_os().skip(1)).args(more);
    command.exec().into()
}

/// Turns loss, delay and reordering on or off for this namespace's loopback device; returns whether that succeeded.
pub async fn shape(how: Option<(u64, u64)>) -> bool {
    let mut command = tokio::process::Command::new("tc");
    match how {
        Some((milliseconds, percent)) => {
            let (delay, jitter) = (format!("{milliseconds}ms"), format!("{}ms", milliseconds / 2));
            command.args(["qdisc", "replace", "dev", "lo", "root", "netem", "delay", &delay, &jitter]);
            command.args(["loss", &format!("{percent}%"), "duplicate", "1%", "reorder", "10%"]);
        }
        None => {
            command.args(["qdisc", "del", "dev", "lo", "root"]);
        }
    }
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    // Failing to inject a fault is not a finding.
    matches!(clock::timeout(WITHIN, command.status()).await, Ok(Ok(status)) if status.success())
}
