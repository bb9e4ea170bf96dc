//! Every operation succeeds once against embedded peers, and does what it says.

use super::http::{Http, TIMEOUT, escaped, until};
use super::schema;
use keystead::Grid;
use keystead::compute::{JobContext, TaskContext, TaskError};
use keystead::config::NodeConfig;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::Path;

async fn start(name: &str, seed: Option<&str>, dir: &Path) -> Grid {
    let add_one = |_: &mut TaskContext<'_>, number: u64| Ok::<_, TaskError>(number + 1);
    let echo = async |_: JobContext, (text, hangs): (String, bool)| {
        if hangs {
            std::future::pending::<()>().await;
        }
        Ok::<_, TaskError>(text)
    };
    let listen = keystead_testkit::loopback(keystead_testkit::free_ports(1).expect("a port")[0]);
    let config = NodeConfig { http: Some("127.0.0.1:0".to_owned()), ..NodeConfig::default() };
    let builder = Grid::builder().config(config).name(name).listen(&listen).seeds(seed).data(dir.join(name));
    let builder = builder.partitions(4).replicas(1).savepoint_dir(dir.join("savepoints").display().to_string());
    let grid = builder.task("add-one", add_one).job("echo", echo).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    grid
}

#[test]
fn every_operation_works() {
    let (runtime, dir) = (tokio::runtime::Runtime::new().expect("a runtime"), tempfile::tempdir().expect("a folder"));
    let first = runtime.block_on(start("n1", None, dir.path()));
    let http = Http::new(first.http_address().expect("an address"));
    session(&http);
    maps(&http);
    keys_and_values(&http);
    transactions(&http);
    tasks(&http);
    pipelines_and_savepoints(&http);
    #[cfg(feature = "sql")]
    sql(&http);
    #[cfg(feature = "sql")]
    tables(&http);
    let second = runtime.block_on(start("n2", Some(first.address()), dir.path()));
    cluster(&http, second.http_address().expect("an address"));

    let mut all: BTreeSet<String> =
        schema::operations().iter().filter_map(|(_, _, it)| it["operationId"].as_str()).map(str::to_owned).collect();
    // A login needs a user: see `access`.
    all.retain(|id| id != "logIn" && (cfg!(feature = "sql") || !["runSql", "pushRows", "getChanges"].contains(&&**id)));
    assert_eq!(*http.succeeded.lock().expect("a lock"), all);
    runtime.block_on(async { tokio::join!(second.shutdown(), first.shutdown()) });
}

fn session(http: &Http) {
    let session = http.get("session").ok();
    assert_eq!((&session["user"], &session["peer"]), (&Value::Null, &json!("n1")));
    assert_eq!((&session["grants"], &session["savepoint_dir"]), (&json!(["admin"]), &json!(true)));
    assert_eq!(http.delete("session").status, 204);
    assert_eq!(http.get("openapi.json").ok()["openapi"], "3.1.0");
}

fn transactions(http: &Http) {
    http.put("maps/stock", json!({ "keys": "i64", "values": "i64" })).ok();
    http.put("maps/sales", json!({})).ok();
    let sale = json!({ "items": [
        { "action": "put", "map": "sales", "key": "first", "value": { "item": 7 }, "if_absent": true },
        { "action": "increment", "map": "stock", "key": "7", "by": -2 },
        { "action": "get", "map": "sales", "key": "first" },
    ] });
    let results = http.post("transactions", sale.clone()).ok()["results"].clone();
    assert_eq!(
        [&results[0], &results[1]["value"], &results[2]["value"]],
        [&Value::Null, &json!(-2), &json!({ "item": 7 })]
    );
    http.post("transactions", sale).fails(409, "KS2010");
    assert_eq!(http.get("maps/stock/entry?key=7").ok()["value"], -2);
    http.post("transactions", json!({ "items": [] })).fails(400, "KS1001");
    http.post("transactions", json!({ "items": [{ "action": "get", "map": "stock", "key": "7", "value": 1 }] }))
        .fails(400, "KS1001");
    ["maps/stock", "maps/sales"].into_iter().for_each(|map| drop(http.delete(map).ok()));
}

/// Follows `next_page` to the end.
fn pages(http: &Http, path: &str) -> Vec<Value> {
    let (mut entries, mut page) = (Vec::new(), http.get(path).ok());
    loop {
        entries.extend(page["entries"].as_array().expect("entries").clone());
        let Some(next) = page["next_page"].as_str() else { return entries };
        page = http.get(&format!("{path}&page={next}")).ok();
    }
}

fn maps(http: &Http) {
    http.put("maps/m/entry?key=a", json!({ "value": 1 })).fails(404, "KS2001");
    assert_eq!(http.put("maps/m", json!({})).ok()["values"], "json");
    http.put("maps/m", json!({ "values": "utf8" })).fails(409, "KS2004");
    for number in 0..25 {
        http.put(&format!("maps/m/entry?key=k{number}"), json!({ "value": number })).ok();
    }
    let mut values: Vec<_> = pages(http, "maps/m/entries?limit=4").iter().map(|it| it["value"].as_u64()).collect();
    values.sort_unstable();
    assert_eq!(values, (0..25).map(Some).collect::<Vec<_>>());
    assert_eq!(pages(http, "maps/m/entries?prefix=k2").len(), 6);
    assert_eq!(http.get("maps/m").ok()["entries"], 25);

    let (path, put) = ("maps/m/entry?key=new", json!({ "value": null, "if_absent": true, "ttl_ms": 3_600_000 }));
    let revision = http.put(path, put.clone()).ok()["revision"].as_u64().expect("a revision");
    http.put(path, put).fails(409, &format!("revision {revision}"));
    let entry = http.get(path).ok();
    assert!(entry["value"].is_null() && entry["expires_ms"].is_u64() && entry["revision"] == revision, "{entry}");
    http.put(path, json!({ "value": 2, "if_revision": revision })).ok();
    http.delete(&format!("{path}&if_revision={revision}")).fails(409, "KS2010");
    assert_eq!(http.delete(path).ok()["existed"], true);
    assert_eq!(http.delete(path).ok()["existed"], false);
    http.get(path).fails(404, "KS2003");

    http.put("maps/~..", json!({})).ok();
    assert_eq!(http.get("maps").ok()["maps"][0]["name"], "..");
    assert_eq!(http.delete("maps/~..").ok()["map"], "..");
    http.get("maps/~..").fails(404, "KS2001");
}

fn keys_and_values(http: &Http) {
    http.put("maps/raw", json!({ "keys": "bytes", "values": "bytes" })).ok();
    for key in ["a/b", "..", "a+b c&d=%2F#?", "<é\n\0>"] {
        let path = format!("maps/raw/entry?key={}", escaped(key));
        http.put(&path, json!({ "value": key })).ok();
        let entry = http.get(&path).ok();
        assert!(entry["key"] == key && entry["value"] == key && entry.get("key_base64").is_none(), "{entry}");
    }
    http.put("maps/raw/entry?key_base64=//4=", json!({ "value_base64": "/wA=" })).ok();
    let entries = pages(http, "maps/raw/entries?limit=2");
    let binary = entries.iter().find(|entry| entry["key_base64"] == "//4=").expect("the binary key");
    assert_eq!((entries.len(), &binary["value"], &binary["value_base64"]), (5, &json!("ff00"), &json!("/wA=")));

    let digits = "[18446744073709551617,0.10000000000000000001]";
    http.send("PUT", "maps/m/entry?key=exact", &format!(r#"{{"value": {digits}}}"#)).ok();
    assert!(http.get("maps/m/entry?key=exact").body.contains(&format!(r#""value":{digits}"#)));
    assert_eq!(http.get("maps/m/entry?key=exact&as_text=true").ok()["value"], digits);
    http.delete("maps/m/entry?key=exact").ok();

    http.put("maps/counters", json!({ "keys": "i64", "values": "i64" })).ok();
    let query = format!("?key={}", i64::MIN);
    http.put(&format!("maps/counters/entry{query}"), json!({ "value": i64::MAX - 1 })).ok();
    assert_eq!(http.send("POST", &format!("maps/counters/entry/increment{query}"), "").ok()["value"], i64::MAX);
    http.post(&format!("maps/counters/entry/increment{query}"), json!({ "by": 1 })).fails(400, "KS1005");
    let entry = &pages(http, "maps/counters/entries?as_text=true")[0];
    assert!(entry["key"] == "-9223372036854775808" && entry["value"] == "9223372036854775807", "{entry}");
    http.get("maps/counters/entry?key=x").fails(400, "not an integer");
    http.put("maps/counters/entry?key=1", json!({ "value": "1" })).fails(400, "KS1004");

    http.put("maps/typed", json!({ "values": "msgpack" })).ok();
    let value = json!({ "id": u64::MAX, "tags": ["a"] });
    http.put("maps/typed/entry?key=k", json!({ "value": value })).ok();
    assert_eq!(http.get("maps/typed/entry?key=k").ok()["value"], value);
}

fn tasks(http: &Http) {
    assert!(http.get("tasks").ok()["tasks"].as_array().expect("names").contains(&json!("add-one")));
    assert_eq!(http.post("tasks/add-one", json!({ "key": "k", "payload": u64::MAX - 1 })).ok()["answer"], u64::MAX);
    http.post("tasks/add-one", json!({ "key": "k", "payload": "x" })).fails(400, "KS4005");
    let top = http.post("tasks/top-k/scatter", json!({ "payload": { "map": "m", "k": 1 } })).ok();
    assert!(top["answer"].to_string().contains("k24"), "{top}");

    let start = |hangs: bool| {
        let job = http.post("tasks/echo/jobs", json!({ "key": "k", "payload": ["hello", hangs] })).ok();
        format!("jobs/{}", job["id"].as_str().expect("an id"))
    };
    let reaches =
        |path: &str, state: &str| until(state, || Some(http.get(path).ok()).filter(|it| it["state"] == state));
    assert_eq!(reaches(&start(false), "done")["answer"], "hello");
    let hanging = start(true);
    http.delete(&hanging).ok();
    assert_eq!(reaches(&hanging, "cancelled")["error"]["code"], "KS4008");
    assert_eq!(http.get("jobs").ok()["jobs"].as_array().map(Vec::len), Some(2));
}

fn pipelines_and_savepoints(http: &Http) {
    assert_eq!(http.put("pipelines/t", json!({ "kind": "tally" })).ok()["state"], "running");
    let events: Vec<_> = (0..12).map(|at| json!({ "key": format!("a/{at}"), "amount": (1_i64 << 60) + at })).collect();
    let push = json!({ "source": "events", "producer": "p", "first": 0, "events": events });
    for _ in 0..2 {
        assert_eq!(http.post("pipelines/t/events", push.clone()).ok()["next"], 12);
    }
    let gap = json!({ "source": "events", "producer": "p", "first": 20, "events": events });
    http.post("pipelines/t/events", gap).fails(409, "KS3010");
    until("all totals", || (pages(http, "pipelines/t/state?state=totals&limit=5").len() == 12).then_some(()));
    let total =
        |pipeline: &str| http.get(&format!("pipelines/{pipeline}/state/entry?state=totals&key=a/1&as_text=true"));
    assert_eq!(total("t").ok()["value"], ((1_i64 << 60) + 1).to_string());
    http.get("pipelines/t/state/entry?state=totals&key=other").fails(404, "KS2003");

    let report = http.get("pipelines/t").ok();
    assert_eq!((&report["stages"][0]["role"], &report["stages"][0]["events_in"]), (&json!("push"), &json!(12)));
    assert_eq!(report["edges"][0], json!({ "from": "events", "to": "totals", "routing": "keyed" }));
    assert_eq!(http.get("stats").ok()["peers"][0]["figures"]["pipeline_events"], 12);
    assert_eq!(http.post("pipelines/t/pause", json!({})).ok()["state"], "paused");
    assert_eq!(http.get("pipelines").ok()["pipelines"][0]["state"], "paused");
    assert_eq!(http.post("pipelines/t/resume", json!({})).ok()["state"], "running");

    let url = http.post("pipelines/t/savepoints", json!({})).ok()["url"].as_str().expect("a URL").to_owned();
    let savepoint = format!("savepoint?url={}", escaped(&url));
    assert_eq!(http.get("savepoints").ok()["savepoints"][0]["url"], url);
    assert_eq!(http.get(&format!("{savepoint}&verify=true")).ok()["sources"]["events"], 12);
    http.post("savepoint/restore", json!({ "url": url, "name": "copy" })).ok();
    assert_eq!(total("copy").ok(), total("t").ok());
    for name in ["t", "copy"] {
        http.delete(&format!("pipelines/{name}")).ok();
        http.get(&format!("pipelines/{name}")).fails(404, "no pipeline");
    }
    http.delete(&savepoint).ok();
    assert_eq!(http.get(&savepoint).status, 404);
}

#[cfg(feature = "sql")]
fn sql(http: &Http) {
    let select = "SELECT CAST(? AS BIGINT) AS n, CAST(NULL AS INT) AS nothing, 'a' AS s";
    for (as_text, number) in [(false, json!(i64::MAX)), (true, json!(i64::MAX.to_string()))] {
        let lines = http.post("sql", json!({ "script": select, "parameters": [i64::MAX], "as_text": as_text })).lines();
        let rows = lines.iter().find(|line| line["type"] == "rows").unwrap_or_else(|| panic!("no rows: {lines:?}"));
        assert_eq!(rows["rows"], json!([{ "change": "insert", "values": [number, null, "a"] }]));
        assert_eq!(lines.last(), Some(&json!({ "type": "done" })));
    }
    assert_eq!(http.post("sql", json!({ "script": "SELEC" })).status, 400);
    let lines = http.post("sql", json!({ "script": "SELECT 1; SELECT * FROM missing" })).lines();
    assert!(lines.last().is_some_and(|line| line["error"]["what"].to_string().contains("missing")), "{lines:?}");

    let script = "CREATE TEMPORARY TABLE ticks (n BIGINT) WITH ('connector' = 'datagen', 'rows-per-second' = '20');
                  SELECT n FROM ticks";
    let running = || http.get("pipelines").ok()["pipelines"].as_array().map(Vec::len);
    let mut live = http.open("POST", "sql", &json!({ "script": script }).to_string());
    until("live rows", || live.chunk().expect("an endless result").contains(r#""type":"rows""#).then_some(()));
    assert_eq!(running(), Some(1));
    drop(live);
    until("the query ends with its connection", || (running() == Some(0)).then_some(()));
}

#[cfg(feature = "sql")]
fn tables(http: &Http) {
    http.post("sql", json!({ "script": "CREATE TABLE hooks (id SERIAL, body STRING)" })).lines();
    let (path, row) = ("tables/hooks/rows", json!({ "body": "a\n\ndata: b" }));
    for written in [1, 0] {
        assert_eq!(
            http.with("idempotency-key", "k").post(path, row.clone()).ok(),
            json!({ "next": 1, "written": written })
        );
    }
    http.with("idempotency-key", "k").post(path, json!([row, row])).fails(400, "has been used for other rows");
    http.post("tables/missing/rows", row.clone()).fails(404, "missing");
    http.post(path, json!([row, { "other": 1 }])).fails(409, "row 2");
    http.post(&format!("{path}?producer=p"), row).fails(400, "give both producer and first");

    let events_until = |http: &Http, last: &str| {
        let (mut stream, mut events) = (http.open("GET", "tables/hooks/changes", ""), String::new());
        assert_eq!(stream.head.header("content-type"), Some("text/event-stream"));
        while !events.contains(last) {
            events += &stream.chunk().expect("no end");
        }
        events
    };
    let events = events_until(http, "event: live");
    assert!(
        events.contains(r#""row":{"id":1,"body":"a\n\ndata: b"}}"#) && events.contains("event: insert"),
        "{events}"
    );
    let rows = json!([{ "body": { "nested": 1 }, "other": 1 }]);
    assert_eq!(http.post(&format!("{path}?producer=p&first=0&ignore_unknown=true"), rows).ok()["written"], 1);
    let id = events.lines().filter_map(|line| line.strip_prefix("id: ")).next_back().expect("an id");
    assert_eq!(events_until(&http.with("last-event-id", id), "nested").matches("event: insert").count(), 1);
    http.get("tables/hooks/changes?token='").fails(400, "KS7002");
    http.succeeded.lock().expect("a lock").insert("getChanges".to_owned());
    http.post("sql", json!({ "script": "DROP TABLE hooks" })).lines();
}

fn cluster(http: &Http, second: &str) {
    let member = |at: usize| http.get("members").ok()["members"][at].clone();
    until("n2 has replicas", || (member(1)["replicas"].as_u64() > Some(0)).then_some(()));
    let stats = until("n2 reports", || Some(http.get("stats").ok()).filter(|stats| stats["peers"][1]["up"] == true));
    assert_eq!(stats["peers"][1]["http"], format!("http://{second}"));
    let figures = &stats["peers"][0]["figures"];
    let buckets: Vec<u64> = serde_json::from_value(figures["commit_latency"].clone()).expect("counts");
    assert_eq!(Some(buckets.len() - 1), stats["latency_bounds_us"].as_array().map(Vec::len));
    assert!(buckets.iter().sum::<u64>() >= 25 && figures["commands"].as_u64() >= Some(25), "{figures}");
    assert_eq!(http.get("partitions").ok()["partitions"][3]["last_slot"], 16_383);
    assert_eq!(http.get("doctor").ok()["partitions"], 4);
    assert_eq!(http.get("apps").ok()["apps"], json!([]));
    assert_eq!(http.get("apps/none/logs").ok()["workers"], json!([]));

    assert_eq!(http.post("rebalance/pause", json!({ "repairs_too": true })).ok()["pause"]["repairs_too"], true);
    until("the pause is shown", || (http.get("rebalance").ok()["pause"]["by"] == "http").then_some(()));
    assert_eq!(http.get("rebalance").ok()["partitioning"]["left"], 0);
    assert_eq!(http.post("rebalance/resume", json!({})).ok()["pause"], Value::Null);
    assert_eq!(http.post("members/n2/drain", json!({})).ok()["id"], member(1)["id"]);
    until("n2 is drained", || {
        http.get("rebalance").ok();
        (member(1)["drained"] == true).then_some(())
    });
    http.delete("members/n2").ok();
    until("n2 has left", || (member(1)["state"] != "draining" && member(1)["state"] != "removing").then_some(()));
}
