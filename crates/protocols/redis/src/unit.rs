//! Units and their answers, as they travel to a partition's leader and back.
//!
//! A unit is what runs atomically: one command, or a transaction. A batch is a version byte followed by units; its
//! reply is a version byte followed by the answers to a prefix of them. Replies are also stored, for retries.

pub use crate::origin::Origin;
use crate::reply::Reply;
use crate::stored::{put_bytes, put_list, put_varint, take_bytes, take_list, take_varint};
use crate::table;
use bytes::{Buf, Bytes};

/// The first byte of a batch and of its reply.
pub const VERSION: u8 = 1;

/// What a unit runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// A command.
    Command(Vec<Bytes>),
    /// Commands that run only if the watched keys still have these revisions (0: the key does not exist).
    Transaction(Vec<(Bytes, u64)>, Vec<Vec<Bytes>>),
    /// Reads the revisions of keys.
    Revisions(Vec<Bytes>),
}

/// Work that is atomic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// The slot of its first key; `None` for a script without keys, which may run anywhere.
    pub slot: Option<u16>,
    /// Whether the reply is in RESP3.
    pub resp3: bool,
    /// Whether it may write.
    pub writes: bool,
    /// Whether it must take effect after the unit before it, even if that has another slot.
    pub follows: bool,
    /// What its commands need to know about their connection.
    pub origin: Origin,
    /// The work.
    pub work: Work,
}

impl Unit {
    /// The flag of a unit whose origin is not the default one.
    const HAS_ORIGIN: u8 = 1 << 4;
    const FOLLOWS: u8 = 1 << 5;

    /// A unit with the default origin, whose reply is in RESP2.
    pub fn new(slot: Option<u16>, writes: bool, work: Work) -> Self {
        Unit { slot, resp3: false, writes, follows: false, origin: Origin::default(), work }
    }

    /// The key, if this is a `GET`.
    pub fn plain_get(&self) -> Option<&Bytes> {
        match &self.work {
            Work::Command(args) if args.len() == 2 && args[0].eq_ignore_ascii_case(b"get") => Some(&args[1]),
            _ => None,
        }
    }

    /// Whether it is one script or function.
    pub fn is_script(&self) -> bool {
        matches!(&self.work, Work::Command(args) if table::find(args).is_ok_and(table::Spec::is_script))
    }

    /// The keys that it names.
    pub fn keys(&self) -> Vec<Bytes> {
        let of = |args: &[Bytes]| -> Vec<Bytes> {
            table::find(args).map(|spec| spec.keys(args).into_iter().cloned().collect()).unwrap_or_default()
        };
        match &self.work {
            Work::Command(args) => of(args),
            Work::Transaction(watched, commands) => {
                watched.iter().map(|(key, _)| key.clone()).chain(commands.iter().flat_map(|args| of(args))).collect()
            }
            Work::Revisions(keys) => keys.clone(),
        }
    }

    /// Appends the unit to a batch: flags, slot plus one, the origin unless it is the default, and the work.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let kind = match self.work {
            Work::Command(_) => 0,
            Work::Transaction(..) => 1,
            Work::Revisions(_) => 2,
        };
        let has_origin = self.origin != Origin::default();
        let origin_flag = if has_origin { Unit::HAS_ORIGIN } else { 0 };
        let follows_flag = if self.follows { Unit::FOLLOWS } else { 0 };
        out.push(follows_flag | origin_flag | kind << 2 | u8::from(self.writes) << 1 | u8::from(self.resp3));
        put_varint(out, self.slot.map_or(0, |slot| u64::from(slot) + 1));
        if has_origin {
            self.origin.encode(out);
        }
        match &self.work {
            Work::Command(list) | Work::Revisions(list) => put_list(out, list),
            Work::Transaction(watched, commands) => {
                put_varint(out, watched.len() as u64);
                for (key, revision) in watched {
                    put_bytes(out, key);
                    put_varint(out, *revision);
                }
                put_varint(out, commands.len() as u64);
                commands.iter().for_each(|args| put_list(out, args));
            }
        }
    }

    /// Takes the next unit from a batch.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        let flags = input.try_get_u8().ok()?;
        let slot = u16::try_from(take_varint(input)?).ok().filter(|slot| *slot <= crate::SLOTS)?.checked_sub(1);
        let origin = if flags & Unit::HAS_ORIGIN == 0 { Origin::default() } else { Origin::decode(input)? };
        let work = match (flags & !(Unit::HAS_ORIGIN | Unit::FOLLOWS)) >> 2 {
            0 => Work::Command(take_list(input)?),
            1 => {
                let watched = (0..take_varint(input)?).map(|_| Some((take_bytes(input)?, take_varint(input)?)));
                let watched = watched.collect::<Option<_>>()?;
                Work::Transaction(watched, (0..take_varint(input)?).map(|_| take_list(input)).collect::<Option<_>>()?)
            }
            2 => Work::Revisions(take_list(input)?),
            _ => return None,
        };
        let follows = flags & Unit::FOLLOWS != 0;
        Some(Unit { slot, resp3: flags & 1 != 0, writes: flags & 2 != 0, follows, origin, work })
    }
}

/// The long arguments that the commands of one batch have in common. Each run of a script has its whole source, so a few
/// would otherwise fill a batch.
#[derive(Default)]
pub struct Repeated(Vec<Bytes>);

impl Repeated {
    /// Precedes an argument's position, its number among the repeated ones, and the command without it.
    const REFERENCE: u8 = 3 << 2;
    const MIN_BYTES: usize = 512;
    const MAX_COUNT: usize = 32;

    fn long_argument(unit: &Unit) -> Option<(usize, &[Bytes])> {
        let Work::Command(args) = &unit.work else { return None };
        Some((args.iter().position(|arg| arg.len() >= Self::MIN_BYTES)?, args))
    }

    fn note(&mut self, unit: &Unit) {
        let long = Self::long_argument(unit).filter(|_| self.0.len() < Self::MAX_COUNT);
        self.0.extend(long.map(|(at, args)| args[at].clone()));
    }

    /// As [`Unit::encode`].
    pub fn encode(&mut self, unit: &Unit, out: &mut Vec<u8>) {
        let known =
            |(at, args): (usize, &[Bytes])| Some((at, self.0.iter().position(|it| *it == args[at])?, args.to_vec()));
        let Some((at, number, mut args)) = Self::long_argument(unit).and_then(known) else {
            self.note(unit);
            return unit.encode(out);
        };
        args[at] = Bytes::new();
        out.push(Self::REFERENCE);
        put_varint(out, at as u64);
        put_varint(out, number as u64);
        Unit { work: Work::Command(args), ..*unit }.encode(out);
    }

    /// As [`Unit::decode`].
    pub fn decode(&mut self, input: &mut Bytes) -> Option<Unit> {
        if input.first() != Some(&Self::REFERENCE) {
            return Unit::decode(input).inspect(|unit| self.note(unit));
        }
        input.advance(1);
        let mut take = || usize::try_from(take_varint(input)?).ok();
        let (at, argument) = (take()?, self.0.get(take()?)?.clone());
        let mut unit = Unit::decode(input)?;
        let Work::Command(args) = &mut unit.work else { return None };
        *args.get_mut(at)? = argument;
        Some(unit)
    }
}

/// What a unit leaves to its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// A script's `PUBLISH` or `SPUBLISH`, to be run now that the script has committed.
    Publish(Vec<Bytes>),
    /// A blocking command found nothing.
    Block {
        /// How long the client will wait; 0: forever.
        timeout_ms: u64,
        /// Only a write to a key after this revision can change the answer.
        revision: u64,
        /// The command for the next attempt.
        retry: Vec<Bytes>,
    },
    /// A script without declared keys used a key of this slot. It was undone and must run there.
    Redirect(u16),
}

/// The result of a unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The encoded reply.
    pub reply: Bytes,
    /// What the connection has to do.
    pub effects: Vec<Effect>,
}

impl Answer {
    /// An answer that is only a reply.
    pub fn of(reply: &Reply, resp3: bool) -> Self {
        Answer { reply: reply.to_bytes(resp3), effects: Vec::new() }
    }

    /// An error, whose text starts with its code.
    pub fn error(text: impl Into<String>) -> Self {
        Answer::of(&Reply::Error(text.into()), false)
    }

    /// Appends the answer to the reply of a batch.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.reply);
        for effect in &self.effects {
            match effect {
                Effect::Publish(args) => {
                    out.push(1);
                    put_list(out, args);
                }
                Effect::Block { timeout_ms, revision, retry } => {
                    out.push(2);
                    put_varint(out, *timeout_ms);
                    put_varint(out, *revision);
                    put_list(out, retry);
                }
                Effect::Redirect(slot) => {
                    out.push(3);
                    put_varint(out, u64::from(*slot));
                }
            }
        }
        out.push(0);
    }

    /// Takes the next answer from the reply of a batch.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        let mut answer = Answer { reply: take_bytes(input)?, effects: Vec::new() };
        loop {
            answer.effects.push(match input.try_get_u8().ok()? {
                0 => return Some(answer),
                1 => Effect::Publish(take_list(input)?),
                2 => {
                    let (timeout_ms, revision) = (take_varint(input)?, take_varint(input)?);
                    Effect::Block { timeout_ms, revision, retry: take_list(input)? }
                }
                3 => Effect::Redirect(take_varint(input)?.try_into().ok()?),
                _ => return None,
            });
        }
    }
}
