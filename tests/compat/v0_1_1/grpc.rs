//! `grid-proto` generates exhaustive structs and enums, and traits without default methods. A new field, value or
//! method would break a program that builds, matches or implements one, although protobuf itself allows it.

use std::collections::BTreeSet;

const RELEASED: &str = include_str!("grpc-fields.txt");
/// A test of `grid-proto` compares this list with the `.proto` files.
const CURRENT: &str = include_str!("../../../grid-proto/proto/keystead/v1/fields.txt");

/// The message, enum or service of a line such as `GetRequest.key=3 bytes` or `Kv.Get(…) -> …`.
fn owner(line: &str) -> &str {
    let member = line.split(['=', '(']).next().unwrap_or(line);
    member.rsplit_once('.').expect("a line names a member").0
}

#[test]
fn released_messages_enums_and_services_keep_their_members() {
    let released: BTreeSet<_> = RELEASED.lines().collect();
    let owners: BTreeSet<_> = RELEASED.lines().map(owner).collect();
    let current: BTreeSet<_> = CURRENT.lines().filter(|line| owners.contains(owner(line))).collect();
    let changed: Vec<_> = released.symmetric_difference(&current).collect();
    assert!(changed.is_empty(), "add a new message or service instead of changing a released one: {changed:#?}");
}
