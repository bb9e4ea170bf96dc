//! Small queries from the corners of the dialect, with the answers that Apache Flink 2.3 gave.

use super::{Script, assert_none, lines, result_columns};
use crate::data::{SqlType, Value};
use keystead_stream::testing::Setup;

#[test]
fn queries_give_flinks_answers() {
    let script = Script::with_tables();
    let check = |block: &str| {
        let mut expected: Vec<&str> =
            block.lines().filter_map(|line| line.strip_prefix("--> ")).flat_map(|line| line.split(" | ")).collect();
        let header = expected.remove(0);
        expected.sort_unstable();
        let plan = script.plan(block)?;
        let names: Vec<&str> = result_columns(&plan).iter().map(|column| column.name.as_str()).collect();
        assert_eq!(names.join(","), header);
        assert_eq!(lines(&plan, Setup::batched())?, expected);
        Ok(())
    };
    let blocks = include_str!("answers.sql").split("\n\n").skip(1);
    assert_none(blocks.filter_map(|block| {
        let error = keystead_stream::engine::contain(|| check(block)).err()?;
        Some(format!("{}: {error}", block.lines().next()?))
    }));
}

#[test]
fn parameters_are_values() {
    let text = |text: &str| (Value::Text(text.to_owned()), SqlType::String);
    let number = |number| (Value::Int(number), SqlType::BigInt);
    let rows = |query: &str, parameters: &[_]| {
        lines(&Script::with_tables().execute(query, parameters).unwrap().unwrap(), Setup::batched()).unwrap()
    };
    assert_eq!(
        rows("SELECT id, ? FROM e WHERE id = ?", &[text("'); DROP TABLE e; --"), number(3)]),
        ["3,'); DROP TABLE e; --"]
    );
    assert_eq!(rows("SELECT id + $2 FROM e WHERE id < $1 AND id >= $2", &[text("4"), number(2)]), ["4", "5"]);
    assert_eq!(rows("SELECT id FROM e ORDER BY id DESC LIMIT ?", &[number(2)]), ["23", "24"]);
    assert!(rows("SELECT id FROM e WHERE k = ?", &[text("a' OR 'a' = 'a")]).is_empty());
}
