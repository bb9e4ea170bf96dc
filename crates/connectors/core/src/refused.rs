//! Finds the events of a batch that a sink cannot encode, or whose encoded form is refused.

use keystead_stream::engine::contain;
use keystead_stream::{Error, Result, Timestamp};

/// The events for which `encode` fails or panics; if there are none, what `ask` says about the encoded ones.
pub fn find_refused<T, E>(
    events: &[(Timestamp, T)],
    mut encode: impl FnMut(&T) -> Result<E>,
    ask: impl FnOnce(&[E]) -> Result<Vec<(usize, Error)>>,
) -> Result<Vec<(usize, Error)>> {
    let (mut encoded, mut refused) = (Vec::new(), Vec::new());
    for (at, (_, event)) in events.iter().enumerate() {
        match contain(|| encode(event)) {
            Ok(event) => encoded.push(event),
            Err(error) if error.is_about_one_event() => refused.push((at, error)),
            Err(error) => return Err(error),
        }
    }
    if refused.is_empty() { ask(&encoded) } else { Ok(refused) }
}
