//! Sends seeded random commands to a session and to `redis-server`, and compares the replies. With the variable
//! `KEYSTEAD_REDIS_PORT`, a peer on that loopback port takes the session's place; its keys are deleted.
//!
//! The server is Redis 7.0 or 7.2, so the commands avoid what changed between the two.

use super::*;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

pub(super) struct Server(Child, tempfile::TempDir);

impl Server {
    pub(super) fn connect(&self) -> UnixStream {
        UnixStream::connect(self.1.path().join("redis.sock")).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub(super) fn call(stream: &mut (impl Read + Write), args: &[Bytes]) -> Reply {
    stream.write_all(&Reply::bulks(args.to_vec()).to_bytes(false)).unwrap();
    let (mut input, mut buffer) = (Vec::new(), vec![0; 1 << 16]);
    loop {
        let read = stream.read(&mut buffer).unwrap();
        assert!(read > 0, "the connection was closed after {args:?}");
        input.extend_from_slice(&buffer[..read]);
        if let Some((reply, _)) = Reply::decode(&input).unwrap() {
            return reply;
        }
    }
}

pub(super) struct Generator {
    random: StdRng,
    /// The type and the template of each command.
    templates: Vec<(&'static str, &'static str)>,
    last_id: u64,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let (mut section, mut templates) = ("", Vec::new());
        for line in include_str!("templates.txt").lines().filter(|line| !line.starts_with('#')) {
            match line.strip_prefix("@ ") {
                Some(name) => section = name,
                None => templates.push((section, line)),
            }
        }
        Generator { random: StdRng::seed_from_u64(seed), templates, last_id: 0 }
    }

    fn pick(&mut self, choices: &str) -> String {
        choices.split('|').collect::<Vec<_>>().choose(&mut self.random).unwrap().to_string()
    }

    fn value(&mut self, section: &str, word: &str) -> Vec<String> {
        let small = self.random.random_range(0..300_u64);
        let recent = self.last_id.saturating_sub(small % 40);
        vec![match word {
            "K" if section == "any" || small < 20 => {
                format!("{{t}}{}{}", self.pick("string|hash|set|zset|list|stream"), small % 2)
            }
            "K" | "OWN" => format!("{{t}}{section}{}", small % 2),
            "V" if small < 10 => "long".repeat(100 * small as usize),
            "V" => self.pick("|a|b|abc|7|-3|0|1.5|007| 1|9223372036854775807|\u{ff}\u{1}|mytext"),
            "M" if small < 100 => format!("{}", small * 3),
            "M" => self.pick("a|b|c|d|aa|e|1|2|10|"),
            "I" => self.pick("0|0|1|1|2|3|5|40|200|-1|-1|-2|-5|-150|x"),
            "N" => self.pick("1|-1|100|-77|9223372036854775807|-9223372036854775807|x|1.5"),
            "U" => self.pick("0|1|7|8|13|30|100|1000|-1"),
            "F" => self.pick("0|1|1|2|-1|2.5|-0.25|100|inf|-inf|1e3|nan|x"),
            "S" => self.pick("-inf|+inf|-inf|+inf|0|(0|1|(1|2.5|(100|150|x"),
            "L" => self.pick("-|+|-|+|[a|(a|[c|(d|[|[2|a"),
            "B" => self.pick("u1|u4|i5|u8|i8|i16|u63|i64|u64"),
            "T" => format!("{}", 4_000_000_000 + small % 3),
            "T000" => format!("{}", 4_000_000_000_000 + small),
            "R" => self.pick("0|50|300|900|2500|-1"),
            "G" => self.pick("g1|g1|g2"),
            "C" => self.pick("alice|bob"),
            "D" => format!("{recent}{}", self.pick("-1|-1|-1|-0|")),
            "E" => self.pick(&format!("-|+|-|+|{recent}|({recent}-1|x")),
            "NEXT" => {
                self.last_id += 1;
                format!("{}-1", self.last_id)
            }
            "P" => {
                let (east, north) = (self.random.random_range(-15.0..15.0), self.random.random_range(35.0..60.0));
                return vec![format!("{east:.5}"), if small == 0 { "86".to_owned() } else { format!("{north:.5}") }];
            }
            "MANY" => return (0..2 * small + 2).map(|_| self.random.random_range(0..900).to_string()).collect(),
            literal => literal.to_owned(),
        }]
    }

    pub(super) fn command(&mut self) -> Vec<Bytes> {
        let (section, template) = *self.templates.choose(&mut self.random).unwrap();
        let mut args = Vec::new();
        for (at, word) in template.split(' ').enumerate() {
            let (word, times) = match (word.strip_prefix('['), word.strip_suffix('*').filter(|_| !word.ends_with("-*")))
            {
                (Some(optional), _) => (optional.trim_end_matches(']'), usize::from(self.random.random_bool(0.35))),
                (_, Some(repeated)) => (repeated, self.random.random_range(1..4)),
                _ => (word, 1),
            };
            for _ in 0..times {
                let choice = self.pick(word);
                for part in choice.split(|c| c == '_' && at > 0) {
                    args.extend(self.value(section, part));
                }
            }
        }
        // Now and then the last argument is missing, or there is one too many.
        match self.random.random_range(0..60) {
            _ if matches!(&*args[0], "spop" | "xread" | "xreadgroup" | "zrank" | "zrevrank" | "sort" | "eval") => {}
            0 if !args[0].contains("rand") && !args[0].starts_with('b') => drop(args.pop()),
            1 if section != "lex" => args.push("extra".to_owned()),
            _ => {}
        }
        args.into_iter().map(Bytes::from).collect()
    }
}

/// Removes what may differ: unspecified order, idle times, and the internals of streams.
fn normalized(args: &[Bytes], reply: Reply) -> Reply {
    let name = std::str::from_utf8(&args[0]).unwrap();
    let sorted = |width: usize| {
        let mut chunks: Vec<&[Reply]> = reply.items().chunks(width).collect();
        chunks.sort_by_cached_key(|chunk| format!("{chunk:?}"));
        Reply::Array(chunks.concat())
    };
    match (name, &reply) {
        ("hgetall", Reply::Array(_) | Reply::Map(_)) => sorted(2),
        ("hrandfield", Reply::Array(items)) if args.len() == 4 && items.iter().all(|item| item.bytes().is_some()) => {
            sorted(2)
        }
        (_, Reply::Set(_))
        | ("hkeys" | "hvals" | "smembers" | "sinter" | "sunion" | "sdiff" | "spop", Reply::Array(_)) => sorted(1),
        (_, Reply::Array(_)) if name.contains("rand") || name.starts_with("georadius") || name == "geosearch" => {
            sorted(1)
        }
        ("xpending", Reply::Array(items)) if args.len() > 3 => {
            Reply::Array(items.iter().flat_map(|item| [0, 1, 3].map(|at| item.items()[at].clone())).collect())
        }
        ("xinfo", Reply::Array(items) | Reply::Map(items)) if args[1] == "stream" => {
            Reply::Array([&items[..2], &items[6..]].concat())
        }
        // Redis 7.2 also creates the consumer of an empty read or claim.
        ("xinfo", Reply::Array(groups)) => {
            Reply::Array(groups.iter().flat_map(|group| [&group.items()[..2], &group.items()[4..]].concat()).collect())
        }
        ("xgroup", Reply::Int(_)) if args[1] == "createconsumer" => Reply::Nil,
        _ => reply,
    }
}

/// Starts `redis-server` and connects to it. `None` if it is not installed.
pub(super) fn start_redis() -> Option<(Server, UnixStream)> {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new("redis-server");
    command.args(["--port", "0", "--save", "", "--hz", "500", "--unixsocket", "redis.sock"]).current_dir(dir.path());
    // Redis stores a score of `-0` as `0` in a listpack, but not in a skip list. Keystead has one form, like the first.
    command.args(["--zset-max-listpack-entries", "100000", "--zset-max-listpack-value", "100000"]);
    let server = command.stdout(Stdio::null()).spawn().map(|child| Server(child, dir));
    if !keystead_testkit::require("redis", server.is_ok()) {
        return None;
    }
    let server = server.unwrap();
    let socket = server.1.path().join("redis.sock");
    let connect =
        |_| UnixStream::connect(&socket).inspect_err(|_| std::thread::sleep(std::time::Duration::from_millis(20)));
    Some((server, (0..1000).map(connect).find_map(Result::ok).expect("redis-server starts")))
}

#[test]
fn replies_agree_with_redis_server() {
    let Some((_server, mut redis)) = start_redis() else { return };
    let number = |name: &str| std::env::var(name).ok().map(|number| number.parse::<u16>().unwrap());
    let mut peer = number("KEYSTEAD_REDIS_PORT").map(|port| std::net::TcpStream::connect(("127.0.0.1", port)).unwrap());
    let (mut client, mut failures, mut errors, mut total) = (Client::new(), Vec::new(), 0, 0);
    let mut ours = |args: &[Bytes]| peer.as_mut().map_or_else(|| client.call(args.to_vec()), |peer| call(peer, args));
    for seed in 0..number("KEYSTEAD_REDIS_SEEDS").unwrap_or(6) {
        for setup in ["flushall", if seed % 2 == 0 { "hello 2" } else { "hello 3" }] {
            drop((call(&mut redis, &words(setup)), ours(&words(setup))));
        }
        let mut generator = Generator::new(seed.into());
        for step in 0..2000 {
            let args = generator.command();
            if crate::table::find(&args).is_ok_and(|spec| spec.slot(&args).is_err()) {
                // The server is not in cluster mode.
                continue;
            }
            let (wanted, got) = (normalized(&args, call(&mut redis, &args)), normalized(&args, ours(&args)));
            (total, errors) = (total + 1, errors + u32::from(matches!(wanted, Reply::Error(_))));
            if wanted != got {
                let [args_text, wanted, got] = [format!("{args:?}"), format!("{wanted:?}"), format!("{got:?}")];
                let report =
                    format!("seed {seed}, step {step}: {args_text:.300}\n  redis {wanted:.400}\n  ours  {got:.400}");
                failures.push(report);
                break;
            }
        }
    }
    assert!(failures.is_empty(), "{} seeds differ:\n{}", failures.len(), failures[..failures.len().min(30)].join("\n"));
    assert!((total / 20..total / 2).contains(&errors), "{errors} of {total} commands failed");
}

#[test]
fn no_mixture_of_arguments_panics() {
    const EDGES: &str = "9223372036854775807|-9223372036854775808|18446744073709551615|0|-1|1e308|-inf||*|(|streams";
    let (mut generator, mut client) = (Generator::new(99), Client::new());
    let names: Vec<&str> = crate::table::all().map(|spec| spec.name).filter(|name| *name != "multi").collect();
    for _ in 0..30_000 {
        let mut args = generator.command();
        let at = generator.random.random_range(0..args.len());
        match generator.random.random_range(0..4) {
            0 => args[0] = (*names.choose(&mut generator.random).unwrap()).into(),
            1 => args.truncate(at + 1),
            2 if at > 0 => args[at] = generator.pick(EDGES).into(),
            _ => {}
        }
        let replied = client.pipeline(vec![args.clone(), words("reset")]);
        assert!(Reply::decode(&replied).is_ok_and(|reply| reply.is_some()), "{args:?}");
        client.session.is_closing = false;
    }
}

#[test]
fn sorting_by_other_keys_agrees_with_redis_server() {
    let Some((_server, mut redis)) = start_redis() else { return };
    let mut client = Client::new();
    let setup = "rpush list 3 1 4 2 5|sadd set 1 2 3 4 5|zadd zset 9 1 8 2 7 3|mset w1 30 w2 4 w3 4.0 w4-> x n1 b n2 a|\
                 hset h1 f 2|hset h2 f 1|hset h3 g 0|rpush w4 other";
    let options = "by w*|by w* desc limit 1 3|by h*->f get # get n*|by n*|by n* alpha limit 3 2|get h*->f get none|\
                   get w*->|get h* get w*->f|by nosort by w* get n* store out|by w* get";
    let sorts =
        ["list", "set", "zset", "none"].map(|key| options.split('|').map(move |each| format!("sort {key} {each}")));
    for line in setup.split('|').map(str::to_owned).chain(sorts.into_iter().flatten()) {
        for line in [&line, "lrange out 0 -1"] {
            assert_eq!(client.ask(line), call(&mut redis, &words(line)), "{line}");
        }
    }
}
