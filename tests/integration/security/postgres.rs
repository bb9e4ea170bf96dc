//! The roles that SQL statements need, and TLS and logins on the Postgres listener.
#![cfg(feature = "sql")]
#![allow(clippy::disallowed_methods)]

use crate::security::listeners::{PASSWORD, Peer, TIMEOUT, has, said, until};
use grid_proto::keystead::v1::{self, sql_client::SqlClient, sql_reply::Part};
use keystead_sql_syntax::{self as syntax, Statement};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

const DENIED: &str = "42501";
const SECRET: &str = "hunter2-in-an-option";
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

const TABLES: &str = "
    CREATE TABLE stock (item STRING PRIMARY KEY NOT ENFORCED, pieces INT) WITH ('connector' = 'keystead');
    CREATE TABLE ticks (id INT, seen AS PROCTIME())
      WITH ('connector' = 'datagen', 'rows-per-second' = '20', 'fields.id.min' = '0', 'fields.id.max' = '3');
    INSERT INTO stock VALUES ('mug', 3);";

/// The SQLSTATE and the message of an error.
type Failure = (String, String);

/// A client of simple queries, without TLS. Unlike a library it shows the SQLSTATE of a failed login.
#[derive(Debug)]
struct Client(TcpStream);

impl Client {
    fn open(peer: &Peer) -> Client {
        let socket = TcpStream::connect(("127.0.0.1", peer.postgres)).expect("connects");
        socket.set_read_timeout(Some(TIMEOUT)).expect("set");
        Client(socket)
    }

    fn log_in(peer: &Peer, user: &str, token: Option<&str>) -> Result<Client, Failure> {
        let mut client = Client::open(peer);
        client.send(b"", format!("\0\x03\0\0user\0{user}\0\0").as_bytes());
        if let Some(token) = token {
            assert_eq!(client.receive()?, (b'R', vec![0, 0, 0, 3]), "a request for a password");
            client.send(b"p", format!("{token}\0").as_bytes());
        }
        while client.receive()?.0 != b'Z' {}
        Ok(client)
    }

    fn with_token(peer: &Peer, token: &str) -> Client {
        Client::log_in(peer, "+token", Some(token)).expect("logs in")
    }

    fn send(&mut self, kind: &[u8], body: &[u8]) {
        self.0.write_all(&[kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat()).expect("sent");
    }

    fn receive(&mut self) -> Result<(u8, Vec<u8>), Failure> {
        let mut head = [0; 5];
        self.0.read_exact(&mut head).expect("a message");
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.0.read_exact(&mut body).expect("its body");
        let text = String::from_utf8_lossy(&body).into_owned();
        let field = |code| text.split('\0').find_map(|field| field.strip_prefix(code)).unwrap_or_default();
        if kind == b'E' {
            Err((field('C').to_owned(), format!("{} {}", field('M'), field('H'))))
        } else {
            Ok((kind, body))
        }
    }

    /// The first column of each row.
    fn query(&mut self, text: &str) -> Result<Vec<String>, Failure> {
        self.send(b"Q", format!("{text}\0").as_bytes());
        let mut rows = Ok(Vec::new());
        loop {
            match self.receive() {
                Ok((b'Z', _)) => return rows,
                Ok((b'D', row)) => {
                    let length = i32::from_be_bytes(row[2..6].try_into().expect("a length")).max(0) as usize;
                    rows.iter_mut().for_each(|rows| rows.push(String::from_utf8_lossy(&row[6..6 + length]).into()));
                }
                Ok(_) => {}
                Err(failure) => rows = Err(failure),
            }
        }
    }

    #[track_caller]
    fn rows(&mut self, text: &str) -> Vec<String> {
        self.query(text).unwrap_or_else(|failure| panic!("{text}: {failure:?}"))
    }
}

/// Users, each with the grants of those before it and these.
const LADDER: [(&str, &[&str]); 7] = [
    ("other", &["admin:map:other*", "admin:pipeline:other*"]),
    ("reader", &["read:map:stock", "read:map:sums", "read:pipeline:job*"]),
    ("writer", &["write:map:stock"]),
    ("operator", &["admin:pipeline:job*", "admin:map:stock"]),
    ("grid-reader", &["read"]),
    ("grid-writer", &["write"]),
    ("admin", &["admin"]),
];

/// Statements, each after the first user that may run it. They run in order, in one session for each user.
const WALK: &[(&str, &str)] = &[
    ("other", "SELECT 1"),
    ("other", "SELECT id FROM ticks LIMIT 1"),
    ("other", "SELECT name FROM system.members"),
    ("other", "SELECT id FROM system.partitions"),
    ("other", "SHOW TABLES"),
    ("other", "SHOW VIEWS"),
    ("other", "SHOW FUNCTIONS"),
    ("other", "SHOW USER FUNCTIONS; DROP TEMPORARY FUNCTION IF EXISTS f"),
    ("other", "SHOW JOBS"),
    ("other", "SHOW DEPENDENCIES; FLUSH"),
    ("other", "SHOW TimeZone"),
    ("other", "SET"),
    ("other", "SET 'table.exec.state.ttl' = '1 h'; RESET"),
    ("other", "BEGIN; COMMIT"),
    ("other", "CREATE TEMPORARY VIEW one AS SELECT 1 AS n; DROP TEMPORARY VIEW one"),
    ("reader", "SELECT * FROM stock"),
    ("reader", "SELECT * FROM stock WHERE item = 'mug'"),
    ("reader", "SELECT COUNT(*) FROM maps.stock"),
    ("reader", "SELECT * FROM public.stock"),
    ("reader", "SELECT * FROM nested"),
    ("reader", "SELECT * FROM sums"),
    ("reader", "SELECT (SELECT MAX(pieces) FROM stock)"),
    ("reader", "WITH s AS (SELECT item FROM stock) SELECT 'a' UNION ALL SELECT item FROM s"),
    ("reader", "SELECT * FROM state.job.`STATE`"),
    (
        "reader",
        "SELECT id FROM ticks t LEFT JOIN stock FOR SYSTEM_TIME AS OF seen ON item = CAST(id AS STRING) LIMIT 1",
    ),
    (
        "reader",
        "CREATE TEMPORARY TABLE other1 (pieces INT) WITH ('connector' = 'keystead', 'map' = 'stock'); \
         SELECT * FROM other1",
    ),
    ("reader", "CREATE TEMPORARY VIEW mine AS SELECT * FROM stock"),
    ("reader", "CREATE TEMPORARY TABLE alike LIKE stock"),
    ("reader", "EXPLAIN SELECT * FROM stock"),
    ("reader", "DESCRIBE stock"),
    ("reader", "DESCRIBE nested"),
    ("reader", "DESCRIBE `maps.stock`"),
    ("reader", "SHOW CREATE TABLE stock"),
    ("reader", "SHOW CREATE VIEW nested"),
    ("reader", "FLUSH sums"),
    ("writer", "INSERT INTO stock VALUES ('cup', 1)"),
    ("writer", "INSERT INTO stock VALUES ('cup', 1) ON CONFLICT DO NOTHING RETURNING pieces"),
    ("writer", "UPDATE stock SET pieces = 2 WHERE item = 'cup'"),
    ("writer", "DELETE FROM stock WHERE pieces = 2"),
    ("reader", "INSERT INTO other2 SELECT * FROM stock ON CONFLICT DO NOTHING"),
    ("reader", "SET 'pipeline.name' = 'other5'; INSERT INTO other2 SELECT * FROM stock; STOP JOB 'other5'"),
    ("writer", "INSERT INTO other2 /*+ OPTIONS('map' = 'stock') */ VALUES ('jug', 1)"),
    (
        "writer",
        "EXECUTE STATEMENT SET BEGIN INSERT INTO other2 VALUES ('a', 1); INSERT INTO stock VALUES ('a', 1); END",
    ),
    ("writer", "EXPLAIN INSERT INTO stock VALUES ('cup', 1)"),
    ("operator", "SET 'pipeline.name' = 'job2'; INSERT INTO stock SELECT 'tick', id FROM ticks"),
    ("operator", "CREATE SAVEPOINT FOR JOB 'job2'"),
    ("operator", "STOP JOB 'job2' WITH SAVEPOINT"),
    ("grid-reader", "SELECT * FROM maps.hidden"),
    ("grid-reader", "SELECT * FROM hidden"),
    ("grid-reader", "SELECT * FROM unwritten"),
    (
        "grid-reader",
        "SELECT id FROM ticks LEFT JOIN stock /*+ OPTIONS('map' = 'hidden') */ FOR SYSTEM_TIME AS OF seen \
         ON item = CAST(id AS STRING) LIMIT 1",
    ),
    ("grid-reader", "SET 'table.exec.source.idle-timeout' = '1 s'; SELECT word FROM words"),
    ("grid-reader", "EXPLAIN SELECT * FROM remote"),
    ("grid-reader", "EXPLAIN SELECT * FROM lenient"),
    ("grid-reader", "DESCRIBE remote"),
    ("grid-writer", "INSERT INTO unwritten VALUES ('a', 1)"),
    ("grid-writer", "TRUNCATE unwritten"),
    ("grid-writer", "INSERT INTO printed VALUES (1)"),
    ("admin", "SELECT word FROM words /*+ OPTIONS('path' = 'DIRECTORY/./words.csv') */"),
    ("admin", "EXPLAIN SELECT * FROM remote /*+ OPTIONS('url' = 'jdbc:postgresql://127.0.0.1:PORT/other') */"),
    ("admin", "SHOW CREATE TABLE remote"),
    ("admin", "DROP FUNCTION IF EXISTS f"),
    ("admin", "CREATE TEMPORARY TABLE copied LIKE remote"),
    ("admin", "CREATE TEMPORARY TABLE printer (n INT) WITH ('connector' = 'print')"),
    ("admin", "CREATE TABLE other3 (k STRING) WITH ('connector' = 'keystead')"),
    ("admin", "CREATE OR REPLACE VIEW nested AS SELECT * FROM cheap"),
    ("admin", "CREATE MATERIALIZED VIEW other4 AS SELECT COUNT(*) AS n FROM ticks"),
    ("admin", "DROP MATERIALIZED VIEW other4"),
    ("admin", "DROP TABLE other3"),
    ("admin", "CREATE TABLE other6 (k INT PRIMARY KEY)"),
    ("admin", "ALTER TABLE other6 ADD n INT"),
    ("admin", "CREATE MATERIALIZED VIEW other7 WITH ('redis.prefix' = 'o:') AS SELECT k FROM other6"),
    ("admin", "DROP TABLE other6 CASCADE"),
    ("admin", "CREATE DATABASE d"),
    ("admin", "ALTER DATABASE d SET ('k' = 'v')"),
    ("admin", "DESCRIBE DATABASE d"),
    ("other", "SHOW DATABASES; USE d; SHOW TABLES LIKE 's%'; USE default_database"),
    ("admin", "CREATE TABLE d.stock AS SELECT * FROM stock"),
    ("grid-reader", "SELECT * FROM d.stock"),
    ("grid-reader", "SHOW COLUMNS FROM d.stock LIKE 'i%'"),
    ("admin", "CREATE VIEW d.v AS SELECT * FROM d.stock"),
    ("grid-reader", "DESCRIBE d.v"),
    ("admin", "ALTER VIEW d.v RENAME TO w"),
    ("admin", "DROP DATABASE d CASCADE"),
    ("admin", "CREATE SAVEPOINT FOR JOB 'job' TO 'DIRECTORY/elsewhere'"),
    ("operator", "STOP JOB 'job'"),
];

/// The variants of an enum of the parser. Rust cannot list them, so they are read as text.
fn variants(name: &str) -> Vec<&'static str> {
    let (_, rest) =
        include_str!("../../../crates/sql/syntax/src/lib.rs").split_once(&format!("enum {name} {{")).unwrap();
    let lines = rest.lines().take_while(|line| *line != "}").filter_map(|line| line.strip_prefix("    "));
    lines.filter_map(|line| line.split(|c: char| !c.is_alphabetic()).next()).filter(|word| !word.is_empty()).collect()
}

#[test]
fn the_walk_has_every_kind_of_statement() {
    let variant = |text: String| text.split(|c: char| !c.is_alphabetic()).next().unwrap_or_default().to_owned();
    let statements = WALK.iter().flat_map(|(_, script)| syntax::parse(script).expect(script));
    let walked = statements.flat_map(|statement| match &statement {
        Statement::Show(show) => ["Show".to_owned(), variant(format!("{show:?}"))],
        Statement::Create(create) => ["Create".to_owned(), variant(format!("{:?}", create.kind()))],
        other => [(); 2].map(|()| variant(format!("{other:?}"))),
    });
    let all = ["Statement", "Show", "ObjectKind"].into_iter().flat_map(variants).map(str::to_owned);
    assert_eq!(walked.collect::<BTreeSet<_>>(), all.collect());
}

#[test]
fn every_statement_needs_its_roles() {
    let peer = Peer::start(None);
    let mut root = Client::with_token(&peer, &peer.secure());
    let fill = |text: &str| {
        let directory = peer.path("files").display().to_string();
        text.replace("DIRECTORY", &directory).replace("PORT", &peer.postgres.to_string())
    };
    std::fs::write(peer.path("files/words.csv"), "a\n").expect("written");
    root.rows(TABLES);
    root.rows(&fill(&format!(
        "CREATE TABLE other2 LIKE stock; CREATE TABLE unwritten LIKE stock; CREATE TABLE hidden LIKE stock;
         INSERT INTO hidden VALUES ('a', 1); DROP TABLE hidden;
         CREATE VIEW cheap AS SELECT item FROM stock; CREATE VIEW nested AS SELECT * FROM cheap;
         CREATE TABLE words (word STRING)
           WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/words.csv', 'format' = 'csv');
         CREATE TABLE lenient (word STRING) WITH ('connector' = 'filesystem', 'path' = 'DIRECTORY/words.csv',
           'format' = 'json', 'json.ignore-parse-errors' = 'true');
         CREATE TABLE printed (n INT) WITH ('connector' = 'print');
         CREATE TABLE remote (n INT) WITH ('connector' = 'jdbc', 'url' = 'jdbc:postgresql://127.0.0.1:PORT/db',
           'table-name' = 't', 'username' = 'u', 'password' = '{SECRET}');
         CREATE MATERIALIZED VIEW sums AS SELECT id, COUNT(*) AS n FROM ticks GROUP BY id;
         SET 'pipeline.name' = 'job'; INSERT INTO stock SELECT CAST(id AS STRING), MAX(id) FROM ticks GROUP BY id"
    )));
    let (_, hint) = root.query("SELECT * FROM state.job.unknown").expect_err("no such state");
    let state = hint.split_once("use one of: ").and_then(|(_, names)| names.split(", ").next()).expect(&hint);

    let mut grants = Vec::new();
    let mut clients = LADDER.map(|(name, more)| {
        grants.extend(more);
        Client::with_token(&peer, &peer.add_user(name, &grants))
    });

    let [other, reader, ..] = &mut clients;
    for (listing, for_other, for_reader) in [
        ("SHOW TABLES", "other2 ticks", "cheap nested other2 stock sums ticks"),
        ("SHOW VIEWS", "", "cheap nested sums"),
        ("SHOW JOBS", "", "job"),
        ("SELECT name FROM system.maps ORDER BY name", "", "stock sums"),
        ("SELECT name FROM system.pipelines", "", "job"),
        (
            "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1",
            "other2 ticks",
            "cheap nested other2 stock sums ticks",
        ),
    ] {
        assert_eq!(
            [other.rows(listing).join(" "), reader.rows(listing).join(" ")],
            [for_other, for_reader],
            "{listing}"
        );
    }
    assert_eq!(other.query("SELECT * FROM absent").unwrap_err().0, DENIED, "as for a map that exists");
    let half_allowed = "SET 'execution.runtime-mode' = 'batch'; EXECUTE STATEMENT SET BEGIN
        INSERT INTO other2 SELECT item, 1 FROM stock; INSERT INTO stock SELECT * FROM other2; END";
    root.rows("INSERT INTO stock VALUES ('lid', 1)");
    let token = peer.add_user("half", &["read:map:stock", "write:map:other2"]);
    let half = tokio::runtime::Runtime::new().unwrap().block_on(execute(&peer, Some(&token), "", half_allowed));
    assert!(half.is_err_and(|text| text.contains("KS6004")));
    assert_eq!(root.rows("SELECT COUNT(*) FROM other2"), ["0"], "a refused statement set has written");

    for (least, script) in WALK {
        let script = fill(script).replace("`STATE`", &format!("`{}`", state.trim()));
        let least = LADDER.iter().position(|(name, _)| name == least).expect("a user");
        for ((name, _), client) in LADDER.iter().zip(&mut clients).take(least) {
            let answer = client.query(&script);
            assert!(matches!(&answer, Err((sqlstate, _)) if sqlstate == DENIED), "{name}, {script}: {answer:?}");
        }
        assert!(!clients[least].rows(&script).concat().contains(SECRET), "{script}");
    }

    let [_, _, _, operator, _, grid_writer, admin] = &mut clients;
    let launch = "SET 'pipeline.name' = 'job3'; INSERT INTO stock SELECT 'tick', id FROM ticks";
    operator.rows(launch);
    let savepoint = operator.rows("STOP JOB 'job3' WITH SAVEPOINT").concat();
    let restore = format!("SET 'execution.state-recovery.path' = '{savepoint}'; {launch}");
    assert_eq!(grid_writer.query(&restore).unwrap_err().0, DENIED);
    admin.rows(&restore);

    let has_entry = |words: [&str; 3]| peer.audit_log().lines().any(|line| words.iter().all(|it| line.contains(it)));
    for words in [
        ["\"admin\"", "sql.create", "other3"],
        ["\"admin\"", "sql.drop", "other3"],
        ["\"operator\"", "pipeline.launch", "job2"],
        ["\"operator\"", "pipeline.cancel", "job"],
        ["\"other\"", "postgres", "map:stock"],
    ] {
        until(&format!("the audit log has {words:?}"), || has_entry(words));
    }
    assert!(!(peer.audit_log() + &peer.process.log()).contains(SECRET));
}

/// Runs a script through gRPC. Returns the session that it leaves, or the error's message.
async fn execute(peer: &Peer, token: Option<&str>, session: &str, script: &str) -> Result<String, String> {
    let channel = tonic::transport::Endpoint::new(format!("http://{}", peer.endpoint)).unwrap().connect_lazy();
    let request = v1::SqlRequest { script: script.into(), parameters_json: Vec::new(), session: session.into() };
    let mut request = tonic::Request::new(request);
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    }
    let message = |status: tonic::Status| status.message().to_owned();
    let mut replies = SqlClient::new(channel).execute(request).await.map_err(message)?.into_inner();
    let mut session = String::new();
    while let Some(reply) = replies.message().await.map_err(message)? {
        if let Some(Part::Start(v1::SqlStart { session: Some(changed), .. })) = reply.part {
            session = changed;
        }
    }
    Ok(session)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_the_client_carries_grants_nothing() {
    let peer = Peer::start(None);
    let (root, writer) = (peer.secure(), peer.add_user("writer", &["write"]));
    let is_denied = |result: Result<String, String>| result.is_err_and(|text| text.contains("KS6004"));
    let (stored, insert) = ("CREATE TABLE p (n INT) WITH ('connector' = 'print')", "INSERT INTO p VALUES (1)");
    execute(&peer, Some(&root), "", stored).await.expect("created");
    execute(&peer, Some(&writer), "", insert).await.expect("a stored table");
    assert!(is_denied(execute(&peer, None, "", "SELECT 1").await));

    let temporary = "CREATE TEMPORARY TABLE p (n INT) WITH ('connector' = 'print', 'standard-error' = 'true')";
    let session = execute(&peer, Some(&root), "", temporary).await.expect("created");
    execute(&peer, Some(&root), &session, insert).await.expect("the administrator's own table");
    assert!(is_denied(execute(&peer, Some(&writer), &session, insert).await));
}

#[test]
fn a_connection_ends_with_its_credentials() {
    let peer = Peer::start(None);
    let mut early = Client::log_in(&peer, "anyone", None).expect("no login without users");
    early.rows(TABLES);
    let mut root = Client::with_token(&peer, &peer.secure());
    assert_eq!(early.receive().unwrap_err().0, "28000", "a connection from before the first user");

    let token = peer.add_user("ann", &["read:map:stock"]);
    let mut streaming = Client::with_token(&peer, &token);
    streaming.send(b"Q", b"SELECT id FROM ticks\0");
    while streaming.receive().expect("a row").0 != b'D' {}
    assert_eq!(root.rows("SHOW JOBS").len(), 1);
    peer.run(&["user", "delete", "ann"]);
    assert_eq!(std::iter::repeat_with(|| streaming.receive()).find_map(Result::err).unwrap().0, "28000");
    until("the query's pipeline is cancelled", || root.rows("SHOW JOBS").is_empty());

    assert_eq!(Client::log_in(&peer, "+token", Some(&token)).unwrap_err().0, "28P01");
    assert_eq!(Client::log_in(&peer, "+token", Some(PASSWORD)).unwrap_err().0, "28P01");
    let idle = peer.add_user("idle", &["read"]);
    peer.run(&["user", "revoke", "idle", "read"]);
    assert_eq!(Client::log_in(&peer, "+token", Some(&idle)).unwrap_err().0, DENIED);

    // Each of these follows the offer of SCRAM.
    for message in [&b"Q\0\0\0\x0dSELECT 1\0"[..], b"p\0\0\0\x0ePLAIN\0\0\0\0\0", b"p\0\x01\0\0"] {
        let mut client = Client::open(&peer);
        client.send(b"", b"\0\x03\0\0user\0root\0\0");
        assert_eq!(client.receive(), Ok((b'R', b"\0\0\0\x0aSCRAM-SHA-256\0\0".to_vec())));
        client.0.write_all(message).expect("sent");
        assert_eq!(client.receive().unwrap_err().0, "08P01");
    }
}

fn connection_string(peer: &Peer, user: &str) -> String {
    let ca = peer.path("ca.crt");
    format!("host=127.0.0.1 port={} user={user} sslmode=verify-full sslrootcert={}", peer.postgres, ca.display())
}

#[test]
fn psql_logs_in_over_tls_and_plaintext_is_refused() {
    let peer = Peer::start(Some("required"));
    let (sqlstate, message) = Client::log_in(&peer, "root", None).expect_err("plaintext");
    assert!(sqlstate == "28000" && message.contains("requires TLS"), "{message}");
    let mut injected = Client::open(&peer);
    injected.0.write_all(&[&SSL_REQUEST[..], b"early"].concat()).expect("sent");
    assert_eq!(injected.receive().unwrap_err().0, "08P01");
    if !has("psql", "psql", &["--version"]) {
        return;
    }
    let psql = |user: &str, password: &str| {
        let mut command = Command::new("psql");
        command.args(["-XAtw", "-c", "SELECT name FROM system.members", &connection_string(&peer, user)]);
        said(command.env("PGPASSWORD", password), "").1
    };
    assert_eq!(psql("anyone", ""), "n1\n");
    let token = peer.secure();
    assert_eq!([psql("root", PASSWORD), psql("+token", &token)], ["n1\n", "n1\n"]);
    assert!(psql("root", "").contains("no password supplied"));
    let wrong = psql("root", "wrong password");
    assert!(wrong.contains("FATAL") && wrong.contains("KS6004"), "{wrong}");
    assert_eq!(psql("nobody", PASSWORD), wrong, "an unknown user looks like a wrong password");
}

#[test]
fn psycopg_loses_a_prepared_statement_and_a_stream_with_its_grant() {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    if !has("psycopg", &python, &["-c", "import psycopg"]) {
        return;
    }
    let peer = Peer::start(Some("required"));
    peer.secure();
    peer.run(&["sql", "-e", TABLES]);
    peer.add_user("ann", &["read:map:stock", "read:map:other"]);
    let mut command = Command::new(python);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/security/psycopg_login.py"));
    command.arg(connection_string(&peer, "ann")).env("PGPASSWORD", PASSWORD);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("runs");
    let mut line = String::new();
    BufReader::new(child.stdout.as_mut().expect("a pipe")).read_line(&mut line).expect("read");
    peer.run(&["user", "revoke", "ann", "read:map:stock"]);
    // This closes its input, which it waits for.
    let output = child.wait_with_output().expect("ends");
    assert!(line == "ready\n" && output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn strangers_who_fill_the_listener_make_room_for_users() {
    let peer = Peer::start(None);
    let token = peer.secure();
    let mut earlier = Client::with_token(&peer, &token);
    // More than may be logging in at once.
    let _strangers = Vec::from_iter((0..300).map(|_| Client::open(&peer)));
    assert_eq!(Client::with_token(&peer, &token).rows("SELECT 1"), ["1"]);
    assert_eq!(earlier.rows("SELECT 2"), ["2"]);
}
