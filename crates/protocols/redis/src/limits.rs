//! The limits of the protocol and of commands. `docs/REDIS.md` lists them.

/// The longest string, and the longest argument.
pub const MAX_STRING_BYTES: usize = 8 << 20;
/// The longest key.
pub const MAX_KEY_BYTES: usize = 64 << 10;
/// The most arguments of a command.
pub const MAX_ARGUMENTS: usize = 1 << 20;
/// The longest inline command.
pub const MAX_INLINE_BYTES: usize = 64 << 10;
/// Bytes of one command or transaction, and of what it writes and replies. They must fit into one message between
/// peers.
pub const MAX_UNIT_BYTES: usize = 12 << 20;
/// Bytes of stored data that one command may read.
pub const MAX_READ_BYTES: usize = 512 << 20;
/// Bytes of a reply that is gathered from several partitions.
pub const MAX_GATHERED_BYTES: usize = 64 << 20;
/// The deepest nesting of a reply, and of MessagePack in a script.
pub const MAX_DEPTH: usize = 64;
/// The deepest nesting of JSON in a script. Redis's 1,000 levels would overflow the thread's stack.
pub(crate) const MAX_JSON_DEPTH: usize = 128;
/// The memory of a script's interpreter.
pub const MAX_SCRIPT_MEMORY: usize = 64 << 20;
/// Lua instructions per script. The time limit usually ends a script earlier.
pub const MAX_SCRIPT_INSTRUCTIONS: u64 = 2_000_000_000;
/// Bytes of scripts that a peer caches.
pub const MAX_CACHED_SCRIPT_BYTES: usize = 32 << 20;
/// Bytes of the names that one connection subscribes to, each counted with 64 bytes of overhead.
pub const MAX_NAME_BYTES: usize = 8 << 20;
/// Bytes of a subscribed pattern. Matching can take this many steps for each byte of a channel's name.
pub const MAX_PATTERN_BYTES: usize = 256;
/// Steps of pattern matching for one command or page of keys, beyond a few for each byte of the names.
pub(crate) const MAX_MATCH_STEPS: usize = 1 << 24;
/// Bytes of the keys that one connection watches, counted likewise.
pub const MAX_WATCHED_BYTES: usize = 1 << 20;
/// The number of databases.
pub(crate) const DATABASES: u8 = 16;
/// Bytes of the keys that a peer's clients have cached, each counted with 64 bytes of overhead.
pub(crate) const MAX_TRACKED_BYTES: usize = 64 << 20;
/// The prefixes that one connection tracks.
pub(crate) const MAX_PREFIXES: usize = 256;
