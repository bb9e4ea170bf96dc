//! The metadata of access control: the row `access` with all users and tokens, which is opaque here, and the hash of
//! each member's own token.
//!
//! The row belongs to format version 2, so the first user passes the same version gate as the first pipeline.

use super::pipelines::{PIPELINES_VERSION, activate};
use super::{MetaView, RowChange};
use bytes::Bytes;
use keystead_base::error::{Error, Result};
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
    view.extensions.users.0.as_ref().map(|(revision, bytes)| (*revision, &bytes[..]))
}

/// Replaces the row, on the condition that it has not changed.
///
/// # Errors
/// `ProtocolMismatch` naming the members that would not enforce it.
pub fn replace(view: &MetaView, bytes: Vec<u8>) -> Result<Vec<RowChange>> {
    let about_users =
        |error: Error| Error { what: error.what.replace("supports pipelines", "supports users"), ..error };
    let mut changes = activate(view, PIPELINES_VERSION).map_err(about_users)?;
    let condition = stored(view).map_or(Condition::Absent, |(revision, _)| Condition::Revision(revision));
    changes.push(RowChange { key: KEY.to_owned(), condition, value: Some(bytes.into()) });
    Ok(changes)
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
    use keystead_base::error::Code;

    fn view(member_fields: &str) -> MetaView {
        let grid = "\u{1}{\"grid\":\"00000000000000000000000000000001\",\"founders\":[],\"partitions\":1,\"replicas\":1,\
                    \"created_ms\":9,\"active_version\":1}";
        let member = format!(
            "\u{1}{{\"node\":\"00000000000000ab\",\"name\":\"n1\",\"address\":\"a:1\",\"weight\":1,\"incarnation\":4,\
             \"since\":9{member_fields}}}"
        );
        MetaView::build([("grid", 1, grid.as_bytes()), ("member/00000000000000ab", 2, member.as_bytes())]).unwrap()
    }

    #[test]
    fn a_released_member_prevents_the_first_user() {
        let error = replace(&view(""), vec![1]).unwrap_err();
        assert_eq!(error.code, Code::ProtocolMismatch);
        assert!(error.what.ends_with("supports users: n1"), "{error}");
    }

    #[test]
    fn the_first_user_raises_the_version_and_later_changes_name_the_revision() {
        let hash = "ab".repeat(32);
        let mut view =
            view(&format!(r#","capabilities":{{"incarnation":4,"version":2,"pipelines":[]}},"token_hash":"{hash}""#));
        assert_eq!(peer_token_field(peer_tokens(&view)["00000000000000ab"]), (TOKEN_HASH.to_owned(), hash.into()));
        for change in replace(&view, vec![1]).unwrap() {
            view.set(&change.key, 7, change.value.as_deref()).unwrap();
        }
        assert_eq!((view.active_version(), stored(&view)), (2, Some((7, &[1][..]))));
        let changes = replace(&view, vec![2]).unwrap();
        assert_eq!((changes.len(), &*changes[0].key, &changes[0].condition), (1, "access", &Condition::Revision(7)));
    }
}
