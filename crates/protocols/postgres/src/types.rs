//! Postgres' built-in types, and how Keystead's map to them.

use keystead_sql_streaming::data::SqlType;
use keystead_sql_streaming::results::is_foreign;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

/// The rows of `pg_type`, below the names of their columns.
pub(crate) const PG_TYPE: &str = include_str!("../data/pg_type.txt");

/// A type's object id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Type(pub u32);

pub(crate) struct Properties {
    name: &'static str,
    length: i16,
    category: &'static str,
    element: Type,
    array: Type,
    pub(crate) alignment: &'static str,
    pub(crate) storage: &'static str,
    pub(crate) collation: u32,
    pub(crate) is_by_value: bool,
}

static PROPERTIES: LazyLock<BTreeMap<Type, Properties>> = LazyLock::new(|| {
    let read = |line: &'static str| {
        let cells: Vec<&str> = line.split('|').collect();
        let &[oid, name, length, category, element, array, alignment, storage, collation, by_value] =
            cells.first_chunk()?;
        let [oid, element, array] = [oid, element, array].map(|oid| oid.parse().ok().map(Type));
        let (length, collation, is_by_value) = (length.parse().ok()?, collation.parse().ok()?, by_value == "t");
        let (element, array) = element.zip(array)?;
        Some((oid?, Properties { name, length, category, element, array, alignment, storage, collation, is_by_value }))
    };
    PG_TYPE.lines().skip(1).filter_map(read).collect()
});

macro_rules! constants {
    ($($name:ident = $oid:literal),*) => {
        $(#[doc = concat!("The type with the id ", $oid, ".")] pub const $name: Type = Type($oid);)*
    };
}

/// The standard's names. A type is printed with its first one.
const SQL_NAMES: [(&str, Type); 18] = [
    ("boolean", Type::BOOL),
    ("smallint", Type::INT2),
    ("integer", Type::INT4),
    ("int", Type::INT4),
    ("bigint", Type::INT8),
    ("real", Type::FLOAT4),
    ("double precision", Type::FLOAT8),
    ("float", Type::FLOAT8),
    ("numeric", Type::NUMERIC),
    ("decimal", Type::NUMERIC),
    ("character varying", Type::VARCHAR),
    ("character", Type::BPCHAR),
    ("\"char\"", Type::CHAR),
    ("time without time zone", Type::TIME),
    ("time with time zone", Type::TIMETZ),
    ("timestamp without time zone", Type::TIMESTAMP),
    ("timestamp with time zone", Type::TIMESTAMPTZ),
    ("bit varying", Type::VARBIT),
];

impl Type {
    constants! {
        BOOL = 16, BYTEA = 17, CHAR = 18, NAME = 19, INT8 = 20, INT2 = 21, INT2_VECTOR = 22, INT4 = 23, REGPROC = 24,
        TEXT = 25, OID = 26, OID_VECTOR = 30, JSON = 114, NODE_TREE = 194, FLOAT4 = 700, FLOAT8 = 701, UNKNOWN = 705,
        NAME_ARRAY = 1003, TEXT_ARRAY = 1009, BPCHAR = 1042, VARCHAR = 1043, DATE = 1082, TIME = 1083, TIMESTAMP = 1114,
        TIMESTAMPTZ = 1184, INTERVAL = 1186, TIMETZ = 1266, VARBIT = 1562, NUMERIC = 1700, REGCLASS = 2205,
        REGTYPE = 2206, RECORD = 2249, VOID = 2278, UUID = 2950, JSONB = 3802, REGNAMESPACE = 4089, REGROLE = 4096
    }

    /// The type with this id, if it is built in.
    pub fn from_oid(oid: u32) -> Option<Type> {
        Type(oid).properties().map(|_| Type(oid))
    }

    pub(crate) fn named(name: &str) -> Option<Type> {
        let standard = SQL_NAMES.iter().find(|(known, _)| *known == name).map(|(_, ty)| *ty);
        standard.or_else(|| PROPERTIES.iter().find(|(_, known)| known.name == name).map(|(ty, _)| *ty))
    }

    pub(crate) fn properties(self) -> Option<&'static Properties> {
        PROPERTIES.get(&self)
    }

    pub(crate) fn name(self) -> &'static str {
        self.properties().map_or("???", |known| known.name)
    }

    /// The bytes of a value, or a negative number if they vary.
    pub fn length(self) -> i16 {
        self.properties().map_or(-1, |known| known.length)
    }

    pub(crate) fn element(self) -> Option<Type> {
        self.properties().filter(|known| known.category == "A").map(|known| known.element)
    }

    pub(crate) fn array(self) -> Option<Type> {
        self.properties().and_then(|known| Type::from_oid(known.array.0))
    }

    /// Whether it is an array that starts at 0, and is written with blanks.
    pub fn is_vector(self) -> bool {
        matches!(self, Type::INT2_VECTOR | Type::OID_VECTOR)
    }

    /// Whether it is an object id that is written as the object's name.
    pub fn is_reference(self) -> bool {
        matches!(self, Type::REGCLASS | Type::REGTYPE | Type::REGPROC | Type::REGNAMESPACE | Type::REGROLE)
    }

    pub(crate) fn is_oid(self) -> bool {
        self == Type::OID || self.is_reference()
    }

    pub(crate) fn is_integer(self) -> bool {
        matches!(self, Type::INT2 | Type::INT4 | Type::INT8) || self.is_oid()
    }

    pub(crate) fn is_float(self) -> bool {
        matches!(self, Type::FLOAT4 | Type::FLOAT8)
    }

    pub(crate) fn is_text(self) -> bool {
        matches!(self, Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::NAME | Type::CHAR | Type::NODE_TREE)
    }

    /// The type that clients see for one of Keystead's.
    pub fn of(ty: &SqlType) -> Type {
        match ty {
            SqlType::Boolean => Type::BOOL,
            SqlType::TinyInt | SqlType::SmallInt => Type::INT2,
            SqlType::Int => Type::INT4,
            SqlType::BigInt => Type::INT8,
            SqlType::Float => Type::FLOAT4,
            SqlType::Double => Type::FLOAT8,
            SqlType::Decimal(..) => Type::NUMERIC,
            SqlType::Bytes => Type::BYTEA,
            SqlType::Date => Type::DATE,
            SqlType::Time => Type::TIME,
            SqlType::Timestamp(_) => Type::TIMESTAMP,
            SqlType::IntervalDay | SqlType::IntervalMonth => Type::INTERVAL,
            SqlType::Array(element) if !is_foreign(ty) => Type::of(element).array().unwrap_or(Type::TEXT),
            _ => Type::TEXT,
        }
    }

    /// The precision and scale of one of Keystead's types, as in `pg_attribute.atttypmod`.
    pub fn modifier(ty: &SqlType) -> i32 {
        match ty {
            SqlType::Decimal(precision, scale) => (i32::from(*precision) << 16) + i32::from(*scale) + 4,
            SqlType::Timestamp(digits @ ..6) => (*digits).into(),
            SqlType::Array(element) if !is_foreign(ty) => Type::modifier(element),
            _ => -1,
        }
    }

    /// Keystead's type for its values. One without a counterpart is a string.
    pub fn own(self) -> SqlType {
        match self {
            Type::BOOL => SqlType::Boolean,
            Type::INT2 => SqlType::SmallInt,
            Type::INT4 => SqlType::Int,
            _ if self.is_integer() => SqlType::BigInt,
            Type::FLOAT4 => SqlType::Float,
            Type::FLOAT8 => SqlType::Double,
            Type::NUMERIC => SqlType::Decimal(38, 18),
            Type::BYTEA => SqlType::Bytes,
            Type::DATE => SqlType::Date,
            Type::TIME => SqlType::Time,
            Type::TIMESTAMP | Type::TIMESTAMPTZ => SqlType::Timestamp(6),
            Type::INTERVAL => SqlType::IntervalDay,
            _ => self.element().map_or(SqlType::String, |element| SqlType::Array(Box::new(element.own()))),
        }
    }

    /// Its name as `format_type` gives it.
    pub(crate) fn format(self, modifier: i64) -> String {
        if let Some(element) = self.element().filter(|_| !self.is_vector()) {
            return element.format(modifier) + "[]";
        }
        let name = SQL_NAMES.iter().find(|(_, ty)| *ty == self).map_or(self.name(), |(name, _)| name);
        match (self, modifier) {
            (Type(0), _) => "-".to_owned(),
            (Type::NUMERIC, 4..) => format!("{name}({},{})", (modifier - 4) >> 16, (modifier - 4) & 0xffff),
            (Type::VARCHAR | Type::BPCHAR, 5..) => format!("{name}({})", modifier - 4),
            (Type::TIME | Type::TIMESTAMP | Type::TIMESTAMPTZ, 0..) => name.replacen(' ', &format!("({modifier}) "), 1),
            _ => name.to_owned(),
        }
    }

    /// The type to which both are converted without a cast.
    pub(crate) fn common(self, other: Type) -> Option<Type> {
        const WIDENING: [Type; 5] = [Type::INT2, Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8];
        let rank = |ty| WIDENING.iter().position(|known| *known == ty);
        match (self, other) {
            (Type::UNKNOWN, ty) | (ty, Type::UNKNOWN) => Some(ty),
            _ if self == other => Some(self),
            _ if self.is_text() && other.is_text() => Some(Type::TEXT),
            (oid, number) | (number, oid) if oid.is_oid() && number.is_integer() => Some(oid),
            _ => match rank(self).zip(rank(other)) {
                Some((first, second)) => Some(WIDENING[first.max(second)]),
                None => self.element()?.common(other.element()?)?.array(),
            },
        }
    }

    /// A value whose place gives it no type is text.
    pub fn or_text(self) -> Type {
        if self == Type::UNKNOWN { Type::TEXT } else { self }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format(-1))
    }
}
