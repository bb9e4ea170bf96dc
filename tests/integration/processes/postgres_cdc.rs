//! Views over captured tables end as the same queries in PostgreSQL, through faults and savepoints. Each test starts
//! a server of its own, if `.ci/servers start postgres` has shown that this works here.
#![allow(clippy::disallowed_methods)]

use crate::common::TIMEOUT;
use crate::common::process::{Peer, keystead, peers};
use keystead::Grid;
use keystead::stream::store::{MemoryStores, Moment, Stores};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const PASSWORD: &str = "keystead-test-password";

#[track_caller]
fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// The error says what is still wrong.
#[track_caller]
fn until(mut holds: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + Duration::from_secs(240);
    while let Err(what) = holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(300));
    }
}

struct Postgres {
    dir: tempfile::TempDir,
    port: u16,
}

impl Postgres {
    fn start() -> Option<Postgres> {
        keystead_testkit::require_server("KEYSTEAD_TEST_POSTGRES")?;
        let server = Postgres { dir: tempfile::tempdir().unwrap(), port: keystead_testkit::free_ports(1).unwrap()[0] };
        stdout(server.control("start"));
        Some(server)
    }

    fn control(&self, action: &str) -> Output {
        let mut servers = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/servers"));
        servers.env("KEYSTEAD_SERVERS_DIR", self.dir.path()).env("KEYSTEAD_SERVERS_PORT", (self.port - 3).to_string());
        servers.args([action, "postgres"]).output().unwrap()
    }

    fn client(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).arg(format!("postgresql://keystead:{PASSWORD}@127.0.0.1:{}/postgres", self.port));
        command
    }

    fn run(&self, statements: &str) -> String {
        stdout(self.client("psql", &["-q", "--csv", "-c", statements]).output().unwrap())
    }

    fn slots_and_publications(&self) -> usize {
        self.run("SELECT slot_name FROM pg_replication_slots UNION ALL SELECT pubname FROM pg_publication")
            .lines()
            .count()
            - 1
    }

    fn table(&self, name: &str, columns: &str) -> String {
        format!(
            "CREATE OR REPLACE TABLE {name} ({columns}) WITH ('connector' = 'postgres-cdc', 'hostname' = '127.0.0.1',
             'port' = '{}', 'username' = 'keystead', 'password' = '{PASSWORD}', 'database-name' = 'postgres',
             'table-name' = '{name}', 'slot.warn-size' = '4 mb', 'debezium.database.sslmode' = 'verify-full',
             'debezium.database.sslrootcert' = '{}/postgres/ca.pem');",
            self.port,
            self.dir.path().display()
        )
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.control("stop");
    }
}

struct Client(Vec<String>);

impl Client {
    fn command(&self, arguments: &[&str]) -> Output {
        keystead(&Vec::from_iter(self.0.iter().map(String::as_str)), arguments)
    }

    fn text(&self, arguments: &[&str]) -> String {
        String::from_utf8(self.command(arguments).stdout).unwrap()
    }

    #[track_caller]
    fn sql(&self, statements: &str) -> String {
        stdout(self.command(&["sql", "--format", "csv", "-e", statements]))
    }

    /// Waits until the rows of the view `v` pass a test, and returns them.
    #[track_caller]
    fn view(&self, test: impl Fn(&str) -> bool) -> String {
        let mut rows = String::new();
        until(|| {
            rows = self.text(&["sql", "--format", "csv", "-e", "SELECT * FROM v ORDER BY 1"]);
            let shown = self.text(&["pipeline", "show", "view-v"]);
            assert!(!shown.contains("(sql): failed"), "{shown}");
            if rows.lines().count() > 1 && test(&rows) { Ok(()) } else { Err(shown + &rows) }
        });
        rows
    }

    #[track_caller]
    fn agrees_with(&self, postgres: &Postgres, query: &str) {
        let expected = postgres.run(&format!("{query} ORDER BY 1"));
        self.view(|rows| rows.lines().skip(1).eq(expected.lines().skip(1)));
    }

    #[track_caller]
    fn doctor_says(&self, words: &str) {
        until(|| Some(self.text(&["doctor"])).filter(|text| !text.contains(words)).map_or(Ok(()), Err));
    }
}

fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    for peer in peers {
        until(|| if peer.ask("/readyz").is_ok_and(|(status, _)| status == 200) { Ok(()) } else { Err(peer.words()) });
    }
}

#[test]
#[ignore = "slow: 100,000 accounts through three kills, a join and a restart"]
fn a_view_of_pgbench_is_exact_despite_kills_a_join_and_a_restart_of_postgres() {
    const QUERY: &str = "SELECT MOD(a.aid, 7) AS k, COUNT(*) AS n, SUM(abalance) AS balance, SUM(delta) AS moved,
        MAX(tbalance) AS teller FROM pgbench_accounts a LEFT JOIN
        (SELECT aid, SUM(delta) AS delta FROM pgbench_history GROUP BY aid) h ON h.aid = a.aid
        LEFT JOIN pgbench_tellers t ON t.tid = a.aid GROUP BY MOD(a.aid, 7)";
    let Some(postgres) = Postgres::start() else { return };
    stdout(postgres.client("pgbench", &["-iq"]).output().unwrap());
    postgres.run("ALTER TABLE pgbench_history REPLICA IDENTITY FULL");
    // Each run begins by truncating the history. It ends with the server, at the latest.
    let load = |seconds| {
        let mut pgbench = postgres.client("pgbench", &["-c3", "-R100", "-T", seconds]);
        pgbench.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
    };
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(4, dir.path(), &["--partitions", "6"]);
    let client = Client(peers[..3].iter().map(|peer| peer.address.clone()).collect());
    start(&mut peers[..3]);
    let mut first = load("1200");
    let tables = [
        postgres.table("pgbench_accounts", "aid INT PRIMARY KEY NOT ENFORCED, abalance INT"),
        postgres.table("pgbench_tellers", "tid INT PRIMARY KEY NOT ENFORCED, tbalance INT"),
        postgres.table("pgbench_history", "aid INT, delta INT"),
    ];
    client.sql(&format!("{} CREATE MATERIALIZED VIEW v AS {QUERY}", tables.concat()));
    let progress = || {
        let before = client.view(|_| true);
        client.view(|rows| rows != before);
    };
    // Every peer dies once, so the source loses its leader.
    for at in 0..3 {
        progress();
        peers[at].kill();
        progress();
        start(&mut peers[at..=at]);
    }
    start(&mut peers[3..]);
    progress();
    stdout(postgres.control("stop"));
    first.wait().unwrap();
    stdout(postgres.control("start"));
    client.agrees_with(&postgres, QUERY);

    let mut second = load("5");
    progress();
    peers[0].kill();
    assert!(second.wait().unwrap().success());
    client.agrees_with(&postgres, QUERY);
    assert_eq!(postgres.slots_and_publications(), 2);
    client.sql("DROP MATERIALIZED VIEW v");
    assert_eq!(postgres.slots_and_publications(), 0);
    assert!(peers.iter().all(|peer| !peer.words().contains(PASSWORD)));
}

#[test]
fn a_postgres_slot_is_read_by_peers_without_data_while_there_are_any() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 99) n");
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(3, dir.path(), &[]);
    peers.iter_mut().for_each(|peer| peer.seeds.truncate(1));
    peers[1..].iter_mut().for_each(|peer| peer.options.push("--no-data".to_owned()));
    let client = Client(vec![peers[0].address.clone()]);
    start(&mut peers[..2]);
    let table = postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED, n INT");
    client.sql(&format!("{table} CREATE MATERIALIZED VIEW v AS SELECT * FROM t"));
    let follows = || {
        postgres.run("UPDATE t SET n = n + 1; INSERT INTO t SELECT MAX(id) + 1, 0 FROM t");
        client.agrees_with(&postgres, "TABLE t");
    };
    let reads = |peer: &Peer| {
        follows();
        let is_idle = peer.ask("/metrics").unwrap().1.contains("keystead_delegated_events_total 0");
        if is_idle { Err(peer.words()) } else { Ok(()) }
    };
    until(|| reads(&peers[1]));
    peers[1].kill();
    follows();
    start(&mut peers[2..]);
    until(|| reads(&peers[2]));
    peers[0].kill();
    start(&mut peers[..1]);
    follows();
    client.sql("DROP MATERIALIZED VIEW v");
    assert_eq!(postgres.slots_and_publications(), 0);
}

#[test]
fn a_postgres_slot_outlives_a_savepoint_is_watched_by_doctor_and_goes_with_its_job() {
    let Some(postgres) = Postgres::start() else { return };
    postgres
        .run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 999) n");
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(1, dir.path(), &[]);
    let client = Client(vec![peers[0].address.clone()]);
    start(&mut peers);
    let table = postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED, n INT");
    client.sql(&format!("{table} CREATE MATERIALIZED VIEW v AS SELECT * FROM t"));
    client.agrees_with(&postgres, "TABLE t");

    let restart = |meanwhile: &str, table: &str| {
        let folder = tempfile::tempdir_in(dir.path()).unwrap().keep();
        let setting = format!("SET 'execution.checkpointing.savepoint-dir' = '{}'", folder.display());
        client.sql(&format!("{setting}; STOP JOB 'view-v' WITH SAVEPOINT"));
        postgres.run(meanwhile);
        let savepoint = folder.read_dir().unwrap().next().unwrap().unwrap().path();
        let setting = format!("SET 'execution.state-recovery.path' = '{}'", savepoint.display());
        client.sql(&format!("{table} {setting}; CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT * FROM t"));
        client.agrees_with(&postgres, "TABLE t");
        assert_eq!(postgres.slots_and_publications(), 2);
    };
    restart("DELETE FROM t WHERE id = 1", "");
    let wider = postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED, n INT, m INT");
    restart("ALTER TABLE t ADD m int DEFAULT 5; DELETE FROM t WHERE id = 2", &wider);

    stdout(client.command(&["pipeline", "pause", "view-v"]));
    postgres.run("CREATE TABLE other AS SELECT repeat('x', 1000) FROM generate_series(1, 5000)");
    client.doctor_says("MiB of WAL");
    until(|| {
        postgres.run("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active");
        if postgres.slots_and_publications() == 1 { Ok(()) } else { Err("the slot is in use".to_owned()) }
    });
    stdout(client.command(&["pipeline", "resume", "view-v"]));
    client.doctor_says("no longer exists");
    restart("DELETE FROM t WHERE id = 3", "ALTER TABLE t SET ('debezium.snapshot.mode' = 'when_needed');");

    let setting = format!("SET 'execution.checkpointing.savepoint-dir' = '{}/replaced'", dir.path().display());
    client.sql(&format!("{setting}; CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT *, n + m AS total FROM t"));
    postgres.run("DELETE FROM t WHERE id = 4");
    client.agrees_with(&postgres, "SELECT *, n + m FROM t");
    // The second view is dropped while its slot is being created.
    client.sql("DROP MATERIALIZED VIEW v; CREATE MATERIALIZED VIEW v AS SELECT * FROM t; DROP MATERIALIZED VIEW v");
    assert_eq!(postgres.slots_and_publications(), 0);
}

#[test]
fn a_postgres_slot_stays_if_a_partition_cannot_say_that_it_has_loaded_the_savepoint() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.run("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let dir = tempfile::tempdir().unwrap();
    // So many that each peer has some.
    let mut peers = peers(3, dir.path(), &["--partitions", "12", "--replicas", "1"]);
    start(&mut peers);
    let client = Client(vec![peers[2].address.clone()]);
    client.sql(&postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED"));
    // In one round at least, the source's peer stays.
    for victim in 0..2 {
        let setting = format!("SET 'execution.checkpointing.savepoint-dir' = '{}/saved';", dir.path().display());
        client.sql("CREATE MATERIALIZED VIEW v AS SELECT id FROM t");
        client.agrees_with(&postgres, "SELECT id FROM t");
        client.sql(&format!("{setting} CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, -id AS minus FROM t"));
        client.agrees_with(&postgres, "SELECT id, -id FROM t");
        peers[victim].kill();
        until(|| {
            if client.command(&["pipeline", "cancel", "view-v"]).status.success() {
                Ok(())
            } else {
                Err(peers[2].words())
            }
        });
        assert_eq!(postgres.slots_and_publications(), 2 * (victim + 1));
        start(&mut peers[victim..=victim]);
        client.sql("DROP MATERIALIZED VIEW v");
    }
}

#[test]
fn a_local_grid_leaves_no_slot_in_postgres() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.run("CREATE TABLE t (id int PRIMARY KEY)");
    let table = postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED");
    let script = format!("{table} CREATE MATERIALIZED VIEW v AS SELECT * FROM t; SELECT * FROM t");
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    command.args(["sql", "--local", "-e", &script]);
    let mut local = keystead_testkit::PeerProcess::spawn(&mut command, &postgres.dir.path().join("local.log")).unwrap();
    until(|| if postgres.slots_and_publications() == 4 { Ok(()) } else { Err("a slot is missing".to_owned()) });
    local.signal("INT").unwrap();
    until(|| local.try_wait().unwrap().map(drop).ok_or_else(|| local.log()));
    assert_eq!(postgres.slots_and_publications(), 0);
}

/// A grid in this process, whose savepoints can fail to load.
struct Embedded {
    client: Client,
    /// The partition whose data file is to be damaged between its verification and its loading, once.
    victim: Arc<Mutex<Option<u32>>>,
    _grid: Grid,
    _runtime: tokio::runtime::Runtime,
}

impl Embedded {
    fn start() -> Embedded {
        let (plain, victim) = (MemoryStores::default(), Arc::new(Mutex::new(None::<u32>)));
        let (root, chosen, damaged) = (plain.open("/").unwrap(), victim.clone(), Mutex::new(None::<(String, _)>));
        let stores = plain.observed(move |moment, path| {
            let is_victim = |partition: &mut u32| path.ends_with(&format!("-{partition:05}-0.ksdata"));
            if moment != Moment::AfterRead {
                return;
            }
            let loaded = damaged.lock().unwrap().take_if(|(name, _)| *name == path);
            if let Some((_, content)) = loaded {
                root.put(path, content).unwrap();
                // Meanwhile the other partitions have loaded their files.
                std::thread::sleep(Duration::from_secs(4));
            } else if chosen.lock().unwrap().take_if(is_victim).is_some() {
                *damaged.lock().unwrap() = Some((path.to_owned(), root.get(path).unwrap().unwrap()));
                root.put(path, "damaged".into()).unwrap();
            }
        });
        let address = format!("127.0.0.1:{}", keystead_testkit::free_ports(1).unwrap()[0]);
        let builder = Grid::builder().listen(&address).partitions(8).memory().stores(Arc::new(stores));
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let grid = runtime.block_on(builder.start()).unwrap();
        runtime.block_on(grid.wait_ready(TIMEOUT)).unwrap();
        Embedded { client: Client(vec![address]), victim, _grid: grid, _runtime: runtime }
    }
}

const SAVEPOINTS: &str = "SET 'execution.checkpointing.savepoint-dir' = '/savepoints';";

impl Client {
    /// Stops the job of `v`, and returns its savepoint.
    fn stop(&self) -> String {
        let rows = self.sql(&format!("{SAVEPOINTS} STOP JOB 'view-v' WITH SAVEPOINT"));
        rows.lines().last().unwrap().trim_matches('"').to_owned()
    }

    #[track_caller]
    fn refusal(&self, arguments: &[&str]) -> String {
        let output = self.command(arguments);
        assert!(!output.status.success(), "{arguments:?} has succeeded");
        String::from_utf8(output.stderr).unwrap()
    }
}

fn from(savepoint: &str) -> String {
    format!("SET 'execution.state-recovery.path' = '{savepoint}';")
}

/// A view `v` of the ids of a table `t`, with state in every partition.
fn view_of_ids() -> Option<(Postgres, Embedded)> {
    let (postgres, grid) = (Postgres::start()?, Embedded::start());
    postgres
        .run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 4000) n");
    let table = postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED, n INT");
    grid.client.sql(&format!("{table} CREATE MATERIALIZED VIEW v AS SELECT id FROM t"));
    grid.client.agrees_with(&postgres, "SELECT id FROM t");
    Some((postgres, grid))
}

#[test]
fn a_view_keeps_its_postgres_slot_when_its_replacement_fails() {
    let Some((postgres, grid)) = view_of_ids() else { return };
    // Unless the source is in that partition, it could replace the slot meanwhile, to read a further column.
    for partition in 0..2 {
        *grid.victim.lock().unwrap() = Some(partition);
        let replace = format!("{SAVEPOINTS} CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, n FROM t");
        let refusal = grid.client.refusal(&["sql", "-e", &replace]);
        assert!(refusal.contains("the old view continues"), "{refusal}");
        postgres.run(&format!("DELETE FROM t WHERE id = {partition} + 1"));
        grid.client.agrees_with(&postgres, "SELECT id FROM t");
    }
    grid.client.sql("DROP MATERIALIZED VIEW v");
    assert_eq!(postgres.slots_and_publications(), 0);
}

#[test]
fn a_savepoint_keeps_its_postgres_slot_when_a_job_that_has_not_loaded_it_is_cancelled() {
    let Some((postgres, grid)) = view_of_ids() else { return };
    for partition in 0..2 {
        let savepoint = grid.client.stop();
        let restore = ["pipeline", "run", "--from-savepoint", &savepoint, "--detach"];
        *grid.victim.lock().unwrap() = Some(partition);
        grid.client.refusal(&restore);
        let warning = String::from_utf8(grid.client.command(&["pipeline", "cancel", "view-v"]).stderr).unwrap();
        assert_eq!(postgres.slots_and_publications(), 2);
        assert!(warning.contains("had not loaded its savepoint"), "{warning}");
        stdout(grid.client.command(&restore));
        postgres.run(&format!("DELETE FROM t WHERE id = {partition} + 1"));
        grid.client.agrees_with(&postgres, "SELECT id FROM t");
    }
}

#[test]
fn a_savepoint_keeps_its_postgres_slot_when_a_new_view_fails_after_loading_it() {
    let Some((postgres, grid)) = view_of_ids() else { return };
    let (slots, savepoint) = ("SELECT slot_name FROM pg_replication_slots", grid.client.stop());
    let before = postgres.run(slots);
    grid.client.sql("CREATE TABLE zeros (id INT PRIMARY KEY); INSERT INTO zeros VALUES (0)");
    let create = "CREATE MATERIALIZED VIEW w AS SELECT id, COUNT(*) AS n
        FROM (SELECT id FROM t UNION ALL SELECT 1 / id FROM zeros) GROUP BY id";
    let refusal = grid.client.refusal(&["sql", "-e", &(from(&savepoint) + create)]);
    assert!(refusal.contains("by zero"), "{refusal}");
    assert_eq!(postgres.run(slots), before);
}

#[test]
fn a_cancellation_that_cannot_reach_postgres_says_which_slot_is_left() {
    let Some(postgres) = Postgres::start() else { return };
    let grid = Embedded::start();
    postgres.run("CREATE TABLE t (id int PRIMARY KEY)");
    let views = ["a", "b", "c", "d", "e", "f"]
        .map(|name| format!("CREATE MATERIALIZED VIEW {name} AS SELECT * FROM t;"))
        .concat();
    grid.client.sql(&(postgres.table("t", "id INT PRIMARY KEY NOT ENFORCED") + &views));
    until(|| if postgres.slots_and_publications() == 12 { Ok(()) } else { Err("a slot is missing".to_owned()) });
    let slots = postgres.run("SELECT slot_name FROM pg_replication_slots");
    stdout(postgres.control("stop"));
    let warn = |arguments: [&str; 3]| {
        let output = grid.client.command(&arguments);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let commands = [
        ["pipeline", "cancel", "view-a"],
        ["sql", "-e", "STOP JOB 'view-b'"],
        ["sql", "-e", "DROP MATERIALIZED VIEW c"],
    ];
    let warnings = commands.map(warn).concat();
    assert_eq!(warnings.matches("warning: a replication slot may be left").count(), 3, "{warnings}");
    let remedy = |slot| format!("pg_drop_replication_slot('{slot}') and DROP PUBLICATION {slot}");
    assert_eq!(slots.lines().filter(|slot| warnings.contains(&remedy(*slot))).count(), 3, "{warnings}");

    // A server that does not answer takes longer than the command's usual timeout.
    let silent = std::net::TcpListener::bind(("127.0.0.1", postgres.port)).unwrap();
    let impatient = grid.client.refusal(&["pipeline", "cancel", "view-f", "--timeout", "1"]);
    assert!(impatient.contains("KS3"), "{impatient}");
    for warning in [["pipeline", "cancel", "view-d"], ["sql", "-e", "STOP JOB 'view-e'"]].map(warn) {
        assert!(warning.contains("may be left") && warning.contains("pg_drop_replication_slot"), "{warning}");
    }
    drop(silent);

    // The error of a failed job is no such warning.
    grid.client.sql(
        "CREATE TABLE ticks (n INT) WITH ('connector' = 'datagen');
         CREATE MATERIALIZED VIEW broken AS SELECT 1 / (n - n) AS x FROM ticks",
    );
    let shown = || Some(grid.client.text(&["pipeline", "show", "view-broken"]));
    until(|| shown().filter(|text| !text.contains("(sql): failed")).map_or(Ok(()), Err));
    assert_eq!(warn(["pipeline", "cancel", "view-broken"]), "");
}

#[test]
fn a_restore_neither_divides_nor_merges_the_tables_of_a_postgres_slot() {
    const QUERY: &str = "SELECT a.id, b.n FROM a JOIN b ON a.id = b.id";
    let Some(postgres) = Postgres::start() else { return };
    let grid = Embedded::start();
    postgres.run(
        "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1);
         CREATE TABLE b (id int PRIMARY KEY, n int); INSERT INTO b VALUES (1, 1)",
    );
    grid.client.sql(&postgres.table("a", "id INT PRIMARY KEY NOT ENFORCED"));
    grid.client.sql(&postgres.table("b", "id INT PRIMARY KEY NOT ENFORCED, n INT"));
    let set = |[a, b]: [u32; 2]| {
        format!("ALTER TABLE a SET ('scan.parallelism' = '{a}'); ALTER TABLE b SET ('scan.parallelism' = '{b}');")
    };
    let create = format!("CREATE OR REPLACE MATERIALIZED VIEW v AS {QUERY}");
    for (first, regrouped, alike) in [([1, 1], [1, 2], [2, 2]), ([1, 2], [2, 2], [3, 2])] {
        grid.client.sql(&(set(first) + &create));
        grid.client.agrees_with(&postgres, QUERY);
        let restore = from(&grid.client.stop()) + &create;
        let refusal = grid.client.refusal(&["sql", "-e", &(set(regrouped) + &restore)]);
        assert!(refusal.contains("would share its source with other tables than before"), "{refusal}");
        postgres.run("UPDATE b SET n = n + 1");
        grid.client.sql(&(set(alike) + &restore));
        grid.client.agrees_with(&postgres, QUERY);
        grid.client.sql("DROP MATERIALIZED VIEW v");
    }
}

#[test]
fn an_event_time_is_not_computed_without_a_value_that_postgres_leaves_out() {
    let Some(postgres) = Postgres::start() else { return };
    let grid = Embedded::start();
    postgres.run(
        "CREATE TABLE t (id int PRIMARY KEY, n int, body text); ALTER TABLE t REPLICA IDENTITY FULL;
         INSERT INTO t SELECT 1, 1, '2024-01-01 03:10:00' || string_agg(md5(n::text), '') FROM generate_series(1, 300) n",
    );
    // Without the value, the row would silently get the other time.
    let columns = "id INT PRIMARY KEY NOT ENFORCED, n INT, body STRING,
        ts AS CAST(COALESCE(SUBSTRING(body, 1, 19), '2024-01-01 00:00:00') AS TIMESTAMP(3)), WATERMARK FOR ts AS ts";
    let query = "SELECT HOUR(window_start) AS h, SUM(n) AS n
        FROM TABLE(TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' HOUR)) GROUP BY window_start, window_end";
    grid.client.sql(&format!("{} CREATE MATERIALIZED VIEW v AS {query}", postgres.table("t", columns)));
    until(|| {
        let is_read = postgres.run("SELECT active FROM pg_replication_slots").ends_with("\nt\n");
        if is_read { Ok(()) } else { Err("the snapshot has not ended".to_owned()) }
    });
    postgres.run("UPDATE t SET n = 2");
    postgres.run("INSERT INTO t SELECT 2, 1, '2024-01-01 05' || substr(body, 14) FROM t");
    grid.client.agrees_with(&postgres, "SELECT 3, 2");

    postgres.run("ALTER TABLE t REPLICA IDENTITY DEFAULT; UPDATE t SET n = 3 WHERE id = 2");
    postgres.run("INSERT INTO t VALUES (3, 1, '2024-01-01 07:00:00')");
    until(|| {
        let rows = grid.client.text(&["sql", "--format", "csv", "-e", "SELECT * FROM v"]);
        assert!(rows.lines().skip(1).eq(["3,2"]), "{rows}");
        let shown = grid.client.text(&["pipeline", "show", "view-v"]);
        if shown.contains("an unchanged value that the event time needs") { Ok(()) } else { Err(shown) }
    });
}
