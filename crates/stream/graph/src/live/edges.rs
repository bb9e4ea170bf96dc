//! The first stage of a live graph: each vertex's edges, and the sketch that it shares with its neighbours.

use super::sketch::Sketch;
use super::{LiveGraph, Update};
use crate::{blocks, codec};
use keystead_stream::{
    Data, Key, Keyed, KeyedProcess, KeyedStates, MapState, Result, SideOutput, Timestamp, ValueState,
};
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use std::time::Duration;

/// The side output that has the latest step of any edge.
pub(super) const CLOCK: &str = "clock";
/// One timer sends about so many hashes, or removes so many edges.
const PIECE_HASHES: usize = 8_192;
const PIECE_EDGES: u64 = 512;
/// A vertex gathers the changes of its sketch for a millisecond per so many neighbours.
const NEIGHBOURS_PER_MS: u64 = 64;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Head {
    degree: u64,
    sketch: Sketch,
    /// What the sketch has gained since it was last sent to all neighbours.
    unsent: Sketch,
    /// While that is being sent: the next neighbour.
    next: Option<Vec<u8>>,
}

pub(super) struct Edges<K> {
    live: LiveGraph,
    head: ValueState<Head>,
    /// When the edge to each neighbour expires.
    expiries: MapState<Vec<u8>, Timestamp>,
    /// The same by that time, which precedes the neighbour in the key.
    by_expiry: MapState<Vec<u8>, bool>,
    clock: SideOutput<Timestamp>,
    /// Only saves repetitions, so it need not be state.
    announced: Timestamp,
    key: PhantomData<fn(K)>,
}

type Cx<'a, K> = Keyed<'a, K, (K, Update)>;

fn timed(expiry: Timestamp, neighbour: &[u8]) -> Vec<u8> {
    [&expiry.to_bytes(), neighbour].concat()
}

impl<K: Key + Data> Edges<K> {
    pub fn new(live: LiveGraph, state: &mut KeyedStates) -> Self {
        Edges {
            live,
            head: state.value("head"),
            expiries: state.map("expiries"),
            by_expiry: state.map("by-expiry"),
            clock: state.side_output(CLOCK),
            announced: Timestamp::MIN,
            key: PhantomData,
        }
    }

    /// A receiver leaves itself out, and needs one more than the bound to tell that it is exceeded.
    fn k(&self) -> usize {
        self.live.bound + 2
    }

    /// Sends the sketch's changes to some neighbours. The timer for the rest fires before any other event.
    fn share(&self, cx: &mut Cx<'_, K>) -> Result<()> {
        let Some(head) = self.head.get(cx)?.filter(|head| !head.unsent.elements().is_empty()) else { return Ok(()) };
        let (unsent, mut neighbours) =
            (head.unsent.clone(), self.expiries.cursor_from(&head.next.clone().unwrap_or_default()));
        let mut room = PIECE_HASHES;
        while let Some((neighbour, expiry)) = neighbours.next(cx)? {
            if room == 0 {
                self.head.get_or_default(cx)?.next = Some(neighbour);
                cx.set_timer(Timestamp::MIN);
                return Ok(());
            }
            room = room.saturating_sub(unsent.elements().len() + 2 + neighbour.len() / 16);
            cx.emit((codec::key(&neighbour)?, Update::Paths(unsent.until(expiry))));
        }
        let head = self.head.get_or_default(cx)?;
        (head.unsent, head.next) = Default::default();
        Ok(())
    }

    fn expire(&self, at: Timestamp, cx: &mut Cx<'_, K>) -> Result<()> {
        let (time, mut due, mut count) = (at.to_bytes(), self.by_expiry.cursor(), 0);
        while let Some((entry, _)) = due.next(cx)?.filter(|(entry, _)| entry.starts_with(&time)) {
            if count == PIECE_EDGES {
                cx.set_timer(at);
                break;
            }
            self.expiries.remove(cx, &entry[time.len()..].to_vec());
            self.by_expiry.remove(cx, &entry);
            count += 1;
        }
        if count > 0 {
            cx.emit((cx.key().clone(), Update::Edges { count, from: Some(at), to: None }));
            let head = self.head.get_or_default(cx)?;
            head.degree -= count;
            head.sketch.expire(at);
            self.head.take_if(cx, |head| head.degree == 0)?;
        }
        Ok(())
    }
}

impl<K: Key + Data> KeyedProcess<K, (K, K)> for Edges<K> {
    type Out = (K, Update);

    fn on_event(&mut self, (vertex, neighbour): (K, K), cx: &mut Cx<'_, K>) -> Result<()> {
        let (step, other) = (self.live.step_of(cx.time()), neighbour.to_bytes());
        let expiry = step + self.live.span;
        if expiry <= cx.watermark() {
            cx.metrics().count("expired_on_arrival", 1);
            return Ok(());
        }
        if step > self.announced {
            self.announced = step;
            self.clock.emit(cx, step);
        }
        let before = self.expiries.get(cx, &other)?;
        if before >= Some(expiry) {
            return Ok(());
        }
        before.into_iter().for_each(|before| self.by_expiry.remove(cx, &timed(before, &other)));
        self.by_expiry.insert(cx, &timed(expiry, &other), true);
        self.expiries.insert(cx, &other, expiry);
        cx.set_timer(expiry);
        let (head, element) = (self.head.get_or_default(cx)?, (blocks::hash(&other), expiry));
        head.degree += u64::from(before.is_none());
        let (paths, had_unsent) = (head.sketch.until(expiry), !head.unsent.elements().is_empty());
        let is_news = head.sketch.add([element], self.k()) && head.degree > 1 && head.unsent.add([element], self.k());
        let delay = Duration::from_millis(head.degree / NEIGHBOURS_PER_MS);
        cx.emit((vertex, Update::Edges { count: 1, from: before, to: Some(expiry) }));
        if !paths.is_empty() {
            cx.emit((neighbour, Update::Paths(paths)));
        }
        if is_news && !had_unsent {
            let due = cx.now() + delay;
            cx.set_processing_timer(due);
        }
        Ok(())
    }

    fn on_timer(&mut self, at: Timestamp, cx: &mut Cx<'_, K>) -> Result<()> {
        match at {
            Timestamp::MIN => self.share(cx),
            // The second stage knows what has expired by the end of the input.
            _ if cx.watermark() == Timestamp::MAX => Ok(()),
            _ => self.expire(at, cx),
        }
    }

    fn on_processing_timer(&mut self, _: Timestamp, cx: &mut Cx<'_, K>) -> Result<()> {
        self.share(cx)
    }
}
