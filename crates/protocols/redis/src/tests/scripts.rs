//! Scripts that run in one interpreter, one after the other.

use super::*;

fn eval(client: &mut Client, source: &str) -> Reply {
    client.call(vec!["eval".into(), source.to_owned().into(), "1".into(), "k".into()])
}

#[test]
fn a_script_leaves_nothing_for_the_next() {
    let probe = "return {string.len('abc'), ('abc'):upper(), cjson.encode(1/3), type(rawget(_G, 'left')), \
                 type(rawget(table, 'left')), type(getmetatable(math)), type(getmetatable('').left), \
                 type(getmetatable(_G).left), (pcall(function() return left end)), redis.call('ping'), #KEYS, \
                 redis.error_reply('text'), bit.band(3, 1), select(2, pcall(cjson.encode, 1/0))}";
    let expected = eval(&mut Client::new(), probe);
    assert_eq!(expected.items().len(), 14, "{expected:?}");
    for change in [
        "string.len = function() return 0 end",
        "getmetatable('').__index.upper = string.lower",
        "getmetatable('').__index = {} getmetatable('').left = 1",
        "cjson.encode_number_precision(2) cjson.encode_invalid_numbers(true)",
        "rawset(_G, 'left', 1) table.left = 1 setmetatable(math, {})",
        "setmetatable(_G, nil) left = 1",
        "getmetatable(_G).__index = nil getmetatable(_G).left = 1",
        "redis.call, bit.band, KEYS[2] = nil, nil, 1 type, pcall, redis = nil",
        "loadstring('string.len = nil rawset(_G, [[left]], 1)')()",
        "redis.setresp(3) collectgarbage('stop')",
    ] {
        let mut client = Client::new();
        for _ in 0..2 {
            assert_eq!(eval(&mut client, change), Reply::Nil, "{change}");
            assert_eq!(eval(&mut client, probe), expected, "{change}");
        }
    }
    let own = "string.twice = function(text) return text .. text end return ('a'):twice()";
    assert_eq!(eval(&mut Client::new(), own), Reply::bulk("aa"));
}

#[test]
fn a_script_repeats_its_result_whatever_has_run_before() {
    for source in ["return tostring(math.random())", "redis.call('incr', 'k') return collectgarbage('count') * 1024"] {
        let first = eval(&mut Client::new(), source);
        eval(&mut Client::new(), "math.randomseed(7) local t = {} for i = 1, 1e4 do t[i] = {} end");
        let mut client = Client::new();
        assert_eq!(eval(&mut client, source), first, "{source}");
        assert!(matches!(&client.text("get k")[..], "$-1" | "$1 1"));
    }
    let mut client = Client::new();
    assert_ne!(eval(&mut client, "return math.random(1e9)"), eval(&mut client, "return math.random(1e9)"));
}

#[test]
fn a_shebang_that_forbids_writes_or_is_misspelt_keeps_a_script_from_writing() {
    let mut client = Client::new();
    for (shebang, error) in [
        ("#!lua flags=no-writes", "read-only scripts"),
        ("#!lua flags=allow-stale,no-writes", "read-only scripts"),
        ("#!lua flags=no-write", "Unexpected flag"),
        ("#!lua flag=no-writes", "Unknown lua shebang option"),
        ("#!luaflags=no-writes", "Unexpected engine"),
    ] {
        let reply = eval(&mut client, &format!("{shebang}\nreturn redis.call('incr', 'k')"));
        assert!(matches!(&reply, Reply::Error(text) if text.contains(error)), "{shebang}: {reply:?}");
    }
    assert!(client.text("script load \"#!lua flags=no-write\\nreturn 1\"").starts_with("-ERR Unexpected flag"));
    assert_eq!(eval(&mut client, "#!lua flags=no-writes\nreturn redis.call('exists', 'k')"), Reply::Int(0));
    assert_eq!(eval(&mut client, "#!lua flags=allow-oom\nreturn redis.call('incr', 'k')"), Reply::Int(1));
}

#[test]
fn a_script_lists_all_keys_that_match_or_is_refused() {
    let mut client = Client::new();
    client.text("mset {k}a 1 {k}b 1 other 1\nsadd {k}s x\nset {k}old 1 px 1");
    client.store().now_ms += 1;
    let changing = "redis.call('del', '{k}a') redis.call('set', '{k}c', 1) return redis.call('keys', '{k}*')";
    assert_eq!(eval(&mut client, changing), Reply::bulks(["{k}b", "{k}c", "{k}s"]));
    let scan = "eval \"return redis.call('scan', 0, 'match', '{k}*', 'count', 1, 'type', 'set')\" 0";
    assert_eq!(client.text(scan), "*2 $1 0 *1 $4 {k}s");
    for call in ["'keys', '*'", "'keys', '*{k}a'", "'keys', '{}*'", "'keys', '{k*}'", "'scan', 0"] {
        let reply = eval(&mut client, &format!("return redis.call({call})"));
        assert!(matches!(&reply, Reply::Error(text) if text.contains("one slot")), "{call}: {reply:?}");
    }
}

#[test]
fn each_script_has_all_of_its_memory() {
    let mut client = Client::new();
    let large = "redis.call('incr', 'k') local t = {} for i = 1, 60 do t[i] = ('x'):rep(1e6 - i) end return #t";
    for _ in 0..3 {
        eval(&mut client, "local t = {} for i = 1, 5e4 do t[i] = {} end");
        assert_eq!(eval(&mut client, large), Reply::Int(60));
        assert_eq!(eval(&mut client, &large.replace("60", "70")), Reply::Error("ERR aborted".to_owned()));
    }
    assert_eq!(client.text("get k"), "$1 3");
}
