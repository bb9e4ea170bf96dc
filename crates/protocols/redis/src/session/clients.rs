//! `CLIENT`, and what a connection reports about itself. It sees only the connections of its own peer.

use super::transaction::Transaction;
use super::{Host, Session};
use crate::args::{Options, Result, SYNTAX, ensure, fail, int, is, shown, unknown_subcommand, word};
use crate::hub::tracking::Tracker;
use crate::hub::{Activity, Client};
use crate::numbers::parse_int;
use crate::reply::{OK, Reply};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fmt::Write;

/// Client libraries require these fields of Redis's buffers.
const BUFFERS: &str = "qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 obl=0 oll=0 omem=0 tot-mem=0";

/// Selects connections. One must meet all that is set.
#[derive(Default)]
struct Filter<'a> {
    ids: Option<BTreeSet<u64>>,
    address: Option<&'a Bytes>,
    user: Option<&'a Bytes>,
    kind: Option<String>,
    opened_before_ms: Option<u64>,
    skipped: Option<u64>,
}

impl Filter<'_> {
    fn takes(&self, id: u64, client: &Client) -> bool {
        self.ids.as_ref().is_none_or(|ids| ids.contains(&id))
            && self.address.is_none_or(|address| *address == client.address)
            && self.user.is_none_or(|user| *user == client.user)
            && self.kind.as_ref().is_none_or(|kind| kind == if client.is_subscriber() { "pubsub" } else { "normal" })
            && self.opened_before_ms.is_none_or(|ms| client.opened_ms < ms)
            && self.skipped != Some(id)
    }
}

/// What is not an id names no connection.
fn ids(args: &[Bytes]) -> Option<BTreeSet<u64>> {
    Some(args.iter().filter_map(|id| parse_int(id)?.try_into().ok()).collect())
}

impl<H: Host> Session<H> {
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Client) -> T) -> Option<T> {
        self.host.hub().state().clients.get_mut(&self.id).map(change)
    }

    /// Brings this connection's entry up to date. That takes the hub's lock, so it is not done for each command.
    pub(super) fn report_activity(&mut self, is_blocked: bool) {
        let now_ms = self.host.now_ms();
        let mut state = self.host.hub().state();
        state.statistics.absorb(&mut self.uncounted);
        let Some(Client { activity, .. }) = state.clients.get_mut(&self.id) else { return };
        activity.last_command.replace_range(.., self.last_command.0);
        if let Some(subcommand) = &self.last_command.1 {
            let _ = write!(activity.last_command, "|{subcommand}");
        }
        (activity.last_command_ms, activity.is_blocked) = (now_ms, is_blocked);
        activity.subscriptions = self.subscriptions.each_ref().map(BTreeSet::len);
        (activity.database, activity.unblocked) = (self.database, None);
        activity.queued = self.transaction.as_ref().map(Transaction::queued);
    }

    pub(super) async fn client(&mut self, args: &[Bytes]) -> Result<Reply> {
        let subcommand = word(&args[1]);
        match (subcommand.as_str(), &args[2..]) {
            ("id", []) => return Ok(self.id.into()),
            ("getname", []) => {
                let name = self.update(|client| client.name.clone()).filter(|name| !name.is_empty());
                return Ok(name.map_or(Reply::Nil, Reply::bulk));
            }
            ("setname", [name]) => {
                let name = label(name, "Client names")?;
                self.update(|client| client.name = name);
            }
            ("setinfo", [attribute, value]) => {
                let at = ["lib-name", "lib-ver"].iter().position(|known| is(attribute, known));
                let at = at.ok_or_else(|| format!("ERR Unrecognized option '{}'", shown(attribute)))?;
                let value = label(value, &word(attribute))?;
                self.update(|client| client.library[at] = value);
            }
            ("tracking", [switch, options @ ..]) => return self.set_tracking(switch, options).await,
            ("caching", [answer]) => return self.set_caching(answer),
            ("getredir", []) => return Ok(Reply::Int(self.redirection())),
            ("trackinginfo", []) => return Ok(self.tracking_info()),
            ("reply", [mode]) => return self.set_replies(mode),
            ("unblock", [id, reason @ ..]) if reason.len() <= 1 => return self.unblock(id, reason.first()),
            ("no-evict" | "no-touch", [_]) => {}
            ("info", []) => return Ok(self.list(&Filter { ids: Some([self.id].into()), ..Filter::default() })),
            ("list", filter) => {
                return Ok(self.list(&match filter {
                    [name, kind] if is(name, "type") => Filter { kind: Some(word(kind)), ..Filter::default() },
                    [name, listed @ ..] if is(name, "id") => Filter { ids: ids(listed), ..Filter::default() },
                    _ => Filter::default(),
                }));
            }
            ("kill", [address]) => {
                let closed = self.kill(&Filter { address: Some(address), ..Filter::default() });
                ensure(closed > 0, fail("ERR No such client"))?;
            }
            ("kill", filters @ [_, _, ..]) => return self.kill_filter(filters).map(|filter| self.kill(&filter).into()),
            _ => return Err(unknown_subcommand(args)),
        }
        Ok(OK)
    }

    fn unblock(&self, id: &[u8], reason: Option<&Bytes>) -> Result<Reply> {
        let is_error = reason.is_some_and(|reason| is(reason, "error"));
        let is_known = is_error || reason.is_none_or(|reason| is(reason, "timeout"));
        ensure(is_known, fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"))?;
        let (id, mut state) = (int(id)? as u64, self.host.hub().state());
        let blocked = state.clients.get_mut(&id).filter(|client| client.activity.is_blocked);
        let Some(client) = blocked else { return Ok(Reply::Int(0)) };
        (client.activity.is_blocked, client.activity.unblocked) = (false, Some(is_error));
        // An empty message wakes it.
        client.mailbox.push(Bytes::new());
        Ok(Reply::Int(1))
    }

    fn list(&mut self, filter: &Filter) -> Reply {
        self.report_activity(false);
        let now_ms = self.host.now_ms();
        let state = self.host.hub().state();
        let listed = state.clients.iter().filter(|(id, client)| filter.takes(**id, client));
        Reply::Text(listed.map(|(id, client)| describe(*id, client, state.tracking.trackers.get(id), now_ms)).collect())
    }

    fn kill_filter<'a>(&self, args: &'a [Bytes]) -> Result<Filter<'a>> {
        let (mut filter, mut options) = (Filter { skipped: Some(self.id), ..Filter::default() }, Options(args));
        while let Some(name) = options.keyword() {
            let value = options.value()?;
            match (name.as_str(), word(value).as_str()) {
                ("id", _) => filter.ids = ids(std::slice::from_ref(value)),
                ("addr", _) => filter.address = Some(value),
                ("user", _) => filter.user = Some(value),
                ("type", kind @ ("normal" | "pubsub" | "master" | "replica" | "slave")) => {
                    filter.kind = Some(kind.into())
                }
                ("type", _) => return Err(format!("ERR Unknown client type '{}'", shown(value)).into()),
                ("maxage", _) => {
                    let seconds = u64::try_from(int(value)?).ok().filter(|seconds| *seconds > 0);
                    let age_ms = seconds.ok_or(fail("ERR maxage should be greater than 0"))?.saturating_mul(1000);
                    filter.opened_before_ms = Some(self.host.now_ms().saturating_sub(age_ms));
                }
                ("skipme", answer @ ("yes" | "no")) => filter.skipped = (answer == "yes").then_some(self.id),
                _ => return Err(SYNTAX),
            }
        }
        Ok(filter)
    }

    /// Closes connections, this one after its reply, and returns their number.
    fn kill(&mut self, filter: &Filter) -> usize {
        let mut closed = 0;
        for (id, client) in self.host.hub().state().clients.iter().filter(|(id, client)| filter.takes(**id, client)) {
            closed += 1;
            if *id == self.id { self.is_closing = true } else { client.mailbox.close() }
        }
        self.host.audit("client-kill");
        closed
    }
}

/// A name that `CLIENT LIST` can show.
pub(super) fn label(text: &[u8], what: &str) -> Result<String> {
    let is_plain = text.iter().all(u8::is_ascii_graphic);
    ensure(is_plain, format!("ERR {what} cannot contain spaces, newlines or special characters.").into())?;
    ensure(text.len() <= 1024, format!("ERR {what} cannot be longer than 1024 bytes.").into())?;
    Ok(String::from_utf8_lossy(text).into_owned())
}

fn describe(id: u64, client: &Client, tracker: Option<&Tracker>, now_ms: u64) -> String {
    let Client { address, name, user, library: [library, version], resp3, opened_ms, activity, .. } = client;
    let Activity {
        last_command, last_command_ms, is_blocked, subscriptions: [sub, psub, ssub], queued, database, ..
    } = activity;
    let [age, idle] = [opened_ms, last_command_ms].map(|ms| now_ms.saturating_sub(*ms) / 1000);
    let flags = [('P', client.is_subscriber()), ('x', queued.is_some()), ('b', *is_blocked), ('t', tracker.is_some())];
    let redirect = tracker.map_or(-1, |tracker| tracker.redirect.unwrap_or(0) as i64);
    let flags: String = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
    let flags = if flags.is_empty() { "N" } else { &flags };
    let (multi, protocol) = (queued.map_or(-1, |count| count as i64), 2 + u8::from(*resp3));
    format!(
        "id={id} addr={address} name={name} age={age} idle={idle} flags={flags} db={database} sub={sub} psub={psub} \
         ssub={ssub} multi={multi} {BUFFERS} cmd={last_command} user={user} redir={redirect} \
         resp={protocol} lib-name={library} lib-ver={version}\n"
    )
}
