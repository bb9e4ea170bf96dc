//! `bit`: operations on 32-bit integers.

use mlua::{Lua, Result, Table, Variadic};

pub(super) fn install(lua: &Lua, bit: &Table) -> Result<()> {
    fn bits(number: f64) -> u32 {
        number.round_ties_even() as i64 as u32
    }
    type Operation = fn(u32, u32) -> u32;
    let folds: [(&str, Operation); 9] = [
        ("tobit", |a, _| a),
        ("band", |a, b| a & b),
        ("bor", |a, b| a | b),
        ("bxor", |a, b| a ^ b),
        ("lshift", u32::wrapping_shl),
        ("rshift", u32::wrapping_shr),
        ("arshift", |a, b| (a as i32).wrapping_shr(b) as u32),
        ("rol", u32::rotate_left),
        ("ror", u32::rotate_right),
    ];
    for (name, operation) in folds {
        let fold = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.iter().copied().map(bits).fold(bits(first), operation) as i32)
        };
        bit.raw_set(name, lua.create_function(fold)?)?;
    }
    bit.raw_set("bnot", lua.create_function(|_, number: f64| Ok(!bits(number) as i32))?)?;
    bit.raw_set("bswap", lua.create_function(|_, number: f64| Ok(bits(number).swap_bytes() as i32))?)?;
    let hex = |_: &Lua, (number, digits): (f64, Option<i32>)| {
        let digits = digits.unwrap_or(8);
        let text = format!("{:08x}", bits(number)).split_off(8 - digits.unsigned_abs().min(8) as usize);
        Ok(if digits < 0 { text.to_uppercase() } else { text })
    };
    bit.raw_set("tohex", lua.create_function(hex)?)
}
