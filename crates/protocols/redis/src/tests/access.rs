//! Logins and roles.

use super::Client;
use crate::parser::Parser;
use crate::session::Role;
use bytes::BytesMut;

const NOAUTH: &str = "-NOAUTH Authentication required.";

fn with_users() -> Client {
    let client = Client::new();
    let users = [("r", Role::Read), ("w", Role::Write), ("a", Role::Admin), ("default", Role::Read)];
    client.session.host.users.lock().unwrap().extend(users.map(|(name, role)| (name.to_owned(), role)));
    client
}

fn noperm(user: &str, command: &str) -> String {
    format!("-NOPERM User {user} has no permissions to run the '{command}' command")
}

#[test]
fn without_users_a_login_is_an_error_and_not_needed() {
    let mut client = Client::new();
    assert!(client.text("auth x").starts_with("-ERR AUTH <password> called without any password"));
    assert!(client.text("hello 3 auth default x").starts_with("-ERR AUTH <password> called without any password"));
    assert_eq!(client.text("set k 1\nacl whoami"), "+OK $7 default");
}

#[test]
fn each_command_of_a_pipeline_has_the_user_of_its_moment() {
    let mut client = with_users();
    let replies = client.text("get k\nauth a A\nset k 1\nauth r R\nset k 2\nget k\nreset\nget k");
    assert_eq!(replies, format!("{NOAUTH} +OK +OK +OK {} $1 1 +RESET {NOAUTH}", noperm("r", "set")));
}

#[test]
fn a_failed_login_keeps_the_user() {
    let mut client = with_users();
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.";
    assert_eq!(client.text("auth DEFAULT\nauth a x\nacl whoami"), format!("+OK {wrong} $7 default"));
    assert_eq!(client.text("hello 3 auth a x setname n\nclient getname"), format!("{wrong} $-1"));
    assert_eq!(client.text("client kill id 9"), noperm("default", "client|kill"));
}

#[test]
fn hello_needs_or_makes_a_login() {
    let mut client = with_users();
    assert!(client.text("hello 3").starts_with("-NOAUTH HELLO must be called"));
    assert!(client.text("hello 3 auth w W").starts_with("%7 "));
    assert!(client.text("client info").contains(" user=w redir=-1 resp=3 "));
}

#[test]
fn a_reader_writes_nothing_through_scripts_or_options() {
    let mut client = with_users();
    client.text("auth w W\nset k 1\nrpush {k}l 1\ngeoadd {k}g 1 1 m\nauth r R");
    let before = client.store().revision;
    assert_eq!(client.text("eval \"return redis.call('get', 'k')\" 1 k"), "$1 1");
    let script = "\"return redis.call('set', 'k', 2)\"";
    let digest = client.text(&format!("script load {script}")).split_off(4);
    for line in [
        format!("eval {script} 1 k"),
        format!("eval {script} 0"),
        format!("evalsha {digest} 1 k"),
        format!("multi\neval {script} 1 k\nexec"),
        "eval \"return redis.call('publish', 'c', 'm')\" 0".to_owned(),
    ] {
        assert!(client.text(&line).contains("-ERR Write commands are not allowed from read-only scripts."), "{line}");
    }
    for line in [
        "sort_ro {k}l store k",
        "bitfield_ro k set u8 0 7",
        "georadius_ro {k}g 1 1 9 km store k",
        "georadiusbymember_ro {k}g m 9 km storedist k",
        "geosearch {k}g frommember m byradius 9 km store k",
    ] {
        assert!(client.text(line).starts_with("-ERR "), "{line}");
    }
    assert_eq!(client.text("get k"), "$1 1");
    assert!(client.store().entries.values().all(|entry| entry.revision <= before));
}

#[test]
fn a_transaction_is_checked_when_queued_and_when_run() {
    let mut client = with_users();
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(client.text("auth r R\nmulti\nset k 1\nexec"), format!("+OK +OK {} {aborted}", noperm("r", "set")));

    assert_eq!(client.text("auth w W\nmulti\nset k 1"), "+OK +OK +QUEUED");
    client.session.host.users.lock().unwrap().insert("w".to_owned(), Role::Read);
    assert_eq!(client.text("exec\nget k"), format!("{} $-1", noperm("w", "set")));

    client.text("multi");
    client.session.host.users.lock().unwrap().remove("w");
    assert_eq!(client.text("exec\nauth r R"), format!("{NOAUTH} +OK"));
}

#[test]
fn only_small_commands_are_read_before_the_login() {
    for (input, error) in [("*11\r\n", "multibulk"), ("*2\r\n$4\r\nauth\r\n$16385\r\n", "bulk")] {
        let mut parser = Parser::default();
        assert_eq!(parser.next(&mut BytesMut::from(input)), Ok(None));
        parser = Parser::default();
        parser.needs_login = true;
        let refusal = format!("ERR Protocol error: unauthenticated {error} length");
        assert_eq!(parser.next(&mut BytesMut::from(input)), Err(refusal));
    }
}
