//! Expands an entry of `faults` or `operations` that stands for several steps: its repeats, and one for each client.

use std::ops::RangeInclusive;

use serde_json::{Value, json};

use super::faults::KeyError;
use super::read::Context;
use super::shape::{Key, MAX_ITEMS, Shape, Unit};
use crate::spec::Host;

/// The longest interval in µs. The time of the last repeat then still fits in 64 bits.
const MAX_INTERVAL_US: i64 = 1 << 40;

/// The key `repeat`.
pub(super) fn key() -> Key {
    let (times, every) = (Shape::Int(1, MAX_ITEMS as i64), Shape::Duration(Unit::Us, 0, MAX_INTERVAL_US));
    let keys = vec![
        super::key("times", times, "The number of times in all.").required(),
        super::key("every", every, "The time from the beginning of one to the beginning of the next.").required(),
    ];
    super::key("repeat", Shape::Object(keys), "Repeats the step.")
}

/// Returns the clients that send an operation. It is empty for a fault, whose `client` is lowered to `node`.
fn clients(step: &Value, context: Context) -> impl Iterator<Item = RangeInclusive<u32>> {
    let named = step["client"].as_str().into_iter().flat_map(|names| names.split(',')).filter_map(Host::parse);
    named.map(move |host| if let Host::Client(n) = host { n..=n } else { 1..=context.clients.unwrap_or(1) as u32 })
}

/// Returns the number of steps that a valid entry stands for.
pub(super) fn count(step: &Value, context: Context) -> usize {
    let clients: usize = clients(step, context).map(Iterator::count).sum();
    clients.max(1).saturating_mul(step["repeat"]["times"].as_u64().unwrap_or(1) as usize)
}

/// Returns the steps that a valid entry stands for, in the order of their times.
pub(super) fn expand(step: &Value, context: Context) -> Result<impl Iterator<Item = Value>, KeyError> {
    let number = |value: &Value| value.as_u64();
    let (times, every_us) =
        (number(&step["repeat"]["times"]).unwrap_or(1), number(&step["repeat"]["every"]).unwrap_or(0));
    let (at, tick_us) = (&step["at"], context.tick_ms.unsigned_abs() * 1000);
    if times > 1 && at["effect"].is_string() {
        return Err(("repeat", "a step that waits for an effect cannot be repeated; give it a time".into()));
    }
    if times > 1 && at["request"].is_string() {
        return Err(("repeat", "a step that waits for a request cannot be repeated; list it once for each".into()));
    }
    if times > 1 && at["after"].is_number() && every_us % tick_us != 0 {
        return Err(("repeat.every", r#"a step with "after" can be repeated only at whole ticks"#.into()));
    }
    let time = move |n: u64| match number(&at["ticks"]) {
        _ if n == 0 => at.clone(),
        Some(ticks) => json!({"after": at["after"], "ticks": ticks + n * every_us / tick_us}),
        None => json!({"us": number(&at["us"]).unwrap_or(number(&at["tick"]).unwrap_or(0) * tick_us) + n * every_us}),
    };
    let clients: Vec<Host> = clients(step, context).flatten().map(Host::Client).collect();
    let width = clients.len().max(1) as u64;
    Ok((0..times * width).map(move |i| {
        let mut copy = step.clone();
        copy["at"] = time(i / width);
        if let Some(client) = clients.get((i % width) as usize) {
            copy["client"] = client.to_string().into();
        }
        copy
    }))
}
