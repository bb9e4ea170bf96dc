//! The statements that manage a connection.

use super::Parser;
use crate::{Error, Result};

/// What a client asks of a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Modes {
    /// Whether it asks for more than `READ COMMITTED`.
    pub wants_snapshot: bool,
    /// `READ ONLY` or `READ WRITE`.
    pub is_read_only: Option<bool>,
}

/// A statement that touches no table.
#[derive(Clone, Debug)]
pub enum Control {
    /// `BEGIN` or `START TRANSACTION`.
    Begin(Modes),
    /// `COMMIT` or `ROLLBACK`.
    End {
        /// Whether it is a `ROLLBACK`.
        is_rollback: bool,
        /// Whether the next transaction begins at once.
        is_chained: bool,
    },
    /// `SAVEPOINT`.
    Savepoint(String),
    /// `RELEASE SAVEPOINT`.
    Release(String),
    /// `ROLLBACK TO SAVEPOINT`.
    RollbackTo(String),
    /// `SET TRANSACTION`.
    SetTransaction(Modes),
    /// `SET SESSION CHARACTERISTICS`.
    SetCharacteristics(Modes),
    /// Forgets one prepared statement, or all.
    Deallocate(Option<String>),
    /// Closes one portal, or all.
    Close(Option<String>),
    /// `DISCARD ALL`.
    DiscardAll,
    /// `DISCARD TEMP`.
    DiscardTemporary,
    /// Resets something that a connection cannot have, such as a channel that it listens to. This is its tag.
    NothingToReset(&'static str),
}

const RESETS: [(&str, &str); 4] = [
    ("discard plans", "DISCARD PLANS"),
    ("discard sequences", "DISCARD SEQUENCES"),
    ("set session authorization default", "SET"),
    ("reset session authorization", "RESET"),
];
const STARTS: [&str; 15] = [
    "begin",
    "start",
    "commit",
    "end",
    "rollback",
    "abort",
    "savepoint",
    "release",
    "set transaction",
    "set session characteristics as transaction",
    "deallocate",
    "close",
    "discard all",
    "discard",
    "unlisten",
];

impl Parser<'_> {
    /// Reads the statement if it manages the connection.
    pub fn control(&mut self) -> Result<Option<Control>> {
        if self.sees("begin statement") {
            return Ok(None);
        }
        if let Some((_, tag)) = RESETS.into_iter().find(|(words, _)| self.eat(words)) {
            return self.whole(|_| Ok(Some(Control::NothingToReset(tag))));
        }
        self.choose(&STARTS).map(|start| self.whole(|parser| parser.control_after(start))).transpose()
    }

    fn control_after(&mut self, start: &str) -> Result<Control> {
        Ok(match start {
            "savepoint" => Control::Savepoint(self.name()?),
            "release" => Control::Release(self.savepoint()?),
            "set transaction" if self.sees("snapshot") => return Err(Error::unsupported("SET TRANSACTION SNAPSHOT")),
            "set transaction" => Control::SetTransaction(self.modes()),
            "set session characteristics as transaction" => Control::SetCharacteristics(self.modes()),
            "deallocate" => {
                self.eat("prepare");
                Control::Deallocate(self.name_unless("all")?)
            }
            "close" => Control::Close(self.name_unless("all")?),
            "discard all" => Control::DiscardAll,
            "discard" => self
                .choose(&["temp", "temporary"])
                .map(|_| Control::DiscardTemporary)
                .ok_or_else(|| self.unexpected())?,
            "unlisten" => self.name_unless("*").map(|_| Control::NothingToReset("UNLISTEN"))?,
            _ => {
                self.choose(&["transaction", "work"]);
                match start {
                    "begin" | "start" => Control::Begin(self.modes()),
                    "rollback" if self.eat("to") => Control::RollbackTo(self.savepoint()?),
                    _ => Control::End {
                        is_rollback: matches!(start, "rollback" | "abort"),
                        is_chained: !self.eat("and no chain") && self.eat("and chain"),
                    },
                }
            }
        })
    }

    fn savepoint(&mut self) -> Result<String> {
        self.eat("savepoint");
        self.name()
    }

    fn name_unless(&mut self, word: &str) -> Result<Option<String>> {
        (!self.eat(word)).then(|| self.name()).transpose()
    }

    fn modes(&mut self) -> Modes {
        let mut modes = Modes::default();
        let harmless =
            [",", "deferrable", "not deferrable", "isolation level read committed", "isolation level read uncommitted"];
        loop {
            if let Some(access) = self.choose(&["read only", "read write"]) {
                modes.is_read_only = Some(access == "read only");
            } else if self.choose(&["isolation level serializable", "isolation level repeatable read"]).is_some() {
                modes.wants_snapshot = true;
            } else if self.choose(&harmless).is_none() {
                return modes;
            }
        }
    }
}
