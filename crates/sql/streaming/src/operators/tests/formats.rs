//! Golden bytes of each operator's state. A change here makes stored pipelines unreadable.

use super::*;
use crate::plan::{AssignWindows, Frame, Group, Over, Rank, RankOrder, Window, WindowGroup, Windowing};

/// The state's format, and "key sub-key value" of each row in hex, after the row (1, 5) at time 3 and `more`.
fn stored(case: &Case, more: impl FnOnce(&mut Bench)) -> Vec<String> {
    let mut bench = case.start(Mode::Restoring);
    set_time(&mut bench, 1_000);
    bench.insert(0, 3, row([1, 5, 0, 10_000])[..case.width].to_vec()).unwrap();
    more(&mut bench);
    let hex = |bytes: &Vec<u8>| hex::encode(bytes);
    let built = case.build().unwrap();
    let rows = built.states.iter().flat_map(|(name, _)| bench.harness.state_rows("op", name).unwrap());
    let rows = rows.map(|(key, sub, value)| [&key, &sub, &value].map(hex).join(" "));
    [built.states[0].1.clone()].into_iter().chain(rows).collect()
}

#[test]
fn groups() {
    let aggregates = vec![count_rows(), call("sum"), distinct("count"), call("max"), call("last_value")];
    let expected = [
        "sql-group/1:f71bc10a2c11d699",
        "0302  000001020002050a00020000000200",
        "0302 000000038000000000000005 000101",
        "0302 000001fc7ffffffffffffffa 000101030a",
        "0302 00000200ffffffffffffffff 0000030a",
        "0302 000002010380000000000000050000000000000000 0000",
    ];
    assert_eq!(stored(&Case::new(Op::Group(Group { keys: vec![0], aggregates })).updating(), |_| ()), expected);
}

#[test]
fn sorted_partitions_and_volatile_values() {
    let calls = vec![(Aggregate { arguments: Vec::new(), ..call("rank") }, None)];
    let over = crate::plan::SortedOver { keys: vec![0], order: by_value(false), calls, limit: None };
    let now = crate::expr::Expr::Call("now".to_owned(), Vec::new(), SqlType::Timestamp(3));
    let rows = [Op::SortedOver(over), Op::Stamp(vec![now])].map(|op| stored(&Case::new(op).updating(), |_| ()));
    let expected = [
        "sql-sorted-over/1:69f90dfda4675383",
        "0302  000001",
        "0302 000003800000000000000550105147a8b03db1154fadb1c7770cae0000000000000000 0302030a",
        "0302 000103800000000000000550105147a8b03db1154fadb1c7770cae0000000000000000 0302030a0302",
        "sql-stamp/1:fd305e29d0fbd1ce",
        " 50105147a8b03db1154fadb1c7770cae 000001",
        " 50105147a8b03db1154fadb1c7770cae000000000000000000 0380897a",
    ];
    assert_eq!(rows.concat(), expected);
}

#[test]
fn percentiles() {
    let aggregates = vec![Aggregate { arguments: vec![1, 2], ..call("percentile") }];
    let case = Case { width: 3, ..Case::new(Op::Group(Group { keys: vec![0], aggregates })) };
    let mut bench = case.start(Mode::Restoring);
    bench.insert(0, 0, vec![Value::Int(1), Value::Float(2.0), Value::Float(0.5)]).unwrap();
    let rows = bench.harness.state_rows("op", case.build().unwrap().states[1].0).unwrap();
    let expected = [
        "00000000 010004000000000000e03f04000000000000004003020300",
        "0000000104c000000000000000038000000000000001 01000400000000000000400302",
        "00000002fb3ffffffffffffffffc7ffffffffffffffe 01000400000000000000400302",
    ];
    assert_eq!(Vec::from_iter(rows.iter().map(|(_, sub, value)| [sub, value].map(hex::encode).join(" "))), expected);
}

#[test]
fn stamps_and_generations() {
    let case = Case::new(Op::Group(Group { keys: vec![0], aggregates: vec![distinct("count")] }));
    let rows = stored(&Case { ttl_ms: Some(500), ..case }, |bench| {
        set_time(bench, 1_002);
        bench.insert(0, 3, row([1, 5])).unwrap();
    });
    assert_eq!(rows[1..], ["0302  d40f04020200", "0302 0203e80000038000000000000005 000101"]);
}

#[test]
fn windows() {
    let case = |windowing, aggregates| Case::new(Op::WindowGroup(WindowGroup { windowing, keys: vec![0], aggregates }));
    let tumble = case(Windowing::Assigned(Window::Tumble { size: 10, offset: 0 }), vec![count_rows(), distinct("sum")]);
    let expected = [
        "sql-slices/1:5caa13222d09791d",
        "0302 0000800000000000000a 001401020200000008800000000000000a",
        "0302 0001800000000000000a00038000000000000005 010101030a",
    ];
    assert_eq!(stored(&tumble, |_| ()), expected);
    let attached = Case { width: 4, ..case(Windowing::Attached(2, 3), vec![count_rows()]) };
    assert_eq!(stored(&attached, |_| ())[1..], ["0302 0000800000000000000a8000000000000000 001401010200"]);
}

#[test]
fn sessions() {
    let window = Window::Session { gap: 10 };
    let group = WindowGroup { windowing: Windowing::Assigned(window), keys: vec![0], aggregates: vec![count_rows()] };
    assert_eq!(
        stored(&Case::new(Op::WindowGroup(group)), |_| ()),
        ["sql-sessions/1:0cb5e16e9de12732", "0302 00008000000000000003 061401010200"]
    );
}

#[test]
fn rows_of_sessions() {
    let case = Case::new(Op::AssignWindows(AssignWindows { window: Window::Session { gap: 10 }, keys: vec![0] }));
    let expected = [
        "sql-session-rows/1:bac58d83ed611acc",
        "0302 00008000000000000003 06140100",
        "0302 0001800000000000000300 0302030a",
    ];
    assert_eq!(stored(&case, |_| ()), expected);
}

#[test]
fn over() {
    let over = Over {
        keys: vec![0],
        by_arrival: false,
        frame: Frame::Rows(Some(1)),
        aggregates: vec![call("sum"), call("lag")],
    };
    let rows = stored(&Case::new(Op::Over(over)), |bench| {
        bench.insert(0, 7, row([1, 6])).unwrap();
        bench.watermark(3).unwrap();
    });
    let expected = [
        "sql-over/1:7afb09dc2b6a8625",
        "0302  00000102010102050a000600010001030a",
        "0302 000180000000000000070101 0302030c",
        "0302 0002800000000000000300 00030a",
    ];
    assert_eq!(rows, expected);
}

fn rank(order: RankOrder, last: u64) -> Case {
    Case::new(Op::Rank(Rank { keys: vec![0], order, range: (1, last), with_number: false, window: None }))
}

#[test]
fn deduplication() {
    assert_eq!(
        stored(&rank(RankOrder::LastByTime, 1), |_| ()),
        ["sql-single/1:79915a69bce9639b", "0302  0000020880000000000000030302030a"]
    );
    assert_eq!(stored(&rank(RankOrder::FirstByTime, 1), |_| ())[1..], ["0302  0000010880000000000000030302030a"]);
    assert_eq!(stored(&rank(RankOrder::FirstByArrival, 1), |_| ())[1..], ["0302  00000300"]);
}

#[test]
fn top() {
    let case = rank(RankOrder::Columns(by_value(false)), 3);
    let (plain, updating) = (stored(&case, |_| ()), stored(&case.clone().updating(), |_| ()));
    let expected = [
        "sql-top/1:f396d7884e5ba5be",
        "0302  0000010100",
        "0302 0003800000000000000500 010302030a",
        "0302 0003800000000000000550105147a8b03db1154fadb1c7770cae 010302030a",
    ];
    assert_eq!([&plain[..], &updating[2..]].concat(), expected);
    assert_ne!(plain[0], updating[0]);
}

#[test]
fn sort() {
    let expected = [
        "sql-sort/1:4591c1268f9a5bc6",
        "  00000101ffffffffffffffffff01",
        " 0000800000000000000303800000000000000500 0302030a",
    ];
    assert_eq!(stored(&Case::new(Op::SortByTime(by_value(false))), |_| ()), expected);
}
