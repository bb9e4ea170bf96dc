//! Checks that `docs/ERRORS.md` matches the table of error codes. To regenerate the page: `KEYSTEAD_WRITE_DOCS=1 cargo
//! test --test repo error_table`.

use keystead::error::{Class, Code, Retry};
use std::fmt::Write;
use std::path::PathBuf;

const HEAD: &str = "\
# Error codes

Every Keystead error has a stable code and states what happened, where, and how to fix it.
This page is generated from the table in `crates/core/base/src/error.rs`, and a test keeps it current.

The class determines the gRPC status and the exit status of the command line. The retry column says
whether a client may resend the request: `never`, to the `same peer` after a backoff, or to some
`other peer` (the leader, if the error names one).

| code | name | class | gRPC status | exit status | retry | usual remedy |
|---|---|---|---|---|---|---|
";

fn class(class: Class) -> &'static str {
    match class {
        Class::BadRequest => "bad request",
        Class::NotFound => "not found",
        Class::Conflict => "conflict",
        Class::Unavailable => "unavailable",
        Class::OutcomeUnknown => "outcome unknown",
        Class::DeadlineExceeded => "deadline exceeded",
        Class::Exhausted => "exhausted",
        Class::UserCode => "user code",
        Class::DataLoss => "data loss",
        Class::Denied => "denied",
        Class::Internal => "internal",
    }
}

fn grpc(status: i32) -> &'static str {
    match status {
        2 => "UNKNOWN",
        3 => "INVALID_ARGUMENT",
        4 => "DEADLINE_EXCEEDED",
        5 => "NOT_FOUND",
        7 => "PERMISSION_DENIED",
        8 => "RESOURCE_EXHAUSTED",
        9 => "FAILED_PRECONDITION",
        10 => "ABORTED",
        13 => "INTERNAL",
        14 => "UNAVAILABLE",
        15 => "DATA_LOSS",
        other => panic!("gRPC status {other} has no name here"),
    }
}

fn document() -> String {
    let mut out = HEAD.to_owned();
    for code in Code::ALL {
        let (of, retry, remedy) = code.facts();
        let retry = match retry {
            Retry::Never => "never",
            Retry::SamePeer => "same peer",
            Retry::OtherPeer => "other peer",
        };
        let (of, status, exit) = (class(of), grpc(code.grpc()), code.exit_status());
        writeln!(out, "| {code} | {code:?} | {of} | {status} | {exit} | {retry} | {remedy} |").expect("a string");
    }
    out
}

#[test]
fn the_page_is_the_table() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("docs/ERRORS.md");
    if std::env::var_os("KEYSTEAD_WRITE_DOCS").is_some() {
        std::fs::write(&path, document()).expect("docs/ERRORS.md can be written");
    }
    let page = std::fs::read_to_string(&path).expect("docs/ERRORS.md can be read");
    assert!(page == document(), "docs/ERRORS.md is out of date; regenerate it with KEYSTEAD_WRITE_DOCS=1");
}
