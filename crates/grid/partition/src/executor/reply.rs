//! Reply routing: to a single waiting caller, or to a stream that has many requests in flight and receives their
//! replies on one channel. A stream reply needs no allocation, timer or wake-up of its own. Every request gets exactly
//! one reply: dropping a stream's handle sends `Dropped`.

use keystead_base::error::Result;
use keystead_base::types::{Reply, Request};
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The response to a stream's request.
#[derive(Debug)]
pub struct StreamAnswer {
    /// The request's number in the stream.
    pub ticket: u64,
    /// The outcome.
    pub outcome: StreamOutcome,
}

/// The outcome of a stream's request.
#[derive(Debug)]
pub enum StreamOutcome {
    /// The reply.
    Done(Reply),
    /// It failed here. The request is returned so that it can be retried elsewhere.
    Failed(keystead_base::error::Error, Box<Request>),
    /// It was dropped: a write may have taken effect.
    Dropped,
}

/// The reply handle of one request in a stream.
#[derive(Debug)]
pub struct StreamReply {
    ticket: u64,
    /// Bounded by the stream's in-flight limit; `None` once answered.
    sender: Option<mpsc::UnboundedSender<StreamAnswer>>,
    token: Option<Arc<()>>,
}

impl StreamReply {
    /// A handle that sends the reply for `ticket` to `sender`.
    pub fn new(ticket: u64, sender: mpsc::UnboundedSender<StreamAnswer>) -> Self {
        StreamReply { ticket, sender: Some(sender), token: None }
    }

    /// Holds a reference to the token until the request is answered.
    pub fn hold(&mut self, token: &Arc<()>) {
        self.token = Some(token.clone());
    }

    /// Discards the handle without a reply, because the request was not accepted.
    pub fn withdraw(mut self) {
        self.sender = None;
    }

    fn answer(&mut self, outcome: StreamOutcome) {
        let Some(sender) = self.sender.take() else { return };
        // The stream may have ended.
        drop(sender.send(StreamAnswer { ticket: self.ticket, outcome }));
    }
}

impl Drop for StreamReply {
    fn drop(&mut self) {
        self.answer(StreamOutcome::Dropped);
    }
}

/// The destination of a reply.
#[derive(Debug)]
pub enum ReplyTo {
    /// To a single waiting caller.
    Caller(oneshot::Sender<Result<Reply>>),
    /// To a stream.
    Stream(StreamReply),
}

impl ReplyTo {
    /// Sends the reply, which is discarded if the receiver is gone.
    pub fn deliver(self, outcome: Result<Reply>, request: Request) {
        match self {
            ReplyTo::Caller(sender) => drop(sender.send(outcome)),
            ReplyTo::Stream(mut stream) => stream.answer(match outcome {
                Ok(reply) => StreamOutcome::Done(reply),
                Err(error) => StreamOutcome::Failed(error, Box::new(request)),
            }),
        }
    }

    /// Whether the receiver is gone.
    pub fn is_closed(&self) -> bool {
        match self {
            ReplyTo::Caller(sender) => sender.is_closed(),
            ReplyTo::Stream(stream) => stream.sender.as_ref().is_none_or(mpsc::UnboundedSender::is_closed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use keystead_base::error::{Code, Error};
    use keystead_base::types::{AckLevel, Op, ReadLevel};

    fn request() -> Request {
        let op = Op::Get { map: "m".into(), key: Bytes::new() };
        let (read, ack) = (ReadLevel::Linearizable, AckLevel::default());
        Request { affinity: None, op, read, ack, stamp: None, deadline_ms: 1000 }
    }

    #[test]
    fn a_streams_request_is_answered_once_whatever_becomes_of_it() {
        let (sender, mut answers) = mpsc::unbounded_channel();
        let place = |ticket| ReplyTo::Stream(StreamReply::new(ticket, sender.clone()));
        place(1).deliver(Err(Error::new(Code::NoLeader, "none")), request());
        drop(place(2));
        StreamReply::new(3, sender.clone()).withdraw();
        let first = answers.try_recv().expect("answered");
        assert!(matches!(first, StreamAnswer { ticket: 1, outcome: StreamOutcome::Failed(error, again) }
            if error.code == Code::NoLeader && *again == request()));
        assert!(matches!(answers.try_recv(), Ok(StreamAnswer { ticket: 2, outcome: StreamOutcome::Dropped })));
        assert!(answers.try_recv().is_err(), "what is withdrawn is not answered");
        let open = place(4);
        assert!(!open.is_closed());
        drop(answers);
        assert!(open.is_closed());
    }
}
