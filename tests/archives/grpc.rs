//! Released clients keep working: each gRPC field, value and method of the last release keeps its number and type.

use std::collections::BTreeSet;

const RELEASED: &str = include_str!("data/grpc-fields.txt");
/// A test of `grid-proto` compares this list with the `.proto` files.
const CURRENT: &str = include_str!("../../grid-proto/proto/keystead/v1/fields.txt");

#[test]
fn released_fields_values_and_methods_are_unchanged() {
    let current: BTreeSet<_> = CURRENT.lines().collect();
    let changed: Vec<_> = RELEASED.lines().filter(|line| !current.contains(line)).collect();
    assert!(changed.is_empty(), "add a new field instead of changing or removing a released one: {changed:#?}");
}
