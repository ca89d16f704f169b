//! The shell commands `config` and `reconfig`, which show and change the ensemble's dynamic configuration.

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_config::properties;
use quorate_core::config::Member;
use quorate_core::ids::Sid;
use quorate_support::input::{self, Limit};
use quorate_support::output::print_line;
use quorate_support::text::name;
use serde::Serialize;

use crate::Shell;
use crate::read::print_stat;
use crate::screen::print_json;
use crate::words::ParsedArgs;

const CONFIG: &str = "/zookeeper/config";

/// Splits a dynamic configuration into key-value pairs: the server lines and the version.
fn entries(text: &str) -> Vec<(&str, &str)> {
    text.lines().filter_map(|line| line.split_once('=')).map(|(key, value)| (key.trim(), value.trim())).collect()
}

/// Returns the plaintext client address in the value of a `server.N` line.
fn client_address(server: &str) -> Option<String> {
    Some(Member::parse(Sid(0), server).ok()?.client?.to_string())
}

pub(super) fn config(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    #[derive(Serialize)]
    struct Server<'a> {
        server: &'a str,
        address: &'a str,
        client_address: Option<String>,
    }
    #[derive(Serialize)]
    struct JsonOutput<'a> {
        version: Option<&'a str>,
        servers: Vec<Server<'a>>,
    }
    let (data, stat) = shell.client.at_root().get(CONFIG, words.has("w")).at(CONFIG)?;
    let names_ports = words.has("c") || shell.is_json(words);
    let data = if names_ports { shell.client.members().at(CONFIG)? } else { data };
    let text = data.map_or_else(|| "null".to_owned(), |data| String::from_utf8_lossy(&data).into_owned());
    let entries = entries(&text);
    let version = entries.iter().find(|(key, _)| *key == "version").map(|(_, version)| *version);
    let servers = entries.iter().filter(|(key, _)| key.starts_with("server."));
    if shell.is_json(words) {
        let servers = servers.map(|(key, address)| Server {
            server: &key["server.".len()..],
            address,
            client_address: client_address(address),
        });
        let servers = servers.collect();
        print_json(&JsonOutput { version, servers });
        return Ok(());
    }
    if words.has("c") {
        let clients: Vec<String> = servers.filter_map(|(_, address)| client_address(address)).collect();
        print_line(&name(&format!("{} {}", version.unwrap_or_default(), clients.join(","))));
    } else {
        print_lines(&text);
    }
    if words.has("s") {
        print_stat(&stat);
    }
    Ok(())
}

fn print_lines(text: &str) {
    print_line(&text.split('\n').map(name).collect::<Vec<_>>().join("\n"));
}

pub(super) fn reconfig(shell: &mut Shell, words: &ParsedArgs) -> Outcome {
    let is_bulk = words.has("file") || words.has("members");
    let is_incremental = words.has("add") || words.has("remove");
    if is_bulk && is_incremental {
        return Err(Failure::new(
            "Can't use -file or -members together with -add or -remove (mixing incremental and non-incremental modes \
             is not allowed)",
        ));
    }
    if words.has("file") && words.has("members") {
        return Err(Failure::new("Can't use -file and -members together (conflicting non-incremental modes)"));
    }
    if !is_bulk && !is_incremental {
        return Err(
            Failure::new("reconfig needs -file, -members, -add or -remove").hint("`help reconfig` shows the syntax")
        );
    }
    let version = match words.value("v") {
        Some(text) => i64::from_str_radix(text, 16).map_err(|_| {
            format!("-v must be followed by a long (configuration version), as `config` shows it, not {text:?}")
        })?,
        None => -1,
    };
    let lower = |option: &str| words.value(option).map(str::to_lowercase);
    let members = match words.value("file") {
        Some(file) => Some(members_of(file)?),
        None => lower("members"),
    };
    let (joining, leaving) = (lower("add"), lower("remove"));
    let response =
        shell.client.reconfigure(joining.as_deref(), leaving.as_deref(), members.as_deref(), version).at("")?;
    print_line("Committed new configuration:");
    print_lines(&String::from_utf8_lossy(&response.0.unwrap_or_default()));
    if words.has("s") {
        print_stat(&response.1);
    }
    Ok(())
}

/// Reads the server lines of a configuration file.
fn members_of(file: &str) -> Result<String, String> {
    let bytes = input::read(file, Limit::CONFIGURATION).map_err(|e| format!("Error processing {file}: {e}"))?;
    let found = properties::parse(file, &bytes)
        .map_err(|problems| problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))?;
    let servers = found.entries.iter().filter(|entry| entry.key.starts_with("server."));
    let lines: Vec<String> = servers.map(|entry| format!("{}={}", entry.key, entry.value)).collect();
    if lines.is_empty() {
        Err(format!("Error processing {file}: it has no server.N=... line"))
    } else {
        Ok(lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_address_is_extracted() {
        let client = |server| client_address(server).unwrap_or_default();
        assert_eq!(client("127.0.0.1:1:2:participant;127.0.0.1:3"), "127.0.0.1:3");
        assert_eq!(client("a:1:2;3"), "0.0.0.0:3");
        assert_eq!(client("a:1:2|b:1:2;[::1]:3;4"), "[::1]:3");
        assert_eq!(client("a:1:2"), "");
    }
}
