//! Table tests for the rules: each case modifies the observations of a healthy grid and checks the findings.

use super::examine;
use crate::admin::doctor::observations::{
    Busy, GridObservations, Lag, Ongoing, PartitionObservations, PeerObservations, PeerReport,
};
use Severity::{Critical, Note, Warning};
use keystead_base::flow::LatencySummary;
use keystead_base::types::{GroupId, NodeId, PartitionId};
use keystead_meta::MemberIntent;
use keystead_partition::HotKey;
use keystead_storage::disk::DiskSpace;
use keystead_wire::report::{Finding, Severity};

const PARTITIONS: u32 = 8;

/// Four healthy peers and eight partitions with three replicas each; `n1` leads the meta group.
fn healthy() -> GridObservations {
    let nodes = |id: u32| (0..3).map(|at| NodeId(u64::from((id + at) % 4 + 1))).collect::<Vec<_>>();
    let peer = |number: u64| {
        let led = (0..PARTITIONS).filter(|id| nodes(*id)[0] == NodeId(number)).map(|id| PartitionId(id).group());
        let meta = (number == 1).then_some(GroupId::META);
        let report = PeerReport {
            syncs: LatencySummary { count: 1_000, p50_us: 800, p99_us: 3_000, max_us: 9_000 },
            disk: Some(DiskSpace { free: 500 << 30, total: 1_000 << 30 }),
            memory_used: 40 << 20,
            memory_limit: 100 << 20,
            led: meta.into_iter().chain(led).collect(),
            commands_per_second: 500,
            ..PeerReport::default()
        };
        PeerObservations {
            node: NodeId(number),
            name: format!("n{number}"),
            address: format!("a:{number}"),
            alive: true,
            replicas: 6,
            report: Some(report),
            ..PeerObservations::default()
        }
    };
    let partition = |id| PartitionObservations { id: PartitionId(id), nodes: nodes(id), moving: false };
    GridObservations {
        not_ready: None,
        stalled: Vec::new(),
        peers: (1..=4).map(peer).collect(),
        replicas: 3,
        partitions: (0..PARTITIONS).map(partition).collect(),
        meta_voters: (1..=3).map(NodeId).collect(),
        replace_after_ms: 60_000,
        ..GridObservations::default()
    }
}

fn report(observations: &mut GridObservations, number: usize) -> &mut PeerReport {
    observations.peers[number - 1].report.as_mut().expect("a report")
}

/// Simulates a failed peer: gossip has noticed, and a surviving peer reports the duration.
fn dies(observations: &mut GridObservations, number: usize, for_ms: u64) {
    let peer = &mut observations.peers[number - 1];
    (peer.alive, peer.report) = (false, None);
    let node = peer.node;
    if let Some(leader) = observations.peers.iter_mut().find_map(|peer| peer.report.as_mut()) {
        leader.away.push(Ongoing { what: node, for_ms });
    }
}

/// An expected finding: its severity, its kind, and phrases that it must contain.
type Expected<'a> = (Severity, &'a str, &'a [&'a str]);

/// Applies a change to a healthy grid and asserts exactly the expected findings.
fn check(name: &str, change: impl FnOnce(&mut GridObservations), expected: &[Expected<'_>]) {
    let mut observations = healthy();
    change(&mut observations);
    let found = examine(&observations);
    let kinds: Vec<(Severity, &str)> = found.iter().map(|finding| (finding.severity, finding.kind.as_str())).collect();
    let wanted: Vec<(Severity, &str)> = expected.iter().map(|(severity, kind, _)| (*severity, *kind)).collect();
    assert_eq!(kinds, wanted, "{name}: {found:#?}");
    for (finding, (_, _, words)) in found.iter().zip(expected) {
        let Finding { what, evidence, remedy, command, .. } = finding;
        let text = format!("{what}; {}; {remedy}; {}", evidence.join("; "), command.as_deref().unwrap_or_default());
        assert!(words.iter().all(|word| text.contains(word)), "{name}: {words:?} in {text}");
        assert!(!remedy.is_empty(), "{name}: a finding without a remedy");
    }
}

#[test]
fn a_healthy_grid_has_no_findings() {
    check("well", |_| {}, &[]);
}

#[test]
fn a_cut_link_is_named_with_its_relay() {
    let cut = |observations: &mut GridObservations| report(observations, 1).relayed.push((NodeId(2), NodeId(3)));
    check("cut", cut, &[(Warning, "cut_link", &["n1 cannot connect to n2 (a:2)", "n3 relays"])]);
}

#[test]
fn a_slow_peer_is_named_with_the_cause() {
    let slow = |observations: &mut GridObservations| report(observations, 2).slowness = Some("its disk".to_owned());
    check("slow", slow, &[(Warning, "slow_peer", &["n2 is slow", "its disk"])]);
}

#[test]
fn a_certificate_is_reported_near_its_end() {
    let with = |age_h: i64, left_h: i64| {
        move |observations: &mut GridObservations| {
            report(observations, 2).certificate = Some((age_h * 3600, left_h * 3600));
        }
    };
    check("15 days left", with(8000, 360), &[]);
    check("13 days left", with(8000, 312), &[(Warning, "certificate", &["n2's", "expires in 13 days"])]);
    check("a third of a day's validity left", with(16, 8), &[]);
    check("a sixth left", with(20, 4), &[(Warning, "certificate", &["expires in 4 h"])]);
    check("expired", with(27, -3), &[(Critical, "certificate", &["expired 3 h ago"])]);
}

#[test]
fn an_app_without_a_worker_is_named_with_the_cause() {
    let end = |observations: &mut GridObservations| {
        report(observations, 2).unserved_apps = vec![("bank".to_owned(), "it crashed".to_owned())];
    };
    check("no worker", end, &[(Warning, "no_worker", &["app bank", "on n2", "it crashed"])]);
}

#[test]
fn a_change_of_the_partition_count() {
    let begin = |observations: &mut GridObservations| {
        let state = &mut observations.partitioning;
        (state.count, state.wanted, state.left, state.reason) = (8, 16, 8, "the grid has 7 peers".to_owned());
    };
    check("going", begin, &[(Note, "repartitioning", &["from 8 partitions to 16: the grid has 7 peers"])]);
    let held_up = |observations: &mut GridObservations| {
        begin(observations);
        observations.partitioning.obstacle = Some("a restore is incomplete".to_owned());
    };
    check("held up", held_up, &[(Warning, "repartition_held_up", &["a restore is incomplete"])]);
    let retried = |observations: &mut GridObservations| {
        begin(observations);
        observations.partitioning.failure = Some("the disk is full".to_owned());
    };
    check("retried", retried, &[(Warning, "repartition_retried", &["the disk is full"])]);
}

#[test]
fn a_grid_that_has_outgrown_its_partition_count() {
    let words = ["3 partitions cannot be balanced over 4 peers", "repartition 18"];
    check("few", |observations| observations.partitions.truncate(3), &[(Note, "too_few_partitions", &words)]);
    check(
        "uneven",
        |observations| observations.partitions.truncate(5),
        &[(Note, "too_few_partitions", &["lead 2 and others 1"])],
    );
    check("even enough", |observations| observations.partitions.truncate(6), &[]);
    check("at the limit", |observations| report(observations, 2).largest_partition = Some(2 << 30), &[]);
    let words = ["3072 MiB", "repartition 48"];
    check(
        "large",
        |observations| report(observations, 2).largest_partition = Some(3 << 30),
        &[(Note, "large_partitions", &words)],
    );
}

#[test]
fn a_peer_that_is_not_ready() {
    let why = || Some("no grid has been bootstrapped or joined yet".to_owned());
    check("not yet", |observations| observations.not_ready = why(), &[(Warning, "not_ready", &["no grid"])]);
    let bootstrap = |observations: &mut GridObservations| {
        *observations = GridObservations { not_ready: why(), ..GridObservations::default() }
    };
    check("no grid", bootstrap, &[(Critical, "not_ready", &["no grid", "bootstrap peers"])]);
}

#[test]
fn partitions_without_a_leader() {
    let loses = |observations: &mut GridObservations, for_ms| {
        report(observations, 3).led.retain(|group| *group != GroupId(3));
        report(observations, 4).leaderless.push(Ongoing { what: GroupId(3), for_ms });
    };
    check("an election", |observations| loses(observations, 900), &[]);
    let words: &[&str] = &["1 partition has no leader (for 12 s)", "partitions 2", "reach each other"];
    check("no agreement", |observations| loses(observations, 12_000), &[(Critical, "no_leader", words)]);
    // An unresponsive peer may lead the partitions that no other peer claims.
    let silent = |observations: &mut GridObservations| observations.peers[2].report = None;
    check(
        "silent leader",
        silent,
        &[(Warning, "silent", &["n3 (a:3) is alive according to gossip but does not respond"])],
    );
}

#[test]
fn unreachable_peers_and_their_replicas() {
    let words: &[&str] = &[
        "n4 (a:4) is unreachable (for 20 s)",
        "6 partition replicas will be re-created elsewhere in 40 s",
        "keystead remove n4",
    ];
    // Its partitions have new leaders by now.
    let goes = |observations: &mut GridObservations, for_ms| {
        let led = std::mem::take(&mut report(observations, 4).led);
        report(observations, 1).led.extend(led);
        dies(observations, 4, for_ms);
    };
    check("away", |observations| goes(observations, 20_000), &[(Warning, "away", words)]);
    let words: &[&str] = &["for 3 min", "are being re-created elsewhere"];
    check("gone", |observations| goes(observations, 200_000), &[(Warning, "away", words)]);
    let small = |observations: &mut GridObservations| {
        goes(observations, 200_000);
        observations.peers.remove(2);
        observations.partitions.iter_mut().for_each(|partition| partition.nodes = [1, 2, 4].map(NodeId).to_vec());
        observations.meta_voters = vec![NodeId(1), NodeId(2)];
    };
    check("no peer can take them", small, &[(Warning, "away", &["too few peers are left"])]);
    let removing = |observations: &mut GridObservations| {
        goes(observations, 9_000);
        observations.peers[3].intent = MemberIntent::Removing;
    };
    let words: &[&str] =
        &["n4 is unreachable and is being removed", "6 partition replicas are being re-created elsewhere"];
    check("removed", removing, &[(Warning, "leaving", words)]);
    let drained = |replicas| {
        move |observations: &mut GridObservations| {
            goes(observations, 9_000);
            (observations.peers[3].intent, observations.peers[3].replicas) = (MemberIntent::Draining, replicas);
        }
    };
    check("drained and shut down", drained(0), &[(Note, "leaving", &["n4 is drained", "can be shut down"])]);
    let words: &[&str] = &["its 2 partition replicas are being re-created elsewhere"];
    let expected: &[Expected<'_>] = &[(Warning, "away", words), (Note, "leaving", &["n4 is being drained"])];
    check("died while it was drained", drained(2), expected);
}

#[test]
fn a_lost_quorum_comes_first() {
    let words: &[&str] = &["1 of 3 voters", "unreachable: n2, n3", "restart the unreachable voters"];
    let lost = |observations: &mut GridObservations| {
        dies(observations, 2, 5_000);
        dies(observations, 3, 5_000);
        report(observations, 1).leaderless = (1..=8).map(|id| Ongoing { what: GroupId(id), for_ms: 5_000 }).collect();
    };
    let leaderless: &[&str] = &["partitions have no quorum (for 5 s)", "unreachable: n2, n3", "keystead recover"];
    let needed: &[&str] = &["is unreachable (for 5 s)", "4 of its 6 partition replicas", "those partitions need it"];
    let expected = [
        (Critical, "meta_group", words),
        (Critical, "no_leader", leaderless),
        (Warning, "away", needed),
        (Warning, "away", needed),
    ];
    check("two of three", lost, &expected);
    // The findings are the same if a replica still claims leadership and no replica has noticed a missing leader.
    let claimed = |observations: &mut GridObservations| {
        lost(observations);
        report(observations, 1).leaderless.clear();
        report(observations, 1).led = (0..=8).map(GroupId).collect();
    };
    check("leaders without a quorum", claimed, &expected);
    let removed = |observations: &mut GridObservations| {
        lost(observations);
        observations.peers[2].intent = MemberIntent::Removing;
    };
    let words: &[&str] = &["4 of its 6 partition replicas cannot be re-created elsewhere", "restart it"];
    let expected = [expected[0], expected[1], expected[2], (Warning, "leaving", words)];
    check("and one is being removed", removed, &expected);
    let no_leader = |observations: &mut GridObservations| {
        report(observations, 1).led.remove(0);
        report(observations, 2).leaderless = vec![Ongoing { what: GroupId::META, for_ms: 3_000 }];
    };
    check("no agreement", no_leader, &[(Critical, "meta_group", &["no leader for 3 s", "voters: n1, n2, n3"])]);
    let words: &[&str] = &["cannot tolerate another failure: 2 of 3 voters", "voters unreachable: n3"];
    let one = |observations: &mut GridObservations| {
        let led = std::mem::take(&mut report(observations, 3).led);
        report(observations, 1).led.extend(led);
        dies(observations, 3, 1_000);
    };
    check("one of three", one, &[(Warning, "meta_group", words), (Warning, "away", &["n3"])]);
}

#[test]
fn a_peer_that_gossip_does_not_see() {
    let deaf = |observations: &mut GridObservations| observations.peers[3].alive = false;
    check("no UDP", deaf, &[(Warning, "unheard", &["n4 responds", "UDP traffic to a:4"])]);
}

#[test]
fn clocks() {
    let offset = |ms| move |observations: &mut GridObservations| report(observations, 2).clock_offset_ms = ms;
    check("a little", offset(-499), &[]);
    check("reported", offset(-1_500), &[(Warning, "clock", &["n2's clock is 1.5 s behind", "NTP"])]);
    check("unfit", offset(10_000), &[(Critical, "clock", &["10.0 s ahead of"])]);
}

#[test]
fn disks() {
    let slow = |p99_us, count| {
        move |observations: &mut GridObservations| {
            report(observations, 2).syncs = LatencySummary { count, p50_us: 9_000, p99_us, max_us: p99_us }
        }
    };
    check("few syncs", slow(900_000, 19), &[]);
    check("fast enough", slow(49_000, 100), &[]);
    let words: &[&str] = &["n2's disk is slow", "80.0 ms", "the median is 9.0 ms", "n1 3.0 ms, n3 3.0 ms"];
    check("slow", slow(80_000, 100), &[(Warning, "slow_disk", words)]);
    check("too slow", slow(400_000, 100), &[(Critical, "slow_disk", &["400.0 ms"])]);

    let free = |free: u64, total: u64| {
        move |observations: &mut GridObservations| {
            report(observations, 3).disk = Some(DiskSpace { free: free << 20, total: total << 20 })
        }
    };
    check("a small disk, half empty", free(1_000, 2_000), &[]);
    check("a large disk, almost full", free(20_000, 9_000_000), &[]);
    check(
        "fills up",
        free(4_000, 100_000),
        &[(Warning, "full_disk", &["n3's disk is filling up", "4000 MiB of 97 GiB"])],
    );
    check("almost full", free(100, 100_000), &[(Critical, "full_disk", &["almost full", "free disk space"])]);
    let full = |observations: &mut GridObservations| {
        let report = report(observations, 3);
        (report.disk_full, report.trouble) = (true, Some("KS1: the disk is full".to_owned()));
    };
    check("full", full, &[(Critical, "full_disk", &["n3's disk is full"])]);
}

#[test]
fn partitions_on_disk() {
    let largest = |gib: u64| move |all: &mut GridObservations| report(all, 1).largest_on_disk = Some(gib << 30);
    check("room for a copy", largest(500), &[]);
    check("no room", largest(501), &[(Warning, "no_room_to_merge", &["n1's disk", "500 GiB are free", "501 GiB"])]);
    let behind = |all: &mut GridObservations| report(all, 2).awaiting_merges = vec![GroupId(1)];
    check("behind", behind, &[(Warning, "merges_behind", &["n2 slows writes", "partitions: 0"])]);
}

#[test]
fn memory_and_user_code() {
    let used = |mib: u64, exhausted| {
        move |observations: &mut GridObservations| {
            let report = report(observations, 1);
            (report.memory_used, report.memory_exhausted) = (mib << 20, exhausted);
        }
    };
    check("much", used(89, false), &[]);
    check("near", used(95, false), &[(Warning, "memory", &["n1 is near", "95 MiB of 100 MiB"])]);
    check("at the limit", used(99, true), &[(Critical, "memory", &["n1 rejects writes"])]);
    let over = |observations: &mut GridObservations| report(observations, 1).memory_over = Some(600 << 20);
    check("the process is over it", over, &[(Warning, "memory", &["n1 has reached", "takes 600 MiB"])]);
    let unlimited = |observations: &mut GridObservations| report(observations, 1).memory_limit = 0;
    check("no limit", unlimited, &[]);

    let stuck = |observations: &mut GridObservations| report(observations, 2).stuck_threads = 1;
    check("stuck", stuck, &[(Warning, "stuck_code", &["1 thread of n2", "restart"])]);
    let unfit = |observations: &mut GridObservations| {
        report(observations, 2).trouble = Some("too many threads are stuck".to_owned())
    };
    check("unfit", unfit, &[(Critical, "unfit", &["n2 gives up its leaderships", "too many threads"])]);
}

#[test]
fn replicas_that_lag_or_are_missing() {
    let lags = |for_ms| {
        move |observations: &mut GridObservations| {
            let lag = |group, entries| Lag { group: GroupId(group), node: NodeId(2), entries, for_ms };
            report(observations, 1).lagging = vec![lag(1, 70), lag(5, 9_000)];
        }
    };
    check("replicating normally", lags(9_000), &[]);
    let words: &[&str] =
        &["n2 has been lagging in 2 partitions for 30 s", "partition 4 lacks 9000 entries; partition 0"];
    check("lags", lags(30_000), &[(Warning, "lagging", words)]);
    let new_replica = |observations: &mut GridObservations| {
        lags(30_000)(observations);
        observations.partitions.iter_mut().for_each(|partition| partition.moving = true);
    };
    check("a new replica", new_replica, &[]);

    let short = |observations: &mut GridObservations| observations.partitions[0].nodes.truncate(2);
    let words: &[&str] = &["1 of 8 partitions have 2 of 3 replicas", "automatically"];
    check("one replica is missing", short, &[(Warning, "too_few_replicas", words)]);
    let alone = |observations: &mut GridObservations| {
        observations.peers.truncate(1);
        observations.meta_voters.truncate(1);
        observations.partitions.iter_mut().for_each(|partition| partition.nodes = vec![NodeId(1)]);
        report(observations, 1).led = (0..=PARTITIONS).map(GroupId).collect();
    };
    check("a grid of one", alone, &[(Note, "too_few_replicas", &["1 of 3 replicas", "start 2 more peers"])]);
}

#[test]
fn two_of_three_replicas_tolerate_no_failure() {
    let two = |observations: &mut GridObservations| {
        observations.peers.truncate(2);
        observations.meta_voters.truncate(2);
        observations.partitions.iter_mut().for_each(|partition| partition.nodes = vec![NodeId(1), NodeId(2)]);
    };
    check("a grid of two", two, &[(Warning, "too_few_replicas", &["start 1 more peer", "the loss of either"])]);
}

#[test]
fn movement() {
    let stuck = |for_ms| {
        move |observations: &mut GridObservations| {
            report(observations, 1).stuck_moves = vec![Ongoing { what: GroupId(4), for_ms }]
        }
    };
    check("still queued", stuck(29_000), &[]);
    let words: &[&str] = &["1 partition should move", "for 50 s", "partitions 3", "keystead rebalance status"];
    check("stuck", stuck(50_000), &[(Warning, "stuck_move", words)]);

    let paused = |observations: &mut GridObservations| observations.paused_by = Some("ops".to_owned());
    check("paused", paused, &[(Note, "paused", &["ops has paused rebalancing", "keystead rebalance resume"])]);

    let misplaced = |for_ms| {
        move |observations: &mut GridObservations| {
            report(observations, 1).misplaced = vec![Ongoing { what: (GroupId(4), NodeId(3)), for_ms }];
        }
    };
    check("soon", misplaced(10_000), &[]);
    let words: &[&str] = &["n3 should lead 1 more partition (for 3 min)", "n1 3, n2 2, n3 2, n4 2"];
    check("uneven", misplaced(180_000), &[(Warning, "uneven_leaders", words)]);

    let drained = |replicas| {
        move |observations: &mut GridObservations| {
            (observations.peers[3].intent, observations.peers[3].replicas) = (MemberIntent::Draining, replicas)
        }
    };
    check("draining", drained(2), &[(Note, "leaving", &["n4 is being drained", "2 partition replicas"])]);
    check("drained", drained(0), &[(Note, "leaving", &["n4 is drained", "can be shut down"])]);
    let both = |observations: &mut GridObservations| {
        drained(6)(observations);
        observations.peers[2].intent = MemberIntent::Draining;
    };
    let words: &[&str] = &["no peer is left to take its 6 partition replicas", "--undo"];
    check("no peer can take them", both, &[(Warning, "leaving", words), (Warning, "leaving", words)]);
}

#[test]
fn hot_partitions_and_keys() {
    let key = |percent| HotKey { map: "m".to_owned(), key: "k".to_owned(), percent };
    let hot = |per_second, refused, percent| {
        move |observations: &mut GridObservations| {
            let report = report(observations, 1);
            report.commands_per_second = per_second;
            report.busiest = vec![Busy { group: GroupId(5), per_second, refused, keys: vec![key(percent)] }];
        }
    };
    // The other peers receive 1,500 commands per second in total.
    check("even", hot(900, 0, 90), &[]);
    let words: &[&str] = &["partition 4 on n1 gets 76 %", "the mean is 812", "60 % are for k of m", "--read local"];
    check("a hot key", hot(5_000, 0, 60), &[(Note, "hot_partition", words)]);
    check("many keys", hot(5_000, 0, 3), &[(Note, "hot_partition", &["{tag}"])]);
    for (percent, findings) in [(60, 1), (3, 0)] {
        let mut among_three = healthy();
        among_three.partitions.truncate(3);
        hot(1_500, 0, percent)(&mut among_three);
        assert_eq!(super::load::hot(&among_three).len(), findings);
    }
    check("too much", hot(700, 3, 3), &[(Warning, "hot_partition", &["rejects commands"])]);
}

#[test]
fn replicas_that_do_not_catch_up() {
    let stall = |observations: &mut GridObservations| {
        observations.stalled.push(Lag { group: PartitionId(1).group(), node: NodeId(3), entries: 1, for_ms: 2_000 });
    };
    check("one entry behind", stall, &[(Warning, "stalled", &["n3 is not catching up", "partition 1 lacks"])]);
    let restore = |observations: &mut GridObservations| {
        stall(observations);
        report(observations, 3).rebuilding = true;
    };
    check("the cause is known", restore, &[(Warning, "restored", &["n3", "older copy", "keystead recover"])]);
}

#[test]
fn an_index_that_is_being_built_is_a_note() {
    let building = |observations: &mut GridObservations| report(observations, 2).indexing = ["t".to_owned()].into();
    check("building", building, &[(Note, "index_building", &["an index of t"])]);
}

#[test]
fn an_old_lock_is_a_warning() {
    let locked = |observations: &mut GridObservations| report(observations, 2).locked = vec![PartitionId(3).group()];
    check("locked", locked, &[(Warning, "slots_locked", &["locked in partition 3"])]);
}
