//! The grammar of expressions.

use super::Parser;
use super::lexer::Token;
use super::tree::{Aggregate, Expr, Usage};
use crate::{Error, Result, Type, Value};

/// The functions that are called without parentheses.
pub(crate) const BARE_FUNCTIONS: [&str; 6] =
    ["current_user", "session_user", "current_role", "user", "current_catalog", "current_schema"];

/// How tightly an operator binds.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    Not,
    Is,
    Comparison,
    Like,
    Other,
    Sum,
    Product,
    Suffix,
}

fn negated(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::call("not", [expr]) } else { expr }
}

pub(super) fn integer(number: i64) -> Expr {
    Expr::Constant(Value::Int(number), if i32::try_from(number).is_ok() { Type::INT4 } else { Type::INT8 })
}

impl Parser<'_> {
    pub(super) fn expr(&mut self) -> Result<Expr> {
        self.chain("or", |parser| parser.chain("and", |parser| parser.above(Level::Not)))
    }

    fn chain(&mut self, word: &str, read: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let mut operands = vec![read(self)?];
        while self.eat(word) {
            operands.push(read(self)?);
        }
        Ok(if operands.len() == 1 { operands.remove(0) } else { Expr::call(word, operands) })
    }

    /// An expression whose operators bind more tightly than `level`.
    fn above(&mut self, level: Level) -> Result<Expr> {
        self.nested(|parser| {
            let mut expr = parser.operand()?;
            while let Some(next) = parser.next_level().filter(|next| *next > level) {
                expr = match next {
                    Level::Suffix => parser.suffix(expr)?,
                    Level::Is => parser.test(expr)?,
                    Level::Like => parser.predicate(expr)?,
                    _ => parser.operator().and_then(|operator| parser.operation(expr, &operator, next))?,
                };
            }
            Ok(expr)
        })
    }

    fn next_level(&self) -> Option<Level> {
        Some(match self.peek()? {
            Token::Symbol("::" | "[" | ".") => Level::Suffix,
            Token::Symbol("*" | "/" | "%") => Level::Product,
            Token::Symbol("+" | "-") => Level::Sum,
            Token::Symbol("=" | "<>" | "!=" | "<" | "<=" | ">" | ">=") => Level::Comparison,
            Token::Symbol(symbol) if symbol.starts_with(['|', '&', '~', '!', '@', '<', '>']) => Level::Other,
            Token::Word(word) => match word.as_str() {
                "collate" => Level::Suffix,
                "operator" if self.sees("operator (") => Level::Other,
                "not" | "in" | "like" | "ilike" | "between" => Level::Like,
                "is" | "isnull" | "notnull" => Level::Is,
                _ => return None,
            },
            _ => return None,
        })
    }

    fn operator(&mut self) -> Result<String> {
        let is_named = self.eat("operator (");
        self.eat("pg_catalog .");
        let Some(&Token::Symbol(symbol)) = self.peek() else { return Err(self.unexpected()) };
        self.at += 1;
        if is_named {
            self.expect(")")?;
        }
        Ok(symbol.replace("!=", "<>"))
    }

    fn operation(&mut self, left: Expr, operator: &str, level: Level) -> Result<Expr> {
        let Some(quantifier) = self.choose(&["any", "some", "all"]) else {
            let mut operands = vec![left, self.above(level)?];
            if level == Level::Like {
                operands.extend(self.after("escape", |parser| parser.above(level))?);
            }
            return Ok(Expr::call(operator, operands));
        };
        let array =
            Box::new(if self.sees_subquery() { self.subquery(Usage::Array)? } else { self.enclosed(Self::expr)? });
        Ok(Expr::Quantified { left: Box::new(left), operator: operator.to_owned(), is_all: quantifier == "all", array })
    }

    fn predicate(&mut self, left: Expr) -> Result<Expr> {
        let is_negated = self.eat("not");
        let test = match self.choose(&["in", "between", "like", "ilike"]).ok_or_else(|| self.unexpected())? {
            "in" if self.sees_subquery() => {
                let array = Box::new(self.subquery(Usage::Array)?);
                Expr::Quantified { left: Box::new(left), operator: "=".to_owned(), is_all: false, array }
            }
            "in" => Expr::call("in", Vec::from_iter([left].into_iter().chain(self.enclosed_list(Self::expr)?))),
            "between" => {
                let low = self.above(Level::Like)?;
                self.expect("and")?;
                Expr::call("between", [left, low, self.above(Level::Like)?])
            }
            like => {
                let operator = if like == "like" { "!~~" } else { "!~~*" };
                return self.operation(left, &operator[usize::from(!is_negated)..], Level::Like);
            }
        };
        Ok(negated(is_negated, test))
    }

    fn test(&mut self, left: Expr) -> Result<Expr> {
        let word = self.choose(&["is not", "is", "isnull", "notnull"]).unwrap_or_default();
        let mut is_negated = word.contains("not");
        let right = if word.ends_with("null") || self.choose(&["null", "unknown"]).is_some() {
            Expr::NULL
        } else if let Some(truth) = self.choose(&["true", "false"]) {
            Expr::Constant(Value::Bool(truth == "true"), Type::BOOL)
        } else {
            self.expect("distinct from")?;
            is_negated = !is_negated;
            self.above(Level::Is)?
        };
        Ok(negated(is_negated, Expr::call("is", [left, right])))
    }

    fn suffix(&mut self, expr: Expr) -> Result<Expr> {
        match self.choose(&["::", ".", "[", "collate"]) {
            Some("::") => self.cast(expr),
            Some(".") => Ok(Expr::Field(Box::new(expr), self.name()?)),
            Some("[") => {
                let mut operands = vec![expr, self.expr()?];
                operands.extend(self.after(":", Self::expr)?);
                self.expect("]").map(|()| Expr::call("[]", operands))
            }
            // Every collation compares bytes.
            _ => match self.path()?.pop().unwrap_or_default() {
                name if crate::catalog::has_collation(&name) => Ok(expr),
                name => Err(Error::missing("42704", "collation", &name)),
            },
        }
    }

    fn cast(&mut self, expr: Expr) -> Result<Expr> {
        match self.type_name()? {
            (ty, false) => Ok(Expr::Cast(Box::new(expr), ty)),
            (ty, true) => Err(Error::unsupported(format!("a cast to {ty} with a size"))),
        }
    }

    fn subquery(&mut self, usage: Usage) -> Result<Expr> {
        Ok(Expr::Subquery(usage, Box::new(self.enclosed(Self::query)?)))
    }

    fn operand(&mut self) -> Result<Expr> {
        let constant = match self.peek() {
            Some(Token::Text(text)) => Expr::Constant(Value::Text(text.clone()), Type::UNKNOWN),
            Some(Token::Number(digits)) => {
                integer(digits.parse().map_err(|_| Error::unsupported(format!("the number {digits}")))?)
            }
            Some(Token::Parameter(number)) => Expr::Parameter(usize::from(*number) - 1),
            _ if self.sees_subquery() => return self.subquery(Usage::Scalar),
            _ if self.sees("(") => return self.enclosed(Self::expr),
            _ => return self.special(),
        };
        self.at += 1;
        Ok(constant)
    }

    fn special(&mut self) -> Result<Expr> {
        let words = ["*", "-", "not", "null", "true", "false", "case", "cast", "exists", "array [", "array"];
        Ok(match self.choose(&words) {
            None => self.name_or_call()?,
            Some("*") => Expr::Star(None),
            Some("-") => Expr::call("-", [Expr::Constant(Value::Int(0), Type::INT2), self.above(Level::Product)?]),
            Some("not") => negated(true, self.above(Level::Not)?),
            Some("null") => Expr::NULL,
            Some("case") => self.case()?,
            Some("cast") => self.enclosed(|parser| {
                let expr = parser.expr()?;
                parser.expect("as")?;
                parser.cast(expr)
            })?,
            Some("exists") => self.subquery(Usage::Exists)?,
            Some("array") => self.subquery(Usage::Array)?,
            Some("array [") => {
                let elements = if self.sees("]") { Vec::new() } else { self.list(Self::expr)? };
                self.expect("]").map(|()| Expr::call("array", elements))?
            }
            Some(truth) => Expr::Constant(Value::Bool(truth == "true"), Type::BOOL),
        })
    }

    fn case(&mut self) -> Result<Expr> {
        let operand = if self.sees("when") { None } else { Some(Box::new(self.expr()?)) };
        let mut branches = Vec::new();
        while let Some(condition) = self.after("when", Self::expr)? {
            self.expect("then")?;
            branches.push((condition, self.expr()?));
        }
        let default = Box::new(self.after("else", Self::expr)?.unwrap_or(Expr::NULL));
        self.expect("end").map(|()| Expr::Case { operand, branches, default })
    }

    fn name_or_call(&mut self) -> Result<Expr> {
        if !self.sees_name() && !self.is_at(self.at + 1, "(") {
            let name = self.choose(&BARE_FUNCTIONS).or_else(|| self.choose(&["current_timestamp"]));
            return Ok(Expr::call(name.ok_or_else(|| self.unexpected())?, []));
        }
        let mut path = self.path()?;
        if self.eat(". *") {
            return Ok(Expr::Star(path.pop()));
        }
        if self.sees("(") { self.call(path) } else { Ok(Expr::Name(path)) }
    }

    pub(super) fn call(&mut self, mut path: Vec<String>) -> Result<Expr> {
        if path.len() == 2 && matches!(path[0].as_str(), "pg_catalog" | "information_schema") {
            path.remove(0);
        }
        let mut call = Aggregate { name: path.join("."), ..Aggregate::default() };
        self.expect("(")?;
        call.is_distinct = self.eat("distinct");
        if !self.sees(")") {
            call.arguments = self.arguments(&mut call.name)?;
        }
        call.order = self.order()?;
        self.expect(")")?;
        if self.eat("filter ( where") {
            call.filter = Some(self.expr()?);
            self.expect(")")?;
        }
        if call.is_distinct || !call.order.is_empty() || call.filter.is_some() {
            return Ok(Expr::Aggregate(Box::new(call)));
        }
        if call.arguments.is_empty() && self.eat("over (") {
            let (partition, order) = (self.list_after("partition by", Self::expr)?, self.order()?);
            return self.expect(")").map(|()| Expr::Window { name: call.name, partition, order });
        }
        Ok(Expr::Call(call.name, call.arguments))
    }

    /// The standard separates the arguments of some functions with words.
    fn arguments(&mut self, name: &mut String) -> Result<Vec<Expr>> {
        if name == "position" {
            let wanted = self.above(Level::Like)?;
            self.expect("in")?;
            return Ok(vec![self.expr()?, wanted]);
        }
        if name == "trim" {
            let sides = [("leading", 'l'), ("trailing", 'r'), ("both", 'b')];
            name.insert(0, sides.into_iter().find(|(side, _)| self.eat(side)).map_or('b', |(_, prefix)| prefix));
            self.eat("from");
            let first = self.list(Self::expr)?;
            return Ok(self.after("from", Self::expr)?.into_iter().chain(first).collect());
        }
        let mut arguments = self.list(Self::expr)?;
        if name == "substring" && arguments.len() == 1 {
            arguments.push(self.after("from", Self::expr)?.unwrap_or(integer(1)));
            arguments.extend(self.after("for", Self::expr)?);
        }
        Ok(arguments)
    }
}
