//! Keys for the memory budget.

use quorate_core::BudgetError;

use crate::key::Property::Zookeeper;
use crate::key::{Key, Rule};
use crate::settings::Settings;

#[rustfmt::skip]
pub(super) static KEYS: &[Key] = &[
    Key::new("quorate.memory.budget", Zookeeper, "size, share, auto or off", "auto",
        Rule::Text(|s, v| s.memory.set_budget(v).map(|()| None)),
        "The [memory that the tree may take](memory.md): a size such as `512m`, a share of the memory limit, or `off`. \
         `auto` is 70% of the limit, or less below 320 MiB. Beyond it, the leader refuses writes that grow the tree."),
    Key::new("quorate.memory.budgetError", Zookeeper, "", "BadArguments",
        Rule::Text(set_budget_error),
        "The error with which this server, as the leader, refuses a write over the budget: `BadArguments` (-8), which \
         every client knows, or `QuotaExceeded` (-125), which crashes some clients from before ZooKeeper 3.7."),
    Key::new("quorate.memory.limit", Zookeeper, "size", "detected",
        Rule::Text(|s, v| s.memory.set_limit(v).map(|()| None)),
        "The memory that the server can use, such as `2g`. The budget and the limits of buffers are shares of it. The \
         default is the lowest of the cgroup's limit, `ulimit -v`, `ulimit -d` and the machine's memory."),
];

fn set_budget_error(settings: &mut Settings, text: &str) -> Result<Option<String>, String> {
    settings.peer.features.budget_error = match text.to_ascii_lowercase().as_str() {
        "badarguments" | "-8" => BudgetError::BadArguments,
        "quotaexceeded" | "-125" => BudgetError::QuotaExceeded,
        _ => return Err("expected BadArguments or QuotaExceeded".to_owned()),
    };
    Ok(None)
}
