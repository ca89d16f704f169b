//! Generates scenario files from seeds. Every fault ends by itself, so the ensemble always regains its quorum, and a
//! correct application can always make progress.

use std::time::Duration;

use quorate_proxy::Application;
use quorate_sim::rng::{Purpose, Stream};

use crate::args::Dev;

/// The tick in ms. It is long enough that a busy machine causes no elections of its own.
const TICK_MS: u64 = 500;
const FIRST_STEP_MS: u64 = 1000;
/// The range of a fault's length, and of the calm period after it, in tenths of a second.
const LENGTH_TENTHS: (u64, u64) = (10, 50);
const CALM_TENTHS: (u64, u64) = (10, 30);
/// The last request at which `--chaos` injects a fault. A command that sends more runs long enough for the timed ones.
const LAST_REQUEST: u64 = 10_000;
/// The session timeout that `--chaos` assumes. It is the default of kazoo and of many applications.
const USUAL_SESSION_MS: u64 = 10_000;
/// The most faults that one seed of `--seeds` generates.
const FAULTS_PER_SEED: u64 = 3;

#[derive(Clone, Copy)]
enum Length {
    /// The fault happens once.
    Once,
    Short,
    /// Long enough for a session to expire.
    BeyondSession,
}

/// The name of a fault, its other keys, and how long it lasts.
type Template = (&'static str, &'static str, Length);

const SENDER: &str = r#", "client": "sender""#;
const LEADER: &str = r#", "node": "leader""#;
const FOLLOWER: &str = r#", "node": "follower""#;

const CLIENT_FAULTS: [Template; 6] = [
    ("blackhole-client", "", Length::BeyondSession),
    ("disconnect-client", "", Length::Once),
    ("drop-reply", "", Length::Short),
    ("drop-reply", r#", "op": "create""#, Length::Short),
    ("blackhole-client", "", Length::Short),
    ("delay-client", r#", "by": "300ms""#, Length::Short),
];
const SERVER_FAULTS: [Template; 3] =
    [("kill", LEADER, Length::Short), ("stop", LEADER, Length::Short), ("pause", LEADER, Length::Short)];
const ENSEMBLE_FAULTS: [Template; 5] = [
    ("kill", FOLLOWER, Length::Short),
    ("pause", FOLLOWER, Length::Short),
    ("partition", r#", "from": "leader""#, Length::Short),
    ("partition", r#", "from": "follower""#, Length::Short),
    ("transfer-leader", "", Length::Once),
];
/// The faults on the sender of a request, with their weights. Each fault on servers has the weight 1.
const SENDER_FAULTS: [(Template, usize); 5] = [
    (("drop-reply", SENDER, Length::Once), 12),
    (("disconnect-client", SENDER, Length::Once), 3),
    (("blackhole-client", SENDER, Length::Short), 1),
    (("blackhole-client", SENDER, Length::BeyondSession), 2),
    (("delay-client", r#", "client": "sender", "by": "300ms""#, Length::Short), 1),
];
/// Real servers never end the session of a client that they hear from, so this is injected only on request.
const FORCED_EXPIRY: (Template, usize) = (("expire-session", SENDER, Length::Once), 3);

/// One entry of `faults`.
#[derive(Clone)]
pub(super) struct Step {
    json: String,
    pub(super) lasts: Duration,
}

impl Step {
    fn new(at: &str, (name, keys, length): Template, session_ms: u64, random: &mut Stream) -> Self {
        let mut short_ms = || random.between(LENGTH_TENTHS.0, LENGTH_TENTHS.1) * 100;
        let length_ms = match length {
            Length::Once => 0,
            Length::Short => short_ms(),
            Length::BeyondSession => session_ms + short_ms(),
        };
        let length = if length_ms > 0 { format!(r#", "for": "{length_ms}ms""#) } else { String::new() };
        Self {
            json: format!(r#"{{"at": {at}, "do": "{name}"{keys}{length}}}"#),
            lasts: Duration::from_millis(length_ms),
        }
    }

    /// Returns the step that loses the reply to the n-th write.
    pub(super) fn drop_reply(n: u64) -> Self {
        Self { json: format!(r#"{{"at": {}, "do": "drop-reply"{SENDER}}}"#, at("write", n)), lasts: Duration::ZERO }
    }
}

fn at(requests: &str, n: u64) -> String {
    format!(r#"{{"request": "{requests}", "n": {n}}}"#)
}

fn server_faults(options: &Dev) -> impl Iterator<Item = Template> {
    SERVER_FAULTS.into_iter().chain(ENSEMBLE_FAULTS.into_iter().filter(|_| options.servers > 1))
}

/// The faults that requests trigger. Each is listed as often as its weight says.
pub(super) struct Choices(Vec<Template>);

impl Choices {
    fn by_default(options: &Dev) -> Self {
        let on_sender = SENDER_FAULTS.into_iter().flat_map(|(template, weight)| std::iter::repeat_n(template, weight));
        Self(on_sender.chain(server_faults(options)).collect())
    }

    /// Returns the faults with these names, or the default ones if `names` is empty.
    pub(super) fn named(names: &[String], options: &Dev) -> Result<Self, String> {
        let Self(mut templates) = Self::by_default(options);
        if names.is_empty() {
            return Ok(Self(templates));
        }
        templates.extend(std::iter::repeat_n(FORCED_EXPIRY.0, FORCED_EXPIRY.1));
        let mut known: Vec<&str> = templates.iter().map(|(name, ..)| *name).collect();
        known.sort_unstable();
        known.dedup();
        if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
            return Err(format!("--faults: this ensemble has no fault {unknown:?}; choose from {}", known.join(", ")));
        }
        templates.retain(|(name, ..)| names.iter().any(|wanted| wanted == name));
        Ok(Self(templates))
    }

    fn pick(&self, random: &mut Stream) -> Template {
        self.0[random.index(self.0.len())]
    }

    /// Returns a few steps at requests that an application has sent in a run without faults.
    pub(super) fn steps(&self, seed: u64, application: &Application) -> Vec<Step> {
        let mut random = Stream::new(seed, Purpose::Faults, 2);
        let step = |_| {
            let template = self.pick(&mut random);
            let write = random.pick(&application.successful_writes).filter(|_| template.0 == "drop-reply");
            let at = write.map_or_else(|| at("any", random.between(1, application.requests)), |n| at("write", n));
            Step::new(&at, template, application.session_timeout_ms, &mut random)
        };
        (0..=seed % FAULTS_PER_SEED).map(step).collect()
    }
}

/// Returns the scenario of `--chaos`. A longer duration only appends steps.
pub(super) fn chaos(seed: u64, options: &Dev, duration: Duration) -> String {
    // The gaps grow with the number of requests, so that a short test meets faults and a long one still progresses.
    let (choices, mut random) = (Choices::by_default(options), Stream::new(seed, Purpose::Faults, 1));
    let (mut steps, mut n) = (Vec::new(), random.between(1, 3));
    while n <= LAST_REQUEST {
        steps.push(Step::new(&at("any", n), choices.pick(&mut random), USUAL_SESSION_MS, &mut random));
        n += random.between(2, 2 + 2 * n);
    }

    let timed = Choices(CLIENT_FAULTS.into_iter().chain(server_faults(options)).collect());
    let (mut random, mut time) = (Stream::new(seed, Purpose::Faults, 0), Duration::from_millis(FIRST_STEP_MS));
    while time.as_millis() < whole_ticks_ms(duration) {
        let at = format!(r#""{}ms""#, time.as_millis());
        let step = Step::new(&at, timed.pick(&mut random), USUAL_SESSION_MS, &mut random);
        time += step.lasts + Duration::from_millis(random.between(CALM_TENTHS.0, CALM_TENTHS.1) * 100);
        steps.push(step);
    }
    scenario(&format!("chaos-{seed}"), options, duration, &steps)
}

/// The duration of a scenario is a whole number of ticks.
fn whole_ticks_ms(duration: Duration) -> u128 {
    duration.as_millis().next_multiple_of(TICK_MS.into())
}

/// Returns the text of a scenario file.
pub(super) fn scenario(name: &str, options: &Dev, duration: Duration, steps: &[Step]) -> String {
    let (Dev { servers, observers, .. }, duration_ms) = (options, whole_ticks_ms(duration));
    let steps = steps.iter().map(|step| format!("    {}", step.json)).collect::<Vec<_>>().join(",\n");
    format!(
        r#"{{
  "schema": "quorate-scenario/2",
  "name": "{name}",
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
