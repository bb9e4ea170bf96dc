//! Events arrive as they were sent, whatever serde attributes their type has, or the pipeline says why not.

use keystead_stream::engine::{Code, Cursor, Output};
use keystead_stream::testing::{Harness, OperatorHarness, input};
use keystead_stream::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The event's payload on an edge.
fn payload<T: Data>(event: T) -> Result<Vec<u8>> {
    let p = Pipeline::new();
    p.source("in", Generator::new(None, move |_| event.clone())).sink("out", Stdout);
    let dataflow = p.build()?;
    let Code::Source(open) = &dataflow.code()[0] else { panic!("a source") };
    let mut out = Output::new(dataflow.ports(0), 1, 0, String::new());
    open(0, None)?.read(Timestamp(0), &mut out)?;
    Ok(Cursor::default().read(&out.take()[0].records)?.unwrap().payload.to_vec())
}

fn assert_arrives<T: Data + Debug + PartialEq>(event: T) -> Result<()> {
    let mut h = OperatorHarness::new(|events: Stream<T>| events)?;
    h.send(Timestamp(0), event.clone())?;
    assert_eq!(h.output()?, [event]);
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Point {
    x: u8,
    y: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Either<T> {
    Nothing,
    Pair(u8, Option<Point>),
    Named { inner: Vec<T> },
}

#[test]
fn plain_types_travel_without_field_names() -> Result<()> {
    assert_eq!(payload((Timestamp(3), Point { x: 1, y: 2 }))?, b"\x92\x03\x92\x01\x02");
    let nested = Either::Named { inner: vec![BTreeMap::from([("k".to_owned(), Point { x: 1, y: 2 })])] };
    assert_eq!(payload(nested)?, b"\x81\xa5Named\x91\x91\x81\xa1k\x92\x01\x02");
    Ok(())
}

#[test]
fn skipped_fields_do_not_shift_the_others() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Sparse {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        first: Option<u8>,
        #[serde(default)]
        second: Option<u8>,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct ReadOnly {
        #[serde(default, skip_serializing)]
        first: u8,
        #[serde(default)]
        second: u8,
    }
    assert_arrives(vec![Sparse { first: None, second: Some(2) }, Sparse { first: Some(1), second: None }])?;
    assert_arrives(ReadOnly { first: 0, second: 2 })
}

#[test]
fn self_describing_types_keep_their_names() -> Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Deposit { paid_in: u8 },
        Withdrawal { paid_out: u8 },
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged {
        At(Point),
        Nowhere,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        point: Point,
        change: Untagged,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Tree(Vec<Tree>, Untagged);

    let withdrawal = || Untagged::Withdrawal { paid_out: 1 };
    assert_arrives([withdrawal(), Untagged::Deposit { paid_in: 1 }])?;
    assert_arrives((Either::<u8>::Nothing, Either::Named { inner: vec![Some(withdrawal())] }))?;
    assert_arrives([Tagged::At(Point { x: 1, y: 2 }), Tagged::Nowhere])?;
    assert_arrives(Flat { point: Point { x: 1, y: 2 }, change: withdrawal() })?;
    assert_arrives(Tree(vec![Tree(vec![], withdrawal())], withdrawal()))?;
    assert_arrives(serde_json::json!({"a": [1, null, {"b": -0.5}]}))
}

#[test]
fn a_value_that_would_change_is_an_error() -> Result<()> {
    assert_arrives((Some(Some(1_u8)), None::<Option<u8>>))?;
    assert!(payload((1, Some(None::<u8>))).unwrap_err().cause().contains("Some(None)"));
    type Entry = (u8, Option<()>);
    let sinks: [fn(Stream<Entry>); 2] =
        [|stream| stream.sink("out", ToMap::new("map")), |stream| stream.sink("out", Subscription::new())];
    for sink in sinks {
        let mut h = Harness::new(|p| sink(input::<u8>(p, "in").spread().map(|key| (key, Some(())))))?;
        assert!(h.send_to("in", Timestamp(0), 1).unwrap_err().cause().contains("Some(())"));
    }
    Ok(())
}

#[test]
fn a_type_that_cannot_read_itself_is_an_error() -> Result<()> {
    #[derive(Clone, Serialize, Deserialize)]
    struct Renamed {
        #[serde(rename(serialize = "written"))]
        read: u8,
    }
    let mut h = Harness::new(|p| input::<u8>(p, "in").map(|read| Renamed { read }).sink("out", Stdout))?;
    assert!(h.send_to("in", Timestamp(0), 1).unwrap_err().cause().contains("missing field `read`"));
    Ok(())
}
