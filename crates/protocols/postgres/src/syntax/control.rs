//! The statements that manage a connection.

use super::Parser;
use crate::settings::{LEVELS, Settings, wants_snapshot};
use crate::{Error, Result};

/// What a client asks of a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Modes {
    /// The isolation level, in lower case.
    pub isolation: Option<&'static str>,
    /// `READ ONLY` or `READ WRITE`.
    pub is_read_only: Option<bool>,
}

impl Modes {
    /// Whether it asks for more than `READ COMMITTED`.
    pub fn wants_snapshot(&self) -> bool {
        self.isolation.is_some_and(wants_snapshot)
    }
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
    /// `SET name TO DEFAULT`. Keystead's dialect does not tell this from the string `'default'`.
    SetToDefault {
        /// One of Postgres' settings.
        key: String,
        /// Whether it is a `SET LOCAL`.
        is_local: bool,
    },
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
        if self.sees("begin statement set") {
            return Ok(None);
        }
        let control = if let Some((_, tag)) = RESETS.into_iter().find(|(words, _)| self.eat(words)) {
            Control::NothingToReset(tag)
        } else if let Some(start) = self.choose(&STARTS) {
            self.control_after(start)?
        } else {
            let control = self.set_to_default();
            self.at = 0;
            return Ok(control);
        };
        self.whole(|_| Ok(Some(control)))
    }

    fn set_to_default(&mut self) -> Option<Control> {
        let is_local = self.choose(&["set local", "set session", "set"])? == "set local";
        let key = if self.eat("time zone") { "timezone".to_owned() } else { self.name().ok()? };
        self.choose(&["to", "="]);
        let is_default = self.eat("default") || key == "timezone" && self.eat("local");
        let is_default = is_default && self.peek().is_none() && Settings::knows(&key);
        is_default.then_some(Control::SetToDefault { key, is_local })
    }

    fn control_after(&mut self, start: &str) -> Result<Control> {
        Ok(match start {
            "savepoint" => Control::Savepoint(self.name()?),
            "release" => Control::Release(self.savepoint()?),
            "set transaction" if self.sees("snapshot") => return Err(Error::unsupported("SET TRANSACTION SNAPSHOT")),
            "set transaction" => Control::SetTransaction(self.modes()?),
            "set session characteristics as transaction" => Control::SetCharacteristics(self.modes()?),
            "deallocate" => {
                self.eat("prepare");
                Control::Deallocate(self.name_unless("all")?)
            }
            "close" => Control::Close(self.name_unless("all")?),
            "discard all" => Control::DiscardAll,
            "discard" if self.choose(&["temp", "temporary"]).is_some() => Control::DiscardTemporary,
            "discard" => return Err(self.unexpected()),
            "start" => {
                self.expect("transaction")?;
                Control::Begin(self.modes()?)
            }
            "unlisten" => self.name_unless("*").map(|_| Control::NothingToReset("UNLISTEN"))?,
            _ => {
                self.choose(&["transaction", "work"]);
                match start {
                    "begin" => Control::Begin(self.modes()?),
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

    fn modes(&mut self) -> Result<Modes> {
        let mut modes = Modes::default();
        let harmless = [",", "deferrable", "not deferrable"];
        loop {
            if let Some(access) = self.choose(&["read only", "read write"]) {
                modes.is_read_only = Some(access == "read only");
            } else if self.eat("isolation level") {
                let level = LEVELS.iter().copied().find(|level| self.eat(level));
                modes.isolation = Some(level.ok_or_else(|| self.unexpected())?);
            } else if self.choose(&harmless).is_none() {
                return Ok(modes);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Error;
    use crate::syntax::Parser;

    #[test]
    fn the_forms_that_postgres_has_are_read() {
        let statements = "BEGIN WORK; START TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY, NOT DEFERRABLE;
            COMMIT AND NO CHAIN; END TRANSACTION; ABORT AND CHAIN; ROLLBACK WORK TO SAVEPOINT a; DISCARD TEMP;
            DEALLOCATE PREPARE ALL; DEALLOCATE _pg3_0";
        for statement in statements.split(';') {
            assert!(matches!(Parser::new(statement).control(), Ok(Some(_))), "{statement}");
        }
    }

    #[test]
    fn unknown_or_missing_words_are_syntax_errors() {
        let statements = "BEGIN IMMEDIATE; BEGIN STATEMENT; BEGIN ISOLATION LEVEL; START; COMMIT a; END a; ROLLBACK a;
            COMMIT PREPARED 'x'; ROLLBACK TO; ROLLBACK TO a b; DISCARD; DISCARD ALL a; DEALLOCATE; DEALLOCATE a 1";
        for statement in statements.split(';') {
            assert!(matches!(Parser::new(statement).control(), Err(Error::State("42601", _))), "{statement}");
        }
    }
}
