//! Turns the messages of a Kafka or Kinesis reader into typed events.

use keystead_stream::engine::contain;
use keystead_stream::{Error, ErrorKind, Lane, Next, Progress, Result, SplitReader, Timestamp};
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// A reader that lends its messages, and stands at one until it is consumed.
pub trait MessageReader: Send + 'static {
    type Message<'a>;

    /// Consumes `used` messages, and moves on until it stands at one.
    fn advance_past(&mut self, used: usize, now: Timestamp) -> Result<Next<()>>;

    /// The message at which it stands, and its content for a dead letter.
    fn current(&self) -> Option<(Self::Message<'_>, &[u8])>;

    fn checkpoint_after(&self, used: usize) -> Result<Vec<u8>>;

    fn current_location(&self) -> String;

    fn current_lane(&self) -> Lane<'_>;

    fn progress_so_far(&self) -> Option<Progress> {
        None
    }
}

/// Skips a message by returning `None`.
pub type Decode<R, T> = Arc<dyn Fn(&<R as MessageReader>::Message<'_>) -> Result<Option<T>> + Send + Sync>;

/// `what` is the system's word for a message.
pub fn from_json<T: DeserializeOwned>(content: &[u8], what: &str) -> Result<T> {
    serde_json::from_slice(content).map_err(|error| {
        let cause = format!("the {what} is not the expected JSON: {}", error.to_string().escape_debug());
        Error::new(ErrorKind::BadInput, cause).with_remedy("correct the producer or the event's type")
    })
}

/// The events of a reader's messages.
pub fn decoded<R: MessageReader, T: 'static>(reader: R, decode: &Decode<R, T>) -> Box<dyn SplitReader<T>> {
    Box::new(Split { reader, decode: Arc::clone(decode), used: 0 })
}

struct Split<R: MessageReader, T> {
    reader: R,
    decode: Decode<R, T>,
    /// 1 while the reader still stands at the message that was returned last.
    used: usize,
}

impl<R: MessageReader, T> SplitReader<T> for Split<R, T> {
    fn is_cheap_to_poll(&self) -> bool {
        true
    }

    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        loop {
            let advanced = self.reader.advance_past(std::mem::take(&mut self.used), now)?;
            let (message, content) = match (advanced, self.reader.current()) {
                (Next::Event(()), Some(current)) => current,
                (Next::Commit, _) => return Ok(Next::Commit),
                (Next::End, _) => return Ok(Next::End),
                (Next::Lost, _) => return Ok(Next::Lost),
                _ => return Ok(Next::Pending),
            };
            self.used = 1;
            match contain(|| (self.decode)(&message)) {
                Ok(Some(event)) => return Ok(Next::Event(event)),
                Ok(None) => {}
                Err(error) if error.is_about_one_event() => {
                    let text = String::from_utf8_lossy(content).into_owned();
                    return Ok(Next::Bad { error: error.at(self.location()), text });
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.reader.checkpoint_after(self.used)
    }

    fn location(&self) -> String {
        self.reader.current_location()
    }

    fn progress(&self) -> Option<Progress> {
        self.reader.progress_so_far()
    }

    fn lane(&self) -> Option<Lane<'_>> {
        Some(self.reader.current_lane())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Messages, and the index of the current one.
    struct Listed(&'static [&'static str], usize);

    impl MessageReader for Listed {
        type Message<'a> = &'a [u8];

        fn advance_past(&mut self, used: usize, _: Timestamp) -> Result<Next<()>> {
            self.1 += used;
            Ok(if self.1 < self.0.len() { Next::Event(()) } else { Next::End })
        }

        fn current(&self) -> Option<(&[u8], &[u8])> {
            self.0.get(self.1).map(|text| (text.as_bytes(), text.as_bytes()))
        }

        fn checkpoint_after(&self, used: usize) -> Result<Vec<u8>> {
            Ok(vec![(self.1 + used) as u8])
        }

        fn current_location(&self) -> String {
            format!("offset {}", self.1)
        }

        fn current_lane(&self) -> Lane<'_> {
            Lane { index: 0, active: &[true] }
        }
    }

    #[test]
    fn a_checkpoint_is_after_the_last_event_or_bad_message() {
        let decode: Decode<Listed, u8> = Arc::new(|content| from_json(content, "message"));
        let mut reader = decoded::<Listed, _>(Listed(&["null", "7", "x"], 0), &decode);
        let mut next = || (reader.next(Timestamp(0)).unwrap(), reader.checkpoint().unwrap()[0]);
        assert!(matches!(next(), (Next::Event(7), 2)));
        assert!(matches!(next(), (Next::Bad { error, text }, 3) if error.location() == "offset 2" && text == "x"));
        assert!(matches!(next(), (Next::End, 3)));
    }
}
