//! `math.random`, with Redis's generator. Lua's own is that of the C library, which the whole process shares.

use super::raised;
use mlua::{Lua, Result, Table, Variadic};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// POSIX's `lrand48`.
#[derive(Default)]
pub(super) struct Generator(AtomicU64);

impl Generator {
    pub(super) fn seed(&self, seed: u32) {
        self.0.store(u64::from(seed) << 16 | 0x330e, Relaxed);
    }

    /// A number from 0 to below 1.
    fn fraction(&self) -> f64 {
        const MOST: u64 = i32::MAX as u64;
        let state = self.0.load(Relaxed).wrapping_mul(0x5_deec_e66d).wrapping_add(11) & ((1 << 48) - 1);
        self.0.store(state, Relaxed);
        ((state >> 17) % MOST) as f64 / MOST as f64
    }
}

/// Lua keeps the low 32 bits of an integer argument.
fn integer(number: f64) -> i32 {
    number as i64 as i32
}

pub(super) fn install(lua: &Lua, math: &Table) -> Result<Arc<Generator>> {
    let generator = Arc::<Generator>::default();
    let own = generator.clone();
    let random = move |lua: &Lua, bounds: Variadic<f64>| {
        let fraction = own.fraction();
        let (least, most) = match bounds[..] {
            [] => return Ok(fraction),
            [most] => (1.0, f64::from(integer(most))),
            [least, most] => (f64::from(integer(least)), f64::from(integer(most))),
            _ => return Err(raised(lua, "wrong number of arguments")),
        };
        if least > most {
            return Err(raised(lua, format!("bad argument #{} to 'random' (interval is empty)", bounds.len())));
        }
        Ok((fraction * (most - least + 1.0)).floor() + least)
    };
    math.raw_set("random", lua.create_function(random)?)?;
    let own = generator.clone();
    let seed = move |_: &Lua, seed: f64| {
        own.seed(integer(seed) as u32);
        Ok(())
    };
    math.raw_set("randomseed", lua.create_function(seed)?)?;
    Ok(generator)
}
