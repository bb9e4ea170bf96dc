//! Stages with a second input: connected streams, broadcast state and lookups in maps.

use crate::api::process::{batches, sorted};
use keystead_stream::testing::{Capture, Setup, input};
use keystead_stream::*;
use std::collections::BTreeMap;
use std::time::Duration;

/// Holds payments back until their account's owner is known.
struct Owners {
    owner: ValueState<String>,
    waiting: ListState<i64>,
}

impl KeyedCoProcess<u64, (u64, i64), (u64, String)> for Owners {
    type Out = (String, i64);

    fn on_left(&mut self, (_, cents): (u64, i64), cx: &mut Keyed<u64, Self::Out>) -> Result<()> {
        match self.owner.get(cx)?.cloned() {
            Some(owner) => cx.emit((owner, cents)),
            None => {
                self.waiting.push(cx, cents);
                cx.set_timer(cx.time() + Duration::from_millis(10));
            }
        }
        Ok(())
    }

    fn on_right(&mut self, (_, owner): (u64, String), cx: &mut Keyed<u64, Self::Out>) -> Result<()> {
        self.waiting.take(cx)?.into_iter().for_each(|cents| cx.emit((owner.clone(), cents)));
        self.owner.set(cx, owner);
        Ok(())
    }

    fn on_timer(&mut self, _: Timestamp, cx: &mut Keyed<u64, Self::Out>) -> Result<()> {
        self.waiting.take(cx)?.into_iter().for_each(|cents| cx.emit(("?".into(), cents)));
        Ok(())
    }
}

#[test]
fn connected_streams_share_state_and_the_lower_watermark() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.partitions(4).pipeline(|p| {
            let payments = input::<(u64, i64)>(p, "cards").union(&input(p, "cash")).key_by(|payment| payment.0);
            let owners = input::<(u64, String)>(p, "owners").key_by(|owner| owner.0);
            let create =
                |state: &mut KeyedStates| Owners { owner: state.value("owner"), waiting: state.list("waiting") };
            payments.connect(&owners).process("join", create).sink("out", Capture);
        })?;
        h.send_to("cards", Timestamp(0), (1, 10))?;
        h.send_to("cash", Timestamp(0), (2, 20))?;
        h.send_to("owners", Timestamp(0), (1, "Ann".to_owned()))?;
        h.send_to("cash", Timestamp(0), (1, 30))?;
        h.advance_watermark_of("cards", Timestamp(50))?;
        h.advance_watermark_of("cash", Timestamp(50))?;
        assert_eq!(h.take::<(String, i64)>("out")?, [("Ann".into(), 10), ("Ann".into(), 30)]);
        h.advance_watermark_of("owners", Timestamp(10))?;
        assert_eq!(h.take::<(String, i64)>("out")?, [("?".into(), 20)]);
    }
    Ok(())
}

/// Names the rules whose limit a user's total exceeds.
struct Limits {
    rules: BroadcastState<String, u64>,
    total: ReducingState<u64>,
}

impl KeyedBroadcastProcess<u64, (u64, u64), (String, Option<u64>)> for Limits {
    type Out = (u64, String);

    fn on_event(&mut self, (user, cents): (u64, u64), cx: &mut Keyed<u64, Self::Out>) -> Result<()> {
        self.total.add(cx, cents);
        let total = self.total.get(cx)?.copied();
        for (rule, limit) in self.rules.read(cx)?.iter() {
            if total > Some(*limit) {
                cx.emit((user, rule.clone()));
            }
        }
        Ok(())
    }

    fn on_broadcast(&mut self, (rule, limit): (String, Option<u64>), cx: &mut Broadcasting<Self::Out>) -> Result<()> {
        match limit {
            Some(limit) => self.rules.insert(cx, rule, limit),
            None => self.rules.remove(cx, &rule),
        }
        Ok(())
    }
}

fn limits(p: &Pipeline) {
    let spending = input::<(u64, u64)>(p, "spending").key_by(|spent| spent.0);
    let rules = p.push::<(String, Option<u64>)>("rules").ingestion_time().broadcast();
    let create = |state: &mut BroadcastStates| Limits {
        rules: state.broadcast("rules"),
        total: state.reducing("total", |a, b| a + b),
    };
    spending.connect(&rules).process("limits", create).sink("out", Capture);
}

#[test]
fn every_partition_follows_the_broadcast_rules() -> Result<()> {
    for setup in Setup::both() {
        let mut h = setup.partitions(4).pipeline(limits)?;
        h.push_json("rules", r#"["low", 5]"#)?;
        for (rule, expected) in [(r#"["high", 15]"#, "low"), (r#"["low", null]"#, "high"), (r#"["high", 99]"#, "")] {
            h.push_json("rules", rule)?;
            (0..20).try_for_each(|user| h.send_to("spending", Timestamp(0), (user, 10)))?;
            let alerts = (0..20).map(|user| (user, expected.to_owned())).filter(|_| !expected.is_empty());
            assert_eq!(sorted(h.take::<(u64, String)>("out")?), alerts.collect::<Vec<_>>());
        }
        let copy = BTreeMap::from([("high".to_owned(), 99_u64)]);
        assert_eq!(h.operator_state::<BTreeMap<String, u64>>("limits", "rules")?, vec![copy; 4]);
        assert_eq!(h.state_rows("limits", "rules")?[0], (vec![], b"high".to_vec(), vec![99]), "golden bytes");
    }
    Ok(())
}

#[test]
fn the_plan_shows_stages_routing_and_states() -> Result<()> {
    let p = Pipeline::new();
    limits(&p);
    let numbers = p.source("numbers", Generator::new(None, |n| n).rate(5));
    batches(&numbers.event_time(|_| Timestamp(0), Disorder::up_to(MINUTE)).spread());
    numbers.sink("print", Stdout);
    let plan = "\
spending: test input
rules: push, ingestion time
  state watermarks (watermark-generator/1)
limits: keyed broadcast process
  from spending (keyed)
  from rules (broadcast)
  state rules (broadcast/utf8)
  state total (reducing)
out: test output
  from limits (forward)
numbers: endless generator, 5 per second, event time (disorder up to 60s)
batch: process
  from numbers (spread)
  state buffer (operator-list)
  state seen (operator-union-list)
print:in: pass through
  from numbers (forward)
print: standard output
  from print:in (forward)
";
    assert_eq!(p.plan()?, plan);
    Ok(())
}

#[test]
fn lookups_are_local() -> Result<()> {
    struct Own;
    impl KeyedProcess<u64, u64> for Own {
        type Out = Option<String>;
        fn on_event(&mut self, _: u64, cx: &mut Keyed<u64, Option<String>>) -> Result<()> {
            cx.emit(cx.lookup("names", cx.key())?);
            Ok(())
        }
    }
    let mut h = Setup::restoring().partitions(4).pipeline(|p| {
        let users = input::<u64>(p, "in");
        users.key_by(|user| *user).process("own", |_| Own).sink("names", Capture);
        users
            .lookup("name", "names", |user| *user, |user, name: Option<String>| (user, name))
            .lookup_replicated(
                "rate",
                "rates",
                |_| "eur".to_owned(),
                |(user, name), rate: Option<i64>| (user, name, rate),
            )
            .sink("out", Capture);
    })?;
    h.replicate("rates");
    h.put_as("rates", MapCodec::I64, &"eur".to_owned(), &-3)?;
    let name = |user: u64| (user < 8).then(|| format!("user {user}"));
    (0..8).try_for_each(|user| h.put("names", &user, &name(user)))?;
    (0..10).try_for_each(|user| h.send_to("in", Timestamp(0), user))?;
    assert_eq!(
        h.take::<(u64, Option<String>, i64)>("out")?,
        (0..10).map(|user| (user, name(user), -3)).collect::<Vec<_>>()
    );
    assert_eq!(h.take::<Option<String>>("names")?, (0..10).map(name).collect::<Vec<_>>());
    h.put("names", &0_u64, &1.5)?;
    assert!(h.send_to("in", Timestamp(0), 0).unwrap_err().cause().contains("the map \"names\" cannot be read as"));
    Ok(())
}
