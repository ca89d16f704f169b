//! The command line of `quorate members`.
#![allow(rustdoc::broken_intra_doc_links, reason = "these doc comments are help text")]

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_config::args::{Sasl, Tls};

/// The examples that `--help` prints.
pub const MEMBERS_EXAMPLES: &str = "Examples:
  quorate members                                          list the members, their roles and the fault tolerance
  quorate members add 'server.4=10.0.0.4:2888:3888;2181'   add server 4, once it is running and follows the leader
  quorate members remove 4 --dry-run                       preview the removal of server 4
  quorate members replace 2 'server.5=10.0.0.5:2888:3888;2181'   replace a dead server in one reconfiguration
  quorate members lead 3                                   transfer leadership to server 3; writes pause briefly
  quorate members force zoo.cfg --dry-run                  all other servers are lost: preview continuing with this one
  quorate members resolve --admin zk1:8080 --dry-run       no leader, or a conflict: compare the servers' histories
  quorate members resolve --admin zk1:8080 --keep 1        continue with the history of server 1
  quorate members resolve zoo.cfg --keep 1                 the same on each stopped server, without admin ports or the super user

Membership changes need reconfigEnabled=true on the servers and WRITE permission on /zookeeper/config. Pass
--login super:PASSWORD, or set QUORATE_LOGIN to hide the password from other users of this machine. `lead` needs the
four-letter words rqld and srvr in 4lw.commands.whitelist.

Exit codes: 0 success (with --dry-run: the change is possible); 1 the change was refused or would lose quorum;
2 usage error.";

/// The options of `quorate members`.
#[derive(Debug, Args)]
pub struct Members {
    /// Servers to connect to: comma-separated host:port pairs.
    /// QUORATE_CONNECT, or a `quorate dev` running in this directory, can replace the default
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:2181", global = true)]
    pub server: String,
    /// Digest credentials to authenticate with
    #[arg(long, value_name = "USER:PASSWORD", global = true)]
    pub login: Option<String>,
    /// Admin servers, for `resolve` and to show why members do not serve [default: port 8080 on the hosts of --server]
    #[arg(long, value_name = "HOST:PORT[/PATH]", value_delimiter = ',', global = true)]
    pub admin: Vec<String>,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub tls: Tls,
    #[allow(missing_docs)]
    #[command(flatten)]
    pub sasl: Sasl,
    /// Show what the change would do, without making it
    #[arg(long, global = true)]
    pub dry_run: bool,
    /// Print the result as one JSON object
    #[arg(long, global = true)]
    pub json: bool,
    /// The subcommand to run. The default is `list`.
    #[command(subcommand)]
    pub deed: Option<MembersCommand>,
}

/// The subcommands of `quorate members`.
#[derive(Clone, Debug, Subcommand)]
pub enum MembersCommand {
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
    /// Unblock an ensemble that cannot recover by itself: readmit empty, damaged or doubtful voters, or choose between
    /// conflicting histories
    Resolve {
        /// Change the stopped server with this configuration file, instead of using the admin servers
        #[arg(value_name = "ZOO.CFG")]
        file: Option<PathBuf>,
        /// The server whose history the ensemble continues with [default: the newest, unless histories conflict]
        #[arg(long, value_name = "ID")]
        keep: Option<i64>,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}
