//! The payloads of the file sink's records, which are persisted.
//!
//! A payload has a tag with its numbers, the directories, a zero byte, and a body. A plain row has no tag. Directories
//! have no control characters, so none is taken for a tag. A changed layout needs a new tag.

/// Names a file that is written in parts: when it was opened, then random bits.
pub(super) type FileId = [u64; 2];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Action {
    /// The body is a row for the batch's own file.
    Row,
    /// The body is a row of an open file, which has this many bytes before it.
    Append(FileId, u64),
    /// Makes a file visible.
    Close(FileId),
    /// The body is the name of a success file.
    Commit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Message<'a> {
    pub(super) action: Action,
    /// Each is followed by `/`.
    pub(super) directories: &'a [u8],
    pub(super) body: &'a [u8],
}

impl<'a> Message<'a> {
    pub(super) fn read(payload: &'a [u8]) -> Message<'a> {
        let number =
            |at: usize| payload.get(1 + 8 * at..).and_then(<[u8]>::first_chunk).map_or(0, |it| u64::from_be_bytes(*it));
        let (action, length) = match payload.first() {
            Some(1) => (Action::Append([number(0), number(1)], number(2)), 25),
            Some(2) => (Action::Close([number(0), number(1)]), 17),
            Some(3) => (Action::Commit, 1),
            _ => (Action::Row, 0),
        };
        let mut parts = payload.get(length..).unwrap_or_default().splitn(2, |byte| *byte == 0);
        Message { action, directories: parts.next().unwrap_or_default(), body: parts.next().unwrap_or_default() }
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let mut tag = |tag: u8, numbers: &[u64]| {
            out.push(tag);
            numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
        };
        match self.action {
            Action::Row => {}
            Action::Append([time, random], offset) => tag(1, &[time, random, offset]),
            Action::Close(file) => tag(2, &file),
            Action::Commit => tag(3, &[]),
        }
        [self.directories, &[0], self.body].iter().for_each(|part| out.extend_from_slice(part));
    }

    pub(super) fn has_row(&self) -> bool {
        matches!(self.action, Action::Row | Action::Append(..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_golden_bytes() {
        for (action, golden) in [
            (Action::Row, ""),
            (Action::Append([1, 2], 3), "01000000000000000100000000000000020000000000000003"),
            (Action::Close([1, 2]), "0200000000000000010000000000000002"),
            (Action::Commit, "03"),
        ] {
            let (message, mut bytes) = (Message { action, directories: b"a=1/", body: b"x\0" }, Vec::new());
            message.write(&mut bytes);
            assert_eq!(hex::encode(&bytes), format!("{golden}613d312f007800"));
            assert_eq!(Message::read(&bytes), message);
        }
    }
}
