//! The command line of `quorate members`.
#![allow(rustdoc::broken_intra_doc_links, reason = "these doc comments are help text")]

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_config::args::{Credentials, Sasl, Target};
use quorate_core::config::MAX_SIZE;
use quorate_support::duration;

/// The examples that `--help` prints.
pub const MEMBERS_EXAMPLES: &str = "Examples:
  quorate members                                          list the members, their roles and the fault tolerance
  quorate members resize 5                                 with `serve --join`: make servers 1 to 5 the voters
  quorate members add 'server.4=10.0.0.4:2888:3888;2181'   add server 4, once it is running and follows the leader
  quorate members remove 4 --dry-run                       preview the removal of server 4
  quorate members replace 2 'server.5=10.0.0.5:2888:3888;2181'   replace a dead server in one reconfiguration
  quorate members lead 3                                   transfer leadership to server 3; writes pause briefly
  quorate members force zoo.cfg --dry-run                  all other servers are lost: preview continuing with this one
  quorate members resolve --admin zk1:8080 --dry-run       no leader, or a conflict: compare the servers' histories
  quorate members resolve --admin zk1:8080 --keep 1        continue with the history of server 1
  quorate members resolve zoo.cfg --keep 1                 the same on server 1 itself, without admin ports or the super user
  quorate members prepare-rollback zoo.cfg                 keep all sessions through a rollback to ZooKeeper or to 0.4.0

Membership changes need `serve --join` or reconfigEnabled=true, and WRITE permission on /zookeeper/config, which the
super user has. `lead` needs the four-letter words rqld and srvr in 4lw.commands.whitelist. The admin servers are used
by `resolve`, and to show why members do not serve.

Exit codes: 0 success (with --dry-run: the change is possible); 1 the change was refused, would lose quorum or is
not complete; 2 usage error.";

/// The options of `quorate members`.
#[derive(Debug, Args)]
#[command(mut_args = |arg| arg.global(true))]
pub struct Members {
    /// Show what the change would do, without making it
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Print the result as one JSON object
    #[arg(long)]
    pub(crate) json: bool,
    #[allow(missing_docs)]
    #[command(flatten, next_help_heading = "Connection")]
    pub target: Target,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub credentials: Credentials,
    #[command(flatten)]
    pub(crate) sasl: Sasl,
    #[command(subcommand)]
    pub(crate) command: Option<MembersCommand>,
}

impl Members {
    /// Returns whether the command works on the files of a server.
    #[must_use]
    pub const fn is_offline(&self) -> bool {
        use MembersCommand::{Force, PrepareRollback, Resolve};
        matches!(self.command, Some(Force { .. } | PrepareRollback { .. } | Resolve { file: Some(_), .. }))
    }

    /// Returns whether any option says how to reach running servers.
    pub(crate) fn has_connection(&self) -> bool {
        let Sasl { jaas, sasl_users, kerberos } = &self.sasl;
        let has_login = self.credentials.given().is_some() || jaas.is_some() || sasl_users.is_some() || *kerberos;
        has_login || !self.target.is_empty() || self.target.tls.is_wanted()
    }
}

/// The subcommands of `quorate members`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MembersCommand {
    /// List the members, their roles and how many failures the ensemble tolerates
    List,
    /// Add members, or change the role or addresses of existing members
    Add {
        /// Server lines of the form server.N=host:port:port[:participant|:observer];[host:]port
        #[arg(required = true, value_name = "LINE")]
        lines: Vec<String>,
    },
    /// Remove members
    Remove {
        /// The ids of the servers to remove (the N in server.N)
        #[arg(required = true, value_name = "ID")]
        ids: Vec<i64>,
    },
    /// Replace one member with another in a single reconfiguration
    Replace {
        /// The id of the server to remove
        #[arg(value_name = "ID")]
        id: i64,
        /// The server line of the new member, as for `add`
        #[arg(value_name = "LINE")]
        line: String,
    },
    /// Turn the last surviving server into a one-member ensemble. Run this on its machine while it is stopped
    #[command(after_help = "The options under Connection do not apply to a stopped server, and are refused.")]
    Force {
        /// The configuration file of the surviving server
        #[arg(value_name = "ZOO.CFG")]
        file: PathBuf,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Transfer leadership to a server
    Lead {
        /// The id of the new leader (the N in server.N)
        #[arg(value_name = "ID")]
        id: i64,
    },
    /// Give every client a session password that ZooKeeper accepts. Run this on one member before a rollback
    #[command(
        after_help = "The command uses the server's data directory, so the options under Connection are refused."
    )]
    PrepareRollback {
        /// The configuration file of a member that serves
        #[arg(value_name = "ZOO.CFG")]
        file: PathBuf,
        /// Go back to secret passwords, because there will be no rollback
        #[arg(long)]
        cancel: bool,
    },
    /// Unblock a server or an ensemble that cannot recover by itself: accept a loss, or choose between conflicting histories
    Resolve {
        /// Change the server with this configuration file, running or stopped, instead of using the admin servers. A
        /// damaged standalone server then goes on with what it can read
        #[arg(value_name = "ZOO.CFG")]
        file: Option<PathBuf>,
        /// The server whose history the ensemble continues with [default: the newest, unless histories conflict]
        #[arg(long, value_name = "ID")]
        keep: Option<i64>,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Set the number of voters of an ensemble that runs with `quorate serve --join`
    Resize {
        /// Servers 1 to N become the voters. Start new servers first, and stop removed ones afterwards
        #[arg(value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_SIZE)))]
        size: u32,
        /// Wait this long for the change. The leader also completes it later
        #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = |text: &str| duration::seconds(text, ..))]
        wait: u64,
    },
}
