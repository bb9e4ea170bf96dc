//! Tests of the commit protocol's steps on a home that loses its leadership.

use super::*;
use keystead_base::types::{Command, Operation, RunId, Slot};
use keystead_transactions::{ClaimId, Message, decode};

/// Asks replica 1 whether a claim of another run is aborted.
fn ask_about_claim(three: &Three) -> oneshot::Receiver<Result<Reply>> {
    let step = Message::Ask(ClaimId { home: Slot(0), run: RunId(7), number: 1 }).to(Slot(0));
    let (request, (sender, answer)) = (Command::new(Operation::Step(step), TIMEOUT), oneshot::channel());
    let job = QueuedJob { request, map: None, hops: 0, expires: later(), flown: false, reply: ReplyTo::Caller(sender) };
    three.executor.enqueue(job).expect("taken");
    answer
}

/// The claim may be its successor's, who may have committed it.
#[tokio::test]
async fn a_deposed_home_does_not_say_that_a_claim_is_aborted() {
    let three = Three::start(ExecutorConfig::default()).await;
    let ReplyBody::Task(said) = answer(ask_about_claim(&three)).await.expect("answered").body else { panic!() };
    assert_eq!(decode::<bool>(&said.data), Ok(true));

    three.cut(1, true);
    clock::sleep(three.group(1).lease()).await;
    let asked = ask_about_claim(&three);
    until("another leader", || (2..=3).any(|node| three.group(node).leadership().borrow().is_me)).await;
    three.cut(1, false);
    let error = answer(asked).await.expect_err("only a confirmed leader knows");
    assert!(error.code.may_pass(), "{error}");
}
