//! Active failpoints, built on the crate `fail`.
//!
//! A test arms a point with actions in that crate's syntax (`3*off->return(crash)` fires on the fourth hit). The point
//! then aborts the process as `kill -9` would, or returns a disk error. The registry is not consulted until the first
//! point is armed.

use super::POINTS;
use crate::error::{Code, Error, Result};
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// The environment variable that arms points at startup: `point=actions;point=actions`.
const VARIABLE: &str = "FAILPOINTS";

/// Whether any point was ever armed.
static ARMED: AtomicBool = AtomicBool::new(false);

fn refused(what: String) -> Error {
    Error::new(Code::InvalidConfig, what).remedy("name a point of crates/core/base/src/failpoint/mod.rs")
}

/// Arms a point: `return(crash)` aborts the process there; `return(full)` and `return(error)` inject disk errors.
///
/// # Errors
/// `InvalidConfig` for an unknown point or malformed actions.
pub fn arm(point: &str, actions: &str) -> Result<()> {
    if !POINTS.contains(&point) {
        return Err(refused(format!("there is no failpoint {point:?}")));
    }
    set(point, actions)
}

fn set(point: &str, actions: &str) -> Result<()> {
    ARMED.store(true, Ordering::SeqCst);
    fail::cfg(point, actions).map_err(|error| refused(format!("failpoint {point}: {error}")))
}

/// Disarms a point.
pub fn disarm(point: &str) {
    fail::remove(point);
}

/// Arms the points listed in `FAILPOINTS`.
///
/// # Errors
/// As [`arm`].
pub fn arm_from_environment() -> Result<()> {
    let named = std::env::var(VARIABLE).unwrap_or_default();
    for one in named.split(';').map(str::trim).filter(|one| !one.is_empty()) {
        let (point, actions) = one.split_once('=').ok_or_else(|| refused(format!("{one:?} names no action")))?;
        arm(point.trim(), actions.trim())?;
    }
    Ok(())
}

/// Evaluates a point and returns the action that fires, if any.
fn fired_action(point: &str) -> Option<String> {
    if !ARMED.load(Ordering::Relaxed) {
        return None;
    }
    fail::fail_point!(point, |what: Option<String>| what);
    None
}

/// A point at which the process may crash.
pub fn reach(point: &'static str) {
    if fired_action(point).is_some() {
        die(point);
    }
}

/// A point at which the disk may fail or the process may crash.
///
/// # Errors
/// `StorageFull` or `Other` if a test has armed it so.
pub fn disk(point: &'static str) -> io::Result<()> {
    match fired_action(point).as_deref() {
        None => Ok(()),
        Some("full") => Err(io::Error::new(io::ErrorKind::StorageFull, format!("failpoint {point}"))),
        Some("error") => Err(io::Error::other(format!("failpoint {point}"))),
        Some(_) => die(point),
    }
}

/// Whether a point is armed; callers split a write in two only then.
pub fn is_armed(point: &'static str) -> bool {
    ARMED.load(Ordering::Relaxed) && fail::list().iter().any(|(name, actions)| name == point && !actions.is_empty())
}

/// Aborts the process immediately, without flushing, notifying peers or running destructors.
fn die(point: &str) -> ! {
    // Reports the point to the supervising test.
    drop(writeln!(io::stderr(), "failpoint {point}: the process ends here"));
    std::process::abort()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_an_error_from_the_time_on_that_was_asked_for() {
        // Not a real point, since other tests reach those.
        const HERE: &str = "a-test";
        assert!(disk(HERE).is_ok() && !is_armed(HERE), "it is not armed yet");
        set(HERE, "2*off->return(full)").expect("armed");
        let full: Vec<bool> = (0..4).map(|_| disk(HERE).is_err()).collect();
        assert_eq!(full, [false, false, true, true]);
        assert!(is_armed(HERE) && disk(HERE).expect_err("full").kind() == std::io::ErrorKind::StorageFull);
        disarm(HERE);
        assert!(disk(HERE).is_ok() && !is_armed(HERE));
    }

    #[test]
    fn what_is_not_there_is_refused() {
        assert_eq!(arm("nowhere", "return(crash)").expect_err("no point").code, Code::InvalidConfig);
        assert_eq!(set("another-test", "explode").expect_err("no action").code, Code::InvalidConfig);
    }
}
