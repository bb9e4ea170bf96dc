//! Fuzz target: keys of sled's catalogue of replicas.

use super::format::{catalogue_key, parse_catalogue_key};
use crate::backend::ReplicaKey;
use keystead_base::types::GroupId;
use keystead_fuzz::Fuzz;

#[test]
fn backend_key() {
    let key = |group, replica| catalogue_key(ReplicaKey { group: GroupId(group), replica });
    Fuzz::new("backend_key", [key(3, 9), key(u32::MAX, u64::MAX)]).run(|input| {
        let key = parse_catalogue_key(input);
        assert!(key.is_none_or(|key| catalogue_key(key) == input), "the encoding is canonical");
        format!("{}", key.is_some())
    });
}
