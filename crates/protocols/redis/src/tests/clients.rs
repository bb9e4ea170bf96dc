//! What `CLIENT` and `INFO` report, and the order of a connection's commands.

use super::*;

fn field(line: &str, name: &str) -> String {
    let found = line.split_whitespace().find_map(|pair| pair.strip_prefix(name)?.strip_prefix(['=', ':']));
    found.unwrap_or_else(|| panic!("no {name} in {line}")).to_owned()
}

#[test]
fn a_clients_line_shows_its_state() {
    let mut admin = Client::new();
    let (mut subscriber, mut queuing) = (admin.another(), admin.another());
    admin.store().now_ms += 2_000;
    subscriber.text("subscribe a b\npsubscribe c");
    queuing.text("multi\nget a\nincr a");
    admin.store().now_ms += 3_000;
    let fields = |line: String| ["age", "idle", "flags", "sub", "psub", "multi", "cmd"].map(|name| field(&line, name));
    assert_eq!(fields(admin.text("client list id 2")), ["5", "3", "P", "2", "1", "-1", "psubscribe"]);
    assert_eq!(fields(admin.text("client list id 3")), ["5", "3", "x", "0", "0", "2", "incr"]);
    assert_eq!(fields(admin.text("client info")), ["5", "0", "N", "0", "0", "-1", "client|info"]);
    assert_eq!(admin.text("client list type pubsub").matches("id=").count(), 1);
    assert_eq!(admin.text("client list type normal").matches("id=").count(), 2);
}

#[test]
fn clients_are_killed_by_filters() {
    let mut admin = Client::new();
    let (mut subscriber, plain) = (admin.another(), admin.another());
    subscriber.text("subscribe a");
    assert_eq!(admin.text("client kill type pubsub id 3\nclient kill user nobody\nclient kill maxage 1"), ":0 :0 :0");
    assert_eq!(admin.text("client kill type pubsub"), ":1");
    assert!(subscriber.inbox.1.load(Relaxed) && !plain.inbox.1.load(Relaxed));
    assert_eq!(admin.text("client kill nowhere:1\nclient kill id"), "-ERR No such client -ERR No such client");
    assert!(admin.text("client kill colour red").starts_with("-ERR syntax"));
    assert_eq!(admin.text("client kill user default type normal"), ":1");
    assert_eq!(admin.text("client kill id 1 skipme no"), ":1");
    assert!(admin.session.is_closing && !admin.inbox.1.load(Relaxed));
}

#[test]
fn info_counts_blocked_clients_and_commands() {
    let mut client = Client::new();
    client.session.host.meanwhile.push_back("info\nclient list id 1");
    client.text("set a 1\nblpop list 1");
    let during = client.session.host.seen_meanwhile.remove(0);
    assert_eq!(["blocked_clients", "flags", "cmd"].map(|name| field(&during, name)), ["1", "b", "blpop"]);
    let after = client.text("info");
    let names = ["blocked_clients", "total_commands_processed", "total_connections_received"];
    assert_eq!(names.map(|name| field(&after, name)), ["0", "5", "2"]);
}

fn round_sizes(lines: &str) -> Vec<usize> {
    let mut client = Client::new();
    client.text(lines);
    client.session.host.rounds.iter().map(Vec::len).collect()
}

/// Whether each unit that the host ran had to follow the one before it.
fn following(lines: &str) -> Vec<bool> {
    let mut client = Client::new();
    client.text(lines);
    client.session.host.following.clone()
}

#[test]
fn a_plain_clients_command_runs_after_those_before_it() {
    for command in ["rpush q 1", "xadd q * f v", "rpoplpush q q", "zadd q 1 a", "sadd q a", "set q 1", "get q"] {
        assert_eq!(following(&format!("set a 1\n{command}\nset c 1")), [false, true, true], "{command}");
    }
    // A script may use any key, so its whole round runs in order.
    assert_eq!(round_sizes("set a 1\nset b 1\neval 'return 1' 1 q\nset c 1"), [4]);
    assert_eq!(round_sizes("set {q}a 1\nmset b 1 {q}c 1\nrpush q 1\nrpush r 1"), [4]);
}

#[test]
fn a_cluster_clients_slots_do_not_wait_for_each_other() {
    assert_eq!(following("cluster slots\nset b 1\nrpush c 1"), [false, false]);
}

#[test]
fn info_counts_hits_and_errors_until_it_is_reset() {
    let mut client = Client::new();
    client.text("set a x\nget a\nget b\nhgetall b\nincr a\nnonsense");
    let info = client.text("info all");
    let names = ["keyspace_hits", "keyspace_misses", "total_error_replies", "errorstat_ERR", "db0"];
    assert_eq!(names.map(|name| field(&info, name)), ["1", "2", "2", "count=2", "keys=1,expires=0,avg_ttl=0"]);
    assert_eq!(field(&info, "cmdstat_incr"), "calls=1,usec=0,usec_per_call=0.00,rejected_calls=0,failed_calls=1");
    assert_eq!(field(&client.text("config resetstat\ninfo"), "keyspace_hits"), "0");
}

#[test]
fn a_blocked_client_is_unblocked() {
    for (line, reply) in
        [("client unblock 1", "*-1"), ("client unblock 1 error", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")]
    {
        let mut client = Client::new();
        client.session.host.meanwhile.extend([line, "rpush list 1"]);
        assert_eq!(client.text("blpop list 0\nclient unblock 1"), format!("{reply} :0"));
        assert_eq!(client.session.host.seen_meanwhile[0], ":1");
    }
}

#[test]
fn replies_can_be_left_out() {
    let lines = "client reply skip\nincr a\nincr a\nclient reply off\nincr a\nclient reply on\nincr a";
    assert_eq!(Client::new().text(lines), ":2 +OK :4");
}
