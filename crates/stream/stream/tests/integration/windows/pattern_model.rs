//! Compares the detection of random patterns with a backtracking matcher that sees all events at once.

use crate::windows::support::*;
use keystead_stream::testing::{Capture, input};
use keystead_stream::*;

#[derive(Clone, Copy, Debug)]
struct Element {
    min: u32,
    max: u32,
    greedy: bool,
    strict: bool,
    consecutive: bool,
    negated: bool,
    /// A bit for each class of event that it accepts.
    classes: i64,
    /// Whether the class must also differ from that of the last event taken.
    changes: bool,
}

fn class(event: &Event) -> i64 {
    Random(event.value.cast_unsigned()).below(4)
}

impl Element {
    fn accepts(&self, event: &Event, last: Option<&Event>) -> bool {
        self.classes >> class(event) & 1 == 1 && !(self.changes && last.map(class) == Some(class(event)))
    }
}

/// The element and the index of each event.
type Path = Vec<(usize, usize)>;

#[derive(Debug)]
struct Model {
    elements: Vec<Element>,
    within: Option<i64>,
    skip: AfterMatch,
}

impl Model {
    fn random(random: &mut Random) -> Model {
        let (length, sees_history) = (1 + random.below(4), random.below(3) == 0);
        let mut element = |at| {
            let negated = at > 0 && random.below(5) == 0;
            let times = [(1, 1), (1, 1), (0, 1), (0, u32::MAX), (1, u32::MAX), (2, 3), (2, u32::MAX)];
            let (min, max) = times[if negated { 0 } else { random.below(7) as usize }];
            let [greedy, strict, consecutive, changes] = [(); 4].map(|()| random.below(2) == 0);
            let classes = if negated { 1 << random.below(4) } else { 1 + random.below(14) };
            Element { min, max, greedy, strict, consecutive, negated, classes, changes: changes && sees_history }
        };
        let (elements, name) = ((0..length).map(&mut element).collect(), random.below(length).to_string());
        let skip = match random.below(5) {
            0 => AfterMatch::SkipToNext,
            1 => AfterMatch::SkipToFirst(name),
            2 => AfterMatch::SkipToLast(name),
            _ => AfterMatch::SkipPastLast,
        };
        Model { elements, within: (random.below(2) == 0).then(|| 5 + random.below(30)), skip }
    }

    fn pattern(&self) -> Pattern<Event> {
        let mut pattern = Pattern::begin("0");
        for (at, &element) in self.elements.iter().enumerate() {
            let name = &at.to_string();
            pattern = match (element.negated, element.strict) {
                _ if at == 0 => pattern,
                (false, true) => pattern.next(name),
                (false, false) => pattern.followed_by(name),
                (true, true) => pattern.not_next(name),
                (true, false) => pattern.not_followed_by(name),
            };
            pattern = match element.changes {
                true => pattern.when_matched(move |event, matched| element.accepts(event, matched.all().next_back())),
                false => pattern.when(move |event| element.accepts(event, None)),
            };
            let Element { min, max, .. } = element;
            pattern = if max == u32::MAX { pattern.repeat(min..) } else { pattern.repeat(min..=max) };
            pattern = if element.greedy { pattern } else { pattern.reluctant() };
            pattern = if element.consecutive { pattern.consecutive() } else { pattern };
        }
        self.within.iter().fold(pattern.after_match(self.skip.clone()), |pattern, span| pattern.within(ms(*span)))
    }

    /// The elements that may come after `count` events of the element `at`, by preference; `None` is the end.
    fn choices(&self, at: usize, count: u32) -> Vec<Option<usize>> {
        let Some(element) = self.elements.get(at) else { return vec![None] };
        let mut choices = if element.negated || count >= element.min { self.choices(at + 1, 0) } else { Vec::new() };
        if !element.negated && count < element.max {
            choices.insert(if element.greedy { 0 } else { choices.len() }, Some(at));
        }
        choices
    }

    /// The preferred match that begins with `path`. `timed_out` gets the first path that runs out of time.
    fn complete(&self, events: &[Event], path: Path, timed_out: &mut Option<Path>) -> Option<Path> {
        let (at, last) = path[path.len() - 1];
        let choices = self.choices(at, path.iter().filter(|(element, _)| *element == at).count() as u32);
        let end = events.partition_point(|event| self.within.is_none_or(|span| event.at - events[path[0].1].at < span));
        let is_negated = |before: usize, index: usize| {
            self.elements[at..before].iter().any(|element| {
                let applies = element.negated && (!element.strict || index == last + 1);
                applies && element.accepts(&events[index], Some(&events[last]))
            })
        };
        let mut open: Vec<usize> = choices.iter().map_while(|choice| *choice).collect();
        for index in last + 1..end {
            open.retain(|next| !is_negated(*next, index));
            let takers = open.iter().filter(|next| self.elements[**next].accepts(&events[index], Some(&events[last])));
            let takers: Vec<usize> = takers.copied().collect();
            for next in &takers {
                if let Some(found) = self.complete(events, [&path[..], &[(*next, index)]].concat(), timed_out) {
                    return Some(found);
                }
            }
            let is_strict =
                |next: usize| if next == at { self.elements[at].consecutive } else { self.elements[next].strict };
            open.retain(|next| takers.is_empty() && !is_strict(*next));
        }
        if !open.is_empty() && self.within.is_some() {
            timed_out.get_or_insert(path.clone());
        }
        let can_end = choices.contains(&None) && !(last + 1..end).any(|index| is_negated(self.elements.len(), index));
        can_end.then_some(path)
    }

    /// The matches and the timeouts of one key.
    fn run(&self, events: &[Event]) -> [Vec<Path>; 2] {
        let (mut found, mut start) = ([Vec::new(), Vec::new()], 0);
        while start < events.len() {
            let mut timed_out = None;
            let first = self.choices(0, 0).into_iter().flatten();
            let mut first = first.filter(|at| self.elements[*at].accepts(&events[start], None));
            let Some(path) = first.find_map(|at| self.complete(events, vec![(at, start)], &mut timed_out)) else {
                found[1].extend(timed_out);
                start += 1;
                continue;
            };
            let of = |name: &str| {
                Vec::from_iter(path.iter().filter(|(at, _)| at.to_string() == name).map(|(_, index)| *index))
            };
            let resume = match &self.skip {
                AfterMatch::SkipPastLast => Some(path[path.len() - 1].1 + 1),
                AfterMatch::SkipToFirst(name) => of(name).first().copied(),
                AfterMatch::SkipToLast(name) => of(name).last().copied(),
                _ => None,
            };
            start = resume.unwrap_or(0).max(start + 1);
            found[0].push(path);
        }
        found
    }
}

#[test]
fn random_patterns_agree_with_a_backtracking_matcher() {
    let mut seen = [0, 0];
    for seed in 0..900 {
        let (random, (order, setup)) = (&mut Random(seed), mode(seed));
        let model = Model::random(random);
        let harness = setup.pipeline(|p| {
            let events = input::<Event>(p, "in").key_by(|event| event.key);
            let (matches, timeouts) = events.detect_with_timeouts("detect", model.pattern());
            matches.sink("matches", Capture);
            timeouts.sink("timeouts", Capture);
        });
        // Some patterns are refused, such as those that can be empty.
        let Ok(mut harness) = harness else { continue };
        let (mut events, mut watermark, mut found) = (Vec::new(), i64::MIN, [Vec::new(), Vec::new()]);
        let mut promised = Timestamp::MIN;
        for step in script(random, order, 45).into_iter().chain([Step::Watermark(i64::MAX)]) {
            match step {
                Step::Event(event) => {
                    let event = Event { value: event.value + 100 * seed.cast_signed(), ..event };
                    harness.send_to("in", Timestamp(event.at), event).unwrap();
                    events.extend((event.at >= watermark).then_some(event));
                }
                Step::Watermark(time) => {
                    watermark = time;
                    harness.advance_watermark(Timestamp(time)).unwrap();
                    for (found, uid) in found.iter_mut().zip(["matches", "timeouts"]) {
                        for (time, matched) in harness.take_timed::<PatternMatch<u64, Event>>(uid).unwrap() {
                            assert!(time >= promised, "seed {seed}");
                            let steps = matched.steps.iter();
                            let values =
                                steps.flat_map(|(name, all)| all.iter().map(move |it| (name.clone(), it.value)));
                            found.push(values.collect::<Vec<_>>());
                        }
                    }
                    promised = Timestamp(time);
                }
            }
        }
        events.sort_by_key(|event| event.at);
        let mut expected: [Vec<Vec<(String, i64)>>; 2] = Default::default();
        for key in 0..KEYS {
            let events: Vec<Event> = events.iter().filter(|event| event.key == key).copied().collect();
            let values = |path: Path| path.iter().map(|(at, index)| (at.to_string(), events[*index].value)).collect();
            expected
                .iter_mut()
                .zip(model.run(&events))
                .for_each(|(all, paths)| all.extend(paths.into_iter().map(values)));
        }
        seen = [seen[0] + found[0].len(), seen[1] + found[1].len()];
        assert_eq!(found.map(sorted), expected.map(sorted), "seed {seed}: {model:?}");
        assert!(model.within.is_none() || harness.stored_rows("detect").unwrap() == 0, "seed {seed}");
    }
    assert!(seen[0] > 2_000 && seen[1] > 500, "{seen:?}");
}
