//! Stateless functions, sinks, the plan, and wrong definitions.

use keystead_stream::testing::{Capture, Harness, OperatorHarness, Setup, input};
use keystead_stream::*;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

fn numbers(p: &Pipeline, count: u64) -> SourceStream<u64> {
    p.source("numbers", Generator::new(Some(count), |index| index))
}

#[test]
fn fused_functions_feed_every_consumer_once() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.partitions(3).pipeline(|p| {
            let all = numbers(p, 10).inspect(|number, metrics| metrics.count("sum", *number));
            let even = all.filter(|number| number % 2 == 0);
            even.flat_map(|number| [number, number + 100]).union(&all.map(|number| number + 200)).sink("out", Capture);
            even.map(|number| (number, number.to_string())).sink("map", ToMap::new("texts"));
            even.sink("json", Subscription::new());
            even.inspect(|_, metrics| metrics.count("even", 1));
        })?;
        h.run_to_end()?;
        let mut out = h.take::<u64>("out")?;
        out.sort_unstable();
        assert_eq!(out, (0..10).step_by(2).chain((100..110).step_by(2)).chain(200..210).collect::<Vec<_>>());
        assert_eq!(h.take::<u64>("json")?, [0, 2, 4, 6, 8]);
        assert_eq!(h.map::<u64, String>("texts")?, [0, 2, 4, 6, 8].map(|n| (n, n.to_string())).into());
        assert_eq!(h.metrics("numbers")?.counters(), [("sum".into(), 45), ("even".into(), 5)]);
    }
    Ok(())
}

#[test]
fn events_keep_their_time_through_functions() -> Result<()> {
    let mut h =
        OperatorHarness::new(|numbers: Stream<u8>| numbers.flat_map(|number| [number; 2]).spread().map(|n| n + 1))?;
    h.send(Timestamp(-7), 1)?;
    assert_eq!(h.timed_output()?, [(Timestamp(-7), 2); 2]);
    Ok(())
}

#[test]
fn a_failing_function_stops_the_pipeline_or_leaves_a_dead_letter() -> Result<()> {
    let define = |p: &Pipeline, policy| {
        p.on_error(policy);
        let checked = numbers(p, 6).try_map(|n| if n == 2 { Err(Error::failed("two")) } else { Ok(n) });
        checked.spread().map(|n| if n == 4 { panic!("four") } else { n }).sink("out", Capture);
    };
    for setup in Setup::both() {
        let error = setup.pipeline(|p| define(p, ErrorPolicy::Stop))?.run_to_end().unwrap_err();
        assert_eq!((error.cause(), error.location()), ("two", "generated event 2"));

        let mut h = setup.pipeline(|p| define(p, ErrorPolicy::DeadLetter))?;
        h.run_to_end()?;
        assert_eq!(h.take::<u64>("out")?, [0, 1, 3, 5]);
        let letters: Vec<_> = h.dead_letters()?.into_iter().map(|letter| (letter.error, letter.input)).collect();
        assert_eq!(letters, [("two".into(), "2".into()), ("panicked: four".into(), "4".into())]);
    }
    Ok(())
}

#[test]
fn a_map_sink_writes_each_codec_and_deletes() -> Result<()> {
    let mut h = Harness::new(|p| {
        let changes = input::<(String, Option<i64>)>(p, "in");
        changes.sink("a", ToMap::new("numbers").codec(MapCodec::I64).deleting());
        changes.sink("b", ToMap::new("options").codec(MapCodec::Json));
        let texts = changes.map(|(key, _)| (key.clone(), key + "é"));
        texts.sink("c", ToMap::new("texts").codec(MapCodec::Utf8));
        texts.map(|(key, text)| (key, text.into_bytes())).sink("d", ToMap::new("bytes").codec(MapCodec::Bytes));
    })?;
    for (key, value) in [("x", Some(1_i64)), ("y", Some(-2)), ("x", None)] {
        h.send_to("in", Timestamp(0), (key.to_owned(), value))?;
    }
    assert_eq!(h.map::<String, i64>("numbers")?, [("y".into(), -2)].into());
    assert_eq!(h.map::<String, Option<i64>>("options")?, [("x".into(), None), ("y".into(), Some(-2))].into());
    let texts: BTreeMap<String, String> = [("x".into(), "xé".into()), ("y".into(), "yé".into())].into();
    assert_eq!((h.map("texts")?, h.map("bytes")?), (texts.clone(), texts));
    assert_eq!(h.map::<String, Vec<u8>>("bytes")?["x"], "xé".as_bytes());

    let mut h = Harness::new(|p| numbers(p, 1).map(|n| (n, 0.5)).sink("a", ToMap::new("m").codec(MapCodec::I64)))?;
    assert_eq!(h.run_to_end().unwrap_err().cause(), "the map's codec takes a signed 64-bit integer, not this f64");
    Ok(())
}

#[test]
fn spread_reaches_every_partition() -> Result<()> {
    struct Partitions(Arc<Mutex<[usize; 4]>>);
    impl Sink<u64> for Partitions {
        fn describe(&self) -> String {
            "partitions".into()
        }
        fn publish(&self, id: &BatchId, events: Vec<(Timestamp, u64)>) -> Result<()> {
            self.0.lock().unwrap()[id.partition as usize] += events.len();
            Ok(())
        }
    }
    let (forwarded, spread) = (Arc::default(), Arc::default());
    let mut h = Setup::batched().partitions(4).pipeline(|p| {
        let numbers = numbers(p, 400);
        numbers.sink("forwarded", Partitions(Arc::clone(&forwarded)));
        numbers.spread().sink("spread", Partitions(Arc::clone(&spread)));
    })?;
    h.run_to_end()?;
    assert_eq!(*forwarded.lock().unwrap(), [400, 0, 0, 0]);
    let spread = *spread.lock().unwrap();
    assert!(spread.iter().all(|count| *count > 50) && spread.iter().sum::<usize>() == 400, "{spread:?}");
    Ok(())
}

#[test]
fn wrong_definitions_are_refused_with_cause_and_remedy() {
    fn refusal(define: impl FnOnce(&Pipeline)) -> String {
        let p = Pipeline::new();
        define(&p);
        let error = p.plan().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        error.to_string()
    }
    assert_eq!(
        refusal(|p| numbers(p, 1).sink("numbers", Stdout)),
        "the uid \"numbers\" is used twice; rename one of the two"
    );
    assert_eq!(
        refusal(|p| numbers(p, 1).key_by(|n| *n).require_event_time("daily", "a window")),
        "a window needs event time, and its input has none (stage daily); \
         call event_time or ingestion_time on every source before it"
    );
    let union = |p: &Pipeline| numbers(p, 1).union(&p.push("more").ingestion_time()).require_event_time("w", "this");
    assert!(refusal(union).contains("needs event time"));
    assert!(refusal(|p| drop(numbers(p, 1).ingestion_time().ingestion_time())).contains("chosen twice"));
    assert!(refusal(|p| drop(numbers(p, 1).union(&numbers(&Pipeline::new(), 1)))).contains("two pipelines"));
    assert!(refusal(|p| numbers(p, 1).map(|n| (n, n)).sink("map", ToMap::new(""))).contains("name is empty"));
    assert!(refusal(|p| numbers(p, 1).sink("a b", Stdout)).contains("is not a valid uid"));
    assert!(refusal(|_| ()).contains("no source"));
}

#[test]
fn a_factory_checks_its_arguments_and_contains_panics() {
    let factory = factory(|p, count: u64| match count {
        0 => p.refuse(Error::failed("the count is 0")),
        1 => panic!("one"),
        _ => drop(numbers(p, count)),
    });
    let outcome = |arguments: serde_json::Value| match factory(&arguments) {
        Ok(dataflow) => dataflow.graph().to_string(),
        Err(error) => format!("{:?}: {}", error.kind(), error.cause()),
    };
    assert_eq!(outcome(2.into()), "numbers: generator of 2 events\n");
    assert_eq!(outcome(0.into()), "Invalid: the count is 0");
    assert_eq!(outcome(1.into()), "Invalid: panicked: one");
    assert!(outcome("x".into()).starts_with("Invalid: the pipeline's arguments are not valid: invalid type"));
}
