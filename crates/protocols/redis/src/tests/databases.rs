//! `SELECT`, and `CONFIG`.

use super::*;

#[test]
fn databases_have_their_own_keys() {
    let mut client = Client::new();
    assert_eq!(
        client.text("set k 0\nselect 1\nget k\nset k 1\nkeys *\nselect 0\nget k"),
        "+OK +OK $-1 +OK *1 $1 k +OK $1 0"
    );
    assert_eq!(client.text("select 16\nselect -1").matches("-ERR DB index is out of range").count(), 2);
    assert!(client.text("select 15\nclient info").contains(" db=15 "));
    assert_eq!(client.text("reset\nget k"), "+RESET $1 0");
}

#[test]
fn nothing_spans_databases() {
    let mut client = Client::new();
    client.text("select 1\nset k 1");
    assert!(client.text("multi\nselect 0\nset k 2\nexec").contains("EXECABORT"));
    assert_eq!(client.text("multi\nselect 1\ncopy k c db 1\nexec"), "+OK +QUEUED +QUEUED *2 +OK :1");
    assert!(client.text("watch k\nselect 0\nunwatch").starts_with("+OK -ERR SELECT"));
    for line in ["copy k d db 0", "move k 0", "swapdb 0 1"] {
        assert!(client.text(line).contains("not supported"), "{line}");
    }
    let script = |number| format!("eval \"redis.pcall('select', {number}) return redis.call('incr', 'k')\" 1 k");
    assert_eq!(client.text(&script(0)), "-ERR a script cannot select another database; nothing was written");
    assert_eq!(client.text(&script(1)), ":2");
}

#[test]
fn config_accepts_only_what_is_harmless_or_true() {
    let mut client = Client::new();
    let set = "config set hash-max-ziplist-entries 7 appendonly no maxmemory-policy noeviction";
    assert_eq!(client.text(set), "+OK");
    let shown = client.ask("config get hash-max-listpack-entries appendonly");
    assert_eq!(shown, Reply::bulks(["appendonly", "yes", "hash-max-listpack-entries", "7"]));
    for refused in
        ["maxmemory 1", "maxmemory-policy allkeys-lru", "timeout 5", "requirepass x", "notify-keyspace-events Km"]
    {
        assert!(client.text(&format!("config set hz 3 {refused}")).starts_with("-ERR "), "{refused}");
    }
    assert_eq!(client.ask("config get hz"), Reply::bulks(["hz", "10"]));
}
