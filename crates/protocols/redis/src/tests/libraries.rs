//! The libraries of scripts, compared with those of `redis-server`.

use super::differential::{call, start_redis};
use super::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

fn script(source: &str, argument: &[u8]) -> Vec<Bytes> {
    vec!["eval".into(), source.to_owned().into(), "1".into(), "k".into(), argument.to_vec().into()]
}

/// Runs each script with its argument on both, in both protocols.
fn compare(cases: impl IntoIterator<Item = (String, Vec<u8>)>) {
    let Some((_server, mut redis)) = start_redis() else { return };
    let (mut client, mut failures) = (Client::new(), Vec::new());
    for (source, argument) in cases {
        for hello in ["hello 2", "hello 3"] {
            for setup in [hello, "flushall"] {
                drop((call(&mut redis, &words(setup)), client.ask(setup)));
            }
            let args = script(&source, &argument);
            let (wanted, got) = (call(&mut redis, &args), client.call(args));
            if wanted != got {
                failures
                    .push(format!("{source} with {}\n  redis {wanted:?}\n  ours  {got:?}", argument.escape_ascii()));
                break;
            }
        }
    }
    assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures[..failures.len().min(30)].join("\n"));
}

#[test]
fn chosen_scripts_agree_with_redis_server() {
    let lines = include_str!("scripts.txt").lines().filter(|line| !line.starts_with('#'));
    compare(lines.map(|line| (line.replace(" NEWLINE ", "\n"), (0..=255).collect())));
}

#[test]
fn random_json_agrees_with_redis_server() {
    const PIECES: &str = r#"[|]|[|]|,|,|{"a":|}|"x"|"\u00e9\n"|"\ud83d\ude00"|"\ud83d"|"\q"|"|1|-|0|.5|e3|1e999|0x1F|+2|inf|nan|null|true| |123456789012345|0.00001"#;
    let (pieces, mut random) = (PIECES.split('|').collect::<Vec<_>>(), StdRng::seed_from_u64(1));
    let source = "local ok, value = pcall(cjson.decode, ARGV[1]) if not ok then return value end \
                  return {cmsgpack.pack(value == value and value), select(2, pcall(cjson.encode, value))}";
    compare((0..400).map(|_| {
        let text: String = (0..random.random_range(1..4)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        (source.to_owned(), if random.random() { format!("[{text}]") } else { text }.into_bytes())
    }));
}

#[test]
fn random_structs_agree_with_redis_server() {
    let options =
        ["b", "B", "h", "H", "i", "I3", "i5", "l", "L", "T", "f", "d", "x", "s", "c2", "Bc0", ">", "<", "!", "!2"];
    let mut random = StdRng::seed_from_u64(2);
    let source = "local ok, data = pcall(struct.pack, ARGV[1], 12, -300, 70000.5, 2^40, -1, 255, 10, 11, 12, 13) \
                  if not ok then return 0 end \
                  local all = {pcall(struct.unpack, ARGV[1], data)} \
                  if not all[1] then return data end \
                  for at, each in ipairs(all) do all[at] = tostring(each) end \
                  return {data, all, (pcall(struct.size, ARGV[1])) and struct.size(ARGV[1])}";
    compare((0..200).map(|_| {
        let format: String = (0..random.random_range(1..6)).map(|_| *options.choose(&mut random).unwrap()).collect();
        (source.to_owned(), format.into_bytes())
    }));
}

#[test]
fn values_that_redis_refuses_or_cuts_are_encoded_whole() {
    let nested = "local t = {7} for _ = 1, 40 do t = {t} end return #cmsgpack.pack(t)";
    assert_eq!(Client::new().call(script(nested, b"")), Reply::Int(42));
    for (source, expected) in [
        ("tostring(select('#', cmsgpack.unpack(('\\1'):rep(7970))))", "7970"),
        ("type(cmsgpack.unpack(('\\145'):rep(64) .. '\\1'))", "table"),
        ("cjson.encode({[100] = 1})", r#"{"100":1}"#),
        ("cjson.encode({[true] = type})", r#"{"true":null}"#),
        ("cmsgpack.unpack('\\196\\1x')", "x"),
        ("cjson.encode_number_precision(16) and cjson.encode(2^53)", "9007199254740992"),
    ] {
        assert_eq!(Client::new().call(script(&format!("return {source}"), b"")), Reply::bulk(expected), "{source}");
    }
}

#[test]
fn the_libraries_have_limits() {
    let shared = "local s = ('x'):rep(1e6) local t = {} for i = 1, 100 do t[i] = s end";
    for (source, error) in [
        (format!("{shared} cjson.encode(t)"), "12 MiB"),
        (format!("{shared} cmsgpack.pack(t)"), "12 MiB"),
        (format!("{shared} struct.pack(('s'):rep(100), unpack(t))"), "12 MiB"),
        ("cjson.encode_sparse_array(false, 0) cjson.encode({[2^40] = 1})".to_owned(), "12 MiB"),
        ("struct.unpack(('b'):rep(1e4), ('x'):rep(1e4))".to_owned(), "too many results"),
        ("cmsgpack.unpack(('\\161x'):rep(1e4))".to_owned(), "too many"),
        ("cjson.decode_max_depth(1e6) cjson.decode(('{\"a\":'):rep(1e6))".to_owned(), "too many nested"),
        ("cjson.encode_max_depth(1e6) local t = {} t.a = t cjson.encode(t)".to_owned(), "excessive nesting"),
        ("local t = {} t.map = {a = t} return t".to_owned(), "stack limit"),
    ] {
        let reply = Client::new().call(script(&source, b""));
        assert!(matches!(&reply, Reply::Error(text) if text.contains(error)), "{source}: {reply:?}");
    }
}
