//! Sources: the generator, watermarks, ingestion time, the push source, and checkpoints.

use keystead_stream::engine::{Code, Output, Role};
use keystead_stream::testing::{Capture, Harness, Setup};
use keystead_stream::*;
use std::time::Duration;

#[test]
fn a_generator_gives_each_index_once_over_its_splits() -> Result<()> {
    for (count, splits) in [(0, 1), (2, 5), (10, 3)] {
        let mut h =
            Harness::new(|p| p.source("in", Generator::new(Some(count), |n| n).splits(splits)).sink("out", Capture))?;
        h.run_to_end()?;
        assert_eq!(h.take::<u64>("out")?, (0..count).collect::<Vec<_>>());
    }
    Ok(())
}

#[test]
fn a_generator_keeps_its_rate_and_ingestion_time_follows_the_clock() -> Result<()> {
    let generator = Generator::new(None, |n| n).splits(2).rate(100);
    let mut h = Setup::batched().pipeline(|p| p.source("in", generator).ingestion_time().sink("out", Capture))?;
    assert_eq!(h.read("in", 1_000)?, 2);
    for (pause, events) in [(500, 50), (60_000, 100), (1, 0)] {
        h.take::<u64>("out")?;
        h.advance_time(Duration::from_millis(pause))?;
        assert_eq!(h.read("in", 1_000)?, events);
        let times: Vec<_> = h.take_timed::<u64>("out")?.into_iter().map(|(time, _)| time).collect();
        assert_eq!((times, h.watermark("in")?), (vec![h.now(); events as usize], h.now()));
    }
    Ok(())
}

/// The watermark after each event of a source whose events are their own times.
fn watermarks<S: Source<Event = i64>>(source: S, generator: impl WatermarkGenerator<i64>) -> Result<Vec<i64>> {
    let mut h = Harness::new(|p| drop(p.source("in", source).event_time(|time| Timestamp(*time), generator)))?;
    let mut watermarks = Vec::new();
    while h.read("in", 1)? == 1 {
        watermarks.push(h.watermark("in")?.0);
    }
    assert_eq!(h.watermark("in")?, Timestamp::MAX);
    Ok(watermarks)
}

fn times() -> Generator<i64> {
    Generator::new(Some(5), |index| [10, 30, 20, 40, 50][index as usize])
}

/// The time of the event before the last.
struct OneBehind;

impl WatermarkGenerator<i64> for OneBehind {
    type State = Option<Timestamp>;

    fn on_event(&self, last: &mut Option<Timestamp>, _: &i64, time: Timestamp) -> Option<Timestamp> {
        last.replace(time)
    }
}

#[test]
fn watermarks_follow_their_generator_and_the_slowest_split() -> Result<()> {
    assert_eq!(watermarks(times(), Disorder::none())?, [10, 30, 30, 40, 50]);
    assert_eq!(watermarks(times(), Disorder::up_to(Duration::from_millis(15)))?, [-5, 15, 15, 25, 35]);
    assert_eq!(watermarks(times(), OneBehind)?, [i64::MIN, 10, 30, 30, 40]);
    assert_eq!(watermarks(times().splits(2), Disorder::none())?, [i64::MIN, 10, 20, 20, 40]);
    Ok(())
}

#[test]
fn a_reader_can_hold_the_watermark() -> Result<()> {
    /// Two files with unrelated times.
    struct TwoFiles(u8);
    impl Source for TwoFiles {
        type Event = i64;
        fn describe(&self) -> String {
            "two files".into()
        }
        fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<i64>>> {
            Ok(Box::new(TwoFiles(checkpoint.map_or(0, |read| read[0]))))
        }
    }
    impl SplitReader<i64> for TwoFiles {
        fn next(&mut self, _: Timestamp) -> Result<Next<i64>> {
            self.0 += 1;
            Ok([80, 90, 1, 2].get(usize::from(self.0) - 1).map_or(Next::End, |time| Next::Event(*time)))
        }
        fn checkpoint(&self) -> Result<Vec<u8>> {
            Ok(vec![self.0])
        }
        fn holds_watermark(&self) -> bool {
            self.0 <= 2
        }
    }
    assert_eq!(watermarks(TwoFiles(0), Disorder::none())?, [i64::MIN, i64::MIN, 1, 2]);
    assert_eq!(
        watermarks(Parsed::new(TwoFiles(0), |time| Ok(time * 2)), Disorder::none())?,
        [i64::MIN, i64::MIN, 2, 4]
    );
    Ok(())
}

#[test]
fn items_that_do_not_parse_become_dead_letters() -> Result<()> {
    let lines = Generator::new(Some(3), |index| ["1", "x", "3"][index as usize]);
    let mut h = Harness::new(|p| {
        p.on_error(ErrorPolicy::DeadLetter);
        p.source("in", Parsed::new(lines, |line| Ok(line.parse::<u8>()?))).sink("out", Capture);
    })?;
    h.run_to_end()?;
    assert_eq!(h.take::<u8>("out")?, [1, 3]);
    let letter = h.dead_letters()?.remove(0);
    assert_eq!((&*letter.input, &*letter.location), ("\"x\"", "generated event 1"));
    Ok(())
}

#[test]
fn a_push_source_refuses_bad_events_and_keeps_its_generator() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup
            .pipeline(|p| p.push::<i64>("in").event_time(|time| Timestamp(*time), OneBehind).sink("out", Capture))?;
        h.push("in", 10)?;
        assert_eq!(h.push_json("in", "{").unwrap_err().kind(), ErrorKind::BadInput);
        h.push("in", 20)?;
        assert_eq!(h.take_timed::<i64>("out")?, [(Timestamp(10), 10), (Timestamp(20), 20)]);
        assert_eq!(h.watermark("in")?, Timestamp(10));
        assert_eq!(h.state_rows("in", "watermarks")?, [(vec![], vec![], vec![20])], "golden bytes");
    }
    Ok(())
}

#[test]
fn checkpoints_have_golden_bytes_and_settings_reach_the_graph() -> Result<()> {
    let p = Pipeline::new();
    p.source("in", times()).event_time(|time| Timestamp(*time), OneBehind).idle_after(SECOND);
    p.push::<u8>("pushed").ingestion_time().idle_after(MINUTE);
    let dataflow = p.commit_interval(SECOND).build()?;
    let graph = dataflow.graph();
    assert_eq!(graph.nodes[0].role, Role::Source { splits: 1, idle_after_ms: Some(1_000) });
    assert_eq!(graph.nodes[1].role, Role::Push { idle_after_ms: Some(60_000), ingestion_time: true });
    assert_eq!(graph.commit_interval_ms, 1_000);

    let Code::Source(open) = &dataflow.code()[0] else { panic!("a source") };
    let mut reader = open(0, None)?;
    reader.read(Timestamp(0), &mut Output::new(Vec::new(), 1, 0, String::new()))?;
    assert_eq!(reader.checkpoint()?, b"\x01\x01\x0a\0\0\0\0\0\0\0\x01");
    assert_eq!(reader.progress(), Some(Progress { done: 1, total: 5 }));
    for damaged in [&b"\x02\x01\x0a\0\0\0\0\0\0\0\x01"[..], b"\x01\x05", b"\x01\x00\x01"] {
        assert_eq!(open(0, Some(damaged)).err().map(|error| error.kind()), Some(ErrorKind::Fatal));
    }
    Ok(())
}

#[test]
fn a_change_of_a_map_has_its_key_and_both_values() -> Result<()> {
    let mut h = Harness::new(|p| {
        p.changes("in", "stock")
            .map(|change: MapChange<u64, i64>| (change.key, change.old, change.new))
            .sink("out", Capture);
    })?;
    let changes = [(7, None, Some(1)), (7, Some(1), Some(2)), (7, Some(2), None)];
    changes.into_iter().try_for_each(|(key, old, new)| h.change("in", key, old, new))?;
    assert_eq!(h.take::<(u64, Option<i64>, Option<i64>)>("out")?, changes);
    Ok(())
}
