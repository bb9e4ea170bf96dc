//! Parsing, output and exit statuses of the commands, against a grid in memory.

use super::tree::Command;
use super::*;
use crate::error::{Code, Result};
use crate::types::{KeyCodec, ValueCodec};
use keystead_api::testing::{FakePeer, World};

fn try_parse(arguments: &[&str]) -> std::result::Result<Command, clap::Error> {
    parse::parse(std::iter::once("keystead").chain(arguments.iter().copied()).map(OsString::from).collect())
}

fn parse(arguments: &[&str]) -> Command {
    try_parse(arguments).unwrap_or_else(|error| panic!("{arguments:?}: {error}"))
}

async fn run_at(address: &str, arguments: &[&str]) -> Result<String> {
    let mut all = arguments.to_vec();
    all.extend(["--endpoint", address]);
    let mut out = Vec::new();
    parse(&all).run(&mut out).await?;
    Ok(String::from_utf8(out).expect("text"))
}

fn json(text: &str) -> serde_json::Value {
    serde_json::from_str(text).expect("JSON")
}

#[test]
fn the_commands_are_well_formed_and_each_help_has_an_example() {
    let mut command = parse::definition();
    command.build();
    command.clone().debug_assert();
    let mut leaves = Vec::new();
    for top in command.get_subcommands().filter(|sub| sub.get_name() != "help") {
        let name = top.get_name();
        let inner = top.get_subcommands().filter(|sub| sub.get_name() != "help");
        match top.has_subcommands() {
            true => leaves.extend(inner.map(|sub| (name, format!("{name} {}", sub.get_name()), sub.clone()))),
            false => leaves.push((name, name.to_owned(), top.clone())),
        }
    }
    for (top, name, sub) in &mut leaves {
        let help = sub.render_long_help().to_string();
        assert!(help.contains("Example") && help.contains(&format!("keystead {name}")), "{help}");
        let client_command = !["start", "demo", "dev", "cert", "completions"].contains(top);
        for option in ["--endpoint", "--token-file", "--allow-plaintext"] {
            assert_eq!(help.contains(option), client_command, "{option} in {help}");
        }
        assert_eq!(help.contains("--json"), *top != "start", "{help}");
    }
}

#[test]
fn wrong_usage_is_status_2_and_help_is_0() {
    let status =
        |arguments: &[&str]| run(std::iter::once("keystead").chain(arguments.iter().copied()).map(OsString::from));
    assert_eq!(status(&["put", "m"]), 2);
    assert_eq!(status(&["fly"]), 2);
    assert_eq!(status(&["bench", "--reads", "101"]), 2);
    assert_eq!(status(&["bench", "--total", "sum"]), 2, "an option of the other load");
    assert_eq!(status(&["bench", "--load", "pipeline", "--reads", "5"]), 2, "an option of the other load");
    assert_eq!(status(&["pipeline"]), 2);
    assert_eq!(status(&["drain", "n1", "--within", "18446744073709551615"]), 2);
    assert_eq!(status(&["create-map", "m", "--ttl", "10"]), 2);
    assert_eq!(status(&["create-map", "m", "--eviction", "fifo"]), 2);
    assert_eq!(status(&["rebalance", "plan", "--zone", "b"]), 2, "--zone requires --add");
    assert_eq!(status(&["rebalance", "plan", "--add", "1", "--weight", "0"]), 2);
    assert_eq!(status(&["put", "--help"]), 0);
    assert_eq!(status(&["start", "--listen", "0.0.0.0:1", "--data", "/nowhere"]), 2);
}

#[test]
fn values_may_start_with_a_hyphen_and_endpoints_are_a_list() {
    let Command::Put(put) = parse(&["put", "m", "-k", "-5", "--endpoint", "a:1,b:2"]) else { panic!("put") };
    assert_eq!((put.args.key.as_str(), put.args.value.as_deref()), ("-k", Some("-5")));
    assert_eq!(put.args.connection.endpoint, ["a:1", "b:2"]);
    let Command::Incr(incr) = parse(&["incr", "m", "k", "-5"]) else { panic!("incr") };
    assert_eq!(incr.args.delta, -5);
    let Command::Demo(demo) = parse(&["demo"]) else { panic!("demo") };
    assert_eq!((demo.rate, demo.events), (2000, 50_000));
}

#[test]
fn start_gathers_its_configuration() {
    let arguments = [
        "keystead",
        "start",
        "--name",
        "n1",
        "--listen",
        "127.0.0.1:7500",
        "--seeds",
        "127.0.0.1:7500,127.0.0.1:7501",
        "--data",
        "/d",
        "--partitions",
        "16",
        "--backend",
        "memory",
        "--zone",
        "z1",
        "--weight",
        "2",
        "--http",
        "127.0.0.1:7481",
    ];
    let Ok(Command::Start(start)) = parse::parse(arguments.map(OsString::from).into()) else { panic!("start") };
    let variable = |name: &str| (name == "KEYSTEAD_REPLICAS").then(|| "5".to_owned());
    let config = super::commands::start::configuration(&start, &variable).expect("good").config;
    assert_eq!((config.partitions, config.replicas, config.seeds.len()), (16, 5, 2));
    assert_eq!(config.backend, crate::config::Backend::Memory);
    assert!(!config.insecure);
}

#[tokio::test]
async fn maps_are_created_with_options() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let limited = ["create-map", "cache", "--ttl", "10m", "--max-bytes", "64MiB", "--eviction", "lru", "--json"];
    let shown = json(&run_at(&address, &limited).await.expect("created"));
    assert_eq!((&shown["ttl_ms"], &shown["max_bytes"]), (&600_000.into(), &67_108_864.into()));
    assert_eq!((&shown["eviction"], &shown["keys"]), (&"lru".into(), &"utf8".into()));
    assert_eq!(json(&run_at(&address, &limited).await.expect("there"))["id"], shown["id"]);
    let other = run_at(&address, &["create-map", "cache", "--ttl", "9m"]).await.expect_err("other options");
    assert_eq!(other.code, Code::MapExists);
    run_at(&address, &["put", "cache", "k", "v"]).await.expect("a write takes the map as it is");
    let unlimited = run_at(&address, &["create-map", "x", "--eviction", "lfu"]).await.expect_err("senseless");
    assert!(unlimited.what.contains("max_entries"), "{unlimited}");
}

#[tokio::test]
async fn members_are_removed_and_drained_and_moves_are_shown() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let at = |arguments: &'static [&'static str]| run_at(&address, arguments);
    let removed = json(&at(&["remove", "n1", "--no-wait", "--json"]).await.expect("a member"));
    assert_eq!((&removed["id"], &removed["state"]), (&"0000000000000007".into(), &"removing".into()));
    assert_eq!(at(&["drain", "n1", "--undo"]).await.expect("a member"), "n1 (0000000000000007) active\n");
    for command in ["remove", "drain"] {
        let error = run_at(&address, &[command, "n9"]).await.expect_err("no member");
        assert_eq!((error.code, error.code.exit_status()), (Code::NoSuchMember, 3));
    }
    let error = at(&["drain", "n1", "--within", "0"]).await.expect_err("it holds three replicas");
    assert!(error.code == Code::DeadlineExceeded && error.what.contains("3 replicas"), "{error}");
    let status = json(&at(&["rebalance", "status", "--json"]).await.expect("shown"));
    assert_eq!(status["moves"][0]["coming"], serde_json::json!(["n3"]));
    assert_eq!((&status["moves"][0]["why"], &status["moves"][0]["seconds_left"]), (&"drained".into(), &3.into()));
    assert_eq!((&status["pause"], &status["budgets"]["n1"]), (&serde_json::Value::Null, &(8 << 20).into()));
    let text = at(&["rebalance", "status"]).await.expect("shown");
    for part in [
        "COMES TO",
        "3.0 MiB of 9.0 MiB",
        "2.0 MiB/s",
        "is being drained",
        "1 of 2 partitions move; 6.0 MiB are left",
        "3 s",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let partitions = at(&["partitions"]).await.expect("shown");
    assert!(partitions.contains("+n3") && partitions.contains("moving"), "{partitions}");
}

#[tokio::test]
async fn a_rebalance_is_planned() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let at = |arguments: &'static [&'static str]| run_at(&address, arguments);
    let plan = json(&at(&["rebalance", "plan", "--add", "2", "--zone", "a,b", "--json"]).await.expect("a plan"));
    assert_eq!((&plan["missing"], &plan["moves"]), (&2.into(), &serde_json::json!([])));
    let text = at(&["rebalance", "plan", "--drain", "n1"]).await.expect("a plan");
    assert!(text.contains("nothing would move") && text.contains("nothing was changed"), "{text}");
    let error = at(&["rebalance", "plan", "--remove", "n9"]).await.expect_err("no member");
    assert_eq!(error.code, Code::NoSuchMember);
}

#[tokio::test]
async fn movement_is_paused_by_a_named_user_and_resumed() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let at = |arguments: &'static [&'static str]| run_at(&address, arguments);
    let paused = at(&["rebalance", "pause", "--by", "ann"]).await.expect("paused");
    assert_eq!(paused, "paused by ann; lost replicas are still re-created\n");
    assert!(at(&["rebalance", "status"]).await.expect("shown").contains("; paused by ann;"));
    let paused = json(&at(&["rebalance", "pause", "--by", "bob", "--repairs-too", "--json"]).await.expect("paused"));
    assert_eq!((&paused["pause"]["by"], &paused["pause"]["repairs_too"]), (&"bob".into(), &true.into()));
    let refused = at(&["rebalance", "pause", "--by", "no such name"]).await.expect_err("a name with spaces");
    assert_eq!(refused.code, Code::InvalidName);
    assert_eq!(at(&["rebalance", "resume"]).await.expect("resumes"), "data moves\n");
}

#[tokio::test]
async fn put_get_delete_and_incr() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let at = |arguments: &'static [&'static str]| run_at(&address, arguments);
    assert_eq!(at(&["put", "orders", "42", "open"]).await.expect("creates the map"), "revision 1 (majority-fsync)\n");
    assert_eq!(at(&["get", "orders", "42"]).await.expect("there"), "open\n");
    let shown = json(&at(&["get", "orders", "42", "--json"]).await.expect("there"));
    assert_eq!((&shown["value"], &shown["codec"], &shown["revision"]), (&"open".into(), &"utf8".into(), &1.into()));
    let shown = json(&at(&["put", "orders", "42", "shut", "--json"]).await.expect("put"));
    assert_eq!((&shown["ack"], &shown["revision"]), (&"majority-fsync".into(), &2.into()));
    assert_eq!(at(&["incr", "visits", "home"]).await.expect("incr"), "1\n");
    assert_eq!(at(&["incr", "visits", "home", "41"]).await.expect("incr"), "42\n");
    assert_eq!(at(&["delete", "orders", "42"]).await.expect("delete"), "deleted (majority-fsync)\n");
    let put = ["put", "orders", "43", "open", "--ttl", "90s"];
    run_at(&address, &put).await.expect("puts");
    let shown = json(&at(&["get", "orders", "43", "--json"]).await.expect("there"));
    assert_eq!((&shown["expires_ms"], &shown["value"]), (&90_000.into(), &"open".into()));
    assert!(at(&["touch", "orders", "43", "--ttl", "0s"]).await.expect("touch").starts_with("revision "));
    let shown = json(&at(&["get", "orders", "43", "--json"]).await.expect("there"));
    assert_eq!(shown.get("expires_ms"), None);
    for missing in
        [&["touch", "orders", "42"], &["get", "orders", "42"], &["delete", "orders", "42"], &["get", "nowhere", "42"]]
    {
        let error = run_at(&address, missing).await.expect_err("not there");
        assert_eq!(error.code.exit_status(), 3, "{error}");
    }
}

#[tokio::test]
async fn an_affinity_decides_where_an_entry_lives() {
    let peer = FakePeer::new(&World::new());
    let (address, _stop) = peer.serve().await;
    let beside = |arguments: &[&'static str]| {
        let all = [arguments, &["--affinity", "customer-7"]].concat();
        let address = address.clone();
        async move { run_at(&address, &all).await.expect("done") }
    };
    beside(&["put", "m", "k", "v"]).await;
    assert_eq!(beside(&["get", "m", "k"]).await, "v\n");
    beside(&["touch", "m", "k", "--ttl", "9s"]).await;
    beside(&["delete", "m", "k"]).await;
    beside(&["incr", "m", "n"]).await;
    let seen = peer.seen.lock().expect("lock").clone();
    let of_m = seen.iter().filter(|request| request.op.map() == Some("m"));
    let affinities: Vec<_> = of_m.map(|request| request.affinity.as_deref()).collect();
    assert_eq!(affinities, [Some(&b"customer-7"[..]); 5]);
    let local = try_parse(&["get", "m", "k", "--local", "--affinity", "x"]);
    assert!(local.is_err(), "every peer has a copy of all of a replicated map");
}

#[tokio::test]
async fn conditions_transactions_and_whole_maps() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let at = |arguments: &'static [&'static str]| run_at(&address, arguments);
    at(&["put", "m", "{t}a", "1", "--if-absent"]).await.expect("absent");
    let refused = at(&["put", "m", "{t}a", "2", "--if-absent"]).await.expect_err("present");
    assert_eq!((refused.code, refused.code.exit_status()), (Code::ConditionFailed, 1));
    assert!(refused.what.contains("revision 1") && refused.what.contains("\"1\""), "{refused}");
    assert_eq!(at(&["put", "m", "{t}a", "2", "--if-revision", "1", "--previous"]).await.expect("matches"), "1\n");
    assert_eq!(at(&["delete", "m", "{t}a", "--if-value", "9"]).await.expect_err("other").code, Code::ConditionFailed);
    assert_eq!(at(&["delete", "m", "{t}a", "--if-value", "2", "--previous"]).await.expect("matches"), "2\n");

    at(&["transact", "m", "--check", "{t}a=absent", "--put", "{t}a=x", "--put", "{t}b=y=z"]).await.expect("commits");
    let refused = at(&["transact", "m", "--check", "{t}a=1", "--delete", "{t}b"]).await.expect_err("another revision");
    assert!(refused.code == Code::ConditionFailed && refused.what.contains("{t}a"), "{refused}");
    let refused =
        at(&["transact", "m", "--check-value", "{t}b=z", "--delete", "{t}b"]).await.expect_err("another value");
    assert!(refused.code == Code::ConditionFailed && refused.what.contains("{t}b"), "{refused}");
    at(&["transact", "m", "--check-value", "{t}b=y=z", "--put", "{t}b=y=z"]).await.expect("commits");
    let apart = at(&["transact", "m", "--put", "a=1", "--put", "b=1"]).await.expect_err("two slots");
    assert_eq!((apart.code, apart.code.exit_status()), (Code::CrossSlot, 2));

    assert_eq!(at(&["scan", "m", "--prefix", "{t}"]).await.expect("scans"), "{t}a\tx\n{t}b\ty=z\n");
    let page = at(&["scan", "m", "--limit", "1"]).await.expect("a page");
    let token = page.trim().rsplit(' ').next().expect("a token").to_owned();
    assert_eq!(run_at(&address, &["scan", "m", "--token", &token]).await.expect("the rest"), "{t}b\ty=z\n");
    assert!(try_parse(&["scan", "m", "--token", "zz"]).is_err());
    assert!(at(&["size", "m"]).await.expect("sizes").starts_with("2 entries"));
    let maps = json(&at(&["maps", "--json"]).await.expect("lists"));
    assert_eq!((&maps[0]["name"], &maps[0]["entries"], &maps[0]["bytes"]), (&"m".into(), &2.into(), &12.into()));
    assert_eq!(at(&["clear", "m"]).await.expect("clears"), "2 entries deleted\n");
    assert_eq!(at(&["drop", "m"]).await.expect("drops"), "dropped\n");
    assert_eq!(at(&["drop", "m"]).await.expect_err("gone").code.exit_status(), 3);
    for usage in [&["put", "m", "", "v"][..], &["get", "a b", "k"]] {
        assert_eq!(run_at(&address, usage).await.expect_err("wrong usage").code.exit_status(), 2, "{usage:?}");
    }
}

#[tokio::test]
async fn values_are_encoded_as_the_map_wants_them() {
    let world = World::new();
    for (name, codec) in
        [("j", ValueCodec::Json), ("p", ValueCodec::Msgpack), ("n", ValueCodec::I64), ("b", ValueCodec::Bytes)]
    {
        world.add_map(name, if name == "n" { KeyCodec::I64 } else { KeyCodec::Utf8 }, codec);
    }
    let (address, _stop) = FakePeer::new(&world).serve().await;
    for map in ["j", "p"] {
        run_at(&address, &["put", map, "k", "{\"a\":1}"]).await.expect("put");
        let shown = json(&run_at(&address, &["get", map, "k", "--json"]).await.expect("get"));
        assert_eq!(shown["value"]["a"], 1);
        let error = run_at(&address, &["put", map, "k", "{"]).await.expect_err("not JSON");
        assert_eq!(error.code.exit_status(), 1);
    }
    run_at(&address, &["put", "n", "-7", "-12"]).await.expect("put");
    assert_eq!(run_at(&address, &["get", "n", "-7"]).await.expect("get"), "-12\n");
    assert!(run_at(&address, &["put", "n", "seven", "1"]).await.is_err());
    run_at(&address, &["put", "b", "k", "raw"]).await.expect("put");
    assert_eq!(run_at(&address, &["get", "b", "k"]).await.expect("get"), "raw");
}

#[tokio::test]
async fn members_partitions_and_explain() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let members = json(&run_at(&address, &["members", "--json"]).await.expect("members"));
    for field in ["name", "id", "address", "zone", "state", "leaders", "replicas"] {
        assert!(members[0].get(field).is_some(), "{field} in {members}");
    }
    assert_eq!(members[0]["tasks"], serde_json::json!(["bill", "count@2", "errand", "tally"]));
    let table = run_at(&address, &["members"]).await.expect("members");
    assert!(table.contains("TASKS") && table.contains("bill,count@2 +2"), "{table}");
    let partitions = json(&run_at(&address, &["partitions", "--json"]).await.expect("partitions"));
    for field in ["id", "first_slot", "last_slot", "leader", "replicas", "term", "applied", "rows"] {
        assert!(partitions[1].get(field).is_some(), "{field} in {partitions}");
    }
    let table = run_at(&address, &["partitions"]).await.expect("partitions");
    let lines: Vec<&str> = table.lines().collect();
    assert_eq!(lines.len(), 3);
    assert_eq!(lines[0].find("LEADER"), lines[1].find("n1"), "aligned:\n{table}");
    let explained = run_at(&address, &["explain", "a{b}c"]).await.expect("explain");
    assert!(explained.contains("affinity   b\n") && explained.contains("Because."), "{explained}");
    let explained = json(&run_at(&address, &["explain", "a{b}c", "--json"]).await.expect("explain"));
    assert_eq!(explained["slot"], u64::from(crate::types::slot_of(b"b").0));
}

#[tokio::test]
async fn doctor_says_what_is_wrong_and_whether_anything_is() {
    let peer = FakePeer::new(&World::new());
    let (address, _stop) = peer.clone().serve().await;
    let run = async |arguments: &[&str]| {
        let all: Vec<&str> = arguments.iter().copied().chain(["--endpoint", &address]).collect();
        let mut out = Vec::new();
        let status = parse(&all).run(&mut out).await.expect("an answer");
        (status, String::from_utf8(out).expect("text"))
    };
    let (status, page) = run(&["doctor"]).await;
    assert_eq!(status, 0, "{page}");
    for part in ["All is well.", "2 partitions with 3 replicas", "m k 60 %", "PEER", "1.5 ms", "7 GiB", "-3 ms"] {
        assert!(page.contains(part), "{part:?} is not in {page}");
    }
    *peer.not_ready.lock().expect("lock") = Some("n2 is away".into());
    let (status, page) = run(&["doctor"]).await;
    assert!(status == 1 && page.contains("WARNING   n2 is away\n") && page.contains("$ keystead remove n2"), "{page}");
    let (status, shown) = run(&["doctor", "--json"]).await;
    let shown = json(&shown);
    assert_eq!((status, &shown["well"], &shown["findings"][0]["severity"]), (1, &false.into(), &"warning".into()));
    assert_eq!(shown["findings"][0]["evidence"], serde_json::json!(["it holds 5"]));
    assert_eq!(shown["busiest"][0]["keys"][0]["percent"], 60);
}

#[tokio::test]
async fn tasks_take_and_give_json() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let run = |arguments: &'static [&'static str]| run_at(&address, arguments);
    assert_eq!(run(&["task", "echo", "--key", "k", "--payload", "[1,2]"]).await.expect("echo"), "[1,2]\n");
    let shown = json(&run(&["task", "echo", "--key", "k", "--payload", "7", "--json"]).await.expect("echo"));
    assert_eq!((&shown["answer"], &shown["ack"]), (&7.into(), &"majority-fsync".into()));
    let usage = run(&["task", "echo", "--key", "k", "--payload", "{"]).await.expect_err("not JSON");
    assert_eq!(usage.code.exit_status(), 2);
    let missing = run(&["task", "no", "--key", "k"]).await.expect_err("no task");
    assert_eq!(missing.code.exit_status(), 3);
}

#[tokio::test]
async fn bench_counts_what_it_did() {
    let (address, _stop) = FakePeer::new(&World::new()).serve().await;
    let arguments = ["bench", "--ops", "500", "--concurrency", "16", "--reads", "50", "--keys", "20", "--json"];
    let shown = json(&run_at(&address, &arguments).await.expect("bench"));
    assert_eq!((&shown["ops"], &shown["errors"]), (&500.into(), &0.into()));
    let number = |name: &str| shown[name].as_f64().unwrap_or_else(|| panic!("{name} in {shown}"));
    assert!(number("ops_per_second") > 0.0);
    assert!(number("p50_us") <= number("p99_us") && number("p99_us") <= number("p999_us"));
}
