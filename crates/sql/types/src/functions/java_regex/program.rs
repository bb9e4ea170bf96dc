//! Compiles a translated pattern for [backtracking](super::backtrack).
//!
//! `regex-syntax` parses it. What that crate lacks comes as groups, whose names start with the constants here.

use crate::functions::search::ATOMIC;
use regex_automata::util::look::Look;
use regex_syntax::hir::{Capture, Class, ClassUnicode, Hir, HirKind, Repetition};

/// The name goes on with the number of the user's group.
pub(super) const GROUP: &str = "_group";
/// The same for backreferences: exact, in any case of ASCII, and in any case. Their groups' contents are ignored.
pub(super) const REFERENCES: [&str; 3] = ["_same", "_ascii", "_unicode"];
/// Java's syntax behind `(`, and the name.
pub(super) const LOOKAROUND: [(&str, &str); 4] =
    [("?=", "_before"), ("?!", "_not_before"), ("?<=", "_after"), ("?<!", "_not_after")];

const MAX_BYTES: usize = 12 << 20;

pub(super) enum Instruction {
    Literal(Box<[u8]>),
    /// As many characters of a class as there are, within these bounds.
    Run {
        class: ClassUnicode,
        min: u32,
        max: u32,
    },
    Assert(Look),
    /// Goes on at the first, and after a failure at the second.
    Fork(usize, usize),
    Jump(usize),
    /// Notes the position in a slot.
    Mark(usize),
    /// Leaves a repetition whose last round, which began at the position in a slot, was empty.
    LeaveIfEmpty {
        slot: usize,
        exit: usize,
    },
    /// Ends a group, which began at the position in a slot.
    Close {
        slot: usize,
        group: usize,
    },
    /// The text of a group, with the test for equal characters.
    Reference(usize, fn(char, char) -> bool),
    /// The following instructions are a search of their own, after which this one goes on at `next`.
    Inner {
        kind: Inner,
        is_negated: bool,
        next: usize,
    },
    Accept,
}

#[derive(Clone, Copy)]
pub(super) enum Inner {
    Atomic,
    Ahead,
    /// With the most bytes that it can match.
    Behind(usize),
}

pub(super) struct Program {
    pub(super) instructions: Vec<Instruction>,
    /// With the whole match.
    pub(super) groups: usize,
    /// The first are the start and end of each group.
    pub(super) slots: usize,
    bytes: usize,
}

type Outcome<T = ()> = Result<T, String>;

impl Program {
    pub(super) fn new(regex: &str, groups: usize) -> Outcome<Program> {
        let hir = regex_syntax::parse(regex).map_err(|error| {
            error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
        })?;
        let mut program = Program { instructions: Vec::new(), groups, slots: 2 * groups, bytes: 0 };
        program.compile(&hir)?;
        program.push(Instruction::Accept);
        Ok(program)
    }

    fn push(&mut self, instruction: Instruction) {
        self.bytes += size_of::<Instruction>();
        self.bytes += match &instruction {
            Instruction::Literal(bytes) => bytes.len(),
            Instruction::Run { class, .. } => size_of_val(class.ranges()),
            _ => 0,
        };
        self.instructions.push(instruction);
    }

    /// Keeps a place for an instruction whose target is not known yet.
    fn reserve(&mut self) -> usize {
        self.push(Instruction::Accept);
        self.instructions.len() - 1
    }

    fn slot(&mut self) -> usize {
        self.slots += 1;
        self.slots - 1
    }

    fn compile(&mut self, hir: &Hir) -> Outcome {
        if self.bytes > MAX_BYTES {
            return Err(format!("its compiled form exceeds {MAX_BYTES} bytes"));
        }
        match hir.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => self.push(Instruction::Literal(literal.0.clone())),
            HirKind::Class(class) => self.run(class, 1, 1),
            HirKind::Look(look) => {
                self.push(Instruction::Assert(Look::from_repr(look.as_repr()).ok_or("an anchor is unknown")?));
            }
            HirKind::Repetition(repetition) => self.repeat(repetition)?,
            HirKind::Capture(group) => self.group(group)?,
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.compile(part))?,
            HirKind::Alternation(choices) => {
                let Some((last, others)) = choices.split_last() else { return Ok(()) };
                let mut exits = Vec::new();
                for choice in others {
                    let fork = self.reserve();
                    self.compile(choice)?;
                    exits.push(self.reserve());
                    self.instructions[fork] = Instruction::Fork(fork + 1, self.instructions.len());
                }
                self.compile(last)?;
                for exit in exits {
                    self.instructions[exit] = Instruction::Jump(self.instructions.len());
                }
            }
        }
        Ok(())
    }

    fn run(&mut self, class: &Class, min: u32, max: u32) {
        let class = match class {
            Class::Unicode(class) => class.clone(),
            Class::Bytes(class) => class.to_unicode_class().unwrap_or_else(ClassUnicode::empty),
        };
        self.push(Instruction::Run { class, min, max });
    }

    fn repeat(&mut self, Repetition { min, max, greedy, sub }: &Repetition) -> Outcome {
        if let (HirKind::Class(class), true) = (sub.kind(), greedy) {
            self.run(class, *min, max.unwrap_or(u32::MAX));
            return Ok(());
        }
        (0..*min).try_for_each(|_| self.compile(sub))?;
        let (slot, start, mut rounds) = (self.slot(), self.instructions.len(), Vec::new());
        for _ in 0..max.map_or(1, |max| max - min) {
            let fork = self.reserve();
            self.push(Instruction::Mark(slot));
            self.compile(sub)?;
            rounds.push((fork, self.reserve()));
        }
        if max.is_none() {
            self.push(Instruction::Jump(start));
        }
        let exit = self.instructions.len();
        for (fork, end) in rounds {
            let (first, second) = if *greedy { (fork + 1, exit) } else { (exit, fork + 1) };
            self.instructions[fork] = Instruction::Fork(first, second);
            self.instructions[end] = Instruction::LeaveIfEmpty { slot, exit };
        }
        Ok(())
    }

    fn group(&mut self, Capture { name, sub, .. }: &Capture) -> Outcome {
        let name = name.as_deref().unwrap_or_default();
        let mut parts = name.split('.');
        let (role, number) = (parts.next().unwrap_or_default(), parts.next().and_then(|number| number.parse().ok()));
        let group = number.filter(|group| *group < self.groups).ok_or("a backreference has no group");
        if role == GROUP {
            let slot = self.slot();
            self.push(Instruction::Mark(slot));
            self.compile(sub)?;
            self.push(Instruction::Close { slot, group: group? });
        } else if let Some(case) = REFERENCES.iter().position(|known| *known == role) {
            let tests: [fn(char, char) -> bool; 3] = [
                |a, b| a == b,
                |a, b| a.eq_ignore_ascii_case(&b),
                |a, b| a.to_uppercase().eq(b.to_uppercase()) || a.to_lowercase().eq(b.to_lowercase()),
            ];
            self.push(Instruction::Reference(group?, tests[case]));
        } else {
            let syntax = LOOKAROUND.iter().find(|(_, known)| *known == role).map_or("", |(syntax, _)| syntax);
            let kind = match syntax.contains('<') {
                _ if name.starts_with(ATOMIC) => Inner::Atomic,
                true => Inner::Behind(sub.properties().maximum_len().unwrap_or(usize::MAX)),
                false => Inner::Ahead,
            };
            let start = self.reserve();
            self.compile(sub)?;
            self.push(Instruction::Accept);
            let (is_negated, next) = (syntax.contains('!'), self.instructions.len());
            self.instructions[start] = Instruction::Inner { kind, is_negated, next };
        }
        Ok(())
    }
}
