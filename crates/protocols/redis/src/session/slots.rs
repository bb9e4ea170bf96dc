//! Commands and pipelines that use several slots.
//!
//! A plain client sees one server: such a command is one unit, and its round runs in order. A cluster client
//! gets `CROSSSLOT`.

use super::{Host, Planned, Session, decoded};
use crate::args::{CROSS_SLOT, Result, ensure};
use crate::reply::Reply;
use crate::slot_of;
use crate::table::Spec;
use crate::unit::{Answer, Unit, Work};
use bytes::Bytes;
use std::collections::BTreeMap;

/// What is known about the gathered units.
#[derive(Default)]
pub(super) struct Round {
    /// They may use any slots, and run in order as one batch. Otherwise each goes to the partition of its slot.
    pub is_ordered: bool,
    has_several_slots: bool,
    /// One of them may use any key, so a later command for another slot joins it in an ordered round.
    has_script: bool,
}

impl<H: Host> Session<H> {
    /// The slot of a command's keys, unless the client should go to another peer.
    pub(super) fn route(&self, spec: &Spec, args: &[Bytes]) -> Result<Option<u16>> {
        let slot = spec.slot(args)?;
        let moved =
            slot.filter(|_| self.follows_redirects).and_then(|slot| Some((slot, self.host.leader_elsewhere(slot)?)));
        moved.map_or(Ok(slot), |(slot, address)| Err(format!("MOVED {slot} {address}").into()))
    }

    /// Whether a unit of this connection may have keys of several slots.
    pub(super) fn may_span(&self) -> bool {
        !self.follows_redirects
    }

    /// Whether the command and a gathered one could change places, because one of them may use keys that it does not name.
    pub(super) fn could_overtake(&self, spec: &Spec, args: &[Bytes], slot: u16) -> bool {
        let is_elsewhere =
            self.round.has_several_slots || self.units.last().is_some_and(|last| last.slot != Some(slot));
        is_elsewhere
            && !self.round.is_ordered
            && !self.follows_redirects
            && (self.round.has_script || spec.uses_any_key(args))
    }

    pub(super) fn gather(&mut self, spec: &Spec, slot: Option<u16>, args: Vec<Bytes>) {
        self.round.has_script |= spec.uses_any_key(&args);
        // A cluster client spreads its slots over connections, so it expects no order between them.
        let follows = !self.follows_redirects && !self.units.is_empty();
        let unit = Unit { follows, ..self.unit(spec, slot, args) };
        self.planned.push(if spec.is_script() && slot.is_none() {
            Planned::Script(unit.clone())
        } else {
            Planned::Unit
        });
        self.round.has_several_slots |= self.units.last().is_some_and(|last| last.slot != unit.slot);
        self.units.push(unit);
    }

    /// Gathers a command that has several slots or none, or that could overtake. `slot` is its [`Session::route`].
    pub(super) async fn gather_in_order(
        &mut self,
        spec: &'static Spec,
        slot: Result<Option<u16>>,
        args: Vec<Bytes>,
    ) -> Result<()> {
        match slot {
            Err(error) if error != CROSS_SLOT => return Err(error),
            Err(error) => {
                ensure(self.may_span(), error)?;
                let slot = spec.first_slot(&args)?;
                self.round.is_ordered = true;
                self.gather(spec, slot, args);
            }
            // The slot of a script without keys is known only once it has run, so it runs alone.
            Ok(None) if spec.is_script() => {
                self.run_gathered().await;
                self.gather(spec, None, args);
                self.run_gathered().await;
            }
            Ok(None) => self.gather(spec, None, args),
            Ok(slot) => {
                self.round.is_ordered = true;
                self.gather(spec, slot, args);
            }
        }
        Ok(())
    }

    pub(super) async fn execute_spanning(&mut self, unit: Unit) -> Answer {
        let answers = self.host.execute_in_order(vec![unit]).await;
        self.only_answer(answers).await
    }

    /// The keys with their revisions, in the order of their slots. Each slot is read at a moment of its own.
    pub(super) async fn revisions(&mut self, keys: &[Bytes]) -> Result<Vec<(Bytes, u64)>> {
        let mut by_slot = BTreeMap::<u16, Vec<Bytes>>::new();
        keys.iter().for_each(|key| by_slot.entry(slot_of(key)).or_default().push(key.clone()));
        let read = |(slot, keys): (&u16, &Vec<Bytes>)| Unit::new(Some(*slot), false, Work::Revisions(keys.clone()));
        let mut found = Vec::new();
        for (answer, keys) in
            self.host.execute(by_slot.iter().map(read).collect()).await.iter().zip(by_slot.into_values())
        {
            let number = |each: &Reply| if let Reply::Int(each) = each { *each as u64 } else { 0 };
            found.extend(keys.into_iter().zip(decoded(&answer.reply)?.items().iter().map(number)));
        }
        Ok(found)
    }
}
