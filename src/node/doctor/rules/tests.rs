//! A table for each rule: the facts of a grid that is well, changed, and what is found then.

use super::super::facts::{Busy, GridFacts, Lag, Lasting, PartitionFacts, PeerFacts, PeerReport};
use super::super::finding::{Finding, Severity};
use super::examine;
use crate::meta::MemberIntent;
use crate::partition::HotKey;
use crate::storage::disk::DiskRoom;
use crate::types::{GroupId, NodeId, PartitionId, Took};
use Severity::{Critical, Note, Warning};

const PARTITIONS: u32 = 8;

/// Four peers that are well, eight partitions with three replicas each; `n1` leads the meta group.
fn well() -> GridFacts {
    let nodes = |id: u32| (0..3).map(|at| NodeId(u64::from((id + at) % 4 + 1))).collect::<Vec<_>>();
    let peer = |number: u64| {
        let led = (0..PARTITIONS).filter(|id| nodes(*id)[0] == NodeId(number)).map(|id| PartitionId(id).group());
        let meta = (number == 1).then_some(GroupId::META);
        let report = PeerReport {
            syncs: Took { count: 1_000, p50_us: 800, p99_us: 3_000, max_us: 9_000 },
            disk: Some(DiskRoom { free: 500 << 30, total: 1_000 << 30 }),
            memory_used: 40 << 20,
            memory_limit: 100 << 20,
            led: meta.into_iter().chain(led).collect(),
            commands_per_second: 500,
            ..PeerReport::default()
        };
        PeerFacts {
            node: NodeId(number),
            name: format!("n{number}"),
            address: format!("a:{number}"),
            alive: true,
            replicas: 6,
            report: Some(report),
            ..PeerFacts::default()
        }
    };
    let partition = |id| PartitionFacts { id: PartitionId(id), nodes: nodes(id), moving: false };
    GridFacts {
        not_ready: None,
        stalled: Vec::new(),
        peers: (1..=4).map(peer).collect(),
        replicas: 3,
        partitions: (0..PARTITIONS).map(partition).collect(),
        meta_voters: (1..=3).map(NodeId).collect(),
        replace_after_ms: 60_000,
        paused_by: None,
    }
}

fn report(facts: &mut GridFacts, number: usize) -> &mut PeerReport {
    facts.peers[number - 1].report.as_mut().expect("a report")
}

/// A peer that has died: gossip has noticed, and those that are left say for how long.
fn dies(facts: &mut GridFacts, number: usize, for_ms: u64) {
    let peer = &mut facts.peers[number - 1];
    (peer.alive, peer.report) = (false, None);
    let node = peer.node;
    if let Some(leader) = facts.peers.iter_mut().find_map(|peer| peer.report.as_mut()) {
        leader.away.push(Lasting { what: node, for_ms });
    }
}

/// What is expected: severity, kind, and words that stand in the finding.
type Expected<'a> = (Severity, &'a str, &'a [&'a str]);

/// A grid that is well, changed: exactly these findings.
fn check(name: &str, change: impl FnOnce(&mut GridFacts), expected: &[Expected<'_>]) {
    let mut facts = well();
    change(&mut facts);
    let found = examine(&facts);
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
fn a_grid_that_is_well_has_no_findings() {
    check("well", |_| {}, &[]);
}

#[test]
fn a_grid_that_has_outgrown_its_partition_count() {
    let words = ["3 partitions cannot be balanced over 4 peers", "--partitions 16"];
    check("few", |facts| facts.partitions.truncate(3), &[(Note, "too_few_partitions", &words)]);
    check("uneven", |facts| facts.partitions.truncate(5), &[(Note, "too_few_partitions", &["lead 2 and others 1"])]);
    check("even enough", |facts| facts.partitions.truncate(6), &[]);
    check("at the limit", |facts| report(facts, 2).largest_partition = Some(2 << 30), &[]);
    let words = ["3072 MiB", "--partitions 48"];
    check("large", |facts| report(facts, 2).largest_partition = Some(3 << 30), &[(Note, "large_partitions", &words)]);
}

#[test]
fn a_peer_that_does_not_serve() {
    let why = || Some("no grid has been founded or joined yet".to_owned());
    check("not yet", |facts| facts.not_ready = why(), &[(Warning, "not_ready", &["no grid"])]);
    let founding = |facts: &mut GridFacts| *facts = GridFacts { not_ready: why(), ..GridFacts::default() };
    check("no grid", founding, &[(Critical, "not_ready", &["no grid", "founders"])]);
}

#[test]
fn partitions_without_a_leader() {
    let loses = |facts: &mut GridFacts, for_ms| {
        report(facts, 3).led.retain(|group| *group != GroupId(3));
        report(facts, 4).leaderless.push(Lasting { what: GroupId(3), for_ms });
    };
    check("an election", |facts| loses(facts, 900), &[]);
    let words: &[&str] = &["1 partition has no leader, for 12 s", "partitions 2", "reach each other"];
    check("no agreement", |facts| loses(facts, 12_000), &[(Critical, "no_leader", words)]);
    // Who is silent may lead what nobody else says to lead.
    let silent = |facts: &mut GridFacts| facts.peers[2].report = None;
    check("silent leader", silent, &[(Warning, "silent", &["n3 (a:3) is there and does not answer"])]);
}

#[test]
fn peers_away_and_what_becomes_of_their_replicas() {
    let words: &[&str] =
        &["n4 (a:4) is away, for 20 s", "6 partition replicas are created elsewhere in 40 s", "keystead remove n4"];
    // Its partitions have new leaders by now.
    let goes = |facts: &mut GridFacts, for_ms| {
        let led = std::mem::take(&mut report(facts, 4).led);
        report(facts, 1).led.extend(led);
        dies(facts, 4, for_ms);
    };
    check("away", |facts| goes(facts, 20_000), &[(Warning, "away", words)]);
    let words: &[&str] = &["for 3 min", "are being created elsewhere"];
    check("gone", |facts| goes(facts, 200_000), &[(Warning, "away", words)]);
    let small = |facts: &mut GridFacts| {
        goes(facts, 200_000);
        facts.peers.remove(2);
        facts.partitions.iter_mut().for_each(|partition| partition.nodes = [1, 2, 4].map(NodeId).to_vec());
        facts.meta_voters = vec![NodeId(1), NodeId(2)];
    };
    check("nobody takes them", small, &[(Warning, "away", &["too few peers are left"])]);
    let removing = |facts: &mut GridFacts| {
        goes(facts, 9_000);
        facts.peers[3].intent = MemberIntent::Removing;
    };
    let words: &[&str] = &["n4 is away and is being removed", "6 partition replicas are being created elsewhere"];
    check("removed", removing, &[(Warning, "leaving", words)]);
    let drained = |replicas| {
        move |facts: &mut GridFacts| {
            goes(facts, 9_000);
            (facts.peers[3].intent, facts.peers[3].replicas) = (MemberIntent::Draining, replicas);
        }
    };
    check("drained, and off", drained(0), &[(Note, "leaving", &["n4 is drained", "may be switched off"])]);
    let words: &[&str] = &["its 2 partition replicas are being created elsewhere"];
    let expected: &[Expected<'_>] = &[(Warning, "away", words), (Note, "leaving", &["n4 is being drained"])];
    check("died while it was drained", drained(2), expected);
}

#[test]
fn a_lost_majority_comes_first() {
    let words: &[&str] = &["1 of 3 voters", "away: n2, n3", "start the voters"];
    let lost = |facts: &mut GridFacts| {
        dies(facts, 2, 5_000);
        dies(facts, 3, 5_000);
        report(facts, 1).leaderless = (1..=8).map(|id| Lasting { what: GroupId(id), for_ms: 5_000 }).collect();
    };
    let leaderless: &[&str] = &["partitions have no majority, for 5 s", "away: n2, n3", "keystead recover"];
    let needed: &[&str] = &["is away, for 5 s", "4 of its 6 partition replicas", "those partitions need it"];
    let expected = [
        (Critical, "meta_group", words),
        (Critical, "no_leader", leaderless),
        (Warning, "away", needed),
        (Warning, "away", needed),
    ];
    check("two of three", lost, &expected);
    // That somebody takes itself for the leader helps nobody; and nobody has missed one yet.
    let claimed = |facts: &mut GridFacts| {
        lost(facts);
        report(facts, 1).leaderless.clear();
        report(facts, 1).led = (0..=8).map(GroupId).collect();
    };
    check("leaders of nobody", claimed, &expected);
    let removed = |facts: &mut GridFacts| {
        lost(facts);
        facts.peers[2].intent = MemberIntent::Removing;
    };
    let words: &[&str] = &["4 of its 6 partition replicas cannot be created elsewhere", "start it again"];
    let expected = [expected[0], expected[1], expected[2], (Warning, "leaving", words)];
    check("and one is to be removed", removed, &expected);
    let quarrel = |facts: &mut GridFacts| {
        report(facts, 1).led.remove(0);
        report(facts, 2).leaderless = vec![Lasting { what: GroupId::META, for_ms: 3_000 }];
    };
    check("no agreement", quarrel, &[(Critical, "meta_group", &["no leader, for 3 s", "voters: n1, n2, n3"])]);
    let words: &[&str] = &["no further loss: 2 of 3 voters", "voters away: n3"];
    let one = |facts: &mut GridFacts| {
        let led = std::mem::take(&mut report(facts, 3).led);
        report(facts, 1).led.extend(led);
        dies(facts, 3, 1_000);
    };
    check("one of three", one, &[(Warning, "meta_group", words), (Warning, "away", &["n3"])]);
}

#[test]
fn gossip_that_is_not_heard() {
    let deaf = |facts: &mut GridFacts| facts.peers[3].alive = false;
    check("no UDP", deaf, &[(Warning, "unheard", &["n4 answers", "UDP pass to a:4"])]);
}

#[test]
fn clocks() {
    let offset = |ms| move |facts: &mut GridFacts| report(facts, 2).clock_offset_ms = ms;
    check("a little", offset(-499), &[]);
    check("reported", offset(-1_500), &[(Warning, "clock", &["n2's clock is 1.5 s behind", "NTP"])]);
    check("unfit", offset(10_000), &[(Critical, "clock", &["10.0 s ahead of"])]);
}

#[test]
fn disks() {
    let slow = |p99_us, count| {
        move |facts: &mut GridFacts| report(facts, 2).syncs = Took { count, p50_us: 9_000, p99_us, max_us: p99_us }
    };
    check("few syncs", slow(900_000, 19), &[]);
    check("fast enough", slow(49_000, 100), &[]);
    let words: &[&str] = &["n2's disk is slow", "80.0 ms", "half of them take 9.0 ms", "n1 3.0 ms, n3 3.0 ms"];
    check("slow", slow(80_000, 100), &[(Warning, "slow_disk", words)]);
    check("too slow", slow(400_000, 100), &[(Critical, "slow_disk", &["400.0 ms"])]);

    let free = |free: u64, total: u64| {
        move |facts: &mut GridFacts| report(facts, 3).disk = Some(DiskRoom { free: free << 20, total: total << 20 })
    };
    check("a small disk, half empty", free(1_000, 2_000), &[]);
    check("a large disk, almost full", free(20_000, 9_000_000), &[]);
    check("fills up", free(4_000, 100_000), &[(Warning, "full_disk", &["n3's disk fills up", "4000 MiB of 97 GiB"])]);
    check("almost full", free(100, 100_000), &[(Critical, "full_disk", &["almost full", "make room"])]);
    let full = |facts: &mut GridFacts| {
        let report = report(facts, 3);
        (report.disk_full, report.trouble) = (true, Some("KS1: the disk is full".to_owned()));
    };
    check("full", full, &[(Critical, "full_disk", &["n3's disk is full"])]);
}

#[test]
fn memory_and_user_code() {
    let used = |mib: u64, exhausted| {
        move |facts: &mut GridFacts| {
            let report = report(facts, 1);
            (report.memory_used, report.memory_exhausted) = (mib << 20, exhausted);
        }
    };
    check("much", used(89, false), &[]);
    check("near", used(95, false), &[(Warning, "memory", &["n1 is near", "95 MiB of 100 MiB"])]);
    check("at the limit", used(99, true), &[(Critical, "memory", &["n1 refuses writes"])]);
    let unlimited = |facts: &mut GridFacts| report(facts, 1).memory_limit = 0;
    check("no limit", unlimited, &[]);

    let stuck = |facts: &mut GridFacts| report(facts, 2).stuck_threads = 1;
    check("stuck", stuck, &[(Warning, "stuck_code", &["1 thread of n2", "restart"])]);
    let unfit = |facts: &mut GridFacts| report(facts, 2).trouble = Some("too many threads are stuck".to_owned());
    check("unfit", unfit, &[(Critical, "unfit", &["n2 gives up its leaderships", "too many threads"])]);
}

#[test]
fn replicas_that_lag_or_are_missing() {
    let lags = |for_ms| {
        move |facts: &mut GridFacts| {
            let lag = |group, entries| Lag { group: GroupId(group), node: NodeId(2), entries, for_ms };
            report(facts, 1).lagging = vec![lag(1, 70), lag(5, 9_000)];
        }
    };
    check("at work", lags(9_000), &[]);
    let words: &[&str] = &["n2 lags behind in 2 partitions, for 30 s", "partition 4 lacks 9000 entries; partition 0"];
    check("lags", lags(30_000), &[(Warning, "lagging", words)]);
    let newcomer = |facts: &mut GridFacts| {
        lags(30_000)(facts);
        facts.partitions.iter_mut().for_each(|partition| partition.moving = true);
    };
    check("a newcomer", newcomer, &[]);

    let short = |facts: &mut GridFacts| facts.partitions[0].nodes.truncate(2);
    let words: &[&str] = &["1 of 8 partitions have 2 of 3 replicas", "by itself"];
    check("one is to come", short, &[(Warning, "too_few_replicas", words)]);
    let alone = |facts: &mut GridFacts| {
        facts.peers.truncate(1);
        facts.meta_voters.truncate(1);
        facts.partitions.iter_mut().for_each(|partition| partition.nodes = vec![NodeId(1)]);
        report(facts, 1).led = (0..=PARTITIONS).map(GroupId).collect();
    };
    check("a grid of one", alone, &[(Note, "too_few_replicas", &["1 of 3 replicas", "start 2 more peers"])]);
}

#[test]
fn two_of_three_replicas_bear_no_loss() {
    let two = |facts: &mut GridFacts| {
        facts.peers.truncate(2);
        facts.meta_voters.truncate(2);
        facts.partitions.iter_mut().for_each(|partition| partition.nodes = vec![NodeId(1), NodeId(2)]);
    };
    check("a grid of two", two, &[(Warning, "too_few_replicas", &["start 1 more peer", "the loss of either"])]);
}

#[test]
fn movement() {
    let stuck =
        |for_ms| move |facts: &mut GridFacts| report(facts, 1).stuck_moves = vec![Lasting { what: GroupId(4), for_ms }];
    check("its turn comes", stuck(29_000), &[]);
    let words: &[&str] = &["1 partition should move", "for 50 s", "partitions 3", "keystead rebalance status"];
    check("stuck", stuck(50_000), &[(Warning, "stuck_move", words)]);

    let paused = |facts: &mut GridFacts| facts.paused_by = Some("ops".to_owned());
    check("paused", paused, &[(Note, "paused", &["ops has paused movement", "keystead rebalance resume"])]);

    let misplaced = |for_ms| {
        move |facts: &mut GridFacts| {
            report(facts, 1).misplaced = vec![Lasting { what: (GroupId(4), NodeId(3)), for_ms }];
        }
    };
    check("soon", misplaced(10_000), &[]);
    let words: &[&str] = &["n3 should lead 1 more partition, for 3 min", "n1 3, n2 2, n3 2, n4 2"];
    check("uneven", misplaced(180_000), &[(Warning, "uneven_leaders", words)]);

    let drained = |replicas| {
        move |facts: &mut GridFacts| {
            (facts.peers[3].intent, facts.peers[3].replicas) = (MemberIntent::Draining, replicas)
        }
    };
    check("draining", drained(2), &[(Note, "leaving", &["n4 is being drained", "2 partition replicas"])]);
    check("drained", drained(0), &[(Note, "leaving", &["n4 is drained", "may be switched off"])]);
    let both = |facts: &mut GridFacts| {
        drained(6)(facts);
        facts.peers[2].intent = MemberIntent::Draining;
    };
    let words: &[&str] = &["no peer is left to take its 6 partition replicas", "--undo"];
    check("nobody takes them", both, &[(Warning, "leaving", words), (Warning, "leaving", words)]);
}

#[test]
fn hot_partitions_and_keys() {
    let key = |percent| HotKey { map: "m".to_owned(), key: "k".to_owned(), percent };
    let hot = |per_second, refused, percent| {
        move |facts: &mut GridFacts| {
            let report = report(facts, 1);
            report.commands_per_second = per_second;
            report.busiest = vec![Busy { group: GroupId(5), per_second, refused, keys: vec![key(percent)] }];
        }
    };
    // The others get 1,500 a second together.
    check("even", hot(900, 0, 90), &[]);
    let words: &[&str] = &["partition 4 on n1 gets 76 %", "the mean is 812", "60 % are for k of m", "--read local"];
    check("a hot key", hot(5_000, 0, 60), &[(Note, "hot_partition", words)]);
    check("many keys", hot(5_000, 0, 3), &[(Note, "hot_partition", &["{tag}"])]);
    check("too much", hot(700, 3, 3), &[(Warning, "hot_partition", &["refuses commands"])]);
}

#[test]
fn replicas_that_do_not_catch_up() {
    let stall = |facts: &mut GridFacts| {
        facts.stalled.push(Lag { group: PartitionId(1).group(), node: NodeId(3), entries: 1, for_ms: 2_000 });
    };
    check("one entry behind", stall, &[(Warning, "stalled", &["n3 is not catching up", "partition 1 lacks"])]);
    let restore = |facts: &mut GridFacts| {
        stall(facts);
        report(facts, 3).rebuilding = true;
    };
    check("the cause is known", restore, &[(Warning, "restored", &["n3", "older copy", "keystead recover"])]);
}
