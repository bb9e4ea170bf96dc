//! `MULTI`, `EXEC` and `WATCH`. The commands with keys become one unit; the others run after it.

use super::{Host, Session, functions};
use crate::args::{CROSS_SLOT, Result, database, ensure, fail, is};
use crate::limits::{MAX_GATHERED_BYTES, MAX_UNIT_BYTES, MAX_WATCHED_BYTES};
use crate::reply::{OK, Reply};
use crate::slot_of;
use crate::table::Spec;
use crate::unit::{Unit, Work};
use bytes::Bytes;

#[derive(Default)]
pub(super) struct Transaction {
    commands: Vec<(&'static Spec, Vec<Bytes>)>,
    bytes: usize,
    /// A command was refused, so `EXEC` runs nothing.
    pub has_failed: bool,
}

impl Transaction {
    pub(super) fn queued(&self) -> usize {
        self.commands.len()
    }
}

impl<H: Host> Session<H> {
    pub(super) fn queue(&mut self, spec: &'static Spec, args: Vec<Bytes>) -> Result<()> {
        // These would run after the commands with keys, which would use the old database or function.
        let changes_context = match spec.name {
            "select" => database(&args[1]).is_ok_and(|database| database != self.database),
            name => name == "function" && functions::is_change(&args[1]),
        };
        ensure(spec.fits_transaction() && !changes_context, fail("ERR Command not allowed inside a transaction"))?;
        if spec.is_data() {
            self.check_keys(spec, &args)?;
        }
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        transaction.bytes += args.iter().map(|arg| arg.len() + 16).sum::<usize>();
        ensure(transaction.bytes <= MAX_UNIT_BYTES, fail("ERR the transaction exceeds the limit of 12 MiB"))?;
        // Copied, because a slice would keep its whole read buffer alive.
        transaction.commands.push((spec, args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect()));
        Ok(())
    }

    /// Whether a plain client's keys may be of several slots is decided by `EXEC`.
    fn check_keys(&self, spec: &Spec, args: &[Bytes]) -> Result<()> {
        if self.follows_redirects { self.route(spec, args) } else { spec.first_slot(args) }.map(drop)
    }

    pub(super) async fn watch(&mut self, spec: &Spec, args: &[Bytes]) -> Result<Reply> {
        ensure(self.transaction.is_none(), fail("ERR WATCH inside MULTI is not allowed"))?;
        self.check_keys(spec, args)?;
        let keys = &args[1..];
        let bytes: usize = self.watched.keys().chain(keys).map(|key| key.len() + 64).sum();
        ensure(bytes <= MAX_WATCHED_BYTES, fail("ERR the watched keys exceed the limit of 1 MiB"))?;
        for (key, revision) in self.revisions(keys).await? {
            self.watched.entry(Bytes::copy_from_slice(&key)).or_insert(revision);
        }
        Ok(OK)
    }

    pub(super) async fn exec(&mut self) -> Result<Reply> {
        let Transaction { commands, has_failed, .. } = self.transaction.take().ok_or(fail("ERR EXEC without MULTI"))?;
        let watched = Vec::from_iter(std::mem::take(&mut self.watched));
        ensure(!has_failed, fail("EXECABORT Transaction discarded because of previous errors."))?;
        // A role may have been revoked since the commands were queued.
        commands.iter().try_for_each(|(spec, args)| self.permit(spec, args))?;
        let data = || commands.iter().filter(|(spec, _)| spec.is_data());
        let keys = data().flat_map(|(spec, args)| spec.keys(args)).chain(watched.iter().map(|(key, _)| key));
        let slots: Vec<u16> = keys.map(|key| slot_of(key)).collect();
        let spans = slots.windows(2).any(|pair| pair[0] != pair[1]);
        ensure(!spans || self.may_span(), CROSS_SLOT)?;
        let mut results = Bytes::new();
        if !slots.is_empty() || data().next().is_some() {
            let writes = data().any(|(spec, _)| spec.writes());
            data().for_each(|(spec, args)| self.track(spec, args));
            let work = Work::Transaction(watched, data().map(|(_, args)| args.clone()).collect());
            let unit =
                Unit { resp3: self.resp3, origin: self.origin(), ..Unit::new(slots.first().copied(), writes, work) };
            let kept = unit.slot.is_none().then(|| unit.clone());
            let answer = if spans { self.execute_spanning(unit).await } else { self.execute_one(unit).await };
            results = self.follow_up(kept, answer).await;
            let has_run = matches!(results[..], [b'*', b'0'..=b'9', ..]);
            if !has_run || commands.iter().all(|(spec, _)| spec.is_data()) {
                return Ok(Reply::Encoded(results));
            }
            results = results.split_off(memchr::memchr(b'\n', &results).map_or(0, |end| end + 1));
        }
        let (mut replies, mut bytes) = (Vec::new(), 0_usize);
        for (spec, args) in &commands {
            replies.push(match spec.is_data() {
                true => {
                    Reply::Encoded(results.split_to(Reply::decode(&results).ok().flatten().map_or(0, |next| next.1)))
                }
                // The reads have run already, and would stay untracked.
                false if spec.name == "client" && (is(&args[1], "tracking") || is(&args[1], "caching")) => {
                    Reply::Error("ERR send CLIENT TRACKING and CLIENT CACHING before MULTI".to_owned())
                }
                false if bytes > MAX_GATHERED_BYTES => Reply::Error("ERR not run: the reply exceeds 64 MiB".to_owned()),
                false => {
                    let reply = self.control(spec, args).await.unwrap_or_else(|error| Reply::Error(error.into_text()));
                    let encoded = reply.to_bytes(self.resp3);
                    bytes += encoded.len();
                    Reply::Encoded(encoded)
                }
            });
        }
        Ok(Reply::Array(replies))
    }
}
