//! The command line of `quorate cli`.

use std::ffi::OsString;

use clap::Args;
use quorate_config::args::{Credentials, Sasl, Tls};
use quorate_support::duration;

/// The examples that `--help` prints.
pub const SHELL_EXAMPLES: &str = "Examples:
  quorate cli                                              open a shell on localhost:2181; `help` lists its commands
  quorate cli -server 10.0.0.1:2181,10.0.0.2:2181/app      use several servers, with the chroot /app
  quorate cli ls -l /                                      run one command
  quorate cli --json get /config | jq .data                print JSON for scripts
  quorate cli -q get /config > config                      print only the data
  echo 'deleteall /old' | quorate cli                      read commands from a pipe
  quorate cli -server zk1:2281 --ca ca.pem --cert me.pem   use TLS with a client certificate

Commands, options, output and exit codes match ZooKeeper's zkCli.sh. Its options work with one dash or two.

Exit codes (of the last command): 0 success; 1 the command failed or its syntax is wrong (see `help COMMAND`);
2 invalid option of `quorate cli` itself; 127 unknown command; 130 interrupted by Ctrl-C.";

/// The options of `quorate cli`.
#[derive(Clone, Debug, Args)]
// An exported QUORATE_LOGIN is usually the super user, who would bypass the ACLs in every shell and script.
#[command(mut_arg("login", |login| login.help("Digest credentials, as with `addauth`; QUORATE_LOGIN does not apply here")))]
pub struct Shell {
    /// Servers to connect to: comma-separated host:port pairs, optionally followed by a chroot such as /app [default:
    /// QUORATE_CONNECT or QUORATE_PROFILE, then localhost:2181, then a `quorate dev` running in this directory]
    #[arg(long, value_name = "HOST:PORT")]
    pub server: Option<String>,
    /// Session timeout, such as 10s; a bare number is in milliseconds
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = timeout_ms)]
    pub timeout: u64,
    /// Allow a read-only connection to a server that has lost its quorum
    #[arg(short, long)]
    pub read_only: bool,
    /// Wait up to --timeout for a connection before running any command
    #[arg(long)]
    pub waitforconnection: bool,
    /// A Java client properties file; its TLS and SASL settings (zookeeper.client.secure, zookeeper.ssl.*,
    /// zookeeper.sasl.*) apply
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<String>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub tls: Tls,
    #[command(flatten)]
    pub(crate) sasl: Sasl,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    /// Print results as JSON, one object or list per line
    #[arg(long)]
    pub json: bool,
    /// Print only results, without the banner or watch events
    #[arg(short, long)]
    pub quiet: bool,
    /// A command to run, with its arguments; omit it to start an interactive shell
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

impl Shell {
    /// Returns whether the output is meant for scripts (`--json` or `--quiet`), which omits the banner.
    pub(crate) const fn is_plain(&self) -> bool {
        self.json || self.quiet
    }
}

fn timeout_ms(text: &str) -> Result<u64, String> {
    duration::parse(text, Some("milliseconds"), "1ms"..="2147483647ms").map(|timeout| timeout.as_millis() as u64)
}

/// The options that may be written with a single dash: zkCli's, and Quorate's own that may precede them. The flag is
/// true if the option takes a value.
const SINGLE_DASH_OPTIONS: [(&str, bool); 13] = [
    ("-server", true),
    ("-timeout", true),
    ("-client-configuration", true),
    ("-waitforconnection", false),
    ("-tls", false),
    ("-ca", true),
    ("-cert", true),
    ("-key", true),
    ("-login", true),
    ("-login-file", true),
    ("-jaas", true),
    ("-sasl-users", true),
    ("-kerberos", false),
];

/// Rewrites zkCli-style options of `quorate cli` (`-server`) to the two-dash form that clap expects. The shell command
/// and its arguments are not changed.
pub fn with_two_dashes(arguments: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut all: Vec<OsString> = arguments.into_iter().collect();
    if all.get(1).is_none_or(|word| word != "cli") {
        return all;
    }
    let mut at = 2;
    while let Some(word) = all.get(at).and_then(|word| word.to_str()).filter(|word| word.starts_with('-')) {
        let known = SINGLE_DASH_OPTIONS.iter().find(|(name, _)| word.trim_start_matches('-') == &name[1..]);
        let Some((name, has_value)) = known else {
            at += 1;
            continue;
        };
        all[at] = format!("-{name}").into();
        at += if *has_value { 2 } else { 1 };
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_dash_options_are_rewritten() {
        let words = |line: &str| {
            let words = with_two_dashes(line.split(' ').map(OsString::from));
            words.iter().map(|w| w.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            words("q cli -server -x -r -timeout 5 get -server /x"),
            "q cli --server -x -r --timeout 5 get -server /x"
        );
        assert_eq!(words("q cli --server a -waitforconnection"), "q cli --server a --waitforconnection");
        assert_eq!(words("q cli --ca a -timeout 5 ls -key"), "q cli --ca a --timeout 5 ls -key");
        assert_eq!(words("q serve -server"), "q serve -server");
    }
}
