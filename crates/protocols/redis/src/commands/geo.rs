//! Geospatial commands, over sorted sets whose scores are geohashes.

use super::geohash::{MAX_LATITUDE, Point};
use super::prelude::*;
use super::{sorted_range, sorted_set};
use crate::numbers::{format_decimal, parse_double};

fn point(longitude: &[u8], latitude: &[u8]) -> Result<Point> {
    let (longitude, latitude) = (float(longitude)?, float(latitude)?);
    if longitude.abs() > 180.0 || latitude.abs() > MAX_LATITUDE {
        return Err(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}").into());
    }
    Ok(Point { longitude, latitude })
}

fn metres_per(unit: &[u8]) -> Result<f64> {
    match word(unit).as_str() {
        "m" => Ok(1.0),
        "km" => Ok(1000.0),
        "ft" => Ok(0.3048),
        "mi" => Ok(1609.34),
        _ => Err(fail("ERR unsupported unit provided. please use M, KM, FT, MI")),
    }
}

fn position(set: &Tree, member: &[u8]) -> Result<Option<Point>> {
    Ok(sorted_set::score(set, member)?.map(Point::of_score))
}

fn coordinates(cx: &Context, point: Point) -> Reply {
    let kind =
        |text: String| if cx.resp3.get() { Reply::Encoded(format!(",{text}\r\n").into()) } else { Reply::bulk(text) };
    Reply::Array(vec![kind(format_decimal(point.longitude)), kind(format_decimal(point.latitude))])
}

fn distance_reply(distance: f64) -> Reply {
    Reply::bulk(format!("{distance:.4}"))
}

pub(crate) fn geoadd(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let flags = args[2..].iter().take_while(|arg| is(arg, "nx") || is(arg, "xx") || is(arg, "ch")).count();
    let (head, triples) = args.split_at(2 + flags);
    let has = |flag: &str| head[2..].iter().any(|arg| is(arg, flag));
    ensure(triples.len().is_multiple_of(3) && !(has("nx") && has("xx")), SYNTAX)?;
    let mut zadd = head.to_vec();
    zadd[0] = "zadd".into();
    for triple in triples.as_chunks::<3>().0 {
        zadd.extend([point(&triple[0], &triple[1])?.score().to_string().into(), triple[2].clone()]);
    }
    sorted_set::zadd(cx, &zadd)
}

pub(crate) fn geopos(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let set = cx.open(&args[1], Kind::SortedSet)?;
    let read = |member: &Bytes| Ok(position(&set, member)?.map_or(Reply::NilArray, |point| coordinates(cx, point)));
    args[2..].iter().map(read).collect::<Result<_>>().map(Reply::Array)
}

pub(crate) fn geohash(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let set = cx.open(&args[1], Kind::SortedSet)?;
    let read = |member: &Bytes| Ok(position(&set, member)?.map_or(Reply::Nil, |point| Reply::bulk(point.text())));
    args[2..].iter().map(read).collect::<Result<_>>().map(Reply::Array)
}

pub(crate) fn geodist(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    ensure(args.len() <= 5, SYNTAX)?;
    let unit = args.get(4).map_or(Ok(1.0), |unit| metres_per(unit))?;
    let set = cx.open(&args[1], Kind::SortedSet)?;
    let points = position(&set, &args[2])?.zip(position(&set, &args[3])?);
    Ok(points.map_or(Reply::Nil, |(from, to)| distance_reply(from.distance(to) / unit)))
}

/// A circle or a box around a point, in metres.
#[derive(Clone, Copy)]
struct Area {
    east: f64,
    north: f64,
    is_box: bool,
    /// Metres per unit of the reply.
    unit: f64,
}

impl Area {
    fn parse(options: &mut Options, is_box: bool) -> Result<Area> {
        let mut size = |what: &str| -> Result<f64> {
            parse_double(options.value()?).ok_or_else(|| format!("ERR need numeric {what}").into())
        };
        let (east, north) = match is_box {
            true => (size("width")? / 2.0, size("height")? / 2.0),
            false => size("radius").map(|radius| (radius, radius))?,
        };
        let negative = if is_box { "ERR height or width cannot be negative" } else { "ERR radius cannot be negative" };
        ensure(east >= 0.0 && north >= 0.0, fail(negative))?;
        let unit = metres_per(options.value()?)?;
        Ok(Area { east: east * unit, north: north * unit, is_box, unit })
    }

    fn contains(&self, centre: Point, point: Point) -> bool {
        let corner = Point { longitude: centre.longitude, latitude: point.latitude };
        match self.is_box {
            true => corner.distance(centre) <= self.north && corner.distance(point) <= self.east,
            false => centre.distance(point) <= self.east,
        }
    }
}

/// The arguments of `GEOSEARCH`, `GEORADIUS` and their kin.
#[derive(Default)]
struct Search<'a> {
    centre: Option<Point>,
    from_member: Option<bool>,
    area: Option<Area>,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    descending: Option<bool>,
    count: Option<usize>,
    any: bool,
    target: Option<&'a Bytes>,
    stores_distance: bool,
}

impl<'a> Search<'a> {
    fn take_centre(&mut self, set: &Tree, options: &mut Options, from_member: bool) -> Result<()> {
        self.from_member = Some(from_member);
        self.centre = match from_member {
            true => position(set, options.value()?)?,
            false => Some(point(options.value()?, options.value()?)?),
        };
        ensure(self.centre.is_some() || !set.exists, fail("ERR could not decode requested zset member"))
    }

    fn parse(set: &Tree, args: &'a [Bytes]) -> Result<Self> {
        let (name, mut search, mut options) = (word(&args[0]), Search::default(), Options(&args[2..]));
        let is_radius = name.starts_with("georadius");
        if is_radius {
            search.take_centre(set, &mut options, name.contains("member"))?;
            search.area = Some(Area::parse(&mut options, false)?);
        } else if name.ends_with("store") {
            search.target = Some(&args[1]);
            options.value()?;
        }
        while let Some(option) = options.keyword() {
            let (from_member, is_box) = (option == "frommember", option == "bybox");
            match (option.as_str(), options.0.len()) {
                ("withdist", _) => search.with_distance = true,
                ("withhash", _) => search.with_hash = true,
                ("withcoord", _) => search.with_coordinates = true,
                ("any", _) => search.any = true,
                ("asc" | "desc", _) => search.descending = Some(option == "desc"),
                ("count", 1..) => {
                    let count = usize::try_from(int(options.value()?)?).ok().filter(|count| *count > 0);
                    search.count = Some(count.ok_or(fail("ERR COUNT must be > 0"))?);
                }
                ("store" | "storedist", 1..) if is_radius && !name.ends_with("_ro") => {
                    (search.target, search.stores_distance) = (Some(options.value()?), option == "storedist");
                }
                ("storedist", _) if name.ends_with("store") => search.stores_distance = true,
                ("frommember", 1..) | ("fromlonlat", 2..) if !is_radius && search.from_member != Some(!from_member) => {
                    search.take_centre(set, &mut options, from_member)?;
                }
                ("byradius", 2..) | ("bybox", 3..) if !is_radius && search.area.is_none_or(|a| a.is_box == is_box) => {
                    search.area = Some(Area::parse(&mut options, is_box)?);
                }
                _ => return Err(SYNTAX),
            }
        }
        if search.target.is_some() && search.is_detailed() {
            let what = if is_radius { "STORE option in GEORADIUS" } else { "GEOSEARCHSTORE" };
            return Err(format!("ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options").into());
        }
        let one_of = |choice: &str| format!("ERR exactly one of {choice} can be specified for {}", shown(&args[0]));
        ensure(search.from_member.is_some(), one_of("FROMMEMBER or FROMLONLAT").into())?;
        ensure(search.area.is_some(), one_of("BYRADIUS and BYBOX").into())?;
        ensure(!search.any || search.count.is_some(), fail("ERR the ANY argument requires COUNT argument"))?;
        Ok(search)
    }

    fn is_detailed(&self) -> bool {
        self.with_distance || self.with_hash || self.with_coordinates
    }

    /// The members in the area, with their scores and distances.
    fn run(&self, set: &Tree) -> Result<Vec<(Bytes, f64, f64)>> {
        let (mut found, most) = (Vec::new(), self.count.unwrap_or(usize::MAX));
        let Some((centre, area)) = self.centre.zip(self.area) else { return Ok(found) };
        for scores in centre.cover(area.east, area.north) {
            for (member, score) in sorted_set::range(set, sorted_range::between(set, scores.start, scores.end)?, false)?
            {
                let point = Point::of_score(score);
                if area.contains(centre, point) && !(self.any && found.len() == most) {
                    found.push((member, score, centre.distance(point) / area.unit));
                }
            }
        }
        match self.descending {
            Some(true) => found.sort_by(|a, b| b.2.total_cmp(&a.2)),
            None if self.count.is_none() || self.any => {}
            _ => found.sort_by(|a, b| a.2.total_cmp(&b.2)),
        }
        found.truncate(most);
        Ok(found)
    }
}

pub(crate) fn search(cx: &Context, args: &[Bytes]) -> Result<Reply> {
    let set = cx.open(&args[1 + usize::from(is(&args[0], "geosearchstore"))], Kind::SortedSet)?;
    let search = Search::parse(&set, args)?;
    let found = search.run(&set)?.into_iter();
    if let Some(target) = search.target {
        let scored =
            found.map(|(member, score, distance)| (member, if search.stores_distance { distance } else { score }));
        return sorted_set::store(cx, target, scored.collect());
    }
    if !search.is_detailed() {
        return Ok(Reply::bulks(found.map(|each| each.0)));
    }
    let details = found.map(|(member, score, distance)| {
        let parts = [
            Some(Reply::Bulk(member)),
            search.with_distance.then(|| distance_reply(distance)),
            search.with_hash.then_some(Reply::Int(score as i64)),
            search.with_coordinates.then(|| coordinates(cx, Point::of_score(score))),
        ];
        Reply::Array(parts.into_iter().flatten().collect())
    });
    Ok(Reply::Array(details.collect()))
}
