//! Converts the `doctor` report to and from protobuf.

use crate::report::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
use grid_proto::keystead::v1;
use keystead_base::types::HotKey;

fn finding_to_wire(finding: Finding) -> v1::Finding {
    let severity = match finding.severity {
        Severity::Critical => v1::Severity::Critical,
        Severity::Warning => v1::Severity::Warning,
        Severity::Note => v1::Severity::Note,
    };
    v1::Finding {
        severity: severity.into(),
        kind: finding.kind,
        what: finding.what,
        evidence: finding.evidence,
        remedy: finding.remedy,
        command: finding.command.unwrap_or_default(),
    }
}

fn finding_from_wire(finding: v1::Finding) -> Finding {
    let severity = match finding.severity() {
        v1::Severity::Critical => Severity::Critical,
        v1::Severity::Warning | v1::Severity::Unspecified => Severity::Warning,
        v1::Severity::Note => Severity::Note,
    };
    Finding {
        severity,
        kind: finding.kind,
        what: finding.what,
        evidence: finding.evidence,
        remedy: finding.remedy,
        command: Some(finding.command).filter(|command| !command.is_empty()),
    }
}

fn peer_to_wire(peer: PeerFigures) -> v1::PeerFigures {
    v1::PeerFigures {
        name: peer.name,
        answers: peer.answers,
        leaders: peer.leaders,
        replicas: peer.replicas,
        commands_per_second: peer.commands_per_second,
        sync_p99_us: peer.sync_p99_us,
        disk_free: peer.disk_free,
        memory_used: peer.memory_used,
        memory_limit: peer.memory_limit,
        clock_offset_ms: peer.clock_offset_ms,
    }
}

fn peer_from_wire(peer: v1::PeerFigures) -> PeerFigures {
    PeerFigures {
        name: peer.name,
        answers: peer.answers,
        leaders: peer.leaders,
        replicas: peer.replicas,
        commands_per_second: peer.commands_per_second,
        sync_p99_us: peer.sync_p99_us,
        disk_free: peer.disk_free,
        memory_used: peer.memory_used,
        memory_limit: peer.memory_limit,
        clock_offset_ms: peer.clock_offset_ms,
    }
}

fn busy_to_wire(busy: BusyPartition) -> v1::BusyPartition {
    let key = |key: HotKey| v1::HotKey { map: key.map, key: key.key, percent: key.percent };
    v1::BusyPartition {
        partition: busy.partition,
        leader: busy.leader,
        per_second: busy.per_second,
        percent: busy.percent,
        keys: busy.keys.into_iter().map(key).collect(),
    }
}

fn busy_from_wire(busy: v1::BusyPartition) -> BusyPartition {
    let key = |key: v1::HotKey| HotKey { map: key.map, key: key.key, percent: key.percent };
    BusyPartition {
        partition: busy.partition,
        leader: busy.leader,
        per_second: busy.per_second,
        percent: busy.percent,
        keys: busy.keys.into_iter().map(key).collect(),
    }
}

/// Converts a `doctor` report to protobuf.
pub fn checkup_to_wire(checkup: Checkup) -> v1::DoctorReply {
    v1::DoctorReply {
        findings: checkup.findings.into_iter().map(finding_to_wire).collect(),
        partitions: checkup.partitions,
        replicas: checkup.replicas,
        moving: checkup.moving,
        under_replicated: checkup.under_replicated,
        leaderless: checkup.leaderless,
        peers: checkup.peers.into_iter().map(peer_to_wire).collect(),
        busiest: checkup.busiest.into_iter().map(busy_to_wire).collect(),
    }
}

/// Converts a `doctor` report from protobuf.
pub fn checkup_from_wire(reply: v1::DoctorReply) -> Checkup {
    Checkup {
        findings: reply.findings.into_iter().map(finding_from_wire).collect(),
        partitions: reply.partitions,
        replicas: reply.replicas,
        moving: reply.moving,
        under_replicated: reply.under_replicated,
        leaderless: reply.leaderless,
        peers: reply.peers.into_iter().map(peer_from_wire).collect(),
        busiest: reply.busiest.into_iter().map(busy_from_wire).collect(),
    }
}
