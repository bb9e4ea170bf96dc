//! `CLIENT TRACKING` and its kin: the connection's side of a client's cache.

use super::{Host, Session};
use crate::args::{Options, Result, SYNTAX, ensure, fail, int, is};
use crate::hub::tracking::Tracker;
use crate::limits::{MAX_KEY_BYTES, MAX_PREFIXES};
use crate::reply::{OK, Reply};
use crate::table::Spec;
use bytes::Bytes;

/// The state of a connection that tracks.
#[derive(Default)]
pub(super) struct Cached {
    options: Tracker,
    /// `CLIENT CACHING` has reversed the default for the next command or transaction.
    pub is_reversed: bool,
    /// The keys that it has read and written since it last waited for input.
    read: Vec<Bytes>,
    pub written: Vec<Bytes>,
}

fn parse(args: &[Bytes]) -> Result<Tracker> {
    let (mut tracker, mut options, mut prefixes) = (Tracker::default(), Options(args), Vec::new());
    while let Some(option) = options.keyword() {
        match option.as_str() {
            "redirect" => {
                let is_first = tracker.redirect.replace(int(options.value()?)? as u64).is_none();
                ensure(is_first, fail("ERR A client can only redirect to a single other client"))?;
            }
            "prefix" => prefixes.push(Bytes::copy_from_slice(options.value()?)),
            "bcast" => tracker.prefixes = Some(Vec::new()),
            "optin" | "optout" => {
                let other = tracker.by_default.replace(option == "optout");
                ensure(
                    other.is_none() || other == tracker.by_default,
                    fail("ERR You can't use both OPTIN and OPTOUT"),
                )?;
            }
            "noloop" => tracker.skips_own = true,
            _ => return Err(SYNTAX),
        }
    }
    if tracker.prefixes.is_none() {
        return ensure(prefixes.is_empty(), fail("ERR PREFIX option requires BCAST mode to be enabled"))
            .map(|()| tracker);
    }
    ensure(tracker.by_default.is_none(), fail("ERR OPTIN and OPTOUT are not compatible with BCAST"))?;
    prefixes.resize(prefixes.len().max(1), Bytes::new());
    Ok(Tracker { prefixes: Some(prefixes), ..tracker })
}

impl<H: Host> Session<H> {
    pub(super) async fn set_tracking(&mut self, switch: &[u8], options: &[Bytes]) -> Result<Reply> {
        let mut tracker = parse(options)?;
        if is(switch, "off") {
            self.stop_tracking();
            return Ok(OK);
        }
        ensure(is(switch, "on"), SYNTAX)?;
        let exists = tracker.redirect.is_none_or(|id| self.host.hub().state().clients.contains_key(&id));
        ensure(exists, fail("ERR The client ID you want redirect to does not exist"))?;
        if let Some(Cached { options: old, .. }) = self.cached.as_deref() {
            const SWITCH: &str =
                "ERR You can't switch BCAST, OPTIN or OPTOUT before disabling tracking for this client";
            ensure(
                old.prefixes.is_some() == tracker.prefixes.is_some() && old.by_default == tracker.by_default,
                fail(SWITCH),
            )?;
            if let Some(prefixes) = &mut tracker.prefixes {
                prefixes.extend(old.prefixes.iter().flatten().cloned());
                prefixes.sort();
                prefixes.dedup();
            }
        }
        let prefixes = tracker.prefixes.as_deref().unwrap_or_default();
        let fits = prefixes.len() <= MAX_PREFIXES && prefixes.iter().map(Bytes::len).sum::<usize>() <= MAX_KEY_BYTES;
        ensure(fits, fail("ERR the prefixes exceed the limit of 256, or of 64 KiB"))?;
        self.host.hub().state().tracking.waiting.insert(self.id);
        let followed = self.host.follow_changes().await;
        let mut state = self.host.hub().state();
        state.tracking.waiting.remove(&self.id);
        followed?;
        state.tracking.trackers.insert(self.id, tracker.clone());
        self.cached.get_or_insert_default().options = tracker;
        Ok(OK)
    }

    pub(super) fn stop_tracking(&mut self) {
        self.cached = None;
        self.host.hub().state().stop_tracking(self.id);
    }

    pub(super) fn set_caching(&mut self, answer: &[u8]) -> Result<Reply> {
        const NO_MODE: &str = "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or \
                               OPTOUT mode enabled";
        let cached = self.cached.as_mut().ok_or(fail(NO_MODE))?;
        let (by_default, otherwise) = match answer {
            _ if is(answer, "yes") => {
                (false, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
            }
            _ if is(answer, "no") => {
                (true, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
            }
            _ => return Err(SYNTAX),
        };
        ensure(cached.options.by_default == Some(by_default), fail(otherwise))?;
        cached.is_reversed = true;
        Ok(OK)
    }

    /// The connection that gets the messages: 0 for this one, -1 for none.
    pub(super) fn redirection(&self) -> i64 {
        self.cached.as_ref().map_or(-1, |cached| cached.options.redirect.unwrap_or(0) as i64)
    }

    pub(super) fn tracking_info(&self) -> Reply {
        let off = Cached::default();
        let Cached { options, is_reversed, .. } = self.cached.as_deref().unwrap_or(&off);
        let flags = [
            (if self.cached.is_some() { "on" } else { "off" }, true),
            ("bcast", options.prefixes.is_some()),
            ("optin", options.by_default == Some(false)),
            ("optout", options.by_default == Some(true)),
            (if options.by_default == Some(true) { "caching-no" } else { "caching-yes" }, *is_reversed),
            ("noloop", options.skips_own),
            ("broken_redirect", options.redirect.is_some_and(|id| !self.host.hub().state().clients.contains_key(&id))),
        ];
        Reply::fields([
            ("flags", Reply::Set(flags.into_iter().filter(|flag| flag.1).map(|flag| Reply::bulk(flag.0)).collect())),
            ("redirect", Reply::Int(self.redirection())),
            ("prefixes", Reply::bulks(options.prefixes.clone().unwrap_or_default())),
        ])
    }

    /// Notes the keys of a command before it runs, so that no later write can be missed.
    pub(super) fn track(&mut self, spec: &Spec, args: &[Bytes]) {
        let Some(cached) = self.cached.as_deref_mut().filter(|cached| cached.options.prefixes.is_none()) else {
            return;
        };
        let keys = spec.keys(args);
        if spec.writes() && !cached.options.skips_own {
            cached.written.extend(keys.iter().copied().cloned());
        }
        if (!spec.writes() || spec.is_script()) && cached.options.by_default.unwrap_or(true) != cached.is_reversed {
            let mut state = self.host.hub().state();
            keys.iter().for_each(|key| state.track(self.id, key));
            cached.read.extend(keys.into_iter().filter(|_| cached.options.redirect.is_some()).cloned());
        }
    }

    /// Runs before the replies are sent.
    pub(super) fn finish_tracking(&mut self) {
        let Some(cached) = &mut self.cached else { return };
        let mut state = self.host.hub().state();
        // The partitions report a write a moment after its reply, and the client would not read its own write.
        state.invalidate(std::mem::take(&mut cached.written).iter());
        // The late report of an older write may have reached the other connection before the value reaches this one.
        std::mem::take(&mut cached.read).iter().for_each(|key| state.track(self.id, key));
    }
}
