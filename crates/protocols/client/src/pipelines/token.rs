//! A subscriber's position, exact to one output, and its text form.

use bytes::Bytes;
use keystead_base::error::{Code, Error};
use keystead_wire::report::Output;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

const VERSION: &str = "s1";

/// Where a [`Subscriber`](super::Subscriber) stands. Store it as text (`to_string` and `parse`), together with the
/// effects of the outputs before it; it is valid on every peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionToken {
    /// The grid's token after the last page that was consumed whole.
    pub(super) page: Option<Bytes>,
    /// Per partition, the position of the last output that was consumed beyond `page`.
    beyond: BTreeMap<u32, u64>,
}

impl SubscriptionToken {
    /// Whether an output after `page` has been consumed already.
    pub(super) fn covers(&self, output: &Output) -> bool {
        self.beyond.get(&output.partition).is_some_and(|last| output.position <= *last)
    }

    pub(super) fn consume(&mut self, output: &Output) {
        self.beyond.insert(output.partition, output.position);
    }

    /// Moves past a whole page. After a resume, pages are cut differently, so a partition may still be ahead of it.
    pub(super) fn pass(&mut self, token: Bytes, outputs: &[Output]) {
        self.page = Some(token);
        for output in outputs {
            if self.beyond.get(&output.partition).is_some_and(|last| *last <= output.position) {
                self.beyond.remove(&output.partition);
            }
        }
    }
}

impl fmt::Display for SubscriptionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION}.{}", hex::encode(self.page.as_deref().unwrap_or_default()))?;
        self.beyond.iter().try_for_each(|(partition, position)| write!(f, ".{partition}-{position}"))
    }
}

impl FromStr for SubscriptionToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).ok_or_else(|| {
            Error::new(Code::InvalidToken, "the text is not a subscription token")
                .remedy("pass a token of this subscription unchanged, or start without one")
        })
    }
}

fn parse(text: &str) -> Option<SubscriptionToken> {
    let mut parts = text.strip_prefix(VERSION)?.strip_prefix('.')?.split('.');
    let hex = parts.next()?;
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    let page: Bytes = (0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?;
    let entry = |part: &str| {
        let (partition, position) = part.split_once('-')?;
        Some((partition.parse().ok()?, position.parse().ok()?))
    };
    let beyond = parts.map(entry).collect::<Option<_>>()?;
    Some(SubscriptionToken { page: Some(page).filter(|page| !page.is_empty()), beyond })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_stream::Timestamp;

    fn output(partition: u32, position: u64) -> Output {
        Output::new(partition, position, Timestamp(0), Bytes::new())
    }

    #[test]
    fn a_token_remembers_single_outputs_until_a_page_covers_them() {
        let mut token = SubscriptionToken::default();
        token.consume(&output(1, 7));
        token.consume(&output(2, 3));
        token.pass(Bytes::from_static(&[0x0A, 0xFF]), &[output(1, 6), output(2, 3)]);
        assert_eq!(token.to_string(), "s1.0aff.1-7");
        assert_eq!("s1.0aff.1-7".parse(), Ok(token.clone()));
        assert!(token.covers(&output(1, 7)) && !token.covers(&output(1, 8)) && !token.covers(&output(3, 0)));
        assert_eq!("s1.".parse(), Ok(SubscriptionToken::default()));
        for wrong in ["", "s2.00", "s1.0", "s1.é", "s1.00.1", "s1.00.1-x"] {
            assert_eq!(wrong.parse::<SubscriptionToken>().expect_err(wrong).code, Code::InvalidToken);
        }
    }
}
