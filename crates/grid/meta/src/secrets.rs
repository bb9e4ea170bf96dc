//! The meta rows of secrets. They are apart from SQL's catalogue, which every session reads and backups copy.

use super::codec::{Extra, Row};
use super::view::{Versioned, put, read};
use crate::{MetaView, RowChange};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::Condition;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

const PREFIX: &str = "secret/";
const MAX_SECRETS: usize = 256;
const MAX_NAME_BYTES: usize = 128;

/// A secret's value, or where each peer finds it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    Value(String),
    File(String),
    Variable(String),
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Value(_) => f.write_str("Value(..)"),
            Origin::File(path) => write!(f, "File({path:?})"),
            Origin::Variable(name) => write!(f, "Variable({name:?})"),
        }
    }
}

/// The row `secret/<name>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SecretRow {
    origin: Origin,
    #[serde(flatten)]
    extra: Extra,
}

impl Row for SecretRow {}

/// The grid's secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets(BTreeMap<String, Versioned<SecretRow>>);

impl Secrets {
    pub(super) fn set(&mut self, key: &str, revision: u64, bytes: Option<&[u8]>) -> Result<()> {
        if let Some(name) = key.strip_prefix(PREFIX) {
            put(&mut self.0, name.to_owned(), read(key, revision, bytes)?);
        }
        Ok(())
    }

    pub fn get(&self, name: &str) -> Option<&Origin> {
        self.0.get(name).map(|each| &each.row.origin)
    }

    /// What listings and backups may have: each name, with its origin unless that is the value itself.
    pub fn without_values(&self) -> BTreeMap<String, Option<Origin>> {
        let shown = |origin: &Origin| (!matches!(origin, Origin::Value(_))).then(|| origin.clone());
        self.0.iter().map(|(name, each)| (name.clone(), shown(&each.row.origin))).collect()
    }
}

/// Replaces, creates or deletes a secret, provided that it still `exists` or not. No changes if it is `new` already.
pub fn replace(view: &MetaView, name: &str, exists: bool, new: Option<&Origin>) -> Result<Vec<RowChange>> {
    let secrets = &view.secrets;
    let present = secrets.0.get(name);
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
    if secrets.get(name) == new {
        return Ok(Vec::new());
    } else if !is_plain || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        return Err(Error::new(Code::InvalidName, "the secret's name is not valid")
            .remedy(format!("use 1 to {MAX_NAME_BYTES} letters, digits, '_', '-' or '.'")));
    } else if present.is_some() != exists {
        let what = format!("another session has just created or dropped the secret {name}");
        return Err(Error::new(Code::ConditionFailed, what).remedy("look at SHOW SECRETS, and decide again"));
    } else if !exists && secrets.0.len() >= MAX_SECRETS {
        let what = format!("a grid holds at most {MAX_SECRETS} secrets");
        return Err(Error::new(Code::TooLarge, what).remedy("drop those that are not needed"));
    }
    let condition = present.map_or(Condition::Absent, |present| Condition::Revision(present.revision));
    let value = new.map(|new| SecretRow { origin: new.clone(), extra: Extra::new() }.encode()).transpose()?;
    Ok(vec![RowChange { key: format!("{PREFIX}{name}"), condition, value }])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_golden_bytes_and_show_no_value() {
        for (golden, origin) in [
            (r#"{"origin":{"value":"hush"}}"#, Origin::Value("hush".to_owned())),
            (r#"{"origin":{"file":"/a"}}"#, Origin::File("/a".to_owned())),
            (r#"{"origin":{"variable":"A"}}"#, Origin::Variable("A".to_owned())),
        ] {
            let golden = format!("\x01{golden}");
            let view = MetaView::build([("secret/s", 7, golden.as_bytes())]).unwrap();
            let secrets = &view.secrets;
            assert_eq!(secrets.get("s"), Some(&origin));
            assert_eq!(secrets.0["s"].row.encode().unwrap(), golden);
            let listed = serde_json::to_string(&secrets.without_values()).unwrap();
            assert!(!format!("{view:?} {listed}").contains("hush"));
            assert!(replace(&view, "s", false, Some(&origin)).unwrap().is_empty());
            assert_eq!(replace(&view, "t", true, Some(&origin)).unwrap_err().code, Code::ConditionFailed);
            assert_eq!(replace(&view, "a b", false, Some(&origin)).unwrap_err().code, Code::InvalidName);
        }
    }
}
