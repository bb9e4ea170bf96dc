//! Views over captured tables end as the same queries in PostgreSQL, through faults and savepoints. Each test starts
//! a server of its own, if `.ci/servers start postgres` has shown that this works here.
#![allow(clippy::disallowed_methods)]

use crate::common::process::{Peer, keystead, peers};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

const PASSWORD: &str = "keystead-test-password";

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
fn a_postgres_slot_outlives_a_savepoint_is_watched_by_doctor_and_goes_with_its_job() {
    let Some(postgres) = Postgres::start() else { return };
    postgres.run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT n, n FROM generate_series(1, 9) n");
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
