//! TLS, logins and roles on the Redis listener.
#![allow(clippy::disallowed_methods)]

use crate::security::listeners::{PASSWORD, Peer, TIMEOUT, has, said, until};
use keystead_resp::client::{Connection, Url};
use keystead_resp::reply::{OK, Reply};
use keystead_testkit::{PeerProcess, free_ports};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

const NOAUTH: &str = "NOAUTH Authentication required.";

/// The commands that are served before the login.
const OPEN: &str = "auth hello quit reset";
/// The others, by the role that they need. A subcommand follows a `|`.
const READ: &str = "acl|whoami asking bitcount bitfield_ro bitpos client|getname client|id client|info \
    client|no-evict client|no-touch client|setinfo client|setname cluster|info cluster|keyslot cluster|myid \
    cluster|nodes cluster|shards cluster|slots command dbsize discard dump echo eval eval_ro evalsha evalsha_ro exec \
    exists expiretime geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists \
    hget hgetall hkeys hlen hmget hrandfield hscan hstrlen hvals info keys lcs lindex llen lpos lrange memory mget \
    multi object pexpiretime pfcount ping psubscribe pttl pubsub punsubscribe randomkey readonly readwrite role scan \
    scard script|exists script|load sdiff select sinter sintercard sismember smembers smismember sort_ro srandmember \
    sscan ssubscribe strlen subscribe substr sunion sunsubscribe time touch ttl type unsubscribe unwatch wait waitaof \
    watch xinfo xlen xpending xrange xread xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore \
    zrandmember zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore \
    zunion client|caching client|getredir client|reply client|tracking client|trackinginfo fcall fcall_ro \
    function|dump function|list function|stats hexpiretime hpexpiretime hpttl httl";
const WRITE: &str = "append bitfield bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy decr \
    decrby del expire expireat geoadd georadius georadiusbymember geosearchstore getdel getex getset hdel hincrby \
    hincrbyfloat hmset hset hsetnx incr incrby incrbyfloat linsert lmove lmpop lpop lpush lpushx lrem lset ltrim move \
    mset msetnx persist pexpire pexpireat pfadd pfmerge psetex publish rename renamenx restore rpop rpoplpush rpush \
    rpushx sadd sdiffstore set setbit setex setnx setrange sinterstore smove sort spop spublish srem sunionstore \
    unlink xack xadd xautoclaim xclaim xdel xgroup xreadgroup xsetid xtrim zadd zdiffstore zincrby zinterstore zmpop \
    zpopmax zpopmin zrangestore zrem zremrangebylex zremrangebyrank zremrangebyscore zunionstore function|delete \
    function|load hexpire hexpireat hpersist hpexpire hpexpireat";
const ADMIN: &str = "acl|setuser client|kill client|list client|pause cluster|failover config|get config|set flushall \
    flushdb script|flush script|kill slowlog|get slowlog|reset swapdb client|unblock config|resetstat function|flush \
    function|kill function|restore save shutdown";

struct Client(Connection);

impl Client {
    fn new(peer: &Peer) -> Client {
        Client(Connection::open(&Url::parse(&format!("127.0.0.1:{}", peer.redis)).expect("a URL")).expect("connects"))
    }

    fn with_token(peer: &Peer, token: &str) -> Client {
        let mut client = Client::new(peer);
        assert_eq!(client.call(&["auth", token]), OK);
        client
    }

    fn call(&mut self, args: &[&str]) -> Reply {
        self.0.send(args).and_then(|()| self.0.receive()).expect("a reply")
    }

    /// The text of the error; empty for another reply.
    fn error(&mut self, args: &[&str]) -> String {
        if let Reply::Error(text) = self.call(args) { text } else { String::new() }
    }
}

/// Sends bytes, and returns all that the peer sends until it closes the connection.
fn exchange(peer: &Peer, input: &[u8]) -> String {
    let mut socket = TcpStream::connect(("127.0.0.1", peer.redis)).expect("connects");
    socket.set_read_timeout(Some(TIMEOUT)).and_then(|()| socket.write_all(input)).expect("sent");
    let mut output = String::new();
    socket.read_to_string(&mut output).expect("closed");
    output
}

/// The arity of each command that the peer has.
fn arities(client: &mut Client) -> BTreeMap<String, i64> {
    let entry = |command: &Reply| match command.items() {
        [Reply::Bulk(name), Reply::Int(arity), ..] => (String::from_utf8_lossy(name).into_owned(), *arity),
        other => panic!("{other:?}"),
    };
    client.call(&["command"]).items().iter().map(entry).collect()
}

#[test]
fn every_command_needs_its_role() {
    let peer = Peer::start(None);
    let arities = arities(&mut Client::with_token(&peer, &peer.secure()));
    let expected = [OPEN, READ, WRITE, ADMIN].into_iter().flat_map(str::split_whitespace);
    let expected: BTreeSet<&str> = expected.map(|name| name.split('|').next().expect("a name")).collect();
    assert_eq!(arities.keys().map(String::as_str).collect::<BTreeSet<_>>(), expected, "each command needs an entry");

    let users = [
        ("other", peer.add_user("other", &["admin:map:redis2", "admin:pipeline:redis"])),
        ("reader", peer.add_user("reader", &["read:map:redis"])),
        ("writer", peer.add_user("writer", &["write:map:redis"])),
        ("keeper", peer.add_user("keeper", &["admin:map:redis"])),
    ];
    let mut clients = users.each_ref().map(|(_, token)| Client::with_token(&peer, token));
    let mut anonymous = Client::new(&peer);
    for (least, names) in [(1, READ), (2, WRITE), (3, ADMIN)] {
        for name in names.split_whitespace() {
            // The role is checked before the arguments are read. With these, no blocking command waits.
            let mut args: Vec<&str> = name.split('|').collect();
            args.resize(args.len().max(arities[args[0]].unsigned_abs() as usize), "x");
            assert_eq!(anonymous.error(&args), NOAUTH, "{name}");
            for (rank, ((user, token), client)) in users.iter().zip(&mut clients).enumerate() {
                let error = client.error(&args);
                if rank < least {
                    assert!(error.starts_with(&format!("NOPERM User {user} has no permissions")), "{name}: {error}");
                    continue;
                }
                assert!(!error.starts_with("NOPERM") && !error.starts_with("NOAUTH"), "{user}, {name}: {error}");
                assert_eq!((client.call(&["reset"]), client.call(&["auth", token])), (Reply::status("RESET"), OK));
            }
        }
    }
    assert!(anonymous.error(&["hello", "3"]).starts_with("NOAUTH HELLO must be called"));
    assert_eq!(anonymous.call(&["quit"]), OK);

    let [_, reader, writer, _] = &mut clients;
    assert_eq!(writer.call(&["set", "k", "1"]), OK);
    assert!(reader.error(&["eval", "return redis.call('del', 'k')", "1", "k"]).contains("not allowed from read-only"));
    assert_eq!(reader.call(&["eval", "return redis.call('get', 'k')", "1", "k"]), Reply::bulk("1"));
    assert_eq!(writer.call(&["eval", "return redis.call('del', 'k')", "1", "k"]), Reply::Int(1));
    let has_entry = |words: [&str; 2]| peer.audit_log().lines().any(|line| words.iter().all(|it| line.contains(it)));
    until("the audit log has the flush", || has_entry(["keeper", "redis.script-flush"]));
    until("the audit log has a refusal", || has_entry(["\"other\"", "map:redis"]));
}

#[test]
fn logins_with_passwords_and_tokens() {
    let peer = Peer::start(None);
    let mut client = Client::new(&peer);
    assert!(client.error(&["auth", "x"]).starts_with("ERR AUTH <password> called without any password"));
    assert_eq!(client.call(&["set", "k", "1"]), OK);
    peer.secure();
    assert_eq!(client.error(&["get", "k"]), NOAUTH, "a connection from before the first user");

    let token = peer.add_user("ann", &["write:map:redis"]);
    for wrong in [&["auth", "ann", "wrong"][..], &["auth", "nobody", PASSWORD], &["auth", PASSWORD]] {
        assert_eq!(client.error(wrong), "WRONGPASS invalid username-password pair or user is disabled.");
    }
    for login in [
        &["auth", "ann", PASSWORD][..],
        &["auth", &token],
        &["auth", "ann", &token],
        &["hello", "2", "auth", "default", &token],
    ] {
        assert_eq!(client.error(login), "");
        assert_eq!(client.call(&["acl", "whoami"]), Reply::bulk("ann"));
        assert_eq!(client.call(&["reset"]), Reply::status("RESET"));
        assert_eq!(client.error(&["get", "k"]), NOAUTH);
    }

    assert_eq!(exchange(&peer, b"*11\r\n"), "-ERR Protocol error: unauthenticated multibulk length\r\n");
    assert_eq!(exchange(&peer, b"*1\r\n$16385\r\n"), "-ERR Protocol error: unauthenticated bulk length\r\n");
    let pipeline =
        format!("auth {token}\r\n*3\r\n$3\r\nset\r\n$1\r\nk\r\n$20000\r\n{}\r\nquit\r\n", "v".repeat(20_000));
    assert_eq!(exchange(&peer, pipeline.as_bytes()), "+OK\r\n+OK\r\n+OK\r\n", "the limits end with the login");

    until("guessing is limited", || client.error(&["auth", "ann", "guess"]).starts_with("ERR KS"));
    let records = peer.process.log() + &peer.audit_log();
    assert!(!records.contains(&token) && !records.contains(PASSWORD));
}

#[test]
fn a_revocation_reaches_open_connections() {
    let peer = Peer::start(None);
    let mut root = Client::with_token(&peer, &peer.secure());
    let token = peer.add_user("ann", &["read:map:redis", "write:map:redis"]);
    let [mut plain, mut queued, mut blocked, mut subscriber] = [(); 4].map(|()| Client::with_token(&peer, &token));
    assert_eq!(plain.call(&["set", "k", "1"]), OK);
    assert_eq!((queued.call(&["multi"]), queued.call(&["set", "k", "2"])), (OK, Reply::status("QUEUED")));
    // The reply to PING is sent when BLPOP begins to wait.
    blocked.0.send(&["ping"]).and_then(|()| blocked.0.send(&["blpop", "jobs", "0"])).expect("sent");
    assert_eq!(blocked.0.receive().expect("a reply"), Reply::status("PONG"));
    assert_eq!(subscriber.error(&["subscribe", "news"]), "");

    peer.run(&["user", "revoke", "ann", "write:map:redis"]);
    assert!(matches!(blocked.0.receive(), Ok(Reply::Error(text)) if text.starts_with("NOPERM User ann")));
    assert!(plain.error(&["set", "k", "3"]).starts_with("NOPERM"));
    assert!(queued.error(&["exec"]).starts_with("NOPERM"));
    assert_eq!(plain.call(&["get", "k"]), Reply::bulk("1"));
    assert_eq!(root.call(&["publish", "news", "one"]), Reply::Int(1));
    assert_eq!(subscriber.0.receive().expect("a message"), Reply::bulks(["message", "news", "one"]));

    peer.run(&["user", "delete", "ann"]);
    assert_eq!(subscriber.0.receive().expect("an error"), Reply::Error(NOAUTH.to_owned()));
    assert!(subscriber.0.receive().is_err_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof));
    assert_eq!(plain.error(&["get", "k"]), NOAUTH);
}

#[test]
fn import_needs_write_on_the_map() {
    if !has("redis", "redis-server", &["--version"]) {
        return;
    }
    let (target, port) = (Peer::start(None), free_ports(1).expect("a port")[0].to_string());
    let mut server = Command::new("redis-server");
    server.args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--dir"]).arg(target.path("files"));
    let _server = PeerProcess::spawn(&mut server, &target.path("redis.log")).expect("starts");
    let url = format!("redis://127.0.0.1:{port}");
    let write = || Connection::open(&Url::parse(&url).expect("a URL"))?.call(&["hset", "h", "f", "v"]);
    until("Redis has a key", || write().is_ok());
    let mut root = Client::with_token(&target, &target.secure());
    assert_eq!(root.call(&["dbsize"]), Reply::Int(0));
    for (role, is_allowed) in [("read", false), ("write", true)] {
        let token = target.add_user(role, &[&format!("{role}:map:redis")]);
        let (is_ok, text) = said(target.command(&["import", "--from-redis", &url]).env("KEYSTEAD_TOKEN", token), "");
        assert_eq!((is_ok, text.contains("KS6004")), (is_allowed, !is_allowed), "{text}");
        assert_eq!(root.call(&["hlen", "h"]), Reply::Int(is_allowed.into()));
    }
}

#[test]
fn redis_cli_uses_tls_and_plaintext_is_refused() {
    let peer = Peer::start(Some("required"));
    let token = peer.secure();
    assert!(exchange(&peer, format!("auth {token}\r\nping\r\n").as_bytes()).starts_with("-ERR this peer requires TLS"));
    if !has("redis", "redis-cli", &["--tls", "--version"]) {
        return;
    }
    let cli = |secret: Option<&str>, args: &[&str], input: &str| {
        let mut command = Command::new("redis-cli");
        command.args(["-p", &peer.redis.to_string(), "--tls", "--cacert"]).arg(peer.path("ca.crt"));
        said(command.args(args).envs(secret.map(|secret| ("REDISCLI_AUTH", secret))), input).1.trim().to_owned()
    };
    assert_eq!(cli(None, &["ping"], ""), NOAUTH);
    // Larger than the buffers of TLS and the socket, so that an unflushed end would show.
    let value = "v".repeat(3 << 20);
    assert_eq!(cli(Some(PASSWORD), &["--user", "root", "-x", "set", "k"], &value), "OK");
    assert!(cli(Some(&token), &["-3", "get", "k"], "") == value);
    let [certificate, key] = ["n1.crt", "n1.key"].map(|name| peer.path(name).display().to_string());
    assert_eq!(
        cli(None, &["--cert", &certificate, "--key", &key, "flushall"], ""),
        "OK",
        "a peer certificate is admin"
    );
}

#[test]
fn strangers_who_fill_the_listener_make_room_for_users() {
    let peer = Peer::with_limits(None, "max_connections = 16");
    let token = peer.secure();
    let mut earlier = Client::with_token(&peer, &token);
    assert_eq!(earlier.error(&["ping"]), "");
    let mut strangers = Vec::new();
    for _ in 0..40 {
        let mut stranger = Client::new(&peer);
        assert_eq!(stranger.error(&["ping"]), NOAUTH);
        strangers.push(stranger);
    }
    assert_eq!(Client::with_token(&peer, &token).error(&["ping"]), "");
    assert_eq!(earlier.error(&["ping"]), "");
    assert!(strangers[0].0.send(&["ping"]).and_then(|()| strangers[0].0.receive()).is_err(), "it was closed");
}
