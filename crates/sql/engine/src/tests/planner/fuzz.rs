//! Mutates valid scripts. Each result must be refused with a position, or give a plan that builds; nothing may panic.
//!
//! `KEYSTEAD_FUZZ_SEED` and `KEYSTEAD_FUZZ_CASES` change the run.

use super::{Script, TABLES, assert_none};
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::functions::Functions;
use keystead_stream::{Error, ErrorKind, Result};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const STATEMENTS: [&str; 6] = [
    "EXECUTE STATEMENT SET BEGIN INSERT INTO m /*+ OPTIONS('map' = 'x') */ (k) SELECT k FROM e; END",
    "EXPLAIN INSERT INTO file SELECT label, id FROM e LEFT JOIN m FOR SYSTEM_TIME AS OF PROCTIME() ON e.k = m.k",
    "CREATE TABLE t (a ROW<b INT ARRAY>, c AS a.b[1]) WITH ('connector' = 'print') LIKE e (EXCLUDING OPTIONS)",
    "SET 'table.exec.state.ttl' = '1 h'; SHOW CREATE VIEW v; DROP TEMPORARY VIEW IF EXISTS v",
    "STOP JOB 'j' WITH SAVEPOINT WITH DRAIN; DESCRIBE `e`; RESET a.b",
    "SELECT CAST(NULL AS MAP<STRING, ARRAY<INT>>), E'\\'', \"id\" FROM e",
];

const ODD: [&str; 22] = [
    "(",
    ")",
    "[",
    "'",
    "`",
    "/*",
    "/*+",
    "--",
    ";",
    "?",
    "$0",
    "é",
    "\u{0}",
    "\n",
    ">>",
    "*",
    "NULL",
    "0",
    "-1",
    "9223372036854775807",
    "1e999",
    "''",
];

/// Words, strings and symbols, each with the white space behind it.
fn tokens(text: &str) -> Vec<&str> {
    let token = regex::Regex::new(r"('[^']*'|\w+|\S)\s*").unwrap();
    token.find_iter(text).map(|found| found.as_str()).collect()
}

fn mutate<'a>(seeds: &[Vec<&'a str>], random: &mut StdRng) -> String {
    let mut tokens: Vec<&'a str> = seeds.choose(random).unwrap().clone();
    for _ in 0..random.random_range(1..=2) {
        let other = seeds.choose(random).unwrap();
        let (at, from) = (random.random_range(0..tokens.len()), random.random_range(0..other.len()));
        let end = (at + random.random_range(1..8)).min(tokens.len());
        // A token of the same kind often gives another valid query, which reaches the planner.
        let kind = |token: &str| {
            token.chars().next().map(|first| (first.is_lowercase(), first.is_uppercase(), first.is_numeric()))
        };
        match random.random_range(0..10) {
            0 if end - at < tokens.len() => drop(tokens.drain(at..end)),
            1 => tokens.truncate(at + 1),
            2 => drop(tokens.splice(at..at, other[from..].iter().copied().take(random.random_range(1..12)))),
            3 => drop(tokens.splice(at..at, tokens[at..end].repeat(*[1, 2, 70].choose(random).unwrap()))),
            4 => tokens[at] = ODD.choose(random).unwrap(),
            _ => {
                let similar = other[from..].iter().chain(&tokens).find(|token| kind(token) == kind(tokens[at]));
                tokens[at] = *similar.unwrap();
            }
        }
    }
    tokens
        .iter()
        .map(|token| if token.ends_with(char::is_alphanumeric) { format!("{token} ") } else { (*token).into() })
        .collect()
}

/// Whether the script has a plan.
fn check(script: &Script, text: &str) -> Result<bool> {
    if let (Ok(statements), Ok(texts)) = (syntax::parse(text), syntax::split(text)) {
        assert_eq!(statements.len(), texts.len());
        let is_planned = |statement: &Statement| {
            matches!(
                statement,
                Statement::Query(_) | Statement::Insert(_) | Statement::Explain(_) | Statement::Create(_)
            )
        };
        if !statements.iter().all(is_planned) {
            return Ok(false);
        }
    }
    match script.clone().execute(text, &[]) {
        Ok(Some(plan)) => crate::dataflow::build(&plan, &Functions::default()).map(|_| true),
        Ok(None) => Ok(false),
        Err(error) if error.kind() == ErrorKind::Invalid && error.location().starts_with("line ") => Ok(false),
        Err(error) => Err(Error::failed(format!("{:?}: {error}", error.kind()))),
    }
}

#[test]
fn mutated_scripts_are_planned_or_refused() {
    let setting = |name, default| std::env::var(name).map_or(default, |value| value.parse::<u64>().unwrap());
    let (seed, cases) = (setting("KEYSTEAD_FUZZ_SEED", 1), setting("KEYSTEAD_FUZZ_CASES", 600));
    let without_comments =
        |block: &str| block.lines().filter(|line| !line.starts_with("--")).collect::<Vec<_>>().join("\n");
    let blocks = include_str!("answers.sql").split("\n\n").skip(1).chain(TABLES.split("\n\n")).chain(STATEMENTS);
    let texts: Vec<String> = blocks.map(without_comments).filter(|text| !text.is_empty()).collect();
    let seeds: Vec<Vec<&str>> = texts.iter().map(|text| tokens(text)).collect();
    let (script, mut random, mut planned) = (Script::with_tables(), StdRng::seed_from_u64(seed), 0);
    assert_none((0..cases).filter_map(|_| {
        let text = mutate(&seeds, &mut random);
        let checked = keystead_stream::engine::contain(|| check(&script, &text));
        checked.map(|has_plan| planned += u64::from(has_plan)).err().map(|error| format!("{text:.600}\n    {error}"))
    }));
    assert!(planned > cases / 30, "only {planned} of {cases} scripts reached the end of the planner");
}
