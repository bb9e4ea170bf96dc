//! Samples the metrics, CPU time and memory use of running peers.

use crate::fleet::Peer;
use anyhow::{Context, Result};

/// CPU accounting ticks per second, the same on all Linux systems.
const TICKS: f64 = 100.0;

/// The user and system CPU time of a process, in seconds.
///
/// # Errors
/// If `/proc` does not report it.
pub fn cpu_seconds(process: u32) -> Result<f64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The second field, the program name, is in parentheses and may contain spaces.
    let fields = text.rsplit_once(')').context("no name in stat")?.1;
    let mut fields = fields.split_whitespace().skip(11);
    let mut next = || fields.next().context("too few fields in stat")?.parse::<f64>().map_err(anyhow::Error::from);
    Ok((next()? + next()?) / TICKS)
}

/// The resident set size of a process, in bytes.
///
/// # Errors
/// If `/proc` does not report it.
pub fn resident_bytes(process: u32) -> Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS in status")?;
    let kib: u64 = line.trim().trim_end_matches("kB").trim().parse()?;
    Ok(kib * 1024)
}

/// Sums the samples of a metric whose labels contain one of `labels`, or all samples if `labels` is empty.
pub fn metric_of(text: &str, name: &str, labels: &[&str]) -> f64 {
    let value = |line: &str| {
        let rest = line.strip_prefix(name)?;
        let (held, value) = match rest.strip_prefix('{') {
            Some(labelled) => labelled.split_once('}')?,
            None => ("", rest.strip_prefix(' ').map(|_| rest)?),
        };
        let wanted = labels.is_empty() || labels.iter().any(|label| held.contains(label));
        wanted.then(|| value.trim().parse::<f64>().ok())?
    };
    text.lines().filter_map(value).sum()
}

/// Sums a metric over several peers.
///
/// # Errors
/// If a peer does not respond, because the sum would be wrong without it.
pub async fn metric(peers: &[&Peer], name: &str, labels: &[&str]) -> Result<f64> {
    let mut sum = 0.0;
    for peer in peers {
        sum += metric_of(&peer.ask("/metrics").await?, name, labels);
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_summed_by_label() {
        let text =
            "# TYPE sent counter\nsent_total{kind=\"6\"} 10\nsent_total{kind=\"7\"} 5\nsent_total_more 9\nrows 3\n";
        assert_eq!(metric_of(text, "sent_total", &[]), 15.0);
        assert_eq!(metric_of(text, "sent_total", &["kind=\"6\""]), 10.0);
        assert_eq!(metric_of(text, "rows", &[]), 3.0);
        assert_eq!(metric_of(text, "row", &[]), 0.0);
    }

    #[test]
    fn this_process_has_memory_and_time() {
        let own = std::process::id();
        assert!(resident_bytes(own).is_ok_and(|bytes| bytes > 1 << 20));
        assert!(cpu_seconds(own).is_ok());
    }
}
