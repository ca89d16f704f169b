//! Derives the memory budget and the sizes of buffers from the memory that the process can use (docs/memory.md).

use quorate_core::config::MemoryBudget;
use quorate_support::memory_limit as limit;
use quorate_support::text::size;

use crate::ServerConfig;

/// The largest share of the memory limit that is safe for the tree, in percent. The rest is for connections,
/// replication, gaps and the old values of a snapshot.
const SAFE_PERCENT: u64 = 70;
/// The bytes that the tree leaves, because the program and the writes in flight do not shrink with the limit.
const RESERVED_BYTES: u64 = 96 << 20;
/// The share that the tree gets even so, in percent.
const MIN_PERCENT: u64 = 25;
/// The smallest size that a key accepts, in bytes. A smaller number was probably meant in another unit.
const MIN_BYTES: u64 = 64 << 10;

/// The value of `quorate.memory.budget`.
#[derive(Clone, Copy, Debug)]
enum Budget {
    Auto,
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
        Self { budget: Budget::Auto, limit: None }
    }
}

impl MemorySettings {
    /// Parses `quorate.memory.budget`. The error says what was expected.
    pub(crate) fn set_budget(&mut self, text: &str) -> Result<(), String> {
        let budget = match text.strip_suffix('%') {
            Some(percent) => percent.trim_end().parse().ok().filter(|n| (1..=100).contains(n)).map(Budget::Percent),
            None if text.eq_ignore_ascii_case("auto") => Some(Budget::Auto),
            None if text == "0" || text.eq_ignore_ascii_case("off") => Some(Budget::Off),
            None => parse_size(text).map(Budget::Bytes),
        };
        self.budget = budget
            .ok_or("expected a size of at least 64k, such as 512m or 2g, a share from 1% to 100%, auto or off")?;
        Ok(())
    }

    /// Parses `quorate.memory.limit`. The error says what was expected.
    pub(crate) fn set_limit(&mut self, text: &str) -> Result<(), String> {
        self.limit = Some(parse_size(text).ok_or("expected a size of at least 64k, such as 512m or 2g")?);
        Ok(())
    }

    /// Returns the budget in bytes, or 0 for none.
    fn budget_within(self, limit: Option<u64>) -> u64 {
        match (self.budget, limit) {
            (Budget::Bytes(bytes), _) => bytes,
            (Budget::Auto, Some(limit)) => safe_budget(limit),
            (Budget::Percent(percent), Some(limit)) => percent_of(limit, percent),
            (Budget::Auto | Budget::Percent(_), None) | (Budget::Off, _) => 0,
        }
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
        let budget = self.budget_within(limit);
        config.peer.limits.memory.tree_bytes = budget;
        let Some(limit) = limit else { return };
        config.peer.limits.set_memory(&MemoryBudget { tree_bytes: budget, process_bytes: limit });
        if budget > safe_budget(limit) {
            config.warnings.push(format!(
                "quorate.memory.budget: {} is more than the {} that are safe within the memory limit of {}, so the \
                 server may run out of memory",
                size(budget),
                size(safe_budget(limit)),
                size(limit)
            ));
        }
        config.warnings.extend(recording_warning(config));
    }
}

fn percent_of(bytes: u64, percent: u64) -> u64 {
    (u128::from(bytes) * u128::from(percent) / 100).max(1) as u64
}

/// Returns the largest budget that is safe within a memory limit, in bytes. It is the default.
fn safe_budget(limit: u64) -> u64 {
    percent_of(limit, SAFE_PERCENT).min(limit.saturating_sub(RESERVED_BYTES)).max(percent_of(limit, MIN_PERCENT))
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

/// Returns a function that reads the memory limit again and derives the budget, unless the limit is configured.
/// It returns `None` if the system does not answer.
pub fn rereader(config: &ServerConfig) -> Option<impl Fn() -> Option<MemoryBudget> + use<>> {
    let settings = config.memory;
    settings.limit.is_none().then_some(move || {
        let process_bytes = limit::detect_again()?.bytes;
        Some(MemoryBudget { tree_bytes: settings.budget_within(Some(process_bytes)), process_bytes })
    })
}

/// Returns a warning if a recording could copy a tree that does not fit in memory twice.
#[must_use]
pub fn recording_warning(config: &ServerConfig) -> Option<String> {
    let memory = &config.peer.limits.memory;
    // Only a tree that is smaller than a part of the recording is copied.
    let copied = memory.tree_bytes.min((config.record_mib << 20) / 4);
    let most = safe_budget(memory.process_bytes) / 2;
    (config.record.is_some() && memory.process_bytes > 0 && copied > most).then(|| {
        format!(
            "the recording copies a tree of up to {}, so the server may run out of memory; set quorate.memory.budget \
             to at most {}, or lower the size of the recording",
            size(copied),
            size(most)
        )
    })
}
