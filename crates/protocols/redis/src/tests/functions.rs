//! `FUNCTION` and `FCALL`.

use super::differential::{call, start_redis};
use super::*;

const LIBRARY: &str = "\"#!lua name=shop\\nlocal step = 2\\nredis.register_function('add', function(keys, args) \
                       return redis.call('incrby', keys[1], args[1] * step) end)\"";
const READER: &str = "\"#!lua name=view\\nredis.register_function{function_name='run', description='text', \
                      flags={'no-writes'}, callback=function(keys, args) return redis.call(args[1], keys[1]) end}\"";

#[test]
fn functions_agree_with_redis_server() {
    let Some((_server, mut redis)) = start_redis() else { return };
    let mut client = Client::new();
    let load = |code: &str| format!("function load \"#!lua name=other\\n{code}\"");
    let lines = format!(
        "fcall add 1 k 1|function load {LIBRARY}|function load {LIBRARY}|function load replace {LIBRARY}|\
         fcall ADD 1 k 3|fcall_ro add 1 k 3|fcall add 2 k|function list withcode|function load {READER}|fcall_ro run 1 k get|\
         fcall run 1 k incr|function list libraryname v*|function stats|function delete shop|function delete shop|\
         fcall add 1 k 1|function load 'return 1'|function load \"#!js name=a\\n\"|function load \"#!lua\\n\"|\
         function load \"#!lua name=a-b\\n\"|function kill|function flush now|function restore x"
    );
    let failing = [
        "",
        "redis.call('ping')",
        "x x",
        "redis.register_function('run', function() end)",
        "redis.register_function('a b', function() end)",
        "redis.register_function{function_name='f', callback=function() end, flags={'x'}}",
    ];
    for line in lines
        .split('|')
        .map(str::to_owned)
        .chain(failing.map(load))
        .chain(["function flush".into(), "function list".into()])
    {
        match (call(&mut redis, &words(&line)), client.ask(&line)) {
            // The texts from Lua differ in their places.
            (Reply::Error(wanted), Reply::Error(_))
                if wanted.contains("user_function") || wanted.contains("Error reg") => {}
            (wanted, got) => assert_eq!(got, wanted, "{line}"),
        }
    }
    // Redis compresses its dump.
    call(&mut redis, &words(&format!("function load {LIBRARY}")));
    let Reply::Bulk(dump) = call(&mut redis, &words("function dump")) else { panic!() };
    assert_eq!(client.call(vec!["function".into(), "restore".into(), dump.clone()]), Reply::status("OK"));
    assert!(matches!(client.call(vec!["function".into(), "restore".into(), dump]), Reply::Error(_)));
    let Reply::Bulk(dump) = client.ask("function dump") else { panic!() };
    assert_eq!(call(&mut redis, &["function".into(), "restore".into(), dump, "flush".into()]), Reply::status("OK"));
    assert_eq!(client.ask("fcall add 1 k 1"), call(&mut redis, &words("fcall add 1 k 1")));
}

#[test]
fn a_call_sees_the_latest_library() {
    let mut client = Client::new();
    let tripled = LIBRARY.replace("= 2", "= 3");
    let lines = format!("function load {LIBRARY}\nfcall add 1 k 1\nfunction load replace {tripled}\nfcall add 1 k 1");
    assert_eq!(client.text(&lines), "$4 shop :2 $4 shop :5");
    client.another().text(&format!("function load replace {LIBRARY}"));
    assert_eq!(client.text("multi\nfcall add 1 k 1\nexec"), "+OK +QUEUED *1 :7");
    assert!(client.text("multi\nfunction flush\nexec").contains("EXECABORT"));
    assert_eq!(Client::new().text("function flush"), "+OK");
}

#[test]
fn stored_libraries_have_golden_bytes() {
    let mut client = Client::new();
    let code = words(READER).remove(0);
    client.text(&format!("function load {READER}"));
    let golden =
        [&b"\x01\x04view"[..], &[code.len() as u8, 1], &code, b"\x01\x03run\x04text\x01\x09no-writes"].concat();
    assert_eq!(client.session.host.settings.lock().unwrap()["functions"].0, golden);
}

#[test]
fn a_function_cannot_keep_state_in_globals() {
    let mut client = Client::new();
    for change in ["left = 1", "redis = 1", "redis.left = 1", "setmetatable(_G, {})", "getmetatable(_G).__index = {}"] {
        client.text(&format!(
            "function load replace \"#!lua name=l\\nredis.register_function('f', function() {change} end)\""
        ));
        assert!(client.text("fcall f 0").contains("Attempt to modify a readonly table"), "{change}");
    }
}
