//! Generates a scenario file from a seed. The faults come one at a time and end by themselves, so an ensemble of three
//! or more always regains its quorum, and a correct application can always make progress.

use std::time::Duration;

use quorate_sim::rng::{Purpose, Stream};

/// The tick in ms. With the default `syncLimit` of 5, a silent leader is replaced after 2.5 s.
const TICK_MS: u64 = 500;
const FIRST_STEP_MS: u64 = 1000;
/// The range of a fault's length, and of the calm period after it, in tenths of a second.
const LENGTH_TENTHS: (u64, u64) = (10, 50);
const CALM_TENTHS: (u64, u64) = (10, 30);

/// A step without its time, and whether it lasts.
type Template = (&'static str, bool);

const CLIENT_FAULTS: [Template; 6] = [
    (r#""do": "expire-session""#, false),
    (r#""do": "disconnect-client""#, false),
    (r#""do": "drop-reply""#, true),
    (r#""do": "drop-reply", "op": "create""#, true),
    (r#""do": "blackhole-client""#, true),
    (r#""do": "delay-client", "by": "300ms""#, true),
];
const SERVER_FAULTS: [Template; 3] = [
    (r#""do": "kill", "node": "leader""#, true),
    (r#""do": "stop", "node": "leader""#, true),
    (r#""do": "pause", "node": "leader""#, true),
];
const ENSEMBLE_FAULTS: [Template; 5] = [
    (r#""do": "kill", "node": "follower""#, true),
    (r#""do": "pause", "node": "follower""#, true),
    (r#""do": "partition", "from": "leader""#, true),
    (r#""do": "partition", "from": "follower""#, true),
    (r#""do": "transfer-leader""#, false),
];

/// Returns the text of the scenario file. A longer duration only appends steps.
pub(super) fn scenario(seed: u64, servers: u16, observers: u16, duration: Duration) -> String {
    let mut templates = [&CLIENT_FAULTS[..], &SERVER_FAULTS].concat();
    if servers > 1 {
        templates.extend(ENSEMBLE_FAULTS);
    }
    // The duration of a scenario is a whole number of ticks.
    let duration_ms = u64::try_from(duration.as_millis().next_multiple_of(TICK_MS.into())).unwrap_or(u64::MAX);
    let mut random = Stream::new(seed, Purpose::Faults, 0);
    let (mut steps, mut at_ms) = (Vec::new(), FIRST_STEP_MS);
    while at_ms < duration_ms {
        let (step, lasts) = templates[random.index(templates.len())];
        let length_ms = if lasts { random.between(LENGTH_TENTHS.0, LENGTH_TENTHS.1) * 100 } else { 0 };
        let length = if lasts { format!(r#", "for": "{length_ms}ms""#) } else { String::new() };
        steps.push(format!(r#"    {{"at": "{at_ms}ms", {step}{length}}}"#));
        at_ms += length_ms + random.between(CALM_TENTHS.0, CALM_TENTHS.1) * 100;
    }
    let steps = steps.join(",\n");
    format!(
        r#"{{
  "schema": "quorate-scenario/2",
  "generator": 2,
  "name": "chaos-{seed}",
  "duration": "{duration_ms}ms",
  "topology": {{"servers": {servers}, "observers": {observers}}},
  "timing": {{"tick": "{TICK_MS}ms"}},
  "faults": [
{steps}
  ]
}}
"#
    )
}
