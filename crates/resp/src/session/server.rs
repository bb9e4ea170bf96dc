//! The commands that a connection runs itself, among them those that clients and tools send on connecting.

use super::access::HELLO_NEEDS_LOGIN;
use super::clients::label;
use super::transaction::Transaction;
use super::{Host, Session};
use crate::args::{Options, Result, SYNTAX, ensure, fail, int, is, shown, unknown_subcommand, word, wrong_arity};
use crate::hub::{Client, Query, Topic};
use crate::limits::MAX_STRING_BYTES;
use crate::numbers::parse_int;
use crate::reply::{OK, Reply};
use crate::table::{self, Keys, Spec};
use crate::{glob, script};
use bytes::Bytes;

/// The version of Redis whose replies are given.
const VERSION: &str = "7.2.0";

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
            "select" => ensure(int(&args[1])? == 0, fail("ERR SELECT is not allowed in cluster mode")).map(|()| OK),
            "move" | "swapdb" => Err(format!("ERR {} is not allowed in cluster mode", spec.name.to_uppercase()).into()),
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
            "client" => self.client(args),
            "command" => command(args),
            "config" => self.config(args),
            "info" => self.info(&args[1..]).await,
            "script" => self.script(args).await,
            "cluster" => self.cluster(args).await,
            "watch" => self.watch(spec, args).await,
            "publish" | "spublish" => Ok(self.publish(args).await),
            "pubsub" => self.pubsub(args).await,
            name if name.ends_with("subscribe") => self.subscribe(name, &args[1..]),
            "scan" => self.scan(args).await,
            "keys" => self.keys(&args[1]).await,
            "randomkey" => self.random_key().await,
            "dbsize" => Ok(self.host.size().await?.into()),
            "flushall" | "flushdb" => {
                ensure(
                    args.len() <= 2 && args.get(1).is_none_or(|mode| is(mode, "sync") || is(mode, "async")),
                    SYNTAX,
                )?;
                Ok(self.host.clear().await.map(|()| OK)?)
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
                self.watched.clear();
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

    fn config(&self, args: &[Bytes]) -> Result<Reply> {
        ensure(!is(&args[1], "set"), fail("ERR CONFIG SET is not supported; a peer is configured by its options"))?;
        ensure(is(&args[1], "get"), unknown_subcommand(args))?;
        ensure(args.len() > 2, wrong_arity("config|get"))?;
        let fixed = [
            ("appendfsync", "always"),
            ("appendonly", "yes"),
            ("cluster-enabled", "yes"),
            ("cluster-require-full-coverage", "no"),
            ("databases", "1"),
            ("maxmemory-policy", "noeviction"),
            ("notify-keyspace-events", ""),
            ("save", ""),
            ("timeout", "0"),
        ];
        let numbers = ["maxclients", "maxmemory", "port"].map(|name| (name, self.host.fact(name).to_string()));
        let all = fixed.map(|(name, value)| (name, value.to_owned())).into_iter().chain(numbers);
        let all = all.chain([("proto-max-bulk-len", MAX_STRING_BYTES.to_string())]);
        let patterns: Vec<String> = args[2..].iter().map(|arg| word(arg)).collect();
        let (mut asked, mut matcher) = (Vec::new(), glob::Matcher::new(&patterns));
        for (name, value) in all {
            for pattern in &patterns {
                if matcher.matches(pattern.as_bytes(), name.as_bytes())? {
                    asked.push((name, Reply::bulk(value)));
                    break;
                }
            }
        }
        Ok(Reply::fields(asked))
    }

    async fn info(&mut self, wanted: &[Bytes]) -> Result<Reply> {
        let is_wanted = |section: &str| {
            wanted.is_empty()
                || wanted.iter().any(|arg| [section, "all", "default", "everything"].iter().any(|s| is(arg, s)))
        };
        // Clients send `INFO` to see whether the server is ready, so it must not fail with a partition.
        let keys = if is_wanted("keyspace") && !wanted.is_empty() { self.host.size().await? } else { 0 };
        self.report_activity(false);
        let fact = |name: &str| format!("{name}:{}\r\n", self.host.fact(name));
        let server = format!(
            "redis_version:{VERSION}\r\nkeystead_version:{}\r\nredis_mode:cluster\r\narch_bits:64\r\ntcp_port:{}\r\n",
            env!("CARGO_PKG_VERSION"),
            self.host.fact("port"),
        );
        let state = self.host.hub().state();
        let count = |holds: fn(&Client) -> bool| state.clients.values().filter(|client| holds(client)).count() as u64;
        let names = |topic| state.subscribers(topic).len() as u64;
        let lines = |fields: &[(&str, u64)]| -> String {
            fields.iter().map(|(name, number)| format!("{name}:{number}\r\n")).collect()
        };
        let clients = lines(&[
            ("connected_clients", count(|_| true)),
            ("blocked_clients", count(|client| client.activity.is_blocked)),
            ("pubsub_clients", count(Client::is_subscriber)),
        ]);
        let stats = lines(&[
            ("total_connections_received", state.last_client),
            ("total_commands_processed", state.commands),
            ("pubsub_channels", names(Topic::Channel)),
            ("pubsub_patterns", names(Topic::Pattern)),
            ("pubsubshard_channels", names(Topic::Shard)),
        ]);
        let scripts = lines(&[("number_of_cached_scripts", state.cached_scripts() as u64)]);
        drop(state);
        let sections = [
            ("Server", server + &fact("process_id") + &fact("uptime_in_seconds")),
            ("Clients", clients + &fact("maxclients")),
            ("Memory", fact("used_memory") + &fact("maxmemory") + "maxmemory_policy:noeviction\r\n" + &scripts),
            ("Persistence", "loading:0\r\naof_enabled:1\r\n".to_owned()),
            ("Stats", stats),
            ("Replication", "role:master\r\nconnected_slaves:0\r\n".to_owned()),
            ("Cluster", "cluster_enabled:1\r\n".to_owned()),
            ("Keyspace", if keys > 0 { format!("db0:keys={keys},expires=0,avg_ttl=0\r\n") } else { String::new() }),
        ];
        let listed = sections.into_iter().filter(|(name, _)| is_wanted(name));
        Ok(Reply::Text(listed.map(|(name, lines)| format!("# {name}\r\n{lines}")).collect::<Vec<_>>().join("\r\n")))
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
            let keys = spec.keys(asked);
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
