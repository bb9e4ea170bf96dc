//! Transactions, scripts, subscriptions, redirects and expiry.

use super::*;
use crate::unit::{Effect, Work};
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn a_plain_client_uses_keys_of_any_slots() {
    let mut client = Client::new();
    assert_eq!(client.text("mset a 1 b 2 {a}c 3\nmget b x {a}c a"), "+OK *4 $1 2 $-1 $1 3 $1 1");
    assert_eq!(client.text("rename b c\nrename c b"), "+OK +OK");
    assert_eq!(client.text("exists a b a\nping\ndel a b x\ndbsize"), ":3 +PONG :2 :1");
    assert_eq!(client.text("nope a"), "-ERR unknown command 'nope', with args beginning with: 'a'");
}

#[test]
fn a_command_that_is_too_large_to_be_atomic_has_no_effect() {
    let (mut client, large) = (Client::new(), Bytes::from(vec![b'x'; 7 << 20]));
    for name in ["mset", "msetnx"] {
        let reply = client.call(vec![name.into(), "a".into(), large.clone(), "b".into(), large.clone()]);
        assert!(matches!(&reply, Reply::Error(text) if text.contains("nothing was written")), "{name}: {reply:?}");
        assert_eq!(client.text("exists a b"), ":0");
    }
}

#[test]
fn a_cluster_client_is_refused_keys_of_several_slots() {
    let mut client = Client::within_slots();
    client.text("cluster slots");
    for command in ["mset b 1 c 2", "mget b c", "del b c", "exists b c", "rename b c"] {
        assert!(client.text(command).starts_with("-CROSSSLOT"), "{command}");
    }
    assert_eq!(client.text("mset b 1 {b}d 3\nmget {b}d b"), "+OK *2 $1 3 $1 1");
    assert!(client.text("multi\nincr b\nincr c\nexec").contains("-CROSSSLOT"));
}

#[test]
fn only_a_client_that_asked_for_the_placement_is_redirected() {
    let mut client = Client::new();
    assert_eq!(client.text("get a"), "$-1");
    assert!(client.text("cluster nodes").contains("h:1@0 myself,master - 0 0 7 connected 0-8191\n"));
    assert_eq!(client.text("get a\nget b"), "-MOVED 15495 h:2 $-1");
    assert_eq!(client.ask("cluster slots").items()[1].items()[..2], [Reply::Int(8192), Reply::Int(16383)]);
}

#[test]
fn a_transaction_runs_whole_or_not_at_all() {
    let mut client = Client::new();
    let replies = client.text("multi\nincr a\nping\nlpop a\nblpop {a}l 0\nexec");
    assert!(replies.ends_with("*4 :1 +PONG -WRONGTYPE Operation against a key holding the wrong kind of value *-1"));
    assert!(client.text("multi\nincr a\nnope\nexec").contains("-EXECABORT"));
    client.text("watch a");
    client.another().text("incr a");
    assert_eq!(client.text("multi\nincr a\nexec"), "+OK +QUEUED *-1");
    assert_eq!(client.text("watch a {a}x\nmulti\nincr a\nexec"), "+OK +OK +QUEUED *1 :3");
}

#[test]
fn keys_expire_by_the_partitions_time() {
    let mut client = Client::new();
    client.text("set a 1 px 1500\nincr a\nhset h f v\nexpire h 2\nhset h g v");
    assert_eq!(client.text("pttl a\nttl h"), ":1500 :2");
    client.store().now_ms += 1500;
    assert_eq!(client.text("get a\nhlen h"), "$-1 :2");
}

#[test]
fn subscribers_get_messages_in_their_protocol() {
    let mut old = Client::new();
    let (mut new, mut publisher) = (old.another(), old.another());
    assert_eq!(old.text("subscribe news\nping"), "*3 $9 subscribe $4 news :1 *2 $4 pong $0");
    assert!(old.text("get a").starts_with("-ERR Can't execute 'get'"));
    assert!(new.text("hello 3\npsubscribe n*\nget a").ends_with(">3 $10 psubscribe $2 n* :1 _"));
    assert_eq!(publisher.text("publish news hi\npubsub numsub news\npubsub numpat"), ":2 *2 $4 news :1 :1");
    assert_eq!(old.inbox.0.lock().unwrap()[..], ["*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n"]);
    assert!(new.inbox.0.lock().unwrap()[0].starts_with(b">4\r\n$8\r\npmessage"));
    publisher.text("eval \"redis.call('publish', 'news', 'again')\" 0");
    assert_eq!(old.inbox.0.lock().unwrap().len(), 2);
    drop((old, new));
    assert_eq!(publisher.text("publish news hi"), ":0");
}

#[test]
fn a_blocked_read_of_a_stream_fixes_its_position() {
    let mut client = Client::new();
    client.text("xadd s 5-1 f v");
    let work = Work::Command(words("xread block 70 streams s $"));
    let answer = client.store().run(&Unit::new(Some(slot_of(b"s")), false, work));
    assert_eq!(
        answer.effects,
        [Effect::Block { timeout_ms: 70, revision: 1, retry: words("xread block 70 streams s 5-1") }]
    );
}

fn eval(client: &mut Client, script: &str, rest: &str) -> String {
    client.text(&format!("eval \"{script}\" {rest}"))
}

#[test]
fn scripts_run_in_their_slot_and_are_cached() {
    let mut client = Client::within_slots();
    assert_eq!(eval(&mut client, "return redis.call('incrby', KEYS[1], ARGV[1] * 2)", "1 a 4"), ":8");
    assert_eq!(eval(&mut client, "return redis.call('incr', 'a')", "0"), ":9");
    assert!(eval(&mut client, "return redis.call('incr', 'b')", "1 a").contains("non local key"));
    assert!(client.text("eval_ro \"return redis.call('incr', 'a')\" 1 a").contains("read-only scripts"));
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    assert!(client.text(&format!("evalsha {digest} 0")).starts_with("-NOSCRIPT"));
    assert_eq!(client.text(&format!("script load 'return 1'\nevalsha {digest} 0")), format!("$40 {digest} :1"));
    assert!(client.text("script load 'return return'").starts_with("-ERR Error compiling script"));
    assert!(eval(&mut client, "return redis.call('lpop', 'a')", "1 a").starts_with("-WRONGTYPE"));
    let libraries =
        "local t = cmsgpack.unpack(cmsgpack.pack(cjson.decode(ARGV[1]))) return {t.a[2], bit.tohex(255, 2)}";
    assert_eq!(eval(&mut client, libraries, "0 '{\"a\":[1,\"x\"]}'"), "*2 $1 x $2 ff");
}

#[test]
fn scripts_are_confined_and_limited() {
    let mut client = Client::new();
    for name in ["os", "io", "require", "dofile", "debug", "coroutine", "newproxy"] {
        assert!(eval(&mut client, &format!("return {name}"), "0").contains("nonexistent global variable"), "{name}");
    }
    assert!(eval(&mut client, "x = 1", "0").contains("readonly table"));
    assert!(client.text("eval \"\\x1bLua\" 0").starts_with("-ERR Error compiling"));
    assert!(eval(&mut client, "local t = {} t[1] = t return t", "0").contains("stack limit"));
    assert!(eval(&mut client, "local t = {} t[1] = t return cjson.encode(t)", "0").contains("excessive nesting"));
    assert!(eval(&mut client, "return ('a'):rep(3e5):find(('.?'):rep(3e5))", "0").contains("4096 bytes"));
    assert!(eval(&mut client, "return ('a'):rep(1e5):gsub('', ('%0'):rep(1e6))", "0").contains("4 GiB"));
    assert!(eval(&mut client, "table.insert({}, -2e9, 1)", "0").contains("too far"));
    assert_eq!(eval(&mut client, "local t = {} table.insert(t, 2^32 + 1, 7) return t[1]", "0"), ":7");
    assert!(eval(&mut client, "table.insert(nil, 1)", "0").contains("user_script:1: bad argument #1 to 'insert'"));
    let lists = "local t = {'b', ('a'):rep(300)} table.sort(t) table.insert(t, 'c') table.insert(t, 1, 'd') \
                 return {table.remove(t, 1), #table.remove(t, 1), table.remove(t)}";
    assert_eq!(eval(&mut client, lists, "0"), "*3 $1 d :300 $1 c");
    assert!(eval(&mut client, "return unpack({1}, 0, 2147483647)", "0").contains("too many results"));
    assert_eq!(
        eval(&mut client, "return {('a.b'):gsub('%.', '-'), ('a.b'):find('.', 1, true), unpack({7})}", "0"),
        "*3 $3 a-b :2 :7"
    );
    let hog = "redis.call('set', 'a', 1) pcall(string.rep, 'x', 1e8) return 1";
    assert_eq!(eval(&mut client, hog, "1 a") + &client.text("exists a"), "-ERR aborted:0");
    let endless = ["eval", "while true do pcall(function() while true do end end) end", "0"].map(Bytes::from);
    let unit = Unit::new(None, true, Work::Command(endless.to_vec()));
    let environment = Environment { budget: 1 << 20, interrupt: Some(Arc::new(true.into())), ..Environment::default() };
    assert_eq!(execute(&Store::default(), &environment, &unit), None);
}

#[test]
fn a_script_stops_inside_library_functions() {
    let (text, pattern) = ("('a'):rep(200)", "('a*'):rep(30) .. 'b'");
    for script in [
        format!("{text}:find({pattern})"),
        format!("pcall(string.match, {text}, {pattern}, 1e30)"),
        format!("local _ = ('b' .. {text}):gsub({pattern}, '')"),
        format!("for _ in ('b' .. {text}):gmatch({pattern}) do end"),
        "string.find(12345678901234, ('.*'):rep(500) .. 'b')".to_owned(),
        "while true do ('a'):rep(2e7):find(('a'):rep(1e7) .. 'b', 1, true) end".to_owned(),
        "while true do (''):rep(3e8) end".to_owned(),
        "local s, t = ('a'):rep(2e5), {} for _ = 1, 5 do s = s .. s end for i = 1, 2e4 do t[i] = s end table.sort(t)"
            .to_owned(),
        "local e, t = {}, {} for i = 1, 1e5 do e[i], t[i] = 1, e end for i = 1, 1e5 do e[i] = nil end cjson.encode(t)"
            .to_owned(),
    ] {
        let work = Work::Command(vec!["eval".into(), script.clone().into(), "0".into()]);
        let (unit, flag) = (Unit::new(None, true, work), Arc::new(AtomicBool::new(false)));
        let environment = Environment { budget: 1 << 20, interrupt: Some(flag.clone()), ..Environment::default() };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // Long enough for the script to start, after which only the flag can end it.
                std::thread::sleep(std::time::Duration::from_millis(300));
                flag.store(true, Ordering::Relaxed);
            });
            assert_eq!(execute(&Store::default(), &environment, &unit), None, "{script}");
        });
    }
}

#[test]
fn searches_in_scripts_keep_luas_positions() {
    let mut client = Client::new();
    for (call, expected) in [
        ("('abcabc'):find('bc', 3)", "*2 :5 :6"),
        ("('abcabc'):find('bc', -2, true)", "*2 :5 :6"),
        ("('abcabc'):find('bc', -9)", "*2 :2 :3"),
        ("('abc'):find('', 9)", "*2 :4 :3"),
        ("('abc'):find('x')", "*0"),
        ("string.find(1234, 3, '2')", "*2 :3 :3"),
        ("('a=1'):match('^(%a)=(%d)$')", "*2 $1 a $1 1"),
        ("('aaa'):gsub('a', 'b', 2)", "*2 $3 bba :2"),
        ("('x y'):gmatch('%a')()", "*1 $1 x"),
    ] {
        assert_eq!(eval(&mut client, &format!("return {{{call}}}"), "0"), expected, "{call}");
    }
    assert!(eval(&mut client, "return ('a'):find('a', {})", "0").contains("number expected"));
    assert!(eval(&mut client, "return ('a'):find('[a')", "0").contains("malformed pattern"));
    assert!(eval(&mut client, "\\nfor _ in ('a'):gmatch('[a') do end", "0").contains("user_script:2: malformed"));
}

#[test]
fn oversized_strings_and_writes_are_refused_and_change_nothing() {
    let mut client = Client::new();
    assert_eq!(client.text("setrange a 8388607 x"), ":8388608");
    assert!(client.text("append a x").contains("8 MiB"));
    assert!(client.text("multi\ncopy a {a}1\ncopy a {a}2\nexec").contains("12 MiB; nothing was written"));
    assert_eq!(client.text("dbsize"), ":1");
    assert!(client.text(&format!("get {}", "k".repeat(65_537))).contains("64 KiB"));
}

#[test]
fn padding_counts_towards_the_budget() {
    let mut client = Client::new();
    for command in ["setrange a 100000 x", "setbit b 800000 1", "bitfield c set u8 800000 1"] {
        client.text(command);
        assert!(client.store().spent >= 100_000, "{command}");
    }
}

#[test]
fn a_script_takes_more_arguments_than_the_lua_stack_holds() {
    let arguments = vec![Bytes::from("x"); 10_000];
    assert_eq!(Client::new().call([words("eval 'return #ARGV' 0"), arguments].concat()), Reply::Int(10_000));
}

#[test]
fn a_script_without_keys_keeps_its_place_in_a_pipeline() {
    assert_eq!(Client::new().text("incr a\neval \"return redis.call('incr', 'a')\" 0\nincr a"), ":1 :2 :3");
}

#[test]
fn dumps_restore_to_the_same_value() {
    let mut client = Client::new();
    for (write, read) in
        [("set k 1", "get"), ("hset k a b", "hgetall"), ("sadd k a b", "smembers"), ("zadd k 1.5 a", "zpopmin")]
    {
        client.text(&format!("del k copy\n{write}"));
        let payload = client.ask("dump k").bytes().unwrap().clone();
        assert_eq!(client.call([words("restore copy 0"), vec![payload]].concat()), crate::reply::OK);
        assert_eq!(client.text(&format!("{read} copy")), client.text(&format!("{read} k")));
    }
}

#[test]
fn a_pattern_that_nearly_matches_everywhere_is_answered_or_refused() {
    let (mut client, half) = (Client::new(), "a".repeat(8_000));
    let mut subscriber = client.another();
    client.text(&format!("set {half}{half} 1\nhset h {half}{half} 1"));
    subscriber.text(&format!("subscribe {half}{half}"));
    assert_eq!(client.text(&format!("keys *{half}b\nkeys *{half}b*")), "*0 *0");
    let slow =
        ["keys", "scan 0 match", "hscan h 0 match", "pubsub channels"].map(|start| format!("{start} *[{half}]b"));
    for command in slow {
        assert!(client.text(&command).contains("limit of steps"), "{command:.20}");
    }
}

#[test]
fn a_message_passes_a_costly_pattern_in_slices_and_reaches_every_subscriber() {
    let (mut client, channel) = (Client::new(), format!("{}xb", "a".repeat(80_000)));
    let mut subscriber = client.another();
    let nearly = &channel[..250];
    subscriber.text(&format!("subscribe {channel}\npsubscribe *{nearly}?b *{nearly}?c a*"));
    client.text(&format!("eval \"redis.call('publish', ARGV[1], 'm')\" 0 {channel}"));
    assert_eq!(subscriber.inbox.0.lock().unwrap().len(), 3);
    assert_eq!(client.text(&format!("publish {channel} m")), ":3");
    assert!(client.pauses > 2 && !subscriber.inbox.1.load(Relaxed));

    let query = Query::Publish(crate::hub::Topic::Channel, channel.into(), "m".into());
    let mut abandoned = Box::pin(client.session.host.hub.answer_in_slices(&query));
    assert!(abandoned.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    drop(abandoned);
    assert!(subscriber.inbox.1.load(Relaxed) && !client.inbox.1.load(Relaxed));
}

#[test]
fn a_computed_score_keeps_the_sign_of_zero() {
    let mut client = Client::new();
    client.text("zadd {z}x 0 a\nzadd {z}y 0 b");
    assert_eq!(client.text("zunion 2 {z}x {z}y weights 1 -1 withscores"), "*4 $1 a $1 0 $1 b $2 -0");
}

#[test]
fn nothing_of_a_script_is_committed_when_its_rest_is_refused() {
    let mut client = Client::within_slots();
    let mut subscriber = client.another();
    subscriber.text("subscribe news");
    client.text("zadd due 1 job");
    let start = "redis.call('zpopmin', 'due') redis.call('publish', 'news', 1)";
    for rest in [
        "redis.call('rpush', 'queue', 'job')",
        "redis.pcall('rpush', 'queue', 'job')",
        "pcall(redis.call, 'rename', 'due', 'queue')",
        "redis.call('keys', '*')",
        "return redis.pcall('dbsize')",
        "redis.call('setrange', '{due}x', 9e6, 'x')",
        "redis.call('xadd', '{due}s', '*', 'f', 'v') redis.call('dump', '{due}s')",
        "local big = ('x'):rep(7e6) return {big, big}",
        "local t = {} t[1] = t return t",
        "cjson.decode(('['):rep(200))",
        "cmsgpack.unpack(('\\\\145'):rep(200))",
        "string.find('', ('.'):rep(5000))",
    ] {
        for keys in ["1 due", "0"] {
            assert!(eval(&mut client, &format!("{start} {rest}"), keys).contains("nothing was written"), "{rest}");
            assert_eq!(client.text("zcard due"), ":1", "{rest}");
        }
    }
    let queued = format!("multi\nset {{due}}a 1\neval \"{start} redis.call('get', 'queue')\" 1 due\nzcard due\nexec");
    assert!(client.text(&queued).ends_with(" :1"));
    assert_eq!(client.text("get {due}a"), "$1 1");
    assert!(subscriber.inbox.0.lock().unwrap().is_empty());

    let own_error = format!("{start} redis.pcall('dbsize') return redis.error_reply('MINE no size')");
    assert_eq!(eval(&mut client, &own_error, "1 due"), "-MINE no size; nothing was written");

    // As in Redis, a script's own mistake undoes nothing.
    assert!(eval(&mut client, &format!("{start} redis.call('lpop', '{{due}}a')"), "1 due").starts_with("-WRONGTYPE"));
    assert_eq!(client.text("zcard due"), ":0");
}

#[test]
fn a_transaction_takes_a_scripts_resp3_replies_apart() {
    let script = "eval \"redis.setresp(3) return {true, {big_number = '12'}}\" 1 a";
    assert!(Client::new().text(&format!("hello 3\nmulti\n{script}\nping\nincr a\nexec")).ends_with("#t (12 +PONG :1"));
}

#[test]
fn a_streams_full_description_lists_entries_groups_and_consumers() {
    let mut client = Client::new();
    client.text("xadd s 1-1 a 1\nxadd s 2-1 b 2\nxgroup create s g 0\nxreadgroup group g ann streams s >");
    let full = client.text("xinfo stream s full count 1");
    let plain = full.split(' ').filter(|word| !word.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ");
    let expected = "length :2 radix-tree-keys :1 radix-tree-nodes :2 last-generated-id 2-1 max-deleted-entry-id 0-0 \
                    entries-added :2 recorded-first-entry-id 1-1 entries 1-1 a 1 groups name g last-delivered-id 2-1 \
                    entries-read :2 lag :0 pel-count :2 pending 1-1 ann :NOW :1 consumers name ann seen-time :NOW \
                    active-time :NOW pel-count :2 pending 1-1 :NOW :1";
    assert_eq!(plain, expected.replace("NOW", "1800000000000"));
    assert_eq!(client.text("xinfo stream s full count 0").matches("2-1").count(), 5);
    assert!(client.text("xinfo stream s full count").starts_with("-ERR unknown subcommand or wrong number"));
}

#[test]
fn a_move_to_a_set_that_has_the_member_does_not_write_it() {
    let mut client = Client::new();
    client.text("sadd {s}a 1\nsadd {s}b 1\nwatch {s}b");
    client.another().text("smove {s}a {s}b 1");
    assert_eq!(client.text("multi\nscard {s}b\nexec"), "+OK +QUEUED *1 :1");
}

#[test]
fn approximate_trimming_removes_the_blocks_that_redis_would() {
    let mut client = Client::new();
    client.text(&"xadd s * f v\n".repeat(300));
    assert_eq!(client.text("xtrim s maxlen 255\nxtrim s maxlen ~ 144"), ":45 :55");
    assert_eq!(client.text("config set stream-node-max-entries 10\nxtrim s maxlen ~ 144"), "+OK :50");
}

#[test]
fn a_transaction_can_unsubscribe() {
    let mut client = Client::new();
    client.text("hello 3\nsubscribe a b");
    assert_eq!(client.text("multi\nunsubscribe a\nexec"), "+OK +QUEUED *1 >3 $11 unsubscribe $1 a :1");
}
