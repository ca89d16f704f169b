//! The shell commands that read one znode or report on the session.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_core::wire::records::{Acl, Stat};
use quorate_support::output::print_line;
use quorate_support::text::name;
use quorate_support::text::{self, AclEntry, StatJson, Value};
use quorate_support::time_text::Utc;
use quorate_support::version;
use serde::Serialize;

use crate::Shell;
use crate::screen::{print_json, print_value};
use crate::words::ParsedArgs;

/// Prints a stat in zkCli's eleven-line format.
pub(super) fn print_stat(stat: &Stat) {
    let date = |ms| Utc::from_ms(ms).java_text();
    print_line(&format!(
        "cZxid = {:#x}\nctime = {}\nmZxid = {:#x}\nmtime = {}\npZxid = {:#x}\ncversion = {}\ndataVersion = \
         {}\naclVersion = {}\n\
         ephemeralOwner = {:#x}\ndataLength = {}\nnumChildren = {}",
        stat.czxid.0,
        date(stat.ctime),
        stat.mzxid.0,
        date(stat.mtime),
        stat.pzxid.0,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children
    ));
}

/// Returns whether the command should set a watch: either `-w` is given, or the deprecated form `get PATH true` with
/// any second argument, which prints a warning.
pub(super) fn is_watching(words: &ParsedArgs, command: &str, usage: &str) -> bool {
    let old = words.args.len() > 1;
    if old {
        quorate_support::logging::print_error(&format!(
            "'{command} path [watch]' has been deprecated. Please use '{command} {usage} path' instead."
        ));
    }
    old || words.has("w")
}

pub(super) fn get(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        #[serde(flatten)]
        value: Value<'a>,
        #[serde(flatten)]
        stat: StatJson,
    }
    let path = &words.args[0];
    let (data, stat) = shell.client.get(path, is_watching(words, "get", "[-s] [-w]")).at(path)?;
    if shell.is_json(words) {
        print_json(&JsonOutput { path, value: Value::new(data.as_deref()), stat: (&stat).into() });
        return Ok(());
    }
    let data = data.as_deref().unwrap_or(b"null");
    if words.has("x") {
        print_line(&hex_dump(data));
    } else if words.has("b") {
        print_line(&STANDARD.encode(data));
    } else {
        print_value(data);
    }
    if words.has("s") {
        print_stat(&stat);
    }
    Ok(())
}

/// Formats data as zkCli's framed hex dump, with 16 bytes per line.
fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let rule = "+--------+-------------------------------------------------+----------------+";
    let mut out = format!(
        "         +-------------------------------------------------+\n         |{}|\n{rule}",
        (0..16).map(|i| format!("  {i:x}")).collect::<String>() + " "
    );
    for (at, row) in data.chunks(16).enumerate() {
        let hex: String = row.iter().map(|b| format!(" {b:02x}")).collect();
        let text: String = row.iter().map(|b| if matches!(b, b' '..=b'~') { char::from(*b) } else { '.' }).collect();
        out.push_str(&format!("\n|{:08x}|{hex:<48} |{text:<16}|", at * 16));
    }
    out + "\n" + rule
}

pub(super) fn stat(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        #[serde(flatten)]
        stat: StatJson,
    }
    let path = &words.args[0];
    let stat = shell.client.exists(path, is_watching(words, "stat", "[-w]")).at(path)?;
    let stat = stat.ok_or_else(|| Failure::new(format!("Node does not exist: {path}")))?;
    if shell.is_json(words) {
        print_json(&JsonOutput { path, stat: (&stat).into() });
    } else {
        print_stat(&stat);
    }
    Ok(())
}

pub(super) fn get_acl(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        acl: Vec<AclEntry<'a>>,
        #[serde(flatten)]
        stat: StatJson,
    }
    let path = &words.args[0];
    let (acl, stat) = shell.client.acl(path).at(path)?;
    if shell.is_json(words) {
        print_json(&JsonOutput { path, acl: text::acl_entries(&acl), stat: (&stat).into() });
        return Ok(());
    }
    let entry = |acl: &Acl<'_>| {
        print_line(&format!("'{},'{}\n: {}", name(acl.id.scheme()), name(acl.id.id()), text::perms(acl.perms)));
    };
    acl.iter().for_each(entry);
    if words.has("s") {
        print_stat(&stat);
    }
    Ok(())
}

/// Formats names as Java prints a list: `[a, b]`.
pub(super) fn list(names: &[String]) -> String {
    format!("[{}]", names.iter().map(|n| name(n)).collect::<Vec<_>>().join(", "))
}

pub(super) fn get_ephemerals(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        ephemerals: &'a [String],
    }
    let path = words.args.first().map_or("/", String::as_str);
    let ephemerals = &shell.client.ephemerals(path).at(path)?;
    if shell.is_json(words) {
        print_json(&JsonOutput { path, ephemerals });
    } else {
        print_line(&list(ephemerals));
    }
    Ok(())
}

pub(super) fn get_all_children_number(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        path: &'a str,
        all_children_number: i32,
    }
    let path = &words.args[0];
    let all_children_number = shell.client.all_children_number(path).at(path)?;
    if shell.is_json(words) {
        print_json(&JsonOutput { path, all_children_number });
    } else {
        print_line(&all_children_number.to_string());
    }
    Ok(())
}

pub(super) fn whoami(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        scheme: &'a str,
        user: &'a str,
    }
    let ids = shell.client.who_am_i().at("")?;
    if shell.is_json(words) {
        print_json(&ids.iter().map(|id| JsonOutput { scheme: id.scheme(), user: id.id() }).collect::<Vec<_>>());
        return Ok(());
    }
    print_line("Auth scheme: User");
    for id in ids {
        print_line(&format!("{}: {}", name(id.scheme()), name(id.id())));
    }
    Ok(())
}

pub(super) fn sync(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let path = &words.args[0];
    shell.client.sync(path).at(path)?;
    print_line("Sync is OK");
    Ok(())
}

pub(super) fn version(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct JsonOutput {
        quorate: &'static str,
        zookeeper: &'static str,
    }
    if shell.is_json(words) {
        print_json(&JsonOutput { quorate: version::QUORATE, zookeeper: version::ZOOKEEPER });
    } else {
        print_line(&format!("ZooKeeper CLI version: {}", version::full(false)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_dump_matches_zkcli() {
        let dump = hex_dump(b"0123456789abcdef\x00data1");
        let lines: Vec<&str> = dump.lines().collect();
        assert_eq!(lines[1], "         |  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f |");
        assert_eq!(lines[3], "|00000000| 30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66 |0123456789abcdef|");
        assert_eq!(lines[4], "|00000010| 00 64 61 74 61 31                               |.data1          |");
        assert_eq!((lines[0].len() + 17, lines[2].len()), (lines[5].len(), lines[5].len()));
        assert_eq!(hex_dump(b""), "");
    }
}
