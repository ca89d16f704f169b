//! Keeps the public paths of released versions working after their items were moved or renamed.
//!
//! Each module here is re-exported, hidden, by the module whose former names it holds. New code must not use these
//! names.
#![allow(missing_docs)]

pub(crate) mod root {
    pub mod audit {
        pub use quorate_daemon::audit::{console, server, write};
    }

    pub mod bench {
        pub use quorate_bench::{BenchSettings as Setting, GROUP_NAMES, VALUE, bench, rounds};

        pub mod bare {
            pub use quorate_bench::bare::sends;
        }

        pub mod client {
            pub use quorate_bench::client::{Session, read_frame};
        }

        pub mod crowd {
            pub use quorate_bench::client_pool::{
                BACKLOG, ClientPool as Crowd, ConnectionEvent as News, MakeRequest as Make,
            };
        }

        pub mod failover {
            pub use quorate_bench::failover::measure;
        }

        pub mod footprint {
            pub use quorate_bench::footprint::measure;
        }

        pub mod handshakes {}

        pub mod latency {
            pub use quorate_bench::latency::measure;
        }

        pub mod load {
            pub use quorate_bench::load::{Kind, Load, MULTI, Until, WIDE, WIDE_CHILDREN};
        }

        pub mod questions {
            pub use quorate_bench::admin_load::measure;
        }

        pub mod report {
            pub use quorate_bench::report::{Report, Row, Threshold as Floor};
        }

        pub mod request {
            pub use quorate_bench::request::{
                ReplyHeader, Request, SESSION_TIMEOUT_MS, connect_request as hello, expect_session,
            };
        }

        pub mod scale {
            pub use quorate_bench::scale::{SIZES, measure};
        }

        pub mod servers {
            pub use quorate_bench::servers::{
                Against, Ensemble, EnsembleOptions as Shape, Side, connections, connections_of_both_ends, cpu_seconds,
            };
        }

        pub mod storm {
            pub use quorate_bench::storm::{measure, visits};
        }

        pub mod throughput {
            pub use quorate_bench::throughput::{children, ensemble, ephemeral, get, multi, recording, set, tls};
        }

        pub mod tls {}

        pub mod watchers {
            pub use quorate_bench::watchers::{fan_out, recursive};
        }

        pub mod watches {
            pub use quorate_bench::watches::measure;
        }
    }

    pub use crate::args as cli;

    pub mod config {
        pub use quorate_config::{Environment, ServerConfig, from_arguments, load};
        pub use quorate_net::Bind as ListenAddress;

        pub mod client {
            pub use quorate_config::client::{ClientSettings, Properties};
        }

        pub mod console {
            pub use quorate_config::console::{Console, Writes};
        }

        pub mod dynamic {
            pub use quorate_config::dynamic::{COPY_OF_LOG, DynamicFiles, replace};
        }

        pub mod flags {
            pub use quorate_config::flags::{Flags, parse};
        }

        pub mod http {
            pub use quorate_config::http::{
                Http, HttpPort, HttpSettings, PROMETHEUS, REDACTED as BLANK, is_secret, without_secrets,
            };
        }

        pub mod jaas {
            pub use quorate_config::jaas::{Module, Section, parse, path};
        }

        pub mod key {
            pub use quorate_config::key::{Key, Property, Rule, TRUE_OR_FALSE};
        }

        pub mod logins {
            pub use quorate_config::logins::{Kerberos, LoginSettings, Logins};
        }

        pub mod members {
            pub use quorate_config::members::{MemberLine as Line, hexadecimal, is_member_key, parse};
        }

        pub mod paths {
            pub use quorate_config::paths::VERSION_DIR;
        }

        pub mod principals {
            pub use quorate_config::principals::{Principals, Rules};
        }

        pub mod problem {
            pub use quorate_config::problem::{ConfigError, Origin, Problem, syntax_hint as habit};
        }

        pub mod properties {
            pub use quorate_config::properties::{Entry, Properties, parse};
        }

        pub mod reference {
            pub use quorate_config::reference::page;
        }

        pub mod settings {
            pub use quorate_config::settings::Settings;
        }

        pub mod table {
            pub use quorate_config::table::{GROUPS, all, find, is_property_name, similar};
        }

        pub mod tickets {
            pub use quorate_config::kerberos::{Kerberos, Source, Tickets, check_feature};
        }

        pub mod tls {
            pub use quorate_config::tls::{HttpTls, Tls};
        }
    }

    pub mod console {
        pub use quorate_console::{CONNECTIONS_MAX, Console};
    }

    pub mod crew {
        pub use crate::dev::cluster::{ClusterControl as Stop, DevCluster as Crew};
    }

    pub mod data_dir {
        pub use quorate_config::data_dir::{SIDE_DIR, VERSION_DIR, prepare};
        pub use quorate_net::disk::DirLock as Claim;
    }

    pub mod encoding {
        pub use quorate_support::encoding::{Encoding, Text, as_utf8, decode, latin1};
    }

    pub mod events {
        pub use quorate_daemon::events::EventLog;
    }

    pub mod exit {
        pub use quorate_support::exit::{Exit, SimExit};
    }

    pub mod files {
        pub use quorate_inspect::{history, log, snapshot};
    }

    pub mod four_letter {
        pub use quorate_daemon::status::four_letter::{
            NOT_SERVING, environment_values, operation, peer_state, refusal, response as answer,
        };
    }

    pub mod host {
        pub use quorate_daemon::host::{
            AdminAction as Deed, EventListener as Listener, Killed, Query as Question, ServerHost,
        };
    }

    pub mod http {
        pub use quorate_daemon::http::{
            BindError as PortTaken, CONNECTIONS_MAX, ConnectionHandler as Neighbour, Listeners as Doors,
            RunningServer as Running, Stream, open,
        };
    }

    #[cfg(feature = "kerberos")]
    pub mod kerberos {
        pub use quorate_daemon::kerberos::worker::start;
    }

    pub mod logging {
        pub use quorate_support::logging::{
            LogFormat, LogTarget, TARGET, log_panics, print_error as complain, set_process_id, set_thread_id, start,
        };
    }

    pub mod may_stop {
        pub use quorate_shell::may_stop::may_stop;
    }

    pub mod member_files {
        pub use quorate_daemon::member_files::MemberFiles;
    }

    pub mod metrics {
        pub use quorate_daemon::metrics::{
            Advanced, Basic, Counter, Labelled, LabelledSummary, MetricValue as Figure, Metrics, Summary, average,
            family, histogram,
        };
    }

    pub mod notify {
        pub use quorate_daemon::notify::ServiceManager as Supervisor;
    }

    pub mod output {
        pub use quorate_support::output::{
            check_dir_writable as ready_dir, check_writable as ready, is_output_lost, print, print_bytes, print_line,
            usage,
        };
    }

    pub mod past {
        pub use quorate_daemon::status::history::{History as Past, HistoryEntry as Moment, RolePeriod as Stay};
    }

    pub mod process {
        pub use quorate_support::process::{
            Memory, cpu, host_name, max_files, memory, open_files, os_release, thread_cpu,
        };
    }

    pub mod recording {
        pub use quorate_config::DEFAULT_RECORD_MIB as DEFAULT_MIB;
        pub use quorate_recording::{MAGIC, RecordTo, Recorded, build_id as build, with_suffix as beside};

        pub mod codec {
            pub use quorate_recording::codec::{Reader, put_bytes, put_number, put_signed};
        }

        pub mod digest {
            pub use quorate_recording::digest::Digest;
        }

        pub mod format {
            pub use quorate_recording::format::{
                Call, END, FAMILY, FRAME_HEAD, Header, MAGIC, PreviousTime as Last, StartPoint as Begins,
                describe_writer as writer, frame_head, get_call, put_call,
            };
        }

        pub mod lane {
            pub use quorate_sim_cli::recording::lane::{LANES, Lane};
        }

        pub mod parts {
            pub use quorate_recording::parts::{Part, all, replay_start as first_to_step};
        }

        pub mod read {
            pub use quorate_recording::read::{Recording, RecordingDamage as Flaw, Step};
        }

        pub mod replay {
            pub use quorate_sim_cli::recording::replay::{Replayed, is_recording, replay};
        }
    }

    pub mod security {
        pub use quorate_config::client_tls::security;
    }

    pub mod shell {
        pub use quorate_shell::{members, shell};
    }

    pub mod signals {
        pub use quorate_support::signals::{Stop, on_stop};
    }

    pub mod sim {
        pub use quorate_sim_cli::{SimExit, sim};

        pub use crate::args::sim as args;

        pub mod bench {
            pub use quorate_sim_cli::bench::bench;
        }

        pub mod campaign {
            pub use quorate_sim_cli::campaign::{
                Amount, Ended, FLOOR_RUNS, Failure, KindCount, SCHEMA, Settings, Shard, Span, Summary,
            };
        }

        pub mod exhaust {
            pub use quorate_sim_cli::exhaust::{Round, exhaust, replay, round};
        }

        pub mod findings {
            pub use quorate_sim_cli::findings::{differences, file_of, save_failure};
        }

        pub mod freeze {
            pub use quorate_sim_cli::freeze::{Frozen, run};
        }

        pub mod fuzz {
            pub use quorate_sim_cli::fuzz::{Plan, Stop, conclude, fuzz, run_plan};
        }

        pub mod merge {
            pub use quorate_sim_cli::merge::merge;
        }

        pub mod minimise {
            pub use quorate_sim_cli::minimise::{Bounds, Minimised, minimise, minimised_path as file_beside, run};
        }

        pub mod mutants {
            pub use quorate_sim_cli::mutants::{
                Cost, SearchEvent as News, SearchOptions as Hunt, SearchResult as Hunted, mutants, replays,
                search as hunt,
            };

            pub mod table {
                pub use quorate_sim_cli::mutants::table::{Entry, Kill, markdown, totals};
            }
        }

        pub use crate::sim::seed_run as one;

        pub use crate::output;

        pub mod picture {
            pub use quorate_sim_cli::picture::{DiagramInfo as About, page, write};
        }

        pub mod reach {
            pub use quorate_sim_cli::reach::Reach;
        }

        pub mod replay {
            pub use quorate_sim_cli::replay::{differences, file_of, replay, run, save_failure, write_diagram as draw};
        }

        pub mod report {
            pub use quorate_sim_cli::report::{Replayed, RunJson as Line, json, save, save_text, text as words};
        }

        pub mod seed_run {
            pub use quorate_sim_cli::seed_run::{
                Connections, RunResult as Ran, binary, can_plant, quiet_panics, run, run_in_modes as run_ways,
                run_with_options as run_seen, spec_of,
            };
        }

        pub mod shown {
            pub use quorate_sim_cli::shown::{run_with_output as shown, write_diagram as draw};
        }

        pub mod source {
            pub use quorate_sim_cli::source::{file, read, seed_or_file};
        }
    }

    pub mod source {
        pub use quorate_daemon::status::peer::{PeerStatusProvider as PeerSource, dir_sizes};
    }

    pub mod standing {
        pub use quorate_client::health::{
            Finding, Measurement as Figure, Quorum, RestartStep as Step, ServerState as Seen, Severity as Level,
            StopAdvice as Answer, StopDecision as May, Verdict, findings, format_duration as duration, may_stop,
            restart_order as order, verdict,
        };
    }

    pub mod ticket_desk {
        pub use quorate_daemon::kerberos::queue::{GssapiQueue as TicketDesk, GssapiRequest as Question, HostNames};
    }

    #[cfg(feature = "kerberos")]
    pub mod tickets {
        pub use quorate_config::gssapi::{Acceptor, AcceptorStep as Heard, Initiator, Service, key};
    }

    pub mod time_text {
        pub use quorate_support::time_text::{Utc, now_ms};
    }

    pub mod tls {
        pub use quorate_tls::{
            Certificate, ClientAuth, ClientTls as Security, Host, HostRules, Keys, LoadedStores as Loaded,
            PortGroup as Family, Secret, StoreSettings, TlsConfigError as Wrong, TlsSettings, TlsStream as Secured,
            Version, now_ms, provider, watch,
        };
    }

    pub mod typed {
        pub use crate::dev::control::{listen, read_stdin as follow, send_command as tell};
    }

    pub mod version {
        pub use quorate_support::version::{QUORATE, ZOOKEEPER, full};
    }

    pub mod views {
        pub use quorate_daemon::status::{
            Connection, ConnectionSession, DirSizes, ExpiryBucket, Gauges, Latency, LeaderGauges, Overview, Sessions,
            Sizes, StatusProvider as Source, WatchTotals, gauge_values as figures,
        };
    }
}

pub(crate) mod args {
    pub mod bench {
        pub use quorate_bench::args::{Against, Bench, GROUP_NAMES};
    }

    pub mod cli {
        pub use quorate_shell::args::cli::{Shell, with_two_dashes};
    }

    pub mod history {
        pub use quorate_inspect::args::history::History;
    }

    pub mod log {
        pub use quorate_inspect::args::log::{Cut, Log, LogCommand};
    }

    pub mod may_stop {
        pub use quorate_shell::args::may_stop::MayStop;
    }

    pub mod members {
        pub use quorate_shell::args::members::{Members, MembersCommand as Deed};
    }

    pub mod sasl {
        pub use quorate_config::args::Sasl;
    }

    pub mod sim {
        pub use quorate_sim_cli::args::{
            Common, Connections, Exhaust, Freeze, Fuzz, Merge, Minimise, Mutants, Replay, Run, Shard, Sim, SimBench,
            SimCommand, Span, TraceOptions as Shown,
        };
    }

    pub mod snapshot {
        pub use quorate_inspect::args::snapshot::{Restore, Snapshot, SnapshotCommand};
    }

    pub mod tls {
        pub use quorate_config::args::Tls;
    }
}

pub(crate) mod dev {
    pub use crate::dev::plan::Member;
}

pub(crate) mod member {
    pub use crate::member::build_killable as build_mortal;
}

pub(crate) mod serve {
    pub use crate::dev::dev;
    pub use quorate_support::output::{is_output_lost, print, print_line};
}

// Released as unwind safe. The cluster's state is behind locks that stay usable after a panic.
impl std::panic::UnwindSafe for crate::dev::cluster::ClusterControl {}
impl std::panic::RefUnwindSafe for crate::dev::cluster::ClusterControl {}
