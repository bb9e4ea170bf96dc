//! Process functions: timers, side outputs, errors, operator state, and wrong declarations.

use keystead_stream::testing::{Capture, Harness, OperatorHarness, Setup, input};
use keystead_stream::*;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(crate) fn sorted<T: Ord>(mut values: Vec<T>) -> Vec<T> {
    values.sort_unstable();
    values
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    user: u64,
    at: Timestamp,
}

struct GoneQuiet {
    due: ValueState<Timestamp>,
}

impl KeyedProcess<u64, Order> for GoneQuiet {
    type Out = u64;

    fn on_event(&mut self, order: Order, cx: &mut Keyed<u64, u64>) -> Result<()> {
        let due = order.at + 30 * DAY;
        if self.due.get(cx)?.is_none_or(|old| *old < due) {
            self.due.set(cx, due);
            cx.set_timer(due);
        }
        Ok(())
    }

    fn on_timer(&mut self, at: Timestamp, cx: &mut Keyed<u64, u64>) -> Result<()> {
        if self.due.take_if(cx, |due| *due == at)?.is_some() {
            cx.emit(*cx.key());
        }
        Ok(())
    }
}

#[test]
fn event_time_timers_fire_in_order_with_the_events() -> Result<()> {
    let day = |day: u32| Timestamp(0) + day * DAY;
    let orders = [(1, 0), (2, 1), (1, 20), (3, 40), (2, 41), (1, 49), (3, 100)];
    for setup in Setup::both() {
        let mut h = setup.partitions(3).pipeline(|p| {
            let order = move |index| Order { user: orders[index as usize].0, at: day(orders[index as usize].1) };
            p.source("orders", Generator::new(Some(7), order))
                .event_time(|order| order.at, Disorder::none())
                .key_by(|order| order.user)
                .process("quiet", |state| GoneQuiet { due: state.value("due") })
                .sink("alerts", Subscription::new());
        })?;
        h.read("orders", 6)?;
        assert_eq!(h.take_timed::<u64>("alerts")?, [(day(31), 2)]);
        assert_eq!(h.state("quiet", "due", &1_u64)?, Some(day(79)));
        h.run_to_end()?;
        assert_eq!(sorted(h.take_timed::<u64>("alerts")?), [(day(71), 2), (day(79), 1), (day(130), 3)]);
        assert_eq!(h.stored_rows("quiet")?, 0);
    }
    Ok(())
}

/// Does with timers what its events say, and reports late events on the side.
struct Alarm {
    late: SideOutput<(Timestamp, Timestamp)>,
}

impl KeyedProcess<String, (String, i64)> for Alarm {
    type Out = String;

    fn on_event(&mut self, (command, at): (String, i64), cx: &mut Keyed<String, String>) -> Result<()> {
        cx.metrics().count("commands", 1);
        if cx.is_late() {
            let times = (cx.time(), cx.watermark());
            self.late.emit(cx, times);
        }
        match &*command {
            "set" => cx.set_timer(Timestamp(at)),
            "delete" => cx.delete_timer(Timestamp(at)),
            "set wall" => cx.set_processing_timer(Timestamp(at)),
            _ => cx.delete_processing_timer(Timestamp(at)),
        }
        Ok(())
    }

    fn on_timer(&mut self, at: Timestamp, cx: &mut Keyed<String, String>) -> Result<()> {
        cx.emit(format!("{} event {}", cx.key(), at.0));
        Ok(())
    }

    fn on_processing_timer(&mut self, at: Timestamp, cx: &mut Keyed<String, String>) -> Result<()> {
        cx.emit(format!("{} wall {} at {}", cx.key(), at.0, cx.now().0));
        Ok(())
    }
}

fn alarm(commands: &Stream<(String, i64)>) -> ProcessStream<String> {
    commands.key_by(|_| "k".to_owned()).process("alarm", |state| Alarm { late: state.side_output("late") })
}

#[test]
fn timers_of_both_clocks_are_set_once_and_can_be_deleted() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.operator(|commands| {
            let alarms = alarm(&commands);
            alarms.side_output::<(Timestamp, Timestamp)>("late").sink("late", Capture);
            alarms
        })?;
        let commands = [("set", 10), ("set", 10), ("set", 5), ("set", 7), ("delete", 7), ("set", 11)];
        for (command, at) in commands.into_iter().chain([("set wall", 7), ("set wall", 8), ("delete wall", 7)]) {
            h.send(Timestamp(0), (command.into(), at))?;
        }
        h.advance_watermark(Timestamp(10))?;
        assert_eq!(h.timed_output()?, [(Timestamp(5), "k event 5".into()), (Timestamp(10), "k event 10".into())]);
        h.set_time(Timestamp(7))?;
        assert_eq!(h.output()?, [""; 0]);
        h.set_time(Timestamp(9))?;
        assert_eq!(h.timed_output()?, [(Timestamp(10), "k wall 8 at 9".into())]);
        h.send(Timestamp(10), ("set wall".into(), 99))?;
        h.send(Timestamp(9), ("delete".into(), 0))?;
        assert_eq!(h.take::<(Timestamp, Timestamp)>("late")?, [(Timestamp(9), Timestamp(10))]);
        h.end_input()?;
        assert_eq!(h.output()?, ["k event 11", "k wall 99 at 9"]);
        assert_eq!(h.metrics("alarm")?.counters(), [("commands".into(), 11)]);
    }
    Ok(())
}

#[test]
fn an_event_time_timer_needs_event_time_unless_it_waits_for_the_end() -> Result<()> {
    let mut h = Harness::new(|p| alarm(&p.push("in")).sink("out", Capture))?;
    h.push("in", ("set".to_owned(), i64::MAX))?;
    h.end_input()?;
    assert_eq!(h.take::<String>("out")?, [format!("k event {}", i64::MAX)]);
    let mut h = Harness::new(|p| drop(alarm(&p.push("in"))))?;
    assert!(h.push("in", ("set".to_owned(), 5)).unwrap_err().cause().contains("without event time"));
    Ok(())
}

/// Adds up its events, and fails on some of them after it has changed everything that it can.
struct Fragile {
    sum: ValueState<u64>,
    in_a_field: u64,
}

impl KeyedProcess<(), u64> for Fragile {
    type Out = (u64, u64);

    fn on_event(&mut self, number: u64, cx: &mut Keyed<(), (u64, u64)>) -> Result<()> {
        let sum = self.sum.get_or_default(cx)?;
        *sum += number;
        self.in_a_field += number;
        let sums = (*sum, self.in_a_field);
        cx.emit(sums);
        cx.metrics().count("sum", number);
        cx.set_timer(Timestamp(number as i64));
        match number {
            100 => Err(Error::failed("a hundred")),
            200 => panic!("two hundred"),
            _ => Ok(()),
        }
    }
}

fn fragile(numbers: Stream<u64>) -> ProcessStream<(u64, u64)> {
    numbers.key_by(|_| ()).process("sum", |state| Fragile { sum: state.value("sum"), in_a_field: 0 })
}

#[test]
fn a_failed_event_leaves_no_state_timer_output_or_count() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.operator(|numbers| {
            numbers.pipeline().on_error(ErrorPolicy::DeadLetter);
            fragile(numbers).try_map(|(sum, _)| if sum > 300 { Err(Error::failed("behind")) } else { Ok(sum) })
        })?;
        for number in [1, 100, 2, 200, 300, 3] {
            h.send(Timestamp(0), number)?;
        }
        assert_eq!(h.output()?, [1, 3, 6]);
        let letters: Vec<_> = h.dead_letters()?.iter().map(|l| format!("{}: {}", l.input, l.error)).collect();
        assert_eq!(letters, ["100: a hundred", "200: panicked: two hundred", "300: behind"]);
        assert_eq!(h.metrics("sum")?.counters(), [("sum".into(), 6)]);
        assert_eq!(h.stored_rows("sum")?, 1 + 3, "the sum and three timers");
    }
    Ok(())
}

#[test]
fn the_restoring_harness_exposes_what_is_kept_outside_state() -> Result<()> {
    for (setup, in_a_field) in [(Setup::default(), 2), (Setup::batched(), 3)] {
        let mut h = setup.operator(fragile)?;
        h.send(Timestamp(0), 1)?;
        h.send(Timestamp(0), 2)?;
        assert_eq!(h.output()?, [(1, 1), (3, in_a_field)]);
    }
    Ok(())
}

/// Emits batches of three, or what it has after a second or at the end.
struct Batches {
    buffer: ListState<u64>,
    seen: ListState<u64>,
}

impl Process<u64> for Batches {
    type Out = Vec<u64>;

    fn on_event(&mut self, number: u64, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        self.buffer.push(cx, number);
        self.seen.push(cx, number);
        cx.set_processing_timer(Timestamp(1_000));
        if self.buffer.len(cx)? == 3 { self.on_end(cx) } else { Ok(()) }
    }

    fn on_processing_timer(&mut self, _: Timestamp, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        cx.metrics().count("timeouts", 1);
        let batch = self.buffer.take(cx)?;
        cx.emit(batch);
        Ok(())
    }

    fn on_end(&mut self, cx: &mut Unkeyed<Vec<u64>>) -> Result<()> {
        let batch = self.buffer.take(cx)?;
        cx.emit(batch);
        Ok(())
    }
}

pub(crate) fn batches(numbers: &Stream<u64>) -> ProcessStream<Vec<u64>> {
    numbers.process("batch", |state| Batches { buffer: state.list("buffer"), seen: state.union_list("seen") })
}

#[test]
fn operator_state_belongs_to_a_partition() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.operator(|numbers| batches(&numbers))?;
        (1..=4).try_for_each(|number| h.send(Timestamp(0), number))?;
        assert_eq!(h.output()?, [[1, 2, 3]]);
        assert_eq!(h.operator_state::<Vec<u64>>("batch", "buffer")?, [[4]]);
        h.advance_time(SECOND)?;
        assert_eq!(h.output()?, [[4]]);
        h.end_input()?;
        h.end_input()?;
        assert_eq!(h.timed_output()?, [(Timestamp::MAX.previous(), vec![])], "on_end runs once");

        let mut h = setup.partitions(4).operator(|numbers| batches(&numbers.spread()))?;
        (0..50).try_for_each(|number| h.send(Timestamp(0), number))?;
        h.end_input()?;
        assert_eq!(sorted(h.output()?.concat()), (0..50).collect::<Vec<_>>());
        let seen = h.operator_state::<Vec<u64>>("batch", "seen")?;
        assert_eq!((seen.len(), seen.concat().len()), (4, 50));
    }
    Ok(())
}

#[test]
fn wrong_declarations_are_refused() -> Result<()> {
    fn refusal(define: impl FnOnce(&Pipeline)) -> String {
        Harness::new(define).err().map(|error| error.cause().to_owned()).unwrap_or_default()
    }
    fn declaring(declare: fn(&mut KeyedStates)) -> impl FnOnce(&Pipeline) {
        move |p| {
            input::<Order>(p, "in").key_by(|order| order.user).process("stage", move |state| {
                declare(state);
                GoneQuiet { due: state.value("due") }
            });
        }
    }
    assert_eq!(refusal(|p| drop(alarm(&input(p, "in")).side_output::<u8>("lat"))), "no side output is named \"lat\"");
    assert!(refusal(|p| drop(alarm(&input(p, "in")).side_output::<u8>("late"))).ends_with(", not u8"));
    assert_eq!(refusal(declaring(|state| _ = state.list::<u8>("due"))), "the state name \"due\" is used twice");
    assert!(refusal(declaring(|state| _ = state.list_with_ttl::<u8>("a", Duration::ZERO))).ends_with("is too short"));
    let twice = declaring(|state| _ = (state.side_output::<u8>("a"), state.side_output::<u8>("a")));
    assert!(refusal(twice).ends_with("is declared twice"));

    static IS_FIRST: AtomicBool = AtomicBool::new(true);
    let mut h = OperatorHarness::new(|orders: Stream<Order>| {
        orders.key_by(|order| order.user).process("quiet", |state| GoneQuiet {
            due: state.value(if IS_FIRST.swap(false, Ordering::Relaxed) { "a" } else { "b" }),
        })
    })?;
    assert_eq!(h.send(Timestamp(0), Order { user: 1, at: Timestamp(0) }).unwrap_err().kind(), ErrorKind::Fatal);
    Ok(())
}
