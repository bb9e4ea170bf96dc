//! The commands that a connection runs itself, among them those that clients and tools send on connecting.

use super::access::HELLO_NEEDS_LOGIN;
use super::clients::label;
use super::replies::Replies;
use super::transaction::Transaction;
use super::{Host, Session};
use crate::args::{
    Options, Result, SYNTAX, database, ensure, fail, int, is, shown, unknown_subcommand, word, wrong_arity,
};
use crate::hub::Query;
use crate::numbers::parse_int;
use crate::reply::{OK, Reply};
use crate::script;
use crate::table::{self, Keys, Spec};
use bytes::Bytes;

/// The version of Redis whose replies are given.
pub(super) const VERSION: &str = "7.2.0";

impl<H: Host> Session<H> {
    pub(super) async fn control(&mut self, spec: &Spec, args: &[Bytes]) -> Result<Reply> {
        let now_ms = self.host.now_ms();
        match spec.name {
            "ping" if args.len() > 2 => Err(wrong_arity("ping")),
            "ping" if self.is_subscriber() => {
                Ok(Reply::bulks(["pong".into(), args.get(1).cloned().unwrap_or_default()]))
            }
            "ping" | "echo" => Ok(args.get(1).cloned().map_or(Reply::status("PONG"), Reply::Bulk)),
            "time" => Ok(Reply::bulks([now_ms / 1000, now_ms % 1000 * 1000].map(|number| number.to_string()))),
            "select" => self.select(database(&args[1])?).await,
            "move" | "swapdb" => {
                Err(format!("ERR {} is not supported; use DUMP and RESTORE", spec.name.to_uppercase()).into())
            }
            "save" => Err(fail("ERR SAVE is not supported: every write is on disk. For a copy, use keystead backup")),
            "shutdown" => Err(fail("ERR SHUTDOWN is not supported; send the peer's process SIGTERM")),
            "auth" => self.auth(args).await,
            "acl" => self.acl(args),
            "role" => Ok(Reply::Array(vec![Reply::bulk("master"), Reply::Int(0), Reply::Array(Vec::new())])),
            // Every write has reached the disks of a quorum before its reply.
            "wait" => int(&args[1]).and(int(&args[2])).map(|_| self.host.fact("quorum_followers").into()),
            "waitaof" => Ok(Reply::Array(vec![Reply::Int(1), self.host.fact("quorum_followers").into()])),
            "slowlog" if is(&args[1], "get") => Ok(Reply::Array(Vec::new())),
            "slowlog" if is(&args[1], "len") => Ok(Reply::Int(0)),
            "slowlog" => ensure(is(&args[1], "reset"), unknown_subcommand(args)).map(|()| OK),
            "hello" => self.hello(args).await,
            "client" => self.client(args).await,
            "command" => command(args),
            "config" => self.config(args).await,
            "function" => self.function(args).await,
            "info" => self.info(&args[1..]).await,
            "script" => self.script(args).await,
            "cluster" => self.cluster(args).await,
            "watch" => self.watch(spec, args).await,
            "publish" | "spublish" => Ok(self.publish(args).await),
            "pubsub" => self.pubsub(args).await,
            name if name.ends_with("subscribe") => {
                let confirmations = self.subscribe(name, &args[1..])?;
                if !name.ends_with("unsubscribe") && self.host.hub().needs_changes() {
                    // The subscription stands in any case, and the peer keeps trying.
                    drop(self.host.follow_changes().await);
                }
                Ok(confirmations)
            }
            "scan" => self.scan(args).await,
            "keys" => self.keys(&args[1]).await,
            "randomkey" => self.random_key().await,
            "dbsize" => Ok(self.host.size().await?.into()),
            "flushall" | "flushdb" => {
                ensure(
                    args.len() <= 2 && args.get(1).is_none_or(|mode| is(mode, "sync") || is(mode, "async")),
                    SYNTAX,
                )?;
                let cleared =
                    if spec.name == "flushall" { self.host.clear_all().await } else { self.host.clear().await };
                self.host.hub().invalidate_all();
                Ok(cleared.map(|()| OK)?)
            }
            "reset" => {
                self.watched.clear();
                self.select(0).await.and_then(|_| self.change_state("reset"))
            }
            name => self.change_state(name),
        }
    }

    fn change_state(&mut self, command: &str) -> Result<Reply> {
        match command {
            "quit" => self.is_closing = true,
            "multi" if self.transaction.is_some() => return Err(fail("ERR MULTI calls can not be nested")),
            "multi" => self.transaction = Some(Transaction::default()),
            "discard" => {
                self.transaction.take().ok_or(fail("ERR DISCARD without MULTI"))?;
                self.watched.clear();
            }
            "unwatch" => self.watched.clear(),
            "reset" => {
                (self.transaction, self.follows_redirects, self.resp3) = (None, false, false);
                self.replies = Replies::On;
                self.stop_tracking();
                self.unsubscribe_all();
                self.host.take_messages(&mut self.out);
                self.update(|client| (client.resp3, client.name) = (false, String::new()));
                self.host.log_out();
                self.note_user();
                return Ok(Reply::status("RESET"));
            }
            // `ASKING`, `READONLY` and `READWRITE` change nothing, since any peer serves any key.
            _ => {}
        }
        Ok(OK)
    }

    async fn hello(&mut self, args: &[Bytes]) -> Result<Reply> {
        let mut options = Options(&args[1..]);
        let resp3 = match options.value().ok().map(|version| parse_int(version)) {
            None => self.resp3,
            Some(Some(version @ (2 | 3))) => version == 3,
            Some(Some(_)) => return Err(fail("NOPROTO unsupported protocol version")),
            Some(None) => return Err(fail("ERR Protocol version is not an integer or out of range")),
        };
        let (mut login, mut name) = (None, None);
        while let Ok(option) = options.value() {
            match (word(option).as_str(), options.0.len()) {
                ("auth", 2..) => login = Some((options.value()?, options.value()?)),
                ("setname", 1..) => name = Some(label(options.value()?, "Client names")?),
                _ => return Err(format!("ERR Syntax error in HELLO option '{}'", shown(option)).into()),
            }
        }
        match login {
            Some((user, secret)) => self.log_in(user, secret).await?,
            None => ensure(!self.host.needs_login(), fail(HELLO_NEEDS_LOGIN))?,
        }
        if let Some(name) = name {
            self.update(|client| client.name = name);
        }
        self.resp3 = resp3;
        self.update(|client| client.resp3 = resp3);
        Ok(Reply::fields([
            ("server", Reply::bulk("redis")),
            ("version", Reply::bulk(VERSION)),
            ("proto", Reply::Int(2 + i64::from(resp3))),
            ("id", self.id.into()),
            ("mode", Reply::bulk("cluster")),
            ("role", Reply::bulk("master")),
            ("modules", Reply::Array(Vec::new())),
        ]))
    }

    /// Revisions belong to one database, and a transaction runs in one.
    async fn select(&mut self, database: u8) -> Result<Reply> {
        if database != self.database {
            ensure(self.watched.is_empty(), fail("ERR SELECT cannot change the database while keys are watched"))?;
            self.host.select(database).await?;
            self.database = database;
        }
        Ok(OK)
    }

    async fn script(&mut self, args: &[Bytes]) -> Result<Reply> {
        match (word(&args[1]).as_str(), &args[2..]) {
            ("load", [source]) => {
                script::check(source)?;
                let digest = script::digest(source);
                self.host.hub().state().keep_script(digest.clone(), source);
                Ok(Reply::bulk(digest))
            }
            ("exists", digests @ [_, ..]) => {
                let mut found = Vec::new();
                for digest in digests {
                    found.push(self.find_script(digest).await.is_some().into());
                }
                Ok(Reply::Array(found))
            }
            ("flush", [] | [_]) => {
                self.ask_all(Query::FlushScripts).await;
                self.host.audit("script-flush");
                Ok(OK)
            }
            ("kill", []) => Err(fail("NOTBUSY No scripts in execution right now.")),
            _ => Err(unknown_subcommand(args)),
        }
    }
}

fn command(args: &[Bytes]) -> Result<Reply> {
    match (args.get(1).map(|subcommand| word(subcommand)).as_deref(), args.get(2..).unwrap_or_default()) {
        (None | Some("info"), []) => Ok(Reply::Array(table::all().map(describe_command).collect())),
        (Some("info"), names) => {
            Ok(Reply::Array(names.iter().map(|name| table::named(name).map_or(Reply::Nil, describe_command)).collect()))
        }
        (Some("count"), []) => Ok(table::all().count().into()),
        (Some("list"), []) => Ok(Reply::bulks(table::all().map(|spec| spec.name))),
        (Some("getkeys"), asked @ [name, ..]) => {
            table::named(name).ok_or(fail("ERR Invalid command specified"))?;
            let spec = table::find(asked).map_err(|_| fail("ERR Invalid number of arguments specified for command"))?;
            let mut keys = spec.keys(asked);
            // Only the last `STORE` counts.
            if matches!(spec.key_positions, Keys::Storing(_)) && keys.len() > 2 {
                keys.drain(1..keys.len() - 1);
            }
            ensure(!keys.is_empty() || spec.is_script(), fail("ERR The command has no key arguments"))?;
            Ok(Reply::bulks(keys.into_iter().cloned()))
        }
        _ => Err(unknown_subcommand(args)),
    }
}

fn describe_command(spec: &Spec) -> Reply {
    let (first, last, step) = match spec.key_positions {
        Keys::Range(first, last, step) => (first, last, step),
        Keys::Stored | Keys::Storing(_) => (1, 1, 1),
        Keys::Counted(_) | Keys::Streams => (0, 0, 0),
    };
    let flags = [
        ("write", spec.writes()),
        ("readonly", spec.is_data() && !spec.writes()),
        ("blocking", spec.blocks()),
        ("pubsub", spec.name.ends_with("subscribe") || spec.name.contains("pub")),
        ("movablekeys", !matches!(spec.key_positions, Keys::Range(..))),
    ];
    let flags = Reply::Set(flags.into_iter().filter(|flag| flag.1).map(|flag| Reply::status(flag.0)).collect());
    let shape = [Reply::Int(spec.arity.into()), flags, first.into(), Reply::Int(last as i64), step.into()];
    // Categories, tips, key specifications and subcommands.
    let empty = std::iter::repeat_n(Reply::Set(Vec::new()), 4);
    Reply::Array([Reply::bulk(spec.name)].into_iter().chain(shape).chain(empty).collect())
}
