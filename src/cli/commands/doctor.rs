//! `doctor`: prints the findings and key figures that the contacted peer collected. The exit status indicates whether
//! anything needs attention.

use crate::cli::args::DoctorArgs;
use crate::cli::render::paint::{Colour, Paint};
use crate::cli::render::{escape, output};
use crate::cli::security::SecurityArgs;
use crate::error::{Error, Result};
use keystead_node::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
use std::io::Write;

/// Page width in columns.
const WIDTH: usize = 80;
/// Indentation of a finding's text.
const MARGIN: usize = 10;
/// Exit status when something needs attention.
const ATTENTION: u8 = 1;

/// Requests and prints the report. Returns the exit status.
pub(crate) async fn doctor(args: &DoctorArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<u8> {
    let client = &security.connect(&args.connection).await?;
    let as_json = args.connection.json;
    let checkup = client.doctor().await?;
    let status = if checkup.is_well() { 0 } else { ATTENTION };
    if as_json {
        let mut fields = serde_json::to_value(&checkup).map_err(|error| Error::internal(error.to_string()))?;
        fields["well"] = checkup.is_well().into();
        output::json(out, &fields)?;
        return Ok(status);
    }
    output::print(out, page(&checkup, Paint::for_stdout()).as_bytes())?;
    output::line(out, "")?;
    let head = ["PEER", "LEADERS", "REPLICAS", "COMMANDS/s", "SYNC p99", "DISK FREE", "MEMORY", "CLOCK"];
    let rows: Vec<Vec<String>> = checkup.peers.iter().map(row).collect();
    output::table(out, &head, &head[1..], &rows)?;
    Ok(status)
}

/// Renders everything except the peer table.
fn page(checkup: &Checkup, paint: Paint) -> String {
    let mut text = format!("{}\n", headline(checkup, paint));
    for finding in &checkup.findings {
        text += "\n";
        text += &shown(finding, paint);
    }
    if let Some(busiest) = checkup.busiest.first().filter(|busiest| busiest.per_second > 0) {
        text += "\n";
        text += &wrapped(&busy(busiest), 0);
    }
    text
}

fn headline(checkup: &Checkup, paint: Paint) -> String {
    let count = |severity| checkup.findings.iter().filter(|finding| finding.severity == severity).count();
    let (critical, warnings) = (count(Severity::Critical), count(Severity::Warning));
    let there = checkup.peers.iter().filter(|peer| peer.answers).count();
    let asked: u64 = checkup.peers.iter().map(|peer| peer.commands_per_second).sum();
    let mut grid = format!(
        "{there} of {} peers answer, {} partitions with {} replicas, {asked} commands/s",
        checkup.peers.len(),
        checkup.partitions,
        checkup.replicas
    );
    if checkup.moving > 0 {
        grid += &format!(", {} partitions move", checkup.moving);
    }
    if checkup.under_replicated > 0 {
        grid += &format!(", {} are under-replicated", checkup.under_replicated);
    }
    let verdict = match (critical, warnings) {
        (0, 0) => paint.paint(Colour::Green, "All is well."),
        (0, some) => paint.paint(Colour::Yellow, &format!("{some} to fix.")),
        (some, 0) => paint.paint(Colour::Red, &format!("{some} critical.")),
        (some, more) => paint.paint(Colour::Red, &format!("{some} critical, {more} more to fix.")),
    };
    format!("{verdict}\n{}", wrapped(&grid, 0).trim_end())
}

fn shown(finding: &Finding, paint: Paint) -> String {
    let (name, colour) = match finding.severity {
        Severity::Critical => ("CRITICAL", Colour::Red),
        Severity::Warning => ("WARNING", Colour::Yellow),
        Severity::Note => ("NOTE", Colour::Cyan),
    };
    let what = wrapped(&finding.what, MARGIN);
    let mut text = format!("{}{}", paint.paint(colour, name), &what[name.len()..]);
    for evidence in &finding.evidence {
        text += &wrapped(&format!("- {evidence}"), MARGIN);
    }
    text += &wrapped(&format!("=> {}", finding.remedy), MARGIN);
    if let Some(command) = &finding.command {
        // Not wrapped, so that it can be copied.
        text += &format!("{:MARGIN$}   $ {}\n", "", escape::text(command));
    }
    text
}

fn busy(busiest: &BusyPartition) -> String {
    let BusyPartition { partition, leader, per_second, percent, keys } = busiest;
    let mut text = format!("busiest: partition {partition} on {leader}, {per_second} commands/s, {percent} % of all");
    for key in keys {
        text += &format!("; {} {} {} %", key.map, key.key, key.percent);
    }
    text
}

/// Wraps text at [`WIDTH`] and indents every line.
fn wrapped(text: &str, indent: usize) -> String {
    let lines = output::folded(text, WIDTH - indent);
    lines.into_iter().map(|line| format!("{:indent$}{line}\n", "")).collect()
}

fn row(peer: &PeerFigures) -> Vec<String> {
    let known = |is_known: bool, text: String| if is_known { text } else { "-".to_owned() };
    let gib = |bytes: u64| match bytes >> 30 {
        0 => format!("{} MiB", bytes >> 20),
        gib => format!("{gib} GiB"),
    };
    let limit = if peer.memory_limit > 0 { format!(" of {}", gib(peer.memory_limit)) } else { String::new() };
    let leaders = known(peer.answers, peer.leaders.to_string());
    vec![
        peer.name.clone(),
        leaders,
        peer.replicas.to_string(),
        known(peer.answers, peer.commands_per_second.to_string()),
        known(peer.sync_p99_us > 0, format!("{:.1} ms", peer.sync_p99_us as f64 / 1e3)),
        known(peer.disk_free > 0, gib(peer.disk_free)),
        known(peer.answers, gib(peer.memory_used) + &limit),
        known(peer.answers, format!("{:+} ms", peer.clock_offset_ms)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_partition::HotKey;

    fn checkup() -> Checkup {
        let peer = PeerFigures { name: "n1".to_owned(), answers: true, leaders: 4, ..PeerFigures::default() };
        let gone = PeerFigures { name: "n2".to_owned(), ..PeerFigures::default() };
        let keys = vec![HotKey { map: "orders".to_owned(), key: "42".to_owned(), percent: 60 }];
        let busy = BusyPartition { partition: 3, leader: "n1".to_owned(), per_second: 900, percent: 45, keys };
        Checkup { partitions: 4, replicas: 2, peers: vec![peer, gone], busiest: vec![busy], ..Checkup::default() }
    }

    fn finding(severity: Severity) -> Finding {
        let what = "n2 (127.0.0.1:7402) is away, for 34 s, and this sentence goes on beyond the edge of a terminal";
        Finding::new(severity, "away", what, "start it again").shown_by("it holds 5").run("keystead remove n2")
    }

    #[test]
    fn a_grid_that_is_well_fits_on_three_lines() {
        let expected = "\
All is well.
1 of 2 peers answer, 4 partitions with 2 replicas, 0 commands/s

busiest: partition 3 on n1, 900 commands/s, 45 % of all; orders 42 60 %
";
        assert_eq!(page(&checkup(), Paint::default()), expected);
    }

    #[test]
    fn findings_have_evidence_remedy_and_a_command_to_copy() {
        let mut checkup = Checkup { busiest: Vec::new(), ..checkup() };
        checkup.findings = vec![finding(Severity::Critical)];
        let expected = "\
1 critical.
1 of 2 peers answer, 4 partitions with 2 replicas, 0 commands/s

CRITICAL  n2 (127.0.0.1:7402) is away, for 34 s, and this sentence goes on
          beyond the edge of a terminal
          - it holds 5
          => start it again
             $ keystead remove n2
";
        assert_eq!(page(&checkup, Paint::default()), expected);
        assert!(!checkup.is_well());
        let coloured = page(&checkup, Paint::always());
        assert!(coloured.contains("\x1b[31mCRITICAL\x1b[0m  n2"), "{coloured}");
        checkup.findings = vec![finding(Severity::Note)];
        assert!(checkup.is_well() && page(&checkup, Paint::default()).starts_with("All is well.\n"));
    }

    #[test]
    fn the_command_to_copy_is_escaped() {
        let finding = Finding::new(Severity::Note, "away", "it is away", "remove it").run("remove \x1b[2J\nx");
        assert!(shown(&finding, Paint::default()).ends_with("$ remove \\u{1b}[2J\\nx\n"));
    }

    #[test]
    fn an_unresponsive_peer_has_no_figures() {
        assert_eq!(row(&checkup().peers[1])[1..], ["-", "0", "-", "-", "-", "-", "-"]);
    }
}
