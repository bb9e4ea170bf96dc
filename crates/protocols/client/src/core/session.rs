//! The client's sessions: assigns sequence numbers to writes and tracks the outstanding ones.

use keystead_base::clock::Random;
use keystead_base::types::{NumberRange, Numbers, SessionId, Slot, SlotSet};

struct Session {
    id: SessionId,
    numbers: Numbers,
}

impl Session {
    fn new(random: u64) -> Self {
        // 0 means "no session" on the wire.
        Session { id: SessionId(random.max(1)), numbers: Numbers::default() }
    }
}

/// The current session (last), and older ones that still have outstanding writes.
pub(super) struct Sessions {
    all: Vec<Session>,
}

impl Sessions {
    pub(super) fn new(random: &dyn Random) -> Self {
        Sessions { all: vec![Session::new(random.next_u64())] }
    }

    /// The session and number for a new write.
    pub(super) fn begin(&mut self) -> (SessionId, u64) {
        // There is always a session; the fallback only keeps this total.
        let Some(session) = self.all.last_mut() else { return (SessionId(1), 1) };
        (session.id, session.numbers.begin())
    }

    /// Ends a write. `given_up`: it was abandoned and may still arrive at these slots.
    pub(super) fn end(&mut self, session: SessionId, number: u64, given_up: Option<SlotSet>) {
        let current = self.all.len() - 1;
        if let Some(at) = self.all.iter().position(|known| known.id == session) {
            let numbers = &mut self.all[at].numbers;
            match given_up {
                Some(reach) => numbers.give_up(number, reach),
                None => numbers.answered(number),
            }
            if at != current && numbers.is_idle() {
                self.all.remove(at);
            }
        }
    }

    fn numbers(&self, session: SessionId) -> Option<&Numbers> {
        self.all.iter().find(|known| known.id == session).map(|known| &known.numbers)
    }

    /// Whether the session has abandoned writes above its lowest outstanding number.
    pub(super) fn any_given_up(&self, session: SessionId) -> bool {
        self.numbers(session).is_some_and(Numbers::any_given_up)
    }

    /// Whether so many writes were abandoned that no more may start.
    pub(super) fn is_full(&self, session: SessionId) -> bool {
        self.numbers(session).is_some_and(Numbers::is_full)
    }

    /// The abandoned writes in the slots of `reach`, with numbers above `after` and below `number`.
    pub(super) fn given_up_before(
        &self,
        session: SessionId,
        number: u64,
        reach: &[Slot],
        after: u64,
    ) -> Vec<NumberRange> {
        self.numbers(session).map_or_else(Vec::new, |numbers| numbers.given_up_before(number, reach, after))
    }

    /// The session's lowest outstanding number, capped at `number`.
    pub(super) fn lowest(&self, session: SessionId, number: u64) -> u64 {
        self.numbers(session).map_or(number, |numbers| numbers.lowest(number))
    }

    /// Starts a new session because the grid has expired `ended`. Returns false if it was already replaced.
    pub(super) fn replace(&mut self, ended: SessionId, random: &dyn Random) -> bool {
        let is_current = self.all.last().is_some_and(|current| current.id == ended);
        if is_current {
            self.all.push(Session::new(random.next_u64()));
        }
        is_current
    }
}
