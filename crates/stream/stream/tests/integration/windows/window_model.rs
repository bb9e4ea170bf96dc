//! Tumbling, sliding and session windows against a plain loop: results, refirings, late events, queries and cleanup.

use crate::windows::support::*;
use keystead_stream::testing::Capture;
use keystead_stream::*;

type Fired = Windowed<u64, Vec<i64>>;

#[derive(Clone, Copy, Debug)]
enum Shape {
    Sliding { size: i64, slide: i64, offset: i64 },
    Sessions { gap: i64 },
}

/// Every window as a list of its values.
struct Model {
    shape: Shape,
    lateness: i64,
    watermark: i64,
    open: Vec<Fired>,
    fired: Vec<Fired>,
    late: Vec<Event>,
    refirings: usize,
    bridges: usize,
}

impl Model {
    fn event(&mut self, event: Event) {
        let windows: Vec<(i64, i64)> = match self.shape {
            Shape::Sliding { size, slide, offset } => (event.at - size + 1..=event.at)
                .filter(|start| (start - offset) % slide == 0)
                .map(|start| (start, start + size))
                .collect(),
            Shape::Sessions { gap } => vec![(event.at, event.at + gap)],
        };
        let mut is_taken = false;
        for (start, end) in windows {
            let mut new = Fired { key: event.key, start: Timestamp(start), end: Timestamp(end), value: vec![] };
            let joins = |old: &mut Fired| match self.shape {
                Shape::Sliding { .. } => old.key == event.key && old.start.0 == start,
                Shape::Sessions { .. } => old.key == event.key && old.start.0 <= end && start <= old.end.0,
            };
            let parts: Vec<Fired> = self.open.extract_if(.., joins).collect();
            self.bridges += usize::from(parts.len() > 1);
            for part in parts {
                (new.start, new.end) = (new.start.min(part.start), new.end.max(part.end));
                new.value.extend(part.value);
            }
            if new.end.0 + self.lateness > self.watermark {
                is_taken = true;
                new.value.push(event.value);
                new.value.sort();
                if new.end.0 <= self.watermark {
                    self.fired.push(new.clone());
                    self.refirings += 1;
                }
                self.open.push(new);
            }
        }
        if !is_taken && event.at + self.lateness < self.watermark {
            self.late.push(event);
        }
    }

    fn advance(&mut self, watermark: i64) {
        let ends = |window: &&Fired| self.watermark < window.end.0 && window.end.0 <= watermark;
        self.fired.extend(self.open.iter().filter(ends).cloned());
        self.open.retain(|window| window.end.0 + self.lateness > watermark);
        self.watermark = watermark;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Function {
    Aggregate,
    /// A trigger that is chosen explicitly turns shared panes off.
    AggregateWithTrigger,
    Process,
}

fn define(events: Events, assigner: impl WindowAssigner<Event>, lateness: i64, function: Function) -> Stream<Fired> {
    let windows = events.window(assigner).allowed_lateness(ms(lateness));
    let (results, late) = match function {
        Function::Aggregate => windows.aggregate_with_late("w", Values),
        Function::AggregateWithTrigger => windows.trigger(EndTrigger).aggregate_with_late("w", Values),
        Function::Process => windows.process_with_late("w", |key, Window { start, end }, events| {
            Ok([Fired { key: *key, start, end, value: events.iter().map(|event| event.value).collect() }])
        }),
    };
    late.sink("late", Capture);
    results.map(|fired| Fired { value: sorted(fired.value), ..fired })
}

/// Returns the numbers of late events, refirings and events that joined two windows.
fn check(seeds: u64, function: Function, shape: impl Fn(&mut Random) -> Shape) -> [usize; 3] {
    let mut seen = [0; 3];
    for seed in 0..seeds {
        let ((order, setup), mut random) = (mode(seed), Random(seed));
        let (shape, lateness) = (shape(&mut random), random.below(2) * random.below(60));
        let case = format!("seed {seed}, {shape:?}, lateness {lateness}");
        let mut harness = keyed(setup, |events| match shape {
            Shape::Sliding { size, slide, offset } if size == slide => {
                define(events, Tumbling::of(ms(size)).offset(ms(offset)), lateness, function)
            }
            Shape::Sliding { size, slide, offset } => {
                define(events, Sliding::of(ms(size), ms(slide)).offset(ms(offset)), lateness, function)
            }
            Shape::Sessions { gap } => define(events, Sessions::with_gap(ms(gap)), lateness, function),
        });
        let (open, fired, late) = (Vec::new(), Vec::new(), Vec::new());
        let mut model = Model { shape, lateness, watermark: i64::MIN, open, fired, late, refirings: 0, bridges: 0 };
        for step in script(&mut random, order, 150).into_iter().chain([Step::Watermark(i64::MAX)]) {
            match step {
                Step::Event(event) => {
                    harness.send(Timestamp(event.at), event).unwrap();
                    model.event(event);
                    if random.below(10) > 0 {
                        continue;
                    }
                }
                Step::Watermark(time) => {
                    harness.advance_watermark(Timestamp(time)).unwrap();
                    model.advance(time);
                }
            }
            let expected = model.fired.drain(..).map(|fired| (fired.end.previous(), fired)).collect();
            assert_eq!(sorted(harness.timed_output().unwrap()), sorted(expected), "{case}, after {step:?}");

            let key = random.below(KEYS as i64) as u64;
            let open = sorted(model.open.iter().filter(|window| window.key == key).collect());
            if function == Function::Process {
                let shown: Option<Vec<OpenWindow<usize>>> = harness.state("w", "windows", &key).unwrap();
                let shown: Vec<_> = shown.iter().flatten().map(|it| (it.start, it.end, it.value)).collect();
                assert_eq!(shown, Vec::from_iter(open.iter().map(|it| (it.start, it.end, it.value.len()))), "{case}");
            } else {
                let shown: Option<Vec<OpenWindow<Vec<i64>>>> = harness.state("w", "windows", &key).unwrap();
                let shown: Vec<_> =
                    shown.into_iter().flatten().map(|it| (it.start, it.end, sorted(it.value))).collect();
                assert_eq!(shown, Vec::from_iter(open.iter().map(|it| (it.start, it.end, it.value.clone()))), "{case}");
            }
        }
        assert_eq!(harness.take::<Event>("late").unwrap(), model.late, "{case}");
        assert_eq!(harness.late_events("w").unwrap(), model.late.len() as u64, "{case}");
        assert!(order == Order::Late || model.late.is_empty());
        assert_eq!(harness.stored_rows("w").unwrap(), 0, "{case}");
        seen = [seen[0] + model.late.len(), seen[1] + model.refirings, seen[2] + model.bridges];
    }
    seen
}

/// Sizes up to `longest`, which need not be a multiple of the slide and may leave gaps.
fn sliding(random: &mut Random, longest: i64) -> Shape {
    let slide = 2 + random.below(15);
    Shape::Sliding { size: 1 + random.below(longest), slide, offset: random.below(slide) }
}

#[test]
fn tumbling_windows_equal_a_plain_loop() {
    for function in [Function::Aggregate, Function::Process] {
        let [late, refirings, _] = check(36, function, |random| {
            let size = 1 + random.below(40);
            Shape::Sliding { size, slide: size, offset: random.below(size) }
        });
        assert!(late > 20 && refirings > 20, "{late} late events, {refirings} refirings");
    }
}

#[test]
fn shared_panes_equal_a_plain_loop() {
    let [late, refirings, _] = check(120, Function::Aggregate, |random| sliding(random, 100));
    assert!(late > 20 && refirings > 20, "{late} late events, {refirings} refirings");
}

#[test]
fn sliding_windows_without_panes_equal_a_plain_loop() {
    for function in [Function::AggregateWithTrigger, Function::Process] {
        let [late, refirings, _] = check(24, function, |random| sliding(random, 25));
        assert!(late > 20 && refirings > 20, "{late} late events, {refirings} refirings");
    }
}

#[test]
fn sessions_equal_a_plain_loop() {
    for function in [Function::Aggregate, Function::Process] {
        let seen = check(48, function, |random| Shape::Sessions { gap: 1 + random.below(20) });
        assert!(seen.iter().all(|count| *count > 20), "{seen:?}");
    }
}
