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
    /// One of those, or `ROLLBACK TO`, followed by these unknown words. 0.1.1 ignores them.
    Followed(Box<Control>, String),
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
        // 0.1.1 accepts anything after these words.
        let is_lenient =
            ["begin", "start", "commit", "end", "rollback", "discard", "deallocate"].iter().any(|word| self.sees(word));
        let control = if let Some((_, tag)) = RESETS.into_iter().find(|(words, _)| self.eat(words)) {
            Control::NothingToReset(tag)
        } else if let Some(start) = self.choose(&STARTS) {
            self.control_after(start)?
        } else {
            let control = self.set_to_default();
            self.at = 0;
            return Ok(control);
        };
        if let (Control::Begin(_) | Control::End { .. } | Control::RollbackTo(_), Some((_, span)), true) =
            (&control, self.tokens.get(self.at), is_lenient)
        {
            let rest = self.text[span.start..].chars().take(60).collect();
            return Ok(Some(Control::Followed(Box::new(control), rest)));
        }
        if is_lenient { Ok(Some(control)) } else { self.whole(|_| Ok(Some(control))) }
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
            "set transaction" => Control::SetTransaction(self.modes()),
            "set session characteristics as transaction" => Control::SetCharacteristics(self.modes()),
            "deallocate" => {
                self.at = self.count() - 1;
                let last = &self.text[self.tokens[self.at].1.clone()];
                Control::Deallocate(self.name_unless("all").unwrap_or_else(|_| Some(last.to_owned())))
            }
            "close" => Control::Close(self.name_unless("all")?),
            "discard all" => Control::DiscardAll,
            "discard" if self.choose(&["temp", "temporary"]).is_some() => Control::DiscardTemporary,
            "discard" => Control::Deallocate(None),
            "unlisten" => self.name_unless("*").map(|_| Control::NothingToReset("UNLISTEN"))?,
            _ => {
                self.choose(&["transaction", "work"]);
                match start {
                    "begin" | "start" => Control::Begin(self.modes()),
                    "rollback" if self.eat("to") => Control::RollbackTo(self.savepoint().unwrap_or_default()),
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
        let harmless = [",", "deferrable", "not deferrable"];
        loop {
            if let Some(access) = self.choose(&["read only", "read write"]) {
                modes.is_read_only = Some(access == "read only");
            } else if self.eat("isolation level") {
                modes.isolation = LEVELS.iter().copied().find(|level| self.eat(level));
            } else if self.choose(&harmless).is_none() {
                return modes;
            }
        }
    }
}
