//! The channel beside tokio's: whatever is done to both, both say the same and wake whoever waits alike.

use super::Watch as Ours;
use futures::FutureExt;
use openraft::async_runtime::AsyncRuntime;
use openraft::async_runtime::watch::{Watch, WatchReceiver, WatchSender};
use openraft::impls::TokioRuntime;
use proptest::prelude::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Wake, Waker};

#[derive(Clone, Copy, Debug)]
enum Step {
    Send,
    SendIfGreater,
    Subscribe,
    CloneSender,
    DropSender,
    Changed,
    Borrow,
    BorrowAndUpdate,
    CloneReceiver,
    DropReceiver,
}
use Step::*;

const OF_SENDERS: [Step; 5] = [Send, SendIfGreater, Subscribe, CloneSender, DropSender];
const OF_RECEIVERS: [Step; 5] = [Changed, Borrow, BorrowAndUpdate, CloneReceiver, DropReceiver];

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

struct Ends<W: Watch>(Vec<W::Sender<u8>>, Vec<W::Receiver<u8>>);

impl<W: Watch> Ends<W> {
    /// What the step says; `None` where it says nothing, or has no end to be done with.
    fn take(&mut self, step: Step, value: u8) -> Option<u8> {
        let Ends(senders, receivers) = self;
        match step {
            Send => return Some(senders.last()?.send(value).is_ok().into()),
            SendIfGreater => return Some(senders.last()?.send_if_greater(value).into()),
            Changed => return Some(receivers.last_mut()?.changed().now_or_never()?.is_ok().into()),
            Borrow => return Some(*receivers.last()?.borrow_watched()),
            BorrowAndUpdate => return Some(*receivers.last_mut()?.borrow_and_update()),
            Subscribe => receivers.push(senders.last()?.subscribe()),
            CloneSender => senders.push(senders.last()?.clone()),
            CloneReceiver => receivers.push(receivers.last()?.clone()),
            DropSender => drop(senders.pop()),
            DropReceiver => drop(receivers.pop()),
        }
        None
    }
}

/// Of each step what it said, and whether it woke a receiver that waited meanwhile.
fn told<W: Watch>(steps: &[(Step, u8)]) -> Vec<(Option<u8>, bool)> {
    let (sender, receiver) = W::channel(0);
    let mut ends = Ends::<W>(vec![sender], vec![receiver]);
    let tell = |(step, value): &(Step, u8)| {
        let (woken, mut waiter) = (Arc::<Woken>::default(), ends.1.last().cloned());
        let mut waiting = waiter.as_mut().map(|waiter| Box::pin(waiter.changed()));
        if let Some(waiting) = &mut waiting {
            let _ = waiting.poll_unpin(&mut Context::from_waker(&Waker::from(woken.clone())));
        }
        (ends.take(*step, *value), woken.0.load(SeqCst))
    };
    steps.iter().map(tell).collect()
}

proptest! {
    #[test]
    fn it_behaves_as_tokios_does(
        steps in prop::collection::vec((prop::sample::select([OF_SENDERS, OF_RECEIVERS].concat()), any::<u8>()), 0..40),
    ) {
        prop_assert_eq!(told::<Ours>(&steps), told::<<TokioRuntime as AsyncRuntime>::Watch>(&steps));
    }
}
