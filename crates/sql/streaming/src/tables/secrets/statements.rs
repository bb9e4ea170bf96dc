//! The rules of `CREATE`, `ALTER` and `DROP SECRET`, and the rows of `SHOW SECRETS`.

use super::{at_once, references};
use crate::plan::Plan;
use crate::tables::{Table, table_of};
use keystead_connectors::secrets::{MAX_VALUE_BYTES, Secret};
use keystead_connectors::sql::options::printable;
use keystead_stream::{Error, ErrorKind, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A secret's value, or where each peer finds it.
#[derive(Clone)]
pub enum Origin {
    Value(String),
    File(String),
    Variable(String),
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Origin")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Create,
    Replace,
    Alter,
    Drop,
}

/// A statement that changes a secret.
#[derive(Clone, Debug)]
pub struct Change {
    pub verb: Verb,
    pub name: String,
    /// With `IF EXISTS` or `IF NOT EXISTS`.
    pub is_lenient: bool,
    /// `None` in a `DROP`.
    pub origin: Option<Origin>,
}

/// The tables and jobs that refer to each secret.
#[derive(Default)]
pub struct Users(BTreeMap<String, BTreeSet<String>>);

impl Users {
    fn add(&mut self, kind: &str, user: &str, table: &Table) {
        for (_, secret) in references(table) {
            self.0.entry(secret.to_owned()).or_default().insert(format!("{kind} {user}"));
        }
    }

    pub fn add_table(&mut self, table: &Table) {
        self.add("table", &table.name, table);
    }

    pub fn add_job(&mut self, name: &str, plan: &Plan) {
        plan.nodes.iter().filter_map(|node| table_of(&node.op)).for_each(|table| self.add("job", name, table));
    }

    fn of(&self, secret: &str) -> Option<String> {
        self.0.get(secret).map(|users| Vec::from_iter(users.iter().cloned()).join(", "))
    }

    /// A secret's name, origin, place and users.
    pub fn row(&self, (name, origin): (String, Option<Origin>)) -> [String; 4] {
        let (kind, place) = match origin {
            Some(Origin::File(path)) => ("file", path),
            Some(Origin::Variable(name)) => ("env", name),
            Some(Origin::Value(_)) | None => ("value", String::new()),
        };
        let users = self.of(&name).unwrap_or_default();
        [name, kind.to_owned(), place, users]
    }
}

impl Change {
    pub fn tag(&self) -> &'static str {
        match self.verb {
            Verb::Create | Verb::Replace => "CREATE SECRET",
            Verb::Alter => "ALTER SECRET",
            Verb::Drop => "DROP SECRET",
        }
    }

    /// Its name in the audit log, given whether the secret exists.
    pub fn action(&self, exists: bool) -> &'static str {
        match self.verb {
            Verb::Drop => "secret.drop",
            Verb::Alter => "secret.alter",
            Verb::Replace if exists => "secret.alter",
            Verb::Create | Verb::Replace => "secret.create",
        }
    }

    /// Whether its `IF EXISTS` or `IF NOT EXISTS` leaves nothing to do.
    pub fn is_skipped(&self, exists: bool) -> bool {
        self.is_lenient && exists == matches!(self.verb, Verb::Create | Verb::Replace)
    }

    /// Refuses what must not be done. It reads a file or variable, since a wrong name would stall running jobs. Blocks.
    pub fn check(&self, exists: bool, users: &Users) -> Result<()> {
        let refuse = |what: &str, remedy: &str| {
            let cause = format!("the secret {} {what}", printable(&self.name));
            Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
        };
        match (self.verb, &self.origin) {
            (Verb::Create, _) if exists => refuse("exists", "use ALTER SECRET, OR REPLACE or IF NOT EXISTS"),
            (Verb::Alter | Verb::Drop, _) if !exists => refuse("does not exist", "SHOW SECRETS lists them"),
            (_, None) => users.of(&self.name).map_or(Ok(()), |users| {
                refuse(&format!("is used by {users}"), "stop those jobs, and drop or alter those tables")
            }),
            (_, Some(Origin::Value(value))) if (1..=MAX_VALUE_BYTES).contains(&value.len()) => Ok(()),
            (_, Some(Origin::Value(_))) => {
                refuse("is empty or too long", &format!("give it 1 to {MAX_VALUE_BYTES} bytes"))
            }
            (_, Some(Origin::File(path))) => Secret::file(path).read().map(drop).map_err(at_once),
            (_, Some(Origin::Variable(name))) => Secret::variable(name).read().map(drop).map_err(at_once),
        }
    }
}
