//! The command line and the Rust client on a secured grid, set up only with the commands that an operator has.
#![allow(clippy::disallowed_methods)]

use keystead::client::{Client, ClientConfig, ConnectOptions};
use keystead::error::Code;
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_security::tls::cert;
use keystead_testkit::{PeerProcess, StartOptions, free_ports, loopback};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const PROGRAM: &str = env!("CARGO_BIN_EXE_keystead");
const TIMEOUT: Duration = Duration::from_secs(120);
const PASSWORD: &str = "correct horse: bättery";

/// The exit status and output of a command.
#[derive(Debug)]
struct Said {
    status: Option<i32>,
    out: String,
    err: String,
}

impl Said {
    #[track_caller]
    fn ok(self) -> String {
        assert_eq!(self.status, Some(0), "{self:?}");
        self.out
    }

    #[track_caller]
    fn json(self) -> serde_json::Value {
        serde_json::from_str(&self.ok()).expect("JSON")
    }

    /// Asserts a failure with this status, whose message has all these words.
    #[track_caller]
    fn fails(self, status: i32, words: &[&str]) -> String {
        assert_eq!((self.status, self.out.as_str()), (Some(status), ""), "{self:?}");
        assert!(self.err.starts_with("keystead: KS"), "{self:?}");
        for word in words {
            assert!(self.err.contains(word), "{word:?} is not in {self:?}");
        }
        self.err
    }
}

/// A working directory and the variables in which commands run.
#[derive(Clone)]
struct Shell {
    dir: PathBuf,
    variables: Vec<(&'static str, String)>,
}

impl Shell {
    fn new(dir: &Path) -> Self {
        Shell { dir: dir.to_owned(), variables: Vec::new() }
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut shell = self.clone();
        shell.variables.push((name, value.to_owned()));
        shell
    }

    /// `line` is split at spaces; `~` stands for a space within an argument.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KEYSTEAD_")) {
            command.env_remove(name);
        }
        command.current_dir(&self.dir).envs(self.variables.iter().cloned());
        command.args(line.split(' ').map(|word| word.replace('~', " ")));
        if self.variables.iter().any(|(name, _)| *name == "KEYSTEAD_ENDPOINT") {
            command.args(["--timeout", &TIMEOUT.as_secs().to_string()]);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, line: &str) -> Said {
        self.feed(line, "")
    }

    fn feed(&self, line: &str, input: &str) -> Said {
        let mut child = self.command(line).spawn().expect("keystead runs");
        // A command that fails early does not read its input.
        drop(child.stdin.take().expect("a pipe").write_all(input.as_bytes()));
        let output = child.wait_with_output().expect("keystead ends");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Said { status: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
    }

    /// Starts peer `n1`, `n2` and so on, with its certificate from `certs` if `tls` is set.
    fn start(&self, number: usize, listen: &str, seeds: &[String], tls: bool) -> PeerProcess {
        let name = format!("n{number}");
        let mut command = Command::new(PROGRAM);
        StartOptions { name: Some(&name), listen, http: None, seeds, data: &self.dir.join(&name) }.apply(&mut command);
        command.current_dir(&self.dir).args(["--partitions", "3"]);
        if tls {
            let (certificate, key) = (format!("certs/{name}.crt"), format!("certs/{name}.key"));
            command.args(["--tls-ca", "certs/ca.crt", "--tls-cert", &certificate, "--tls-key", &key]);
        }
        PeerProcess::spawn(&mut command, &self.dir.join(format!("{name}.log"))).expect("a peer starts")
    }
}

#[track_caller]
fn wait_for_log(peer: &PeerProcess, text: &str) {
    let give_up = Instant::now() + TIMEOUT;
    while !peer.log().contains(text) {
        assert!(Instant::now() < give_up, "no {text:?} in: {}", peer.log());
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Starts a grid with TLS and without users. The shell has its endpoints and its CA.
fn tls_grid(dir: &Path, count: usize) -> (Shell, Vec<String>, Vec<PeerProcess>) {
    let shell = Shell::new(dir);
    shell.run("cert ca").ok();
    let addresses: Vec<String> = free_ports(count).expect("ports").into_iter().map(loopback).collect();
    let start = |(index, address): (usize, &String)| {
        shell.run(&format!("cert peer n{}", index + 1)).ok();
        shell.start(index + 1, address, &addresses, true)
    };
    let peers: Vec<PeerProcess> = addresses.iter().enumerate().map(start).collect();
    peers.iter().for_each(|peer| wait_for_log(peer, READY));
    (shell.with("KEYSTEAD_ENDPOINT", &addresses.join(",")).with("KEYSTEAD_TLS_CA", "certs/ca.crt"), addresses, peers)
}

/// Part of the line that a peer prints when it serves.
const READY: &str = " is ready";

/// Creates the first user, and returns a shell with a token of hers.
fn first_user(shell: &Shell) -> Shell {
    shell.feed("user create ann --grant admin --password-stdin", &format!("{PASSWORD}\n")).ok();
    let token = shell.with("KEYSTEAD_PASSWORD", PASSWORD).run("token create ann --user ann").ok();
    assert!(token.starts_with("ks_") && token.lines().count() == 1, "{token}");
    shell.with("KEYSTEAD_TOKEN", token.trim())
}

#[test]
fn an_operator_secures_a_grid_and_every_command_carries_the_credentials() {
    let dir = tempfile::tempdir().expect("a directory");
    let (anonymous, _, peers) = tls_grid(dir.path(), 1);
    assert_eq!(anonymous.run("user whoami --json").json()["has_users"], false);
    let admin = first_user(&anonymous);
    anonymous.run("members").fails(1, &["KS6004"]);

    admin.run("put orders 42 open").ok();
    assert_eq!(admin.run("get orders 42").ok(), "open\n");
    assert_eq!(admin.run("scan orders").ok(), "42\topen\n");
    assert!(admin.run("watch orders --snapshot --count 1").ok().contains("open"));
    admin.feed("import copy -", &admin.run("export orders").ok()).ok();
    assert_eq!(admin.run("get copy 42").ok(), "open\n");
    assert!(admin.run("word-count orders").ok().contains("open"));
    admin.run(r#"broadcast count-entries --payload {"map":"orders"}"#).ok();
    assert_eq!(admin.run("bench --ops 20 --json").json()["errors"], 0);
    assert_eq!(admin.run("bench --load task --ops 20 --json").json()["errors"], 0);
    admin.run("bench --load pipeline --ops 200").ok();
    for line in ["members", "partitions", "maps", "jobs", "rebalance status", "recover", "pipeline list"] {
        admin.run(line).ok();
    }
    assert!(admin.run("doctor --json").out.contains("findings"));
    #[cfg(feature = "sql")]
    {
        assert_eq!(admin.run("sql --format csv -e SELECT~COUNT(*)~AS~n~FROM~orders").ok(), "\"n\"\n1\n");
        anonymous.run("sql -e SELECT~1").fails(1, &["KS6004"]);
    }

    // A user with narrow grants, and a token in a file.
    admin.run("user create shop --grant write:map:orders* --no-password").ok();
    let created = admin.run("token create shop --name checkout --expires 30d --json").json();
    let (id, token) = (created["id"].as_str().expect("an id"), created["token"].as_str().expect("a token"));
    assert_eq!(created["expires_ms"].as_u64(), created["created_ms"].as_u64().map(|ms| ms + 30 * 86_400_000));
    std::fs::write(dir.path().join("shop.token"), format!("{token}\n")).expect("written");
    let shop = anonymous.with("KEYSTEAD_TOKEN_FILE", "shop.token");
    // The option overrides the admin's variable, also before the command's name.
    let identity = admin.run("--token-file shop.token user whoami --json").json();
    assert_eq!((&identity["user"], &identity["token_id"]), (&"shop".into(), &id.into()));
    shop.run("put orders 43 new").ok();
    shop.run("user list").fails(1, &["KS6004", "admin"]);
    shop.run("get copy 42").fails(1, &["KS6004", "read:map:copy"]);
    admin.run("user grant shop read:map:copy").ok();
    assert_eq!(shop.run("get copy 42").ok(), "open\n");
    shop.run("put copy 42 shut").fails(1, &["KS6004", "write"]);
    assert_eq!(
        admin.run("user revoke shop read:map:copy --json").json()["grants"],
        serde_json::json!(["write:map:orders*"])
    );
    let listed = admin.run("token list shop").ok();
    assert!(listed.contains(id) && listed.contains("active") && listed.contains("checkout"), "{listed}");

    // Revocation ends a running watch. A whole token names its id.
    let mut watch = shop.command("watch orders --snapshot").spawn().expect("keystead runs");
    let mut events = BufReader::new(watch.stdout.take().expect("a pipe"));
    assert!(events.read_line(&mut String::new()).expect("an event") > 0);
    assert_eq!(admin.run(&format!("token revoke {token}")).ok(), format!("token {id} of shop revoked\n"));
    let ended = watch.wait_with_output().expect("the watch ends");
    assert!(ended.status.code() == Some(1) && String::from_utf8_lossy(&ended.stderr).contains("KS6004"), "{ended:?}");
    shop.run("get orders 42").fails(1, &["KS6004", "revoked"]);
    assert!(admin.run("token list").ok().contains("revoked"));
    let wrong = format!("{}wrong", &token[..token.len() - 5]);
    let said = anonymous.with("KEYSTEAD_TOKEN", &wrong).run("get orders 42").fails(1, &["KS6004", "token"]);
    assert!(!said.contains(&wrong), "{said}");

    // A peer's certificate replaces a lost password.
    anonymous
        .feed("user password ann --password-stdin --tls-cert certs/n1.crt --tls-key certs/n1.key", "another one\n")
        .ok();
    let ann = anonymous.with("KEYSTEAD_USER", "ann");
    ann.with("KEYSTEAD_PASSWORD", "another one").run("user delete shop").ok();
    ann.with("KEYSTEAD_PASSWORD", PASSWORD).run("members").fails(1, &["KS6004", "password"]);
    assert_eq!(admin.run("user list --json").json()["users"].as_array().map(Vec::len), Some(1));
    let log = peers[0].log();
    assert!(!log.contains(token) && !log.contains(PASSWORD), "{log}");
}

#[test]
fn a_refused_connection_names_its_cause() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = Shell::new(dir.path());
    // Certificates name 127.0.0.1, but not this address.
    let ports = free_ports(2).expect("ports");
    let (unnamed, plain) = (format!("127.0.0.2:{}", ports[0]), loopback(ports[1]));
    let (trusting, addresses, _peers) = tls_grid(dir.path(), 1);
    local.run("cert peer n2").ok();
    let others = [local.start(2, &unnamed, &[], true), local.start(3, &plain, &[], false)];
    local.run("cert ca --dir foreign").ok();
    local.run("cert peer n1 --dir foreign").ok();
    let pem = |name: &str| std::fs::read_to_string(dir.path().join(name)).expect("a file");
    let ca = cert::Identity { certificate: pem("certs/ca.crt"), key: pem("certs/ca.key") };
    let old =
        cert::create_peer_between(&ca, "old", &["localhost"], cert::now() - 3000..cert::now() - 2000).expect("made");
    std::fs::write(dir.path().join("old.crt"), old.certificate).expect("written");
    std::fs::write(dir.path().join("old.key"), old.key).expect("written");
    others.iter().for_each(|peer| wait_for_log(peer, READY));

    local.with("KEYSTEAD_ENDPOINT", &addresses[0]).run("members").fails(1, &["KS6004", "requires TLS", "--tls-ca"]);
    trusting.run("members --tls-ca foreign/ca.crt").fails(1, &["KS6004", "not signed by a trusted CA", &addresses[0]]);
    trusting.run("members --tls-cert foreign/n1.crt --tls-key foreign/n1.key").fails(1, &["KS6004", "our certificate"]);
    trusting.run("members --tls-cert old.crt --tls-key old.key").fails(2, &["expired", "old.crt"]);
    assert_eq!(local.run("cert show old.crt --json").json()["certificates"][0]["expired"], true);
    trusting.run(&format!("members --endpoint {unnamed}")).fails(1, &["KS6004", "host 127.0.0.2", "--host"]);
    trusting.run(&format!("members --endpoint {plain}")).fails(1, &["KS6004", "does not speak TLS"]);
    // One bad peer does not hide a good one.
    trusting.run(&format!("members --endpoint {unnamed},{}", addresses[0])).ok();

    // The system's roots, here replaced by a file.
    let system = local.with("KEYSTEAD_ENDPOINT", &addresses[0]);
    system.with("SSL_CERT_FILE", "certs/ca.crt").run("members --tls").ok();
    system.with("SSL_CERT_FILE", "foreign/ca.crt").run("members --tls").fails(1, &["not signed by a trusted CA"]);

    // 0.0.0.0 reaches the peer on loopback, but the client cannot know that.
    let remote = local.with("KEYSTEAD_ENDPOINT", &format!("0.0.0.0:{}", ports[1]));
    let create = "user create ann --grant admin --password-stdin";
    remote.feed(create, PASSWORD).fails(2, &["KS1008", "--allow-plaintext"]);
    remote.feed(&format!("{create} --allow-plaintext"), PASSWORD).ok();
    let ann = remote.with("KEYSTEAD_USER", "ann").with("KEYSTEAD_PASSWORD", PASSWORD);
    ann.run("members").fails(2, &["KS1008", "without TLS", "--allow-plaintext"]);
    ann.run("members --allow-plaintext").ok();
    ann.run(&format!("members --endpoint {plain}")).ok();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_keeps_its_credentials_through_a_failover() {
    let dir = tempfile::tempdir().expect("a directory");
    let (shell, addresses, mut peers) = tls_grid(dir.path(), 3);
    first_user(&shell);
    let connect = |options: ConnectOptions, endpoints: &[String]| {
        let config = ClientConfig { deadline: TIMEOUT, connect_deadline: TIMEOUT, ..ClientConfig::default() };
        let options = options.tls_ca(dir.path().join("certs/ca.crt"));
        Client::builder().config(config).options(options).connect(endpoints.to_vec())
    };
    let admin = connect(ConnectOptions::new().password("ann", PASSWORD), &addresses).await.expect("connects");
    admin.create_map("counts", KeyCodec::Utf8, ValueCodec::I64, 0).await.expect("created");
    admin.create_map("private", KeyCodec::Utf8, ValueCodec::I64, 0).await.expect("created");
    let users = admin.users();
    users.create("app", &["write:map:counts"], None).await.expect("created");
    let token = users.create_token("app", "test", None).await.expect("created");
    assert!(!format!("{token:?}").contains(&token.secret));

    // The token works at once, also on another peer.
    let reversed: Vec<String> = addresses.iter().rev().cloned().collect();
    let app = connect(ConnectOptions::new().token(&token.secret), &reversed).await.expect("connects");
    let mut watch = app.watch("counts").snapshot().start();
    watch.next().await.expect("a snapshot");
    let refused = app.put("private", "k", Value::i64(1)).await.expect_err("no grant");
    assert_eq!(refused.code, Code::Unauthorized, "{refused}");
    for round in 1..=4 {
        if round == 3 {
            // The peer that serves the watch.
            peers[2].kill();
        }
        for key in 0..12 {
            let sum = app.increment("counts", format!("k{key}"), 1).await.expect("added");
            assert_eq!(sum.value, round);
        }
    }
    let mut seen = 0;
    while seen < 48 {
        seen += watch.next().await.expect("resumes").events.len();
    }
    assert_eq!(seen, 48);

    users.revoke_token(&token.info.id).await.expect("revoked");
    let ended = loop {
        if let Err(error) = watch.next().await {
            break error;
        }
    };
    assert_eq!(ended.code, Code::Unauthorized, "{ended}");
    // A write that meets the revocation on an open stream has an unknown outcome; later ones are refused.
    let give_up = Instant::now() + TIMEOUT;
    while !app.increment("counts", "last", 1).await.is_err_and(|error| error.code == Code::Unauthorized) {
        assert!(Instant::now() < give_up, "the revoked token is not refused");
    }
    for error in [app.get("counts", "k0").await.err(), app.members().await.err(), app.pipelines().list().await.err()] {
        assert_eq!(error.map(|error| error.code), Some(Code::Unauthorized));
    }
    let again = connect(ConnectOptions::new().token(&token.secret), &reversed).await.err().expect("refused");
    assert_eq!(again.code, Code::Unauthorized, "{again}");
}

#[test]
fn keys_are_private_and_replaced_only_with_force() {
    let dir = tempfile::tempdir().expect("a directory");
    let shell = Shell::new(dir.path());
    let read = |name: &str| std::fs::read(dir.path().join(name)).expect("a file");
    let mode = |name: &str| std::fs::metadata(dir.path().join(name)).expect("a file").permissions().mode() & 0o777;
    shell.run("cert peer n1").fails(2, &["ca.crt", "keystead cert ca"]);
    assert_eq!(shell.run("cert ca --json").json()["kind"], "ca");
    let made = shell.run("cert peer n1 --host 10.0.0.1 --host n1.example.com --days 30 --json").json();
    assert_eq!((&made["key"], &made["hosts"][1]), (&"certs/n1.key".into(), &"n1.example.com".into()));
    assert_eq!(["certs/ca.key", "certs/n1.key", "certs/n1.crt"].map(mode), [0o600, 0o600, 0o644]);
    let shown = shell.run("cert show certs/n1.crt").ok();
    assert!(shown.contains("10.0.0.1, n1.example.com, localhost") && shown.contains(" d left"), "{shown}");

    let before = (read("certs/ca.key"), read("certs/n1.key"));
    shell.run("cert ca").fails(2, &["exists", "--force"]);
    shell.run("cert peer n1").fails(2, &["exists", "--force"]);
    for name in ["ca", "CA", "../n1", "a/b", ".", ""] {
        shell.run(&format!("cert peer {name} --force")).fails(2, &[]);
    }
    assert_eq!((read("certs/ca.key"), read("certs/n1.key")), before);
    std::fs::set_permissions(dir.path().join("certs/n1.key"), PermissionsExt::from_mode(0o644)).expect("changed");
    shell.run("cert peer n1 --force").ok();
    assert!(read("certs/n1.key") != before.1 && mode("certs/n1.key") == 0o600);
    assert_eq!(std::fs::read_dir(dir.path().join("certs")).expect("listed").count(), 4);
}

#[test]
fn bad_input_gets_a_cause_and_a_remedy() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = Shell::new(dir.path());
    local.run("cert ca").ok();
    std::fs::write(dir.path().join("empty"), "").expect("written");
    std::fs::write(dir.path().join("large"), vec![b'x'; 2 << 20]).expect("written");
    for (line, words) in [
        ("cert peer n1 --host n1:7401", &["n1:7401", "port"][..]),
        ("cert peer n1 --days 0", &["0 days"]),
        ("cert ca --dir other --days 4294967295", &["days"]),
        ("cert ca --dir empty", &["cannot be written", "--dir"]),
        ("cert show empty", &["empty"]),
        ("cert show large", &["1 MiB"]),
        ("cert show certs/ca.key", &["certs/ca.key"]),
        ("cert show certs", &["cannot be read"]),
        ("completions cmd", &["bash", "zsh", "fish", "powershell"]),
    ] {
        local.run(line).fails(2, words);
    }

    let address = loopback(free_ports(1).expect("a port")[0]);
    let peer = local.start(1, &address, &[], false);
    wait_for_log(&peer, READY);
    let shell = local.with("KEYSTEAD_ENDPOINT", &address);
    for (line, words) in [
        ("members --token-file missing", &["missing", "KEYSTEAD_TOKEN"][..]),
        ("members --token-file empty", &["a token is"]),
        ("members --token-file large", &["4096"]),
        ("members --token-file empty --user ann", &["--user"]),
        ("members --user ann", &["KEYSTEAD_PASSWORD"]),
        ("members --tls-cert certs/ca.crt", &["--tls-key"]),
        ("members --tls-ca empty", &["empty"]),
        ("user create ann --no-password", &["--grant"]),
        ("user create ann --grant admin", &["--password-stdin"]),
        ("user create ann --grant admin --password-stdin", &["0 lines"]),
        ("user create ann --grant admin --password hunter22", &["--password"]),
        ("user create ann --grant root --no-password", &["root"]),
        ("user create a/b --grant admin --no-password", &[]),
        ("token create ann --expires soon", &["soon"]),
    ] {
        shell.run(line).fails(2, words);
    }
    assert!(!shell.run("members --token-file ks_1_secret").fails(2, &["--token-file"]).contains("secret"));
    shell.feed("user create ann --grant admin --password-stdin", "short").fails(2, &["8"]);
    assert_eq!(shell.run("user list --json").json()["users"], serde_json::json!([]));
    let admin = first_user(&shell);
    for line in ["user delete bob", "user grant bob read", "token create bob", "token revoke 0000000000000000"] {
        admin.run(line).fails(3, &[]);
    }
    admin.run("user create ann --grant read --no-password").fails(1, &["ann"]);
}

#[test]
fn bash_completes_commands_and_options() {
    let dir = tempfile::tempdir().expect("a directory");
    let complete = |line: &str| {
        let script = r#"source <("$0" completions bash)
            COMP_WORDS=(keystead "$@"); COMP_CWORD=$#
            read -ra spec <<< "$(complete -p keystead)"
            "${spec[-2]}" keystead "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
            echo "${COMPREPLY[@]}""#;
        let output =
            Command::new("bash").args(["-c", script, PROGRAM]).args(line.split(' ')).output().expect("bash runs");
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    assert_eq!(complete("tok"), "token");
    assert_eq!(complete("user who"), "whoami");
    assert_eq!(complete("pipeline list --token"), "--token-file");
    assert_eq!(complete("create-map --evi"), "--eviction");
    assert_eq!(complete("start --tls-m"), "--tls-mode");
    for shell in ["zsh", "fish", "powershell"] {
        let shown = Shell::new(dir.path()).run(&format!("completions {shell} --json")).json();
        assert!(shown["script"].as_str().is_some_and(|script| script.contains("token-file")), "{shell}");
    }
}
