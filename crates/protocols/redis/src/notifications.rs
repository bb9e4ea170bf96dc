//! The setting `notify-keyspace-events`, and the messages that it asks for.

use crate::args::{Result, fail};
use bytes::Bytes;

/// In the order in which Redis prints them. `A` stands for the first ten.
const LETTERS: &[u8] = b"g$lshzxetdnKE";
const ALL: u16 = (1 << 10) - 1;

/// A bit for each of [`LETTERS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Classes(pub u16);

fn bit(letter: u8) -> Option<u16> {
    LETTERS.iter().position(|known| *known == letter).map(|at| 1 << at)
}

impl Classes {
    /// The error is the reason for `CONFIG SET`.
    pub(crate) fn parse(text: &[u8]) -> Result<Self> {
        text.iter().try_fold(Classes(0), |Classes(bits), letter| match letter {
            b'A' => Ok(Classes(bits | ALL)),
            b'm' => Err(fail("key misses (m) are not announced")),
            _ => Ok(Classes(bits | bit(*letter).ok_or(fail("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."))?)),
        })
    }

    pub(crate) fn text(self) -> String {
        let (start, rest) = if self.0 & ALL == ALL { ("A", Classes(self.0 & !ALL)) } else { ("", self) };
        start.chars().chain(LETTERS.iter().filter(|letter| rest.has(**letter)).map(|letter| *letter as char)).collect()
    }

    pub(crate) fn has(self, letter: u8) -> bool {
        bit(letter).is_some_and(|bit| self.0 & bit != 0)
    }

    pub(crate) fn are_on(self) -> bool {
        self.0 != 0 && (self.has(b'K') || self.has(b'E'))
    }

    /// The channels and messages that announce an event of a class.
    pub(crate) fn messages(self, database: u8, (class, event): (u8, &str), key: &Bytes) -> Vec<(Bytes, Bytes)> {
        let channel = |kind: &str, name: &[u8]| [format!("__{kind}@{database}__:").as_bytes(), name].concat().into();
        let mut messages = Vec::new();
        if self.has(class) {
            messages.extend(self.has(b'K').then(|| (channel("keyspace", key), event.to_owned().into())));
            messages.extend(self.has(b'E').then(|| (channel("keyevent", event.as_bytes()), key.clone())));
        }
        messages
    }
}
