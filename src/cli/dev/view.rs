//! Renders a sample of the grid for the terminal. No I/O.

use super::command::HELP;
use super::sample::Sample;
use crate::cli::render::output::folded;
use crate::cli::render::paint::Paint;
use crate::cli::render::ring;
use crate::cli::render::ring::Track;

/// Clears the screen; the cursor goes to its first line.
pub(super) const CLEAR: &str = "\x1b[2J\x1b[H";
const HOME: &str = "\x1b[H";
const REST_OF_LINE: &str = "\x1b[K";
const KEEP_CURSOR: &str = "\x1b7";
const CURSOR_BACK: &str = "\x1b8";
/// Partitions in one line of the ring.
const RING_WIDTH: usize = 64;

/// The table of the peers.
pub(super) fn table(sample: &Sample) -> String {
    let mut text = format!(
        "{:<6} {:<16} {:<9} {:>8} {:>9} {:>10} {:>11} {:>12}\n",
        "PEER", "ADDRESS", "STATE", "LEADERS", "REPLICAS", "ROWS", "COMMANDS/s", "LOG ENTRIES/s"
    );
    for peer in &sample.peers {
        text += &format!(
            "{:<6} {:<16} {:<9} {:>8} {:>9} {:>10} {:>11.0} {:>12.0}\n",
            peer.name,
            peer.address,
            peer.state,
            peer.leaders,
            peer.replicas,
            peer.rows,
            peer.commands_per_second,
            peer.entries_per_second
        );
    }
    text += &format!(
        "{} partitions, {} moving, {} without a leader, {} with too few living replicas; load {}/s\n",
        sample.leaders.len(),
        sample.moving,
        sample.leaderless,
        sample.under_replicated,
        sample.load
    );
    text
}

/// Summarises a sample without its rates, to detect changes that warrant a new table.
pub(super) fn state_summary(sample: &Sample) -> String {
    let peers: Vec<String> = sample
        .peers
        .iter()
        .map(|peer| format!("{} {} {} {}", peer.name, peer.state, peer.leaders, peer.replicas))
        .collect();
    format!("{peers:?} {} {} {}", sample.moving, sample.leaderless, sample.under_replicated)
}

/// For each partition the number of the peer that leads it, `.` for none.
fn leaders(sample: &Sample) -> String {
    let sign = |leader: &String| {
        let at = sample.peers.iter().position(|peer| peer.name == *leader);
        at.and_then(|at| char::from_digit(at as u32 + 1, 36)).unwrap_or('.')
    };
    let signs: Vec<char> = sample.leaders.iter().map(sign).collect();
    signs.chunks(RING_WIDTH).map(|signs| signs.iter().collect::<String>() + "\n").collect()
}

/// Lines below the ring: the console's URL, the command list and the input line.
const BELOW: usize = 3;
/// Number of events shown on a short terminal.
const LOW: usize = 3;
/// Maximum number of lines inside the ring.
const MIDDLE: usize = 12;
/// Maximum number of moves listed in the ring.
const MOVES: usize = 4;

/// Renders the whole screen over the previous one. The last line is the input line, where the cursor keeps its column.
pub(super) fn screen(sample: &Sample, events: &[&str], paint: Paint, height: usize) -> String {
    let table = table(sample);
    // Two tracks for each peer, the upper and the lower edge, the legend.
    let room = height.saturating_sub(table.lines().count() + 2 * sample.peers.len().min(ring::TRACKS) + 3 + BELOW);
    let mut text = match room {
        // A short terminal shows only the leaders and the latest events.
        0..=2 => {
            let newest = &events[events.len().saturating_sub(LOW)..];
            format!("{table}who leads each partition:\n{}{}\n", leaders(sample), newest.join("\n"))
        }
        _ => table + &picture(sample, events, paint, room.min(MIDDLE)),
    };
    text += &format!("console: {}\ncommands: {HELP}\n", sample.console);
    let lines: String = text.lines().map(|line| format!("{line}{REST_OF_LINE}\r\n")).collect();
    let row = text.lines().count() + 1;
    format!("{KEEP_CURSOR}{HOME}{lines}{CURSOR_BACK}\x1b[{row}d")
}

/// Draws the ring around the moves and the latest events.
fn picture(sample: &Sample, events: &[&str], paint: Paint, room: usize) -> String {
    let tracks: Vec<Track> = sample
        .peers
        .iter()
        .map(|peer| Track { name: peer.name.clone(), is_reachable: !matches!(peer.state, "dead" | "silent") })
        .collect();
    let mut middle = ring::moves(&sample.partitions, MOVES.min(room / 2));
    let rest = room - middle.len();
    let mut lines: Vec<String> = events.iter().flat_map(|what| folded(what, ring::INSIDE)).collect();
    lines.drain(..lines.len().saturating_sub(rest));
    middle.extend(lines);
    middle.resize(room, String::new());
    format!("{}{:6}{}\n", ring::picture(&sample.partitions, &tracks, &middle, paint), "", ring::LEGEND)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::dev::sample::PeerSample;

    fn sample() -> Sample {
        let peer = |name: &str, leaders| PeerSample {
            name: name.to_owned(),
            state: "serving",
            leaders,
            ..PeerSample::default()
        };
        let leaders = ["n1", "n2", "", "n1"].map(str::to_owned).to_vec();
        Sample { peers: vec![peer("n1", 2), peer("n2", 1)], leaders, leaderless: 1, load: 5, ..Sample::default() }
    }

    #[test]
    fn the_ring_shows_who_leads() {
        assert_eq!(leaders(&sample()), "12.1\n");
        let text = table(&sample());
        assert!(text.contains("n2") && text.contains("4 partitions, 0 moving, 1 without a leader"), "{text}");
    }

    #[test]
    fn rates_do_not_change_the_state_summary() {
        let (before, mut now) = (sample(), sample());
        now.peers[0].commands_per_second = 9.0;
        assert_eq!(state_summary(&before), state_summary(&now));
        now.peers[0].leaders = 3;
        assert_ne!(state_summary(&before), state_summary(&now));
    }
}
