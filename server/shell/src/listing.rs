//! The shell commands `ls` and `tree`.

use quorate_client::failure::{At as _, Outcome};
use quorate_client::paths;
use quorate_client::subtree::Subtree;
use quorate_client::{Client, Error};
use quorate_core::error::ErrorCode;
use quorate_core::ids::Millis;
use quorate_support::output::{print, print_line};
use quorate_support::text;
use quorate_support::text::StatJson;
use quorate_support::text::name;
use quorate_support::time_text::now_ms;
use serde::Serialize;

use crate::Shell;
use crate::read::{is_watching, list, print_stat};
use crate::screen::print_json;
use crate::words::ParsedArgs;

pub(super) fn ls(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        children: &'a [String],
        #[serde(flatten)]
        stat: StatJson,
    }
    let path = &words.args[0];
    let watch = is_watching(words, "ls", "[-w]");
    let json = shell.is_json(words);
    if words.has("R") {
        if !watch {
            return list_all(&Subtree::read_all(&shell.client, path)?, json);
        }
        shell.client.get(path, true).at(path)?;
        return list_all(&Subtree::read(&shell.client, path, true, usize::MAX)?, json);
    }
    let (mut names, stat) = shell.client.children(path, watch).at(path)?;
    names.sort_unstable();
    if words.has("l") {
        long_list(&shell.client, path, &names, json)?;
    } else if json {
        print_json(&JsonOutput { path, children: &names, stat: (&stat).into() });
    } else {
        print_line(&list(&names));
    }
    if words.has("s") && !json {
        print_stat(&stat);
    }
    Ok(())
}

fn list_all(tree: &Subtree, json: bool) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
    }
    let mut out = String::new();
    let (nodes, outcome) = tree.in_zkcli_order();
    for node in nodes {
        if json {
            out.push_str(&text::json(&JsonOutput { path: &node.path }));
        } else {
            out.push_str(&name(&node.path));
        }
        out.push('\n');
    }
    print(&out);
    outcome
}

/// Formats the time between `since` and `now` in the largest unit that fits.
fn age(since: Millis, now: Millis) -> String {
    if since == 0 {
        // System znodes such as /zookeeper have no timestamp.
        return "-".to_owned();
    }
    let seconds = (now - since).max(0) / 1000;
    let units = [(365 * 86_400, "y"), (86_400, "d"), (3600, "h"), (60, "min")];
    match units.iter().find(|(unit, _)| seconds >= *unit) {
        Some((unit, name)) => format!("{} {name}", seconds / unit),
        None => format!("{seconds} s"),
    }
}

fn long_list(client: &Client, parent: &str, names: &[String], json: bool) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        #[serde(flatten)]
        stat: Option<StatJson>,
    }
    let all: Vec<String> = names.iter().map(|name| paths::child(parent, name)).collect();
    let mut rows = Vec::new();
    let now = now_ms();
    let read = client.stats_of_each(all.iter().map(String::as_str), |path, stat| {
        let last = name(&path[path.rfind('/').map_or(0, |at| at + 1)..]);
        let stat = match stat {
            // The ACL hides the stat, so only the name is listed.
            Err(Error::Refused(ErrorCode::NoAuth)) => None,
            // Skip a znode that was deleted after the children were listed.
            other => match other? {
                None => return Ok(()),
                found => found,
            },
        };
        if json {
            print_json(&JsonOutput { path, stat: stat.as_ref().map(Into::into) });
            return Ok(());
        }
        rows.push(match stat {
            None => ["?".to_owned(), "?".to_owned(), "?".to_owned(), format!("{last} (permission denied)")],
            Some(stat) => {
                let kind = if stat.ephemeral_owner == 0 { "" } else { " (ephemeral)" };
                let size = text::size(u64::try_from(stat.data_length).unwrap_or(0));
                [size, stat.num_children.to_string(), age(stat.mtime, now), format!("{last}{kind}")]
            }
        });
        Ok(())
    });
    read.at(parent)?;
    if !json && !rows.is_empty() {
        rows.insert(0, ["SIZE", "CHILDREN", "CHANGED", "NAME"].map(str::to_owned));
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let widths = [width(0), width(1), width(2)];
        let line = |[size, children, age, name]: &[String; 4]| {
            format!("{size:>a$}  {children:>b$}  {age:>c$}  {name}\n", a = widths[0], b = widths[1], c = widths[2])
        };
        print(&rows.iter().map(line).collect::<String>());
    }
    Ok(())
}

pub(super) fn tree(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = words.args.first().map_or("/", String::as_str);
    let tree = match words.number("d")? {
        Some(depth) => Subtree::read(&shell.client, path, false, depth)?,
        None => Subtree::read_all(&shell.client, path)?,
    };
    if shell.is_json(words) {
        return list_all(&tree, true);
    }
    let mut out = format!("{}\n", name(path));
    let mut open: Vec<(usize, String)> = Vec::new();
    let branches = |at: usize, indent: &str, open: &mut Vec<(usize, String)>| {
        open.extend(tree.nodes[at].children.iter().rev().map(|child| (*child, indent.to_owned())));
    };
    branches(0, "", &mut open);
    while let Some((at, indent)) = open.pop() {
        let path = &tree.nodes[at].path;
        let last = &path[path.rfind('/').map_or(0, |at| at + 1)..];
        // The next entry on the stack is a sibling if it has the same indent.
        let has_sibling = open.last().is_some_and(|(_, next)| *next == indent);
        let (branch, below) = if has_sibling { ("├── ", "│   ") } else { ("└── ", "    ") };
        let hidden =
            if tree.nodes[at].refused.is_some() { "  (permission denied: cannot list its children)" } else { "" };
        out.push_str(&format!("{indent}{branch}{}{hidden}\n", name(last)));
        branches(at, &(indent + below), &mut open);
    }
    out.push_str(&text::count(tree.nodes.len() as u64, "znode"));
    print_line(&out);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_uses_largest_unit() {
        let ages = [0, 59_999, 60_000, 7_200_000, 86_400_000 * 3, 86_400_000 * 800].map(|ms| age(1, ms + 1));
        assert_eq!(ages, ["0 s", "59 s", "1 min", "2 h", "3 d", "2 y"]);
        assert_eq!(age(5000, 0), "0 s", "clock skew must not give a negative age");
    }
}
