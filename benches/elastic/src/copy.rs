//! The baseline for transfers: copies the same number of bytes between two processes over loopback and syncs them to a
//! file.
//!
//! Returns the elapsed time. The receiver is this program with a different first argument; it writes everything it
//! reads and responds once the data is on disk.

use anyhow::{Context, Result};
use keystead::clock::Instant;
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

/// First argument that makes this program receive a copy into the file named by the next argument.
pub const AS_RECEIVER: &str = "as-receiver";
/// Bytes per send and write.
const PIECE: usize = 1 << 20;

/// Receives one copy: prints the port, reads to the end, syncs, and responds with one byte.
///
/// # Errors
/// On an I/O error.
pub fn receive(file: &OsStr) -> Result<()> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    let (mut from, _) = listener.accept()?;
    let mut file = std::fs::File::create(file)?;
    let mut piece = vec![0; PIECE];
    loop {
        let read = from.read(&mut piece)?;
        if read == 0 {
            break;
        }
        file.write_all(&piece[..read])?;
    }
    file.sync_all()?;
    Ok(from.write_all(&[1])?)
}

/// Copies `bytes` bytes into a temporary file in `directory`.
///
/// # Errors
/// On an I/O error.
pub async fn copy(bytes: u64, directory: &Path) -> Result<Duration> {
    let file = directory.join("copy");
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(AS_RECEIVER).arg(&file).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut receiver = command.spawn().context("the receiver cannot be started")?;
    let mut address = String::new();
    BufReader::new(receiver.stdout.take().context("no output")?).read_line(&mut address).await?;
    let piece: Vec<u8> = (0..PIECE as u64 / 8).flat_map(|at| keystead_util::mix(at).to_le_bytes()).collect();
    let begun = Instant::now();
    let mut to = TcpStream::connect(address.trim()).await?;
    let mut left = bytes;
    while left > 0 {
        let now = left.min(PIECE as u64);
        to.write_all(&piece[..now as usize]).await?;
        left -= now;
    }
    to.shutdown().await?;
    to.read_u8().await.context("the receiver has failed")?;
    let took = begun.elapsed();
    receiver.wait().await?;
    std::fs::remove_file(&file)?;
    Ok(took)
}
