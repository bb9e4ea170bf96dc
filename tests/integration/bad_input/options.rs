//! Options, addresses, ports, the configuration file.

use crate::bad_input::process::{Start, keystead};
use crate::common::{addresses, free_ports};
use std::net::{TcpListener, UdpSocket};

#[test]
fn an_unknown_option_or_command_names_the_one_that_was_meant() {
    keystead(["start", "--lisen", "127.0.0.1:1"]).says(2, &["KS1007", "'--lisen'", "'--listen'"]);
    keystead(["strat"]).says(2, &["KS1007", "'strat'", "'start'"]);
    keystead(["put", "m", "k", "v", "--ack", "acepted"]).says(2, &["KS1007", "'acepted'", "'accepted'"]);
    keystead(["get", "m", "k", "--read", "stale"]).says(2, &["KS1007", "linearizable, local"]);
    keystead(["start", "--partitions", "many"]).says(2, &["KS1007", "--partitions"]);
    keystead(["demo", "--events", "0"]).says(2, &["KS1007", "--events"]);
    keystead(["demo", "--events", "99999999999999999999"]).says(2, &["KS1007", "--events"]);
}

#[test]
fn a_malformed_address_says_what_is_wrong_with_it() {
    let start = |option: &str, address: &str| keystead(["start", option, address, "--data", "/nowhere"]);
    start("--listen", "7401").says(2, &["KS1007", "\"7401\" is not HOST:PORT: it names no port", "option listen"]);
    start("--listen", "127.0.0.1:70000").says(2, &["KS1007", "0 to 65535", "write HOST:PORT"]);
    start("--advertise", "::1:7401").says(2, &["KS1007", "in brackets", "option advertise"]);
    start("--seeds", "127.0.0.1:1,x").says(2, &["KS1007", "\"x\"", "option seeds"]);
    start("--http", "http://127.0.0.1:80").says(2, &["KS1007", "a scheme", "option http"]);
    start("--listen", "0.0.0.0:7401").says(2, &["KS1008", "open to the network", "--insecure"]);
    for endpoint in ["localhost", "http://127.0.0.1:7401", "127.0.0.1:0", ":7401", "\u{7}:1"] {
        keystead(["members", "--endpoint", endpoint]).says(2, &["KS1007", "option endpoint"]);
    }
}

#[test]
fn a_bad_configuration_file_names_file_line_and_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("k.toml");
    let start = |text: &str| {
        std::fs::write(&path, text).expect("writes");
        keystead(["start", "--config", &path.to_string_lossy()])
    };
    start("partitons = 3").says(2, &["KS1007", "\"partitons\"", "k.toml", "\"partitions\"?"]);
    start("name = 'a'\nreplicas = 'two'").says(2, &["KS1007", "k.toml line 2"]);
    start("[limits]\nmax_key_byte = 3").says(2, &["KS1007", "limits.max_key_bytes"]);
    start("[limits]\nmax_connections = 0").says(2, &["KS1007", "limits.max_connections", "1 to"]);
    start("name = ").says(2, &["KS1007", "k.toml line 1"]);
    keystead(["start", "--config", "/no/such.toml"]).says(2, &["KS1007", "/no/such.toml", "cannot be read"]);
}

#[test]
fn a_port_in_use_is_named_with_its_protocol() {
    let dir = tempfile::tempdir().expect("a directory");
    let tcp = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = tcp.local_addr().expect("an address").to_string();
    let start = Start::new(&address, &[], &dir.path().join("a")).ends();
    start.says(1, &["KS1009", "cannot listen on TCP", &address, "choose another address"]);

    // The TCP port is free, but the UDP port of the same number, which gossip needs, is taken.
    let address = addresses(&free_ports(1)).remove(0);
    let _udp = UdpSocket::bind(&address).expect("was free");
    let start = Start::new(&address, &[], &dir.path().join("b")).ends();
    start.says(1, &["KS1009", "cannot listen on UDP", &address]);

    let free = addresses(&free_ports(1)).remove(0);
    let taken = tcp.local_addr().expect("an address").to_string();
    let data = dir.path().join("c");
    let data = data.to_string_lossy();
    keystead(["start", "--listen", &free, "--http", &taken, "--data", &data])
        .says(1, &["KS1009", "option http", &taken]);
    keystead(["start", "--listen", "203.0.113.7:7401", "--insecure", "--data", &data])
        .says(2, &["KS1007", "203.0.113.7"]);
}

#[test]
fn a_refused_connection_names_the_address() {
    let address = addresses(&free_ports(1)).remove(0);
    let said = keystead(["get", "m", "k", "--endpoint", &address, "--timeout", "1"]);
    said.says(1, &["KS3003", "no peer answers", &address, "keystead start"]);
}

#[test]
fn a_start_script_with_untidy_lists_and_another_partition_count_works_and_is_warned() {
    use crate::bad_input::process::{Start, at};
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = crate::common::addresses(&crate::common::free_ports(2));
    let first = Start::new(&addresses[0], &[], &dir.path().join("n1")).spawn();
    first.wait_ready();
    at(&format!(" {}, ", first.address), &["members", "--wait", "60"]).says(0, &[]);
    at(" , ", &["members"]).says(2, &["KS1007", "endpoints is empty"]);

    let log = dir.path().join("n2.log");
    let mut second = std::process::Command::new(env!("CARGO_BIN_EXE_keystead"))
        .args(["start", "--exit-with-parent", "--partitions", "12", "--listen", &addresses[1], "--seeds"])
        .args([&format!("{},", addresses.join(", ")), "--data"])
        .arg(dir.path().join("n2"))
        .env_remove("RUST_LOG")
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .stderr(std::fs::File::create(&log).expect("a log file"))
        .spawn()
        .expect("starts");
    let warning = "partitions = 12 has no effect: the grid was created with 4 partitions";
    crate::bad_input::process::wait_until("the warning", || {
        std::fs::read_to_string(&log).is_ok_and(|log| log.contains(warning))
    });
    at(&first.address, &["members", "--wait", "60"]).says(0, &[]);
    second.kill().expect("it still runs");
    second.wait().expect("it ends");
}
