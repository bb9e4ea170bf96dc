//! A new grid of peers with default settings on this machine.

use anyhow::{Result, ensure};
use keystead_testkit::{PeerProcess, free_ports, loopback};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const READY_WITHIN: Duration = Duration::from_secs(60);

/// Dropping it kills the peers and removes their data.
pub(crate) struct Grid {
    pub(crate) endpoints: String,
    _peers: Vec<PeerProcess>,
    _data: TempDir,
}

impl Grid {
    pub(crate) fn start(keystead: &Path, dir: &Path, count: usize) -> Result<Grid> {
        let (data, addresses) = (TempDir::new_in(dir)?, Vec::from_iter(free_ports(count)?.into_iter().map(loopback)));
        let (endpoints, mut peers) = (addresses.join(","), Vec::new());
        for (number, address) in addresses.iter().enumerate() {
            let (mut start, own) = (Command::new(keystead), data.path().join(number.to_string()));
            fs::create_dir(&own)?;
            start
                .args(["start", "--listen", address, "--http", "127.0.0.1:0", "--seeds", &endpoints, "--data"])
                .arg(&own);
            peers.push(PeerProcess::spawn(&mut start, &own.with_extension("log"))?);
        }
        let began = Instant::now();
        while let Some(peer) = peers.iter().find(|peer| !peer.log().contains("is ready")) {
            ensure!(began.elapsed() < READY_WITHIN, "a peer has not started: {}", peer.log());
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(Grid { endpoints, _peers: peers, _data: data })
    }
}
