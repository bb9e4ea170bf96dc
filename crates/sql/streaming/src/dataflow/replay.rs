//! After a restore, a stage can emit its current result again, to the consumers that start without it.
//!
//! Each key has a postponed timer for that, so its rows precede all later changes, also through a failover. The tag is
//! persisted: [`REPLAY`] | number of ports | ports (1 each) | the operator's cursor.

use super::steps::{Edge, Step};
use keystead_stream::engine::varint;

const REPLAY: u8 = 0xFD;

pub(crate) fn tag(ports: &[u8], cursor: &[u8]) -> Vec<u8> {
    let mut tag = vec![REPLAY];
    varint::put_bytes(&mut tag, ports);
    tag.extend_from_slice(cursor);
    tag
}

/// The ports and the cursor of a tag, in an operator that can replay.
pub(crate) fn read_tag(tag: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut rest = tag.strip_prefix(&[REPLAY])?;
    Some((varint::take_bytes(&mut rest)?, rest))
}

/// Keeps the steps that lead to one of these ports.
pub(super) fn retain_ports(steps: &mut Vec<Step>, ports: &[u8]) {
    steps.retain_mut(|step| match step {
        Step::Calc(_, next) | Step::Unnest(.., next) | Step::Windows(_, next) => {
            retain_ports(next, ports);
            !next.is_empty()
        }
        Step::Edge(Edge { port, .. }) | Step::Insert(port, _) | Step::Collect(port, _) => {
            ports.iter().any(|wanted| usize::from(*wanted) == *port)
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_has_golden_bytes() {
        assert_eq!(tag(&[0, 3], b"at"), b"\xfd\x02\x00\x03at");
        assert_eq!(read_tag(b"\xfd\x02\x00\x03at"), Some((&[0, 3][..], &b"at"[..])));
    }
}
