//! `CLUSTER`. Every peer appears as a primary that owns the slots it leads.

use super::{Host, Peer, Session, Topology};
use crate::args::{Result, unknown_subcommand, word};
use crate::reply::Reply;
use crate::{SLOTS, slot_of};
use bytes::Bytes;

fn name(peer: &Peer) -> String {
    format!("{:040x}", peer.id)
}

impl<H: Host> Session<H> {
    pub(super) async fn cluster(&mut self, args: &[Bytes]) -> Result<Reply> {
        let describe: fn(&Topology) -> Reply = match (word(&args[1]).as_str(), args.len()) {
            ("keyslot", 3) => return Ok(slot_of(&args[2]).into()),
            ("myid", 2) => return Ok(Reply::bulk(name(&self.host.topology().await?.peers[0]))),
            ("info", 2) => return Ok(info(&self.host.topology().await?)),
            ("slots", 2) => slots,
            ("shards", 2) => shards,
            ("nodes", 2) => nodes,
            _ => return Err(unknown_subcommand(args)),
        };
        self.follows_redirects = true;
        Ok(describe(&self.host.topology().await?))
    }
}

fn ranges_of(topology: &Topology, peer: usize) -> impl Iterator<Item = (u16, u16)> {
    topology.ranges.iter().filter(move |range| range.2 == peer).map(|range| (range.0, range.1))
}

fn slots(topology: &Topology) -> Reply {
    let range = |&(first, last, at): &(u16, u16, usize)| {
        let peer = &topology.peers[at];
        let node =
            vec![Reply::bulk(peer.host.clone()), peer.port.into(), Reply::bulk(name(peer)), Reply::Map(Vec::new())];
        Reply::Array(vec![first.into(), last.into(), Reply::Array(node)])
    };
    Reply::Array(topology.ranges.iter().map(range).collect())
}

fn shards(topology: &Topology) -> Reply {
    let shard = |(at, peer): (usize, &Peer)| {
        let node = Reply::fields([
            ("id", Reply::bulk(name(peer))),
            ("port", peer.port.into()),
            ("ip", Reply::bulk(peer.host.clone())),
            ("endpoint", Reply::bulk(peer.host.clone())),
            ("role", Reply::bulk("master")),
            ("replication-offset", Reply::Int(0)),
            ("health", Reply::bulk("online")),
        ]);
        let slots = ranges_of(topology, at).flat_map(|(first, last)| [first.into(), last.into()]);
        Reply::fields([("slots", Reply::Array(slots.collect())), ("nodes", Reply::Array(vec![node]))])
    };
    Reply::Array(topology.peers.iter().enumerate().map(shard).collect())
}

fn nodes(topology: &Topology) -> Reply {
    let line = |(at, peer): (usize, &Peer)| {
        let (Peer { host, port, .. }, flags) = (peer, if at == 0 { "myself,master" } else { "master" });
        let slots: String = ranges_of(topology, at).map(|(first, last)| format!(" {first}-{last}")).collect();
        format!("{} {host}:{port}@0 {flags} - 0 0 {} connected{slots}\n", name(peer), topology.epoch)
    };
    Reply::Text(topology.peers.iter().enumerate().map(line).collect())
}

fn info(topology: &Topology) -> Reply {
    let (peers, epoch) = (topology.peers.len(), topology.epoch);
    let leaders = (0..peers).filter(|at| ranges_of(topology, *at).next().is_some()).count();
    Reply::Text(format!(
        "cluster_state:ok\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{SLOTS}\r\ncluster_slots_pfail:0\r\n\
         cluster_slots_fail:0\r\ncluster_known_nodes:{peers}\r\ncluster_size:{leaders}\r\n\
         cluster_current_epoch:{epoch}\r\ncluster_my_epoch:{epoch}\r\n"
    ))
}
