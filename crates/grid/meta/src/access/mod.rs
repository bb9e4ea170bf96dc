//! The metadata of access control: the row `access` with all users and tokens, which is opaque here, and the hash of
//! each member's own token.

use super::{MetaView, RowChange};
use bytes::Bytes;
use keystead_base::types::Condition;
use keystead_security::access::Digest;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;

const KEY: &str = "access";
/// The field of a member's row that holds the hash of its own token.
const TOKEN_HASH: &str = "token_hash";

/// The row's revision and bytes, if it exists.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Users(Option<(u64, Bytes)>);

impl Users {
    /// Applies a meta row if it is this one.
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) {
        if key == KEY {
            self.0 = bytes.map(|bytes| (revision, Bytes::copy_from_slice(bytes)));
        }
    }
}

/// Leaves out the hashes.
impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Users").field(&self.0.as_ref().map(|(revision, _)| revision)).finish()
    }
}

/// The row's revision and bytes.
pub fn stored(view: &MetaView) -> Option<(u64, &[u8])> {
    view.users.0.as_ref().map(|(revision, bytes)| (*revision, &bytes[..]))
}

/// Replaces the row, on the condition that it has not changed.
pub fn replace(view: &MetaView, bytes: Vec<u8>) -> RowChange {
    let condition = stored(view).map_or(Condition::Absent, |(revision, _)| Condition::Revision(revision));
    RowChange { key: KEY.to_owned(), condition, value: Some(bytes.into()) }
}

/// The field of a member's row for the hash of its own token.
pub fn peer_token_field(hash: Digest) -> (String, serde_json::Value) {
    (TOKEN_HASH.to_owned(), String::from(hash).into())
}

/// The hashes of the members' own tokens, by node id.
pub fn peer_tokens(view: &MetaView) -> BTreeMap<String, Digest> {
    let members = view.members.iter().filter(|(node, _)| !view.removed.contains_key(node));
    members
        .filter_map(|(node, member)| {
            Some((node.to_string(), Digest::deserialize(member.row.extra.get(TOKEN_HASH)?).ok()?))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_members_row_holds_the_hash_of_its_token() {
        let hash = "ab".repeat(32);
        let member = format!(
            "\u{1}{{\"node\":\"00000000000000ab\",\"name\":\"n1\",\"address\":\"a:1\",\"weight\":1,\"incarnation\":4,\
             \"since\":9,\"token_hash\":\"{hash}\"}}"
        );
        let view = MetaView::build([("member/00000000000000ab", 2, member.as_bytes())]).unwrap();
        assert_eq!(peer_token_field(peer_tokens(&view)["00000000000000ab"]), (TOKEN_HASH.to_owned(), hash.into()));
    }

    #[test]
    fn a_change_names_the_revision_that_it_replaces() {
        let mut view = MetaView::default();
        let first = replace(&view, vec![1]);
        assert_eq!((&*first.key, &first.condition), ("access", &Condition::Absent));
        view.set(&first.key, 7, first.value.as_deref()).unwrap();
        assert_eq!(stored(&view), Some((7, &[1][..])));
        assert_eq!(replace(&view, vec![2]).condition, Condition::Revision(7));
    }
}
