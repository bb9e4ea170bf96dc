//! Allocates loopback ports for peers.

use std::io;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the ephemeral range, so that no outgoing connection takes the port of a peer that is restarting.
const PORTS: Range<u32> = 12_000..32_000;

/// Returns ports that are free for both TCP and UDP. A process repeats a port only after it has tried the whole range.
///
/// # Errors
/// If the range has too few free ports.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let size = PORTS.end - PORTS.start;
    // Concurrent test processes start far apart.
    let offset = std::process::id().wrapping_mul(7_919) % size;
    let candidates = (0..size).map(|_| (PORTS.start + (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % size) as u16);
    let ports: Vec<u16> = candidates.filter(|port| is_free(*port)).take(count).collect();
    if ports.len() < count {
        return Err(io::Error::other(format!("fewer than {count} ports in {PORTS:?} are free")));
    }
    Ok(ports)
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() && UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// The loopback address with this port.
pub fn loopback(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_not_repeated_and_bound_ones_are_skipped() {
        let first = free_ports(2).unwrap();
        let taken = first[1] + 1;
        let _socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, taken));
        let second = free_ports(3).unwrap();
        assert!(second.iter().all(|port| *port != taken && !first.contains(port)), "{first:?} {second:?}");
    }
}
