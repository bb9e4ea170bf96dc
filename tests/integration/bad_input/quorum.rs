//! Without a quorum, commands report the real cause and `local` reads still work.

use crate::bad_input::process::{at, three, wait_until, without_hanging};

#[test]
fn without_a_quorum_the_command_line_names_the_unreachable_peers() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = three(dir.path(), &[]);
    at(&seeds[0], &["put", "m", "k", "v", "--timeout", "30"]).says(0, &[]);
    let accepted = at(&seeds[0], &["put", "m", "k", "v", "--ack", "accepted", "--timeout", "30", "--json"]);
    assert!(accepted.out.contains("\"ack\":\"accepted\""), "{accepted:?}");
    wait_until("the value at the peer", || at(&seeds[0], &["get", "m", "k", "--read", "local"]).out == "v\n");
    peers[1].kill();
    peers[2].kill();

    // Gossip needs time to detect the failures.
    let words = ["2 of 3 peers of partition ", " cannot be reached: ", &seeds[1], &seeds[2]];
    let missing = || {
        let said = without_hanging(&["get", "m", "k", "--endpoint", &seeds[0]]);
        said.status == Some(1) && said.err.contains("KS3013") && words.iter().all(|word| said.err.contains(word))
    };
    wait_until("the true cause of a read", missing);
    let put = without_hanging(&["put", "m", "k", "w", "--endpoint", &seeds[0]]);
    put.says(1, &words);
    assert!(put.err.contains("KS3013") || put.err.contains("KS3008"), "{put:?}");
    let created = at(&seeds[0], &["put", "another", "k", "w"]);
    created.says(1, &["KS3013", "2 of 3 peers of the meta group cannot be reached"]);

    // The peer still serves local reads and reports the state of the other peers.
    assert_eq!(at(&seeds[0], &["get", "m", "k", "--read", "local"]).out, "v\n");
    let members = at(&seeds[0], &["members"]).out;
    assert_eq!(members.matches("unreachable").count(), 2, "{members}");
}

#[test]
fn the_plan_shows_actual_leaders_and_scatters_and_broadcasts_report_a_lost_quorum() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = three(dir.path(), &[]);
    at(&seeds[0], &["put", "m", "k", "v", "--timeout", "30"]).says(0, &[]);
    peers[2].kill();
    wait_until("a plan in which the live peers lead all partitions", || {
        let said = at(&seeds[0], &["rebalance", "plan", "--json"]);
        let plan: serde_json::Value = serde_json::from_str(&said.out).unwrap_or_default();
        let live = plan["members"].as_array().into_iter().flatten().filter(|member| member["away"] == false);
        live.filter_map(|member| member["leaders"]["now"].as_u64()).sum::<u64>() == 4 && plan["missing"] == 4
    });

    peers[1].kill();
    // Until its read leases expire, the survivor still answers reads of the partitions that it leads.
    wait_until("a refused read", || at(&seeds[0], &["get", "m", "k"]).status == Some(1));
    // Their deadlines are 600 and 60 seconds, and a command that reaches its deadline names no cause.
    let cause = ["KS4009", "2 of 3 peers of partition ", &seeds[1], &seeds[2]];
    at(&seeds[0], &["word-count", "m"]).says(1, &cause);
    let broadcast = at(&seeds[0], &["broadcast", "count-entries", "--payload", r#"{"map":"m"}"#]);
    broadcast.says(1, &cause);
    broadcast.says(1, &["4 of 4 partitions", "KS3013"]);
    let partial = at(&seeds[0], &["word-count", "m", "--partial"]);
    partial.says(1, &["the result is missing 4 partitions", "KS3013"]);
}
