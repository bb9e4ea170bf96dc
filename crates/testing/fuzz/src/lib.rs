//! Runs fuzz targets on stable Rust; for tests only. A target has a name, seeds and a function of bytes, and lives in a
//! file `fuzz.rs` beside the parsers that it tests. A failure panics with the path of the saved input.
//!
//! A target must not panic, must not allocate out of proportion to its input, must terminate, and asserts its own
//! invariants. It returns a label or an error message. Inputs that produce a new one are mutated further, which guides
//! the fuzzer past successive validation errors.
//!
//! Each run executes the files below `tests/fuzz/corpus/<target>`, then the seeds, then deterministic mutations of
//! both. `tests/fuzz/README.md` has the commands for long runs and for reproducing a failure.

#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "fuzz targets do not run in the simulator")]

mod mutate;
mod protobuf;

use mutate::Mutator;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Default number of mutations per target.
const CASES: u64 = 1500;
/// Memory allowed regardless of input size: serde preallocates up to 1 MiB for a list's declared length.
const FLAT_BYTES: u64 = 4 << 20;
/// Limit on total allocation, as a multiple of the peak limit: a machine-independent bound on work.
const WORK: u64 = 64;
/// The longest input that mutations make.
const LONGEST: usize = 64 << 10;
/// Maximum size of the mutation pool.
const POOL: usize = 600;
/// Timeout per input, in one-second watchdog ticks, which pause while the process is stopped.
const TIMEOUT_SECS: u32 = 180;

/// The settings of a run, from the environment.
struct Plan {
    cases: u64,
    seconds: Option<u64>,
    seed: u64,
    /// One input, and nothing else.
    input: Option<PathBuf>,
    /// A directory to which each input is written before it runs, for diagnosing aborts.
    trace: Option<PathBuf>,
    /// Whether inputs with a new outcome are added to the corpus.
    keep: bool,
}

impl Plan {
    fn from_environment() -> Plan {
        let text = |name: &str| std::env::var(format!("KEYSTEAD_FUZZ_{name}")).ok().filter(|text| !text.is_empty());
        let number = |name: &str| text(name).map(|text| text.parse::<u64>().expect("a number"));
        Plan {
            cases: number("CASES").unwrap_or(CASES),
            seconds: number("SECONDS"),
            seed: number("SEED").unwrap_or(0),
            input: text("INPUT").map(PathBuf::from),
            trace: text("TRACE").map(PathBuf::from),
            keep: text("KEEP").is_some(),
        }
    }
}

/// How a target's inputs are made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Bytes,
    Protobuf,
}

/// A target.
pub struct Fuzz {
    name: &'static str,
    seeds: Vec<Vec<u8>>,
    words: &'static [&'static str],
    reseal: Option<fn(&mut Vec<u8>)>,
    shape: Shape,
    bytes_per_byte: u64,
    divisor: u64,
}

impl Fuzz {
    /// A target with its seeds: encodings of what the program writes.
    pub fn new<S: Into<Vec<u8>>>(name: &'static str, seeds: impl IntoIterator<Item = S>) -> Self {
        let seeds = seeds.into_iter().map(Into::into).collect();
        Fuzz { name, seeds, words: &[], reseal: None, shape: Shape::Bytes, bytes_per_byte: 64, divisor: 1 }
    }

    /// Texts that mutations insert.
    pub fn words(mut self, words: &'static [&'static str]) -> Self {
        self.words = words;
        self
    }

    /// Fixes the checksums of half of the mutations, so that the code behind the checksum tests is reached.
    pub fn reseal(mut self, reseal: fn(&mut Vec<u8>)) -> Self {
        self.reseal = Some(reseal);
        self
    }

    /// Mutations keep the structure of protobuf messages.
    pub fn protobuf(mut self) -> Self {
        self.shape = Shape::Protobuf;
        self
    }

    /// Bytes of RAM that the target may take for each byte of its input, if 64 are too few.
    pub fn bytes_per_byte(mut self, bytes: u64) -> Self {
        self.bytes_per_byte = bytes;
        self
    }

    /// Divides the number of cases, for a slow target.
    pub fn slow(mut self, divisor: u64) -> Self {
        self.divisor = divisor;
        self
    }

    /// Runs the target.
    ///
    /// # Panics
    /// At the first input that breaks it, which is then in a file that the message names.
    pub fn run(self, target: impl Fn(&[u8]) -> String) {
        let plan = Plan::from_environment();
        let watch = Watchdog::begin(self.name);
        let case = |input: &[u8]| self.case(&plan, &watch, input, &target);
        if let Some(path) = &plan.input {
            case(&std::fs::read(path).expect("KEYSTEAD_FUZZ_INPUT is readable"));
            return;
        }
        let corpus = corpus_of(self.name);
        let mut pool: Vec<Vec<u8>> = corpus.iter().map(|path| std::fs::read(path).expect("readable")).collect();
        pool.extend(self.seeds.iter().cloned());
        let mut seen = BTreeSet::new();
        for input in &pool {
            let new = seen.insert(without_digits(&case(input)));
            if plan.keep && (new || self.seeds.contains(input)) {
                keep(self.name, input);
            }
        }
        let mut mutator = Mutator::new(self.name, plan.seed, self.words);
        let begun = Instant::now();
        let goes_on = |done: u64| match plan.seconds {
            Some(seconds) => begun.elapsed() < Duration::from_secs(seconds),
            None => done < plan.cases / self.divisor,
        };
        let mut done = 0;
        while goes_on(done) {
            let mut input = match self.shape {
                Shape::Protobuf if done % 4 != 0 => mutator.protobuf(&pool),
                _ => mutator.bytes(&pool),
            };
            input.truncate(LONGEST);
            if let Some(reseal) = self.reseal.filter(|_| done % 2 == 0) {
                reseal(&mut input);
            }
            let outcome = without_digits(&case(&input));
            if seen.len() < POOL && seen.insert(outcome) {
                if plan.keep && input.len() <= 2048 {
                    keep(self.name, &input);
                }
                pool.push(input);
            }
            done += 1;
        }
        if plan.seconds.is_some() {
            println!("{}: {done} mutations of {} inputs, {} different outcomes", self.name, pool.len(), seen.len());
        }
    }

    /// Runs one input and returns the target's outcome.
    fn case(&self, plan: &Plan, watch: &Watchdog, input: &[u8], target: &impl Fn(&[u8]) -> String) -> String {
        if let Some(dir) = &plan.trace {
            std::fs::write(dir.join(self.name), input).expect("KEYSTEAD_FUZZ_TRACE is a directory");
        }
        watch.set_input(Some(input));
        let mut outcome = None;
        let taken = allocation_counter::measure(|| outcome = Some(catch_unwind(AssertUnwindSafe(|| target(input)))));
        watch.set_input(None);
        let allowed = FLAT_BYTES + self.bytes_per_byte * input.len() as u64;
        match outcome {
            Some(Ok(outcome)) if taken.bytes_max > allowed => {
                let what = format!("took {} bytes of RAM for {} ({outcome})", taken.bytes_max, input.len());
                panic!("{}", report(self.name, input, &what));
            }
            Some(Ok(outcome)) if taken.bytes_total > WORK * allowed => {
                let what = format!("allocated {} bytes of RAM in total ({outcome})", taken.bytes_total);
                panic!("{}", report(self.name, input, &what));
            }
            Some(Ok(outcome)) => outcome,
            Some(Err(cause)) => {
                let text = cause.downcast_ref::<String>().cloned();
                let text = text.or_else(|| cause.downcast_ref::<&str>().map(|text| (*text).to_owned()));
                panic!("{}", report(self.name, input, &text.unwrap_or_default()));
            }
            None => unreachable!("the target was called"),
        }
    }
}

/// A watchdog that exits the process and reports the input when a case times out.
struct Watchdog {
    now: Arc<Mutex<(u64, Option<Vec<u8>>)>>,
    ended: Arc<AtomicBool>,
}

impl Watchdog {
    fn begin(name: &'static str) -> Watchdog {
        let watch = Watchdog { now: Arc::default(), ended: Arc::default() };
        let (now, ended) = (watch.now.clone(), watch.ended.clone());
        let dog = move || {
            let (mut seen, mut ticks) = (0, 0);
            while !ended.load(Relaxed) {
                std::thread::sleep(Duration::from_secs(1));
                let now = now.lock();
                ticks = if now.0 == seen && now.1.is_some() { ticks + 1 } else { 0 };
                seen = now.0;
                if let (true, Some(input)) = (ticks > TIMEOUT_SECS, &now.1) {
                    eprintln!("{}", report(name, input, &format!("took longer than {TIMEOUT_SECS} s")));
                    std::process::exit(101);
                }
            }
        };
        std::thread::Builder::new().name("watchdog".to_owned()).spawn(dog).expect("a thread");
        watch
    }

    fn set_input(&self, input: Option<&[u8]>) {
        let mut now = self.now.lock();
        now.0 += 1;
        now.1 = input.map(<[u8]>::to_vec);
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.ended.store(true, Relaxed);
    }
}

fn corpus_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fuzz/corpus")
}

/// The corpus files of a target, in the order of their names.
fn corpus_of(name: &str) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(corpus_dir().join(name)) else { return Vec::new() };
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("readable").path()).collect();
    paths.sort();
    paths
}

fn file_name(input: &[u8]) -> String {
    format!("{:08x}", crc32fast::hash(input))
}

fn keep(name: &str, input: &[u8]) {
    let dir = corpus_dir().join(name);
    std::fs::create_dir_all(&dir).expect("the corpus is writable");
    std::fs::write(dir.join(file_name(input)), input).expect("the corpus is writable");
}

/// Saves an input and says how to run it again.
fn report(name: &str, input: &[u8], what: &str) -> String {
    let path = std::env::temp_dir().join(format!("keystead-fuzz-{name}-{}", file_name(input)));
    let saved = std::fs::write(&path, input);
    let path = path.display();
    let shown: String = input.iter().take(64).map(|byte| format!("{byte:02x}")).collect();
    format!(
        "fuzz target {name}: {what}\n  input ({} bytes, {saved:?}): {path}\n  begins: {shown}\n  again: \
         KEYSTEAD_FUZZ_INPUT={path} cargo test --workspace --lib fuzz::{name}\n  to keep: cp {path} \
         tests/fuzz/corpus/{name}/crash-{}",
        input.len(),
        file_name(input)
    )
}

/// Strips digits from an outcome, so that errors that differ only in numbers count as one.
fn without_digits(outcome: &str) -> String {
    outcome.chars().filter(|c| !c.is_ascii_digit()).take(200).collect()
}

/// Recomputes the checksum of a record that consists of a version byte, a checksum and JSON.
#[allow(clippy::ptr_arg, reason = "other reseal functions may change the length")]
pub fn reseal_json(bytes: &mut Vec<u8>) {
    if let Some((head, json)) = bytes.split_first_chunk_mut::<5>() {
        head[1..].copy_from_slice(&crc32fast::hash(json).to_le_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken(target: impl Fn(&[u8]) -> String) -> String {
        let fuzz = Fuzz::new("self_test", ["length 4"]).words(&["panic", "room"]);
        let cause = catch_unwind(AssertUnwindSafe(|| fuzz.run(target))).expect_err("is found");
        cause.downcast_ref::<String>().expect("a message").clone()
    }

    #[test]
    fn a_panic_is_found_and_its_input_saved() {
        let contains = |input: &[u8], word: &[u8]| input.windows(word.len()).any(|window| window == word);
        let message = broken(|input| {
            assert!(!contains(input, b"panic"), "there it is");
            String::new()
        });
        assert!(message.contains("there it is"), "{message}");
        let path = message.split("again: KEYSTEAD_FUZZ_INPUT=").nth(1).expect("a command");
        let path = path.split(' ').next().expect("a path");
        assert!(contains(&std::fs::read(path).expect("saved"), b"panic"));
        std::fs::remove_file(path).expect("removed");
    }

    #[test]
    fn excessive_allocation_is_found() {
        let message = broken(|input| {
            let room = if input.windows(4).any(|window| window == b"room") { 8 << 20 } else { 0 };
            format!("{}", Vec::<u8>::with_capacity(room).capacity())
        });
        assert!(message.contains("bytes of RAM"), "{message}");
    }

    #[test]
    fn the_corpus_belongs_to_targets() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let mut sources = vec![root.join("src"), root.join("crates")];
        let mut text = String::new();
        while let Some(path) = sources.pop() {
            if path.is_dir() {
                sources
                    .extend(std::fs::read_dir(&path).expect("readable").map(|entry| entry.expect("readable").path()));
            } else if path.ends_with("fuzz.rs") || path.ends_with("fuzz/mod.rs") {
                text.push_str(&std::fs::read_to_string(&path).expect("text"));
            }
        }
        let names: BTreeSet<&str> =
            text.split("Fuzz::new(").skip(1).filter_map(|rest| rest.split('"').nth(1)).collect();
        assert!(names.len() > 20, "{names:?}");
        for name in &names {
            assert!(text.contains(&format!("fn {name}()")), "the test of target {name} has another name");
            assert!(!corpus_of(name).is_empty(), "target {name} has no corpus");
        }
        for entry in std::fs::read_dir(corpus_dir()).expect("the corpus") {
            let name = entry.expect("readable").file_name().into_string().expect("text");
            assert!(names.contains(name.as_str()), "no target is called {name}");
        }
    }
}
