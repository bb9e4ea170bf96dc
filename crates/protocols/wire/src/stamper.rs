//! The session that this peer uses on behalf of clients without one. Each of their writes gets a sequence number, so
//! that this peer's retries are deduplicated.

use keystead_base::clock::Random;
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::is_shed;
use keystead_base::types::{
    AckLevel, HybridTime, MAX_ABANDONED_RANGES, Numbers, Reply, SessionId, SessionStamp, SlotSet,
};
use parking_lot::Mutex;

/// Assigns session stamps to writes.
pub struct Stamper {
    session: SessionId,
    numbers: Mutex<Numbers>,
}

/// A write that holds its sequence number until it gets a response. Dropping it earlier abandons the write.
pub struct Stamped<'a> {
    stamper: &'a Stamper,
    stamp: SessionStamp,
    reach: Option<SlotSet>,
}

impl Stamper {
    /// Creates a new session.
    pub fn new(random: &dyn Random) -> Self {
        Stamper { session: SessionId(random.next_u64()), numbers: Mutex::default() }
    }

    /// Stamps the next write, which touches the given slots. The stamp names no predecessor, because each client orders
    /// its own writes by awaiting their responses. Concurrent writes may take effect in any order; a write abandoned
    /// before this one can take effect only before it.
    ///
    /// # Errors
    /// `SessionFull` if more writes were abandoned, while older ones are still in flight, than a stamp can list.
    pub fn stamp(&self, now: HybridTime, reach: SlotSet) -> Result<Stamped<'_>> {
        let mut numbers = self.numbers.lock();
        let number = numbers.begin();
        let given_up = if numbers.any_given_up() { numbers.given_up_before(number, &reach, 0) } else { Vec::new() };
        if given_up.len() > MAX_ABANDONED_RANGES || numbers.is_full() {
            numbers.answered(number);
            let what = "too many writes to these slots were abandoned while older ones are still in flight";
            return Err(Error::new(Code::SessionFull, what));
        }
        let lowest_unanswered = numbers.lowest(number);
        let (session, first_sent) = (self.session, now);
        drop(numbers);
        let stamp = SessionStamp { session, number, lowest_unanswered, previous: None, first_sent, given_up };
        Ok(Stamped { stamper: self, stamp, reach: Some(reach) })
    }
}

impl Stamped<'_> {
    /// The stamp.
    pub fn stamp(&self) -> SessionStamp {
        self.stamp.clone()
    }

    /// Records the partition's response to the write.
    pub fn answered(mut self, answer: &Result<Reply>) {
        let Some(reach) = self.reach.take() else { return };
        let mut numbers = self.stamper.numbers.lock();
        match answer {
            // A write that is only accepted may still be lost, and an earlier duplicate of it may arrive late.
            Ok(reply) if reply.served.ack == AckLevel::MajorityFsync => numbers.answered(self.stamp.number),
            Ok(_) => numbers.give_up(self.stamp.number, reach),
            Err(error) if is_definite_outcome(error) => numbers.answered(self.stamp.number),
            Err(_) => numbers.give_up(self.stamp.number, reach),
        }
    }

    /// Records that all partitions that received the write have responded, some with the given errors.
    pub fn answered_by_all<'a>(mut self, mut errors: impl Iterator<Item = &'a Error>) {
        if errors.all(is_definite_outcome) && self.reach.take().is_some() {
            self.stamper.numbers.lock().answered(self.stamp.number);
        }
    }
}

/// Whether an error guarantees that no attempt of the write is still in flight.
fn is_definite_outcome(error: &Error) -> bool {
    is_shed(error)
        || !matches!(
            error.code,
            Code::OutcomeUnknown | Code::DeadlineExceeded | Code::PeerUnreachable | Code::ShuttingDown
        )
}

impl Drop for Stamped<'_> {
    fn drop(&mut self) {
        if let Some(reach) = self.reach.take() {
            self.stamper.numbers.lock().give_up(self.stamp.number, reach);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::clock::SystemRandom;
    use keystead_base::types::{ReplyBody, Served, Slot};

    fn stamp(stamper: &Stamper, slot: u16) -> Stamped<'_> {
        stamper.stamp(HybridTime(1), vec![Slot(slot)]).expect("a stamp")
    }

    fn written() -> Result<Reply> {
        Ok(Reply { body: ReplyBody::Written { revision: 1, previous: None }, served: Served::default() })
    }

    #[test]
    fn the_lowest_unanswered_number_stays_until_it_is_dropped() {
        let stamper = Stamper::new(&SystemRandom);
        let first = stamp(&stamper, 1);
        let second = stamp(&stamper, 1);
        assert_eq!((second.stamp().number, second.stamp().lowest_unanswered), (2, 1));
        drop(first);
        assert_eq!(stamp(&stamper, 1).stamp().lowest_unanswered, 2);
    }

    #[test]
    fn abandoned_writes_are_listed_while_an_older_one_is_in_flight() {
        let stamper = Stamper::new(&SystemRandom);
        let open = stamp(&stamper, 7);
        drop(stamp(&stamper, 1));
        stamp(&stamper, 1).answered(&Err(Error::new(Code::OutcomeUnknown, "lost")));
        stamp(&stamper, 1).answered(&Err(Error::new(Code::NotLeader, "another peer leads")));
        let next = stamp(&stamper, 1);
        assert_eq!(next.stamp().given_up, [(2, 4)], "includes the completed writes in between");
        assert_eq!(stamp(&stamper, 2).stamp().given_up, [], "to another slot");
        next.answered(&written());
        // For a replicated map the slot does not determine the partition, so a success elsewhere proves nothing.
        assert_eq!(stamp(&stamper, 1).stamp().given_up, [(2, 6)]);
        open.answered(&written());
        assert_eq!(stamp(&stamper, 1).stamp().given_up, []);
    }

    #[test]
    fn a_write_that_was_shed_is_not_abandoned() {
        let (stamper, second) = (Stamper::new(&SystemRandom), std::time::Duration::from_secs(1));
        let _open = stamp(&stamper, 7);
        stamp(&stamper, 1).answered(&Err(keystead_base::flow::check_wait(second, 9, second).unwrap_err()));
        assert_eq!(stamp(&stamper, 1).stamp().given_up, []);
    }

    #[test]
    fn writes_that_were_only_accepted_are_listed_too() {
        let stamper = Stamper::new(&SystemRandom);
        let _open = stamp(&stamper, 7);
        let mut accepted = written().expect("written");
        accepted.served.ack = AckLevel::Accepted;
        stamp(&stamper, 1).answered(&Ok(accepted));
        assert_eq!(stamp(&stamper, 1).stamp().given_up, [(2, 2)]);
    }

    #[test]
    fn more_abandoned_writes_than_a_stamp_can_list_are_rejected() {
        let stamper = Stamper::new(&SystemRandom);
        let open: Vec<_> = (0..=MAX_ABANDONED_RANGES)
            .map(|_| {
                let open = stamp(&stamper, 7);
                drop(stamp(&stamper, 1));
                open
            })
            .collect();
        let refused = stamper.stamp(HybridTime(1), vec![Slot(1)]).err().map(|error| error.code);
        assert_eq!(refused, Some(Code::SessionFull));
        drop(open);
        assert_eq!(stamp(&stamper, 1).stamp().given_up, []);
    }
}
