//! When a split's reader moves between its shard's leader and a peer without data, and what a move must not disturb.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::Peers;
use crate::pipeline_runtime::time::first_window;
use keystead::clock::timeout;
use keystead::stream::*;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Where a source runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Guest,
}

/// A source whose replies depend on its peer and on how many it has given.
#[derive(Clone)]
struct Scripted {
    reply: fn(Role, u8) -> Result<Next<i64>>,
    role: Role,
    replies: u8,
    opened_by: Arc<Mutex<Vec<Role>>>,
    is_backfilling: Arc<AtomicBool>,
}

impl Scripted {
    fn new(reply: fn(Role, u8) -> Result<Next<i64>>) -> Self {
        Scripted { reply, role: Role::Leader, replies: 0, opened_by: Arc::default(), is_backfilling: Arc::default() }
    }

    fn on(&self, role: Role) -> Self {
        Scripted { role, ..self.clone() }
    }

    async fn until_opened_by(&self, role: Role) {
        until(&format!("a reader on the {role:?}"), async || self.opened_by.lock().contains(&role)).await;
    }
}

impl Source for Scripted {
    type Event = i64;

    fn describe(&self) -> String {
        "a script".to_owned()
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<i64>>> {
        self.opened_by.lock().push(self.role);
        Ok(Box::new(Scripted { replies: checkpoint.map_or(0, |bytes| bytes[0]), ..self.clone() }))
    }
}

impl SplitReader<i64> for Scripted {
    fn next(&mut self, _: Timestamp) -> Result<Next<i64>> {
        self.replies = self.replies.saturating_add(1);
        (self.reply)(self.role, self.replies)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(vec![self.replies])
    }

    fn is_backfilling(&self) -> bool {
        self.is_backfilling.load(Relaxed)
    }
}

async fn leader(define: impl Fn(&Pipeline, Role) + Clone + Send + Sync + 'static) -> Peers {
    Peers::start(1, |builder| {
        let define = define.clone();
        builder.pipeline("job", move |p, (): ()| define(p, Role::Leader))
    })
    .await
}

async fn add_guest(peers: &mut Peers, define: impl Fn(&Pipeline, Role) + Clone + Send + Sync + 'static) {
    peers
        .add(|builder| {
            let define = define.clone();
            builder.no_data().pipeline("job", move |p, (): ()| define(p, Role::Guest))
        })
        .await;
    peers.grid(1).wait_ready(TIMEOUT).await.expect("serves");
}

#[allow(clippy::disallowed_methods, reason = "stands for user code that blocks")]
fn block(seconds: u64) {
    std::thread::sleep(Duration::from_secs(seconds));
}

#[tokio::test]
async fn a_reader_stays_while_it_copies_its_tables() {
    let [copying, other] = [(); 2].map(|()| Scripted::new(|_, _| Ok(Next::Pending)));
    copying.is_backfilling.store(true, Relaxed);
    let sources = [("copying", copying.clone()), ("other", other.clone())];
    let define = move |p: &Pipeline, role| {
        for (uid, source) in &sources {
            p.source(uid, source.on(role)).sink(&format!("{uid}-out"), Subscription::new());
        }
    };
    let mut peers = leader(define.clone()).await;
    peers.grid(0).launch("job", &()).await.expect("launches");
    copying.until_opened_by(Role::Leader).await;
    add_guest(&mut peers, define).await;
    other.until_opened_by(Role::Guest).await;
    keystead::clock::sleep(Duration::from_secs(2)).await;
    assert!(!copying.opened_by.lock().contains(&Role::Guest));
    copying.is_backfilling.store(false, Relaxed);
    copying.until_opened_by(Role::Guest).await;
}

#[tokio::test]
async fn the_wait_for_a_reader_that_fails_does_not_make_its_split_idle() {
    static HAS_HUNG: AtomicBool = AtomicBool::new(false);
    let slow = Scripted::new(|role, reply| match (role, reply) {
        (Role::Guest, _) if !HAS_HUNG.swap(true, Relaxed) => {
            block(11);
            Err(Error::new(ErrorKind::Unavailable, "the server does not answer"))
        }
        (Role::Guest, _) => Err(Error::new(ErrorKind::Unavailable, "the server refuses")),
        (Role::Leader, _) if !HAS_HUNG.load(Relaxed) => Ok(Next::Pending),
        (Role::Leader, 8) => Ok(Next::Event(30)),
        (Role::Leader, 9..) => Ok(Next::End),
        (Role::Leader, _) => Ok(Next::Pending),
    });
    let define = move |p: &Pipeline, role| {
        let busy = p.push::<i64>("busy").event_time(|time| Timestamp(*time), Disorder::none());
        let slow = p.source("slow", slow.on(role)).event_time(|time| Timestamp(*time), Disorder::none());
        let both = busy.union(&slow.idle_after(Duration::from_secs(10))).key_by(|_| 1_u64);
        both.window(Tumbling::of(SECOND)).aggregate("count", count()).sink("out", Subscription::new());
    };
    let mut peers = leader(define.clone()).await;
    add_guest(&mut peers, define).await;
    let running = peers.grid(0).launch("job", &()).await.expect("launches");
    assert_eq!(first_window(&running, &[10, 1_500]).await, (Timestamp(0), 2));
}

#[tokio::test]
async fn a_reader_stays_open_while_its_split_waits_for_a_slow_stage() {
    let source = Scripted::new(|role, reply| match (role, reply) {
        (Role::Guest, 1) => Ok(Next::Event(1)),
        (Role::Guest, 2) => Ok(Next::Commit),
        (Role::Guest, _) => Ok(Next::End),
        (Role::Leader, _) => Ok(Next::Pending),
    });
    let opened_by = source.opened_by.clone();
    let define = move |p: &Pipeline, role| {
        // A reader that nobody asks for is closed within 20 s.
        let slow = sum(|number: &i64| {
            block(25);
            *number
        });
        p.source("script", source.on(role)).key_by(|_| 1_u64).aggregate("sum", slow);
    };
    let mut peers = leader(define.clone()).await;
    add_guest(&mut peers, define).await;
    let running = peers.grid(0).launch("job", &()).await.expect("launches");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    assert_eq!(opened_by.lock().iter().filter(|role| **role == Role::Guest).count(), 1);
}
