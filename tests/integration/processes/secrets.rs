//! Secrets on real peers. The change of a password needs `eval "$(.ci/servers start postgres)"`.
#![allow(clippy::disallowed_methods)]

use crate::common::TIMEOUT;
use crate::common::process::{Peer, keystead, peers};
use base64::prelude::{BASE64_STANDARD, Engine};
use keystead::Grid;
use keystead_testkit::{http_response, require_server, serve_http};
use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime};

/// Every value starts with this.
const MARK: &str = "hush-hush";

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    until("the peers are ready", || peers.iter().all(|it| it.ask("/readyz").is_ok_and(|(status, _)| status == 200)));
}

/// The output of a command, or its error. Neither may have a value.
fn said(output: Output) -> Result<String, String> {
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(!out.contains(MARK) && !error.contains(MARK), "{out}{error}");
    if output.status.success() { Ok(out) } else { Err(error) }
}

fn run(peer: &Peer, arguments: &[&str]) -> Result<String, String> {
    said(keystead(&[&peer.address], &[arguments, &["--timeout", "60"]].concat()))
}

fn sql(peer: &Peer, script: &str) -> Result<String, String> {
    run(peer, &["sql", "-e", script])
}

#[track_caller]
fn has(text: String, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

/// The text of all files below a path, with the SQL plans in them unpacked.
fn contents(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| contents(&entry.unwrap().path())).collect();
    }
    let mut bytes = fs::read(path).unwrap();
    for rest in String::from_utf8_lossy(&bytes.clone()).split("secret_plan").skip(1) {
        let packed = rest.split(['\\', '"', ':']).find(|part| !part.is_empty()).unwrap();
        let deflated = BASE64_STANDARD.decode(packed).unwrap();
        flate2::read::DeflateDecoder::new(&deflated[..]).read_to_end(&mut bytes).unwrap();
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn a_job_follows_its_password_through_a_kill_a_join_and_a_restore_and_saves_it_nowhere() {
    let Some(url) = require_server("KEYSTEAD_TEST_POSTGRES") else { return };
    let role = format!("rotating_{}", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros());
    let psql = |text: &str| {
        said(Command::new("psql").args([&url, "-XqAtc", &text.replace('@', &role)]).output().unwrap()).unwrap()
    };
    let number = |query: &str| psql(query).trim().parse::<u64>().unwrap();
    let set_password = |number: u32| {
        psql(&format!("ALTER ROLE @ PASSWORD '{MARK}-{number}'"));
        psql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '@'");
    };
    // Without a key, a row that is written twice is there twice.
    psql(
        "CREATE ROLE @ LOGIN; ALTER ROLE @ SET search_path = @; CREATE SCHEMA AUTHORIZATION @; SET ROLE @;
        CREATE TABLE @.seen (n int, word text);
        CREATE TABLE @.words (n int PRIMARY KEY, word text); INSERT INTO @.words VALUES (0, 'even'), (1, 'odd')",
    );
    set_password(1);

    let dir = tempfile::tempdir().unwrap();
    let [user, file, backup, savepoints] =
        ["user", "password", "backup", "savepoints"].map(|name| dir.path().join(name).display().to_string());
    fs::write(&user, &role).unwrap();
    let options = ["--partitions", "3", "--allow-secrets", dir.path().to_str().unwrap()];
    let mut grid = peers(4, dir.path(), &options);
    start(&mut grid[..3]);
    let script = format!(
        "CREATE SECRET login FROM FILE '{user}'; CREATE SECRET db AS '{MARK}-0';
        CREATE TABLE words (n INT, word STRING) WITH ('connector' = 'jdbc', 'url' = 'postgresql://{}',
            'table-name' = 'words', 'username' = SECRET login, 'password' = SECRET db);
        CREATE TABLE seen WITH ('table-name' = 'seen') LIKE words;
        CREATE TABLE numbers (n INT, odd AS n % 2, p AS PROCTIME()) WITH ('connector' = 'datagen',
            'rows-per-second' = '20', 'fields.n.kind' = 'sequence', 'fields.n.start' = '1', 'fields.n.end' = '999999');
        SELECT * FROM words",
        url.rsplit('@').next().unwrap()
    );
    has(sql(&grid[0], &script).unwrap_err(), "28P01");
    let alter = |peer: &Peer, origin: &str| sql(peer, &format!("ALTER SECRET db {origin}")).unwrap();
    alter(&grid[1], &format!("AS '{MARK}-1'"));
    has(sql(&grid[2], "SELECT * FROM words").unwrap(), "even");
    let job = "SET 'pipeline.name' = 'copy'; INSERT INTO seen
        SELECT s.n, w.word FROM numbers s JOIN words FOR SYSTEM_TIME AS OF s.p AS w ON s.odd = w.n";
    sql(&grid[0], job).unwrap();
    let show = |peer: &Peer| run(peer, &["pipeline", "show", "copy"]).unwrap_or_default();
    let progress = |peer: &Peer| {
        let last = number("SELECT coalesce(max(n), 0) + 10 FROM @.seen");
        until("more rows arrive, and none is missing", || {
            assert!(!show(peer).contains("(sql): failed"), "{}", show(peer));
            number(&format!("SELECT count(DISTINCT n) FROM @.seen WHERE n <= {last}")) == last
        });
    };
    progress(&grid[0]);

    // The server changes first, and a peer is down when the secret does.
    set_password(2);
    until("the job says why it waits", || show(&grid[0]).contains("28P01"));
    grid[2].kill();
    alter(&grid[0], &format!("AS '{MARK}-2'"));
    progress(&grid[0]);
    start(&mut grid[2..]);

    // The secret changes first, and then only its file does.
    fs::write(&file, format!("{MARK}-3\n")).unwrap();
    alter(&grid[3], &format!("FROM FILE '{file}'"));
    until("the job uses the file", || show(&grid[0]).contains("28P01"));
    set_password(4);
    fs::write(&file, format!("{MARK}-4\n")).unwrap();
    progress(&grid[3]);
    assert_eq!(number("SELECT count(*) - count(DISTINCT n) FROM @.seen"), 0);

    alter(&grid[0], &format!("AS '{MARK}-4'"));
    sql(&grid[0], &format!("CREATE SAVEPOINT FOR JOB 'copy' TO '{savepoints}'")).unwrap();
    run(&grid[0], &["backup", &backup]).unwrap();
    for saved in [&savepoints, &backup].map(|path| contents(Path::new(path))) {
        assert!(saved.contains("secret:password") && !saved.contains(MARK));
    }
    has(sql(&grid[0], "DROP TABLE seen, words; DROP SECRET db").unwrap_err(), "is used by job copy");
    assert!(grid.iter().all(|peer| !peer.words().contains(MARK)));
    drop(grid);

    let other = tempfile::tempdir().unwrap();
    let mut grid = peers(1, other.path(), &options);
    start(&mut grid);
    has(run(&grid[0], &["restore", &backup]).unwrap_err(), "this grid lacks db");
    set_password(5);
    sql(&grid[0], &format!("CREATE SECRET db AS '{MARK}-5'")).unwrap();
    run(&grid[0], &["restore", &backup]).unwrap();
    progress(&grid[0]);
    sql(&grid[0], "STOP JOB 'copy'; DROP TABLE seen, words; DROP SECRET db").unwrap();
}

#[test]
fn statements_check_their_secrets_and_their_callers_and_show_no_value() {
    let dir = tempfile::tempdir().unwrap();
    let (root, audit) = (dir.path().to_str().unwrap(), dir.path().join("audit"));
    let options = ["--partitions", "1", "--allow-secrets", root, "--audit-log", audit.to_str().unwrap()];
    let mut grid = peers(1, dir.path(), &options);
    start(&mut grid);
    let (peer, outside) = (&grid[0], tempfile::NamedTempFile::new().unwrap());
    let jdbc = format!("'connector' = 'jdbc', 'url' = 'postgresql://{}/d', 'table-name' = 't'", peer.address);
    let script = format!(
        "CREATE SECRET a AS '{MARK}'; CREATE SECRET IF NOT EXISTS a FROM ENV 'UNLISTED'; DROP SECRET IF EXISTS b;
        CREATE OR REPLACE SECRET a AS '{MARK}-2'; CREATE TABLE t (n INT) WITH ({jdbc}, 'password' = '{MARK}');
        ALTER TABLE t SET ('password' = SECRET a); CREATE TABLE u WITH ('password' = 'SECRET a') LIKE t"
    );
    sql(peer, &script).unwrap();
    let [of_t, of_u] = ["t", "u"].map(|name| sql(peer, &format!("SHOW CREATE TABLE {name}")).unwrap());
    assert!(of_t.contains("'password' = SECRET `a`") && !of_t.contains("***"), "{of_t}");
    assert!(of_u.contains("'password' = '******'") && !of_u.contains("SECRET"), "{of_u}");
    has(sql(peer, "SHOW SECRETS LIKE 'a'").unwrap(), "table t");
    for (script, cause) in [
        (&*format!("CREATE SECRET a AS '{MARK}'"), "exists"),
        (&format!("ALTER SECRET b AS '{MARK}'"), "does not exist"),
        (&format!("CREATE SECRET b AS \"{MARK}\""), "cannot be read"),
        (&format!("CREATE SECRET b AS 'x' `{MARK}`"), "cannot be read"),
        (&format!("CREATE SECRET b AS '{}'", MARK.repeat(2_000)), "too long"),
        (&format!("CREATE SECRET b FROM FILE '{}'", outside.path().display()), "--allow-secrets"),
        (&format!("CREATE SECRET b FROM FILE '{root}/audit'"), "belongs to the peer"),
        (&format!("ALTER SECRET a FROM FILE '{root}/missing'"), "no secret can be read"),
        ("CREATE SECRET b FROM ENV 'UNLISTED'", "--allow-secrets"),
        ("CREATE SECRET b FROM ENV 'KEYSTEAD_SECRET_B'", "not set"),
        ("CREATE TEMPORARY VIEW t AS SELECT 1; DROP SECRET a", "is used by table t"),
        ("ALTER TABLE t SET ('password' = SECRET b)", "does not exist"),
        ("CREATE TABLE v WITH ('password' = SECRET b) LIKE t", "does not exist"),
        ("SELECT * FROM t /*+ OPTIONS('password' = SECRET b) */", "does not exist"),
        ("CREATE TABLE v WITH ('password' = SECRET a, 'password' = 'x') LIKE t", "given twice"),
        ("CREATE VIEW v AS SELECT * FROM t /*+ OPTIONS('password' = SECRET a) */", "cannot hold a secret"),
        ("ALTER TABLE t SET ('table-name' = SECRET a)", "cannot be a secret"),
        (&format!("CREATE TABLE v WITH ({jdbc})"), "at least one physical column"),
    ] {
        has(sql(peer, script).expect_err(script), cause);
    }

    let as_user = |user: &str, arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.args(arguments).args(["--endpoint", &peer.address, "--timeout", "60", "--user", user]);
        command.env("KEYSTEAD_PASSWORD", "long enough").stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
        drop(child.stdin.take().unwrap().write_all(b"long enough\n"));
        said(child.wait_with_output().unwrap())
    };
    for (user, grant) in [("root", "admin"), ("writer", "write")] {
        as_user("root", &["user", "create", user, "--grant", grant, "--password-stdin"]).unwrap();
    }
    as_user("writer", &["sql", "-e", "EXPLAIN SELECT * FROM t"]).unwrap();
    for script in [
        "SHOW SECRETS",
        "CREATE SECRET b AS 'x'",
        "ALTER SECRET a AS 'x'",
        "DROP SECRET IF EXISTS b",
        "SELECT * FROM u /*+ OPTIONS('password' = SECRET a) */",
        &format!("CREATE TEMPORARY TABLE v (n INT) WITH ({jdbc}, 'password' = SECRET a)"),
        &format!("CREATE TEMPORARY TABLE v WITH ({jdbc})"),
    ] {
        has(as_user("writer", &["sql", "-e", script]).expect_err(script), "permission denied");
    }
    as_user("root", &["sql", "-e", "ALTER TABLE t RESET ('password'); DROP SECRET a"]).unwrap();
    for action in ["create", "alter", "drop"] {
        let line = format!(r#""action":"secret.{action}","resource":"secret:a","outcome":"ok""#);
        until(&line, || contents(&audit).contains(&line));
    }
    assert!(!contents(&audit).contains(MARK) && !peer.words().contains(MARK));
}

#[test]
fn a_webhook_follows_its_url_and_its_header() {
    let (sender, requests) = std::sync::mpsc::channel();
    let server = serve_http(move |request| {
        let login = request.headers.get("authorization").cloned().unwrap_or_default();
        drop(sender.send(format!("{} {login}", request.target)));
        http_response(if login.ends_with("wrong") { 401 } else { 200 }, &[], &login)
    });
    let (server, dir) = (server.unwrap(), tempfile::tempdir().unwrap());
    let mut grid = peers(1, dir.path(), &["--partitions", "1"]);
    start(&mut grid);
    let script = format!(
        "CREATE SECRET hook AS '{server}/{MARK}-a'; CREATE SECRET login AS 'Bearer {MARK}-wrong';
        CREATE TABLE hook (n INT) WITH ('connector' = 'http-sink', 'format' = 'json', 'url' = SECRET hook,
            'http.sink.header.Authorization' = SECRET login);
        CREATE TABLE numbers (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '5');
        SET 'pipeline.name' = 'send'; INSERT INTO hook SELECT * FROM numbers"
    );
    sql(&grid[0], &script).unwrap();
    until("the job waits", || run(&grid[0], &["pipeline", "show", "send"]).unwrap().contains("denies access"));
    sql(&grid[0], &format!("ALTER SECRET hook AS '{server}/{MARK}-b'; ALTER SECRET login AS 'Bearer {MARK}'")).unwrap();
    until("it uses both", || requests.try_iter().any(|it| it == format!("/{MARK}-b Bearer {MARK}")));
    assert!(!grid[0].words().contains(MARK));
}

#[cfg(feature = "kafka")]
#[test]
fn a_table_takes_its_columns_from_a_registry_that_needs_a_secret() {
    let schema = r#"{"type":"record","name":"r","fields":[{"name":"id","type":"long"},
        {"name":"note","type":["null","string"]}]}"#;
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("app:{MARK}")));
    let registry = serve_http(move |request| match request.headers.get("authorization") == Some(&login) {
        true => http_response(200, &[], &serde_json::json!({ "id": 1, "version": 1, "schema": schema }).to_string()),
        false => http_response(401, &[], "{}"),
    });
    let (registry, dir) = (registry.unwrap(), tempfile::tempdir().unwrap());
    let mut grid = peers(1, dir.path(), &["--partitions", "1"]);
    start(&mut grid);
    let create = |password: &str, table: &str| {
        let script = format!(
            "CREATE OR REPLACE SECRET r AS 'app:{password}'; CREATE OR REPLACE TABLE {table} WITH (
                'connector' = 'kafka', 'topic' = 't', 'properties.bootstrap.servers' = '{}',
                'format' = 'avro-confluent', 'avro-confluent.url' = '{registry}',
                'avro-confluent.basic-auth.credentials-source' = 'USER_INFO',
                'avro-confluent.basic-auth.user-info' = SECRET r); SHOW CREATE TABLE t",
            grid[0].address
        );
        sql(&grid[0], &script)
    };
    has(create("wrong", "t").unwrap_err(), "check the credentials");
    has(create(MARK, "t").unwrap(), "`id` BIGINT");
    let shown = create(MARK, "t (twice AS id * 2, `offset` BIGINT METADATA VIRTUAL)").unwrap();
    let places = ["`id` BIGINT", "`note` STRING", "`twice` AS", "`offset`"].map(|it| shown.find(it).expect(&shown));
    assert!(places.is_sorted(), "{shown}");
}

#[tokio::test]
async fn each_grid_of_a_process_has_its_own_secrets() {
    let mut started = Vec::new();
    for value in ["one", "two"] {
        let builder = Grid::builder().listen("127.0.0.1:0").memory().partitions(1);
        let (secret, grid) = (builder.secrets().named("s"), builder.start().await.unwrap());
        grid.wait_ready(TIMEOUT).await.unwrap();
        assert!(secret.read().is_err());
        grid.sql(&format!("CREATE SECRET s AS '{value}'; SHOW SECRETS")).await.unwrap();
        started.push((secret, grid));
    }
    assert_eq!(Vec::from_iter(started.iter().map(|(secret, _)| secret.read().unwrap())), ["one", "two"]);
}
