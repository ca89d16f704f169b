//! Generates the configuration reference in Markdown, which `quorate config-reference` prints.

use std::fmt::Write as _;

use crate::key::{Key, Property};
use crate::table::GROUPS;

/// Returns the complete reference page.
#[must_use]
pub fn page() -> String {
    let mut out = String::from(
        "# Configuration\n\n\
         `quorate serve zoo.cfg` reads ZooKeeper's configuration file: `key=value` lines in Java's `.properties` \
         syntax.\n\n\
         You can also set each key below as `zookeeper.<key>=` in the file, or as `-Dzookeeper.<key>=` (or `-D` with \
         the\n\
         listed property) in SERVER_JVMFLAGS, JVMFLAGS or another of ZooKeeper's variables, in the environment or\n\
         in `environment`, `zookeeper-env.sh` and `java.env` next to the file. The file overrides the environment, and \
         a\n\
         later line overrides an earlier one.\n\n\
         An unknown key causes a warning, or an error if it looks like a security setting. If ZooKeeper would start with a malformed value, Quorate interprets the \
         value\n\
         the same way and logs a warning. Any other invalid value makes the server report the line and the expected\n\
         value, and exit with code 2.\n\n\
         These lines define the ensemble, either in the file itself or in the file that `dynamicConfigFile` names:\n\n\
         - `server.N=host:quorumPort:electionPort[:participant|:observer][;[host:]clientPort[;[host:]securePort]]` \
         defines a\n\
         member. N is 0 or greater and must match that server's `<dataDir>/myid`. Put an IPv6 address in brackets. \
         For a\n\
         server with only a TLS client port, write `;;2281`. A server can have [several \
         addresses](multiple-addresses.md).\n\
         - `group.G=1:2:3` and `weight.N=w` define hierarchical quorums.\n\n\
         Host names are resolved again for every connection. Without a `server.N` line the server runs standalone. It\n\
         refuses to start that way if its data shows that it was a member of an ensemble.\n",
    );
    for (title, keys) in GROUPS {
        let _ = writeln!(out, "\n## {title}\n");
        out.push_str(
            "| key | property | unit | default | accepts | status | effect |\n| --- | --- | --- | --- | --- \
            | --- | --- |\n",
        );
        for key in *keys {
            row(&mut out, key);
        }
    }
    out
}

fn row(out: &mut String, key: &Key) {
    let property = match key.property {
        Property::File => "none (zoo.cfg only)".to_owned(),
        Property::Zookeeper => format!("`zookeeper.{}`", key.name),
        Property::Named(name) => format!("`{name}`"),
    };
    let mut effect = key.effect.to_owned();
    let is_restricted = matches!(key.rule, crate::key::Rule::Only { .. });
    let reason_label = if is_restricted { "Restriction" } else { "Ignored" };
    for (label, text) in [(reason_label, reason(key)), ("Difference from ZooKeeper", key.java)] {
        if !text.is_empty() {
            let _ = write!(effect, " {label}: {}.", text.trim_end_matches('.'));
        }
    }
    let cells = [&format!("`{}`", key.name), &property, key.unit, key.default, &key.accepts(), key.status(), &effect];
    let cells = cells.map(|cell| cell.replace('|', "\\|"));
    let _ = writeln!(out, "| {} |", cells.join(" | "));
}

fn reason(key: &Key) -> &'static str {
    use crate::key::Rule::{Choice, Flag, Int, NoEffect, Only, Text, YesNo};
    match key.rule {
        NoEffect { why, .. } | Choice { why, .. } | Only { why, .. } => why,
        Int { .. } | Flag(_) | YesNo(_) | Text(_) => "",
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_key_is_on_the_page() {
        let page = super::page();
        for key in crate::table::all() {
            assert!(page.contains(&format!("| `{}` |", key.name)), "{}", key.name);
        }
    }
}
