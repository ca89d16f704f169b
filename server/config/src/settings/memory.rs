//! Derives the memory budget and the sizes of buffers from the memory that the process can use (docs/memory.md).

mod limit;

use quorate_core::config::Limits;
use quorate_support::text::size;

use crate::ServerConfig;

/// The tree's default share of the memory limit, in percent. A snapshot under heavy writes can hold a second copy of
/// the tree, and the other half is for connections, replication and freed memory that cannot be reused.
const DEFAULT_PERCENT: u64 = 25;
/// The smallest size that a key accepts, in bytes. A smaller number was probably meant in another unit.
const MIN_BYTES: u64 = 64 << 10;
/// The send queue of one learner may take 1/N of the memory limit.
const LEARNER_QUEUE_DIVISOR: u64 = 16;
/// The transactions that are kept for syncing learners may take 1/N of the memory limit.
const WINDOW_DIVISOR: u64 = 32;

/// The value of `quorate.memory.budget`.
#[derive(Clone, Copy, Debug)]
enum Budget {
    Off,
    Bytes(u64),
    Percent(u64),
}

/// The values of `quorate.memory.*`.
#[derive(Clone, Copy, Debug)]
pub struct MemorySettings {
    budget: Budget,
    limit: Option<u64>,
}

impl Default for MemorySettings {
    fn default() -> Self {
        Self { budget: Budget::Percent(DEFAULT_PERCENT), limit: None }
    }
}

impl MemorySettings {
    /// Parses `quorate.memory.budget`. The error says what was expected.
    pub(crate) fn set_budget(&mut self, text: &str) -> Result<(), String> {
        let budget = match text.strip_suffix('%') {
            Some(percent) => percent.trim_end().parse().ok().filter(|n| (1..=100).contains(n)).map(Budget::Percent),
            None if text == "0" || text.eq_ignore_ascii_case("off") => Some(Budget::Off),
            None => parse_size(text).map(Budget::Bytes),
        };
        self.budget =
            budget.ok_or("expected a size of at least 64k, such as 512m or 2g, a share from 1% to 100%, or off")?;
        Ok(())
    }

    /// Parses `quorate.memory.limit`. The error says what was expected.
    pub(crate) fn set_limit(&mut self, text: &str) -> Result<(), String> {
        self.limit = Some(parse_size(text).ok_or("expected a size of at least 64k, such as 512m or 2g")?);
        Ok(())
    }

    /// Stores the budget in the configuration, fits its buffers to the memory limit, and warns about unsafe values.
    pub(crate) fn apply(self, config: &mut ServerConfig) {
        let detected = limit::detect();
        if let Some((given, detected)) = self.limit.zip(detected).filter(|(given, found)| *given > found.bytes) {
            config.warnings.push(format!(
                "quorate.memory.limit: {} is more than {} ({}), so the server may run out of memory",
                size(given),
                size(detected.bytes),
                detected.source
            ));
        }
        let limit = self.limit.or(detected.map(|limit| limit.bytes));
        let budget = match (self.budget, limit) {
            (Budget::Bytes(bytes), _) => bytes,
            (Budget::Percent(percent), Some(limit)) => (u128::from(limit) * u128::from(percent) / 100).max(1) as u64,
            (Budget::Percent(_), None) | (Budget::Off, _) => 0,
        };
        config.peer.limits.memory.tree_bytes = budget;
        let Some(limit) = limit else { return };
        fit_buffers(&mut config.peer.limits, limit);
        if budget > limit / 2 {
            config.warnings.push(format!(
                "quorate.memory.budget: {} is more than half of the memory limit of {}, so the server may run out of \
                 memory while it takes a snapshot",
                size(budget),
                size(limit)
            ));
        }
    }
}

/// Lowers the limits of the replication buffers on a server with little memory.
fn fit_buffers(limits: &mut Limits, bytes: u64) {
    let share = |divisor: u64| usize::try_from(bytes / divisor).unwrap_or(usize::MAX);
    // A few of the largest transactions must fit, or a healthy learner would be disconnected as too slow.
    let needed = (limits.frame_max + limits.frame_extra).saturating_mul(4);
    limits.learner_queue_bytes = limits.learner_queue_bytes.min(share(LEARNER_QUEUE_DIVISOR).max(needed));
    limits.window_bytes = limits.window_bytes.min(share(WINDOW_DIVISOR));
    limits.memory.process_bytes = bytes;
}

/// Parses a whole number of bytes with an optional unit, as the JVM (`512m`) or Kubernetes (`512Mi`) writes it. Every
/// unit is a power of 1,024.
fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let shift = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "ki" | "kib" => 10,
        "m" | "mb" | "mi" | "mib" => 20,
        "g" | "gb" | "gi" | "gib" => 30,
        "t" | "tb" | "ti" | "tib" => 40,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift).filter(|bytes| *bytes >= MIN_BYTES)
}

/// Describes the budget and where its limit comes from, for the log and `quorate check`.
#[must_use]
pub fn describe(config: &ServerConfig) -> String {
    let memory = &config.peer.limits.memory;
    let budget = match memory.tree_bytes {
        0 => "the tree has no memory budget".to_owned(),
        bytes => format!("the tree's memory budget is {}", size(bytes)),
    };
    if memory.process_bytes == 0 {
        return format!("{budget}; the memory limit is unknown, so set quorate.memory.limit");
    }
    let detected = limit::detect().filter(|limit| limit.bytes == memory.process_bytes);
    let source = detected.map_or("quorate.memory.limit", |limit| limit.source);
    format!("{budget}; the server can use {} ({source})", size(memory.process_bytes))
}
