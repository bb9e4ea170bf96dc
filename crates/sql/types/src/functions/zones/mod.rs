//! The functions that convert between instants and local times. The planner adds their calls.

mod names;
pub mod typing;

pub use keystead_stream::engine::windows::Zone;
pub(super) use names::{in_text, is_javas, named};

use super::cast::cast_value;
use super::library::{Builtin, syntax};
use super::site::{Args, Bound, Site};
use super::{temporal, time_text};
use crate::data::calendar::{self, MILLISECOND};
use crate::data::text::{part_type, quoted, to_text};
use crate::data::{SqlType, Value, instants};
use crate::expr::Expr;
use crate::expr::node::Operation;
use keystead_stream::Result;

/// Starts their names, which no other function can have.
pub const PREFIX: &str = "zone:";
/// Says which timestamps of a stored value are instants. No plan keeps it.
pub const MARK: &str = "zone:mark";
/// `AT TIME ZONE`. No plan keeps it.
pub const AT: &str = "zone:at";

pub(super) const FUNCTIONS: &[Builtin] = &[
    syntax(&["zone:local"], |site| with_zone(site, |site, zone| shift(site, move |time| to_local(zone, time)))),
    syntax(&["zone:instant"], |site| with_zone(site, |site, zone| shift(site, move |time| to_instants(zone, time)[0]))),
    syntax(&["zone:utc_text"], |site| with_zone(site, utc_text)),
    syntax(&["zone:floor"], |site| with_zone(site, |site, zone| temporal::round_in(site, false, zone))),
    syntax(&["zone:ceil", "zone:ceiling"], |site| with_zone(site, |site, zone| temporal::round_in(site, true, zone))),
    syntax(&["zone:date_format"], |site| with_zone(site, time_text::date_format)),
    syntax(&["zone:from_unixtime"], |site| with_zone(site, time_text::from_unixtime)),
    syntax(&["zone:unix_timestamp"], |site| with_zone(site, time_text::unix_timestamp)),
    syntax(&[MARK, AT], |site| Err(site.mismatch())),
];

/// In microseconds.
#[inline]
pub(super) fn to_local(zone: Zone, instant: i64) -> i64 {
    instant.saturating_add(zone.offset(instant.div_euclid(MILLISECOND)) * MILLISECOND)
}

/// [`Zone::instants`] in microseconds. `java.time` takes the earlier one, and `SimpleDateFormat` the later.
pub(super) fn to_instants(zone: Zone, local: i64) -> [i64; 2] {
    let millis = local.div_euclid(MILLISECOND);
    zone.instants(millis).map(|instant| local.saturating_add((instant - millis) * MILLISECOND))
}

/// Whether a timestamp in the standard form ends in an offset.
pub(super) fn has_offset(text: &str) -> bool {
    text.split_once(':').is_some_and(|(_, time)| time.contains(['Z', '+', '-']))
}

pub(super) fn known(site: &Site<'_>, name: &str) -> Result<Zone> {
    named(name).ok_or_else(|| {
        site.refuse(&format!("does not know the time zone {}", quoted(name)))
            .with_remedy("use a name such as Europe/Berlin, or an offset such as GMT+05:30")
    })
}

/// Binds a function to all arguments but the last, which is the zone.
fn with_zone(site: &Site<'_>, bind: fn(&Site<'_>, Zone) -> Result<Bound>) -> Result<Bound> {
    let count = site.count(|count| count > 1)? - 1;
    let Some(Value::Text(name)) = site.constant(count) else { return Err(site.mismatch()) };
    let argument =
        |at| site.constant(at).map_or(Expr::Column(at), |it| Expr::Literal(it.clone(), site.types[at].clone()));
    let arguments: Vec<Expr> = (0..count).map(argument).collect();
    let inner = Site::new(&site.name[PREFIX.len()..], &arguments, &site.types, site.now, true);
    let Bound { mut parameters, result, operation } = bind(&inner, known(site, name)?)?;
    let Operation::Call(kernel, _) = operation else { return Err(site.mismatch()) };
    parameters.push(SqlType::String);
    Ok(Bound::new(parameters, result, move |a| kernel(Args(&a.0[..count]))))
}

/// Where a value has the timestamps that are converted.
enum Places {
    Own(bool),
    /// They repeat in an array or map.
    Parts(Vec<Places>),
}

impl Places {
    fn of(ty: &SqlType, mask: &mut std::str::Chars<'_>) -> Places {
        let count = match ty {
            SqlType::Timestamp(_) => return Places::Own(mask.next() != Some('0')),
            _ if instants::marks(&ty.to_arrow()).is_empty() => return Places::Own(false),
            SqlType::Array(_) => 1,
            SqlType::Row(fields) => fields.len(),
            _ => 2,
        };
        Places::Parts((0..count).map(|at| Places::of(part_type(ty, at), mask)).collect())
    }

    fn apply(&self, value: &Value, convert: &impl Fn(i64) -> i64) -> Value {
        match (self, value) {
            (Places::Own(true), Value::Int(time)) => Value::Int(convert(*time)),
            (Places::Parts(places), Value::List(parts)) => {
                Value::List(parts.iter().zip(places.iter().cycle()).map(|(part, it)| it.apply(part, convert)).collect())
            }
            _ => value.clone(),
        }
    }
}

/// Converts all timestamps of a value, or those of a mask.
fn shift(site: &Site<'_>, convert: impl Fn(i64) -> i64 + Send + Sync + 'static) -> Result<Bound> {
    let places = Places::of(&site.types[0], &mut site.keyword(1).unwrap_or_default().chars());
    Ok(Bound::new(site.types.clone(), site.types[0].clone(), move |a| Ok(places.apply(a.value(0), &convert))))
}

/// Rewrites a local time for a cast, which reads UTC. Any other text is left to the cast.
fn utc_text(site: &Site<'_>, zone: Zone) -> Result<Bound> {
    const TYPE: SqlType = SqlType::Timestamp(6);
    site.function(&[SqlType::String], 1, SqlType::String, move |a| {
        Ok(match cast_value(a.value(0), &SqlType::String, &TYPE) {
            Ok(Value::Int(local)) if !has_offset(a.text(0)) => {
                Value::Text(to_text(&Value::Int(to_instants(zone, local)[0]), &TYPE))
            }
            _ => a.value(0).clone(),
        })
    })
}

/// Reads the standard form. Without an offset, it is a time in the zone.
pub(super) fn parse_standard(text: &str, to_instant: impl Fn(i64) -> i64) -> Option<i64> {
    calendar::parse_timestamp(text).map(|time| if has_offset(text) { time } else { to_instant(time) })
}
