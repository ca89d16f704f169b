//! `quorate may-stop`: tells scripts whether a server can be stopped safely now
//! (docs/operating.md#restart-a-server-safely).

mod member;

use std::thread;
use std::time::{Duration, Instant};

use quorate_client::admin::{AdminClient, Method};
use quorate_client::health::StopDecision;
use quorate_client::probe::Transport;
use quorate_config::admin_address::host_of;
use quorate_config::client_tls::security;
use quorate_support::exit::Exit;
use quorate_support::logging::{escaped, print_error};
use quorate_support::output::print_line;
use serde::Deserialize;
use serde_json::json;

use self::member::LocalMember;
use crate::admin::DEFAULT_ADDRESS;
use crate::args::MayStop;
use crate::screen::print_json;

/// The timeout for the queried admin server, which in turn waits for the other members.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay between attempts with `--wait`.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The response of the admin command `/commands/may_stop`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MayStopResponse {
    server: Option<i64>,
    /// The name of a [`StopDecision`].
    answer: String,
    short: Option<String>,
    why: Option<String>,
    error: Option<String>,
}

impl MayStopResponse {
    fn not_a_member() -> Self {
        let (short, why) = ("It is not a member", "The configuration has no server.N line for the id in myid.");
        let answer = StopDecision::Down.name().to_owned();
        Self { answer, short: Some(short.to_owned()), why: Some(why.to_owned()), ..Self::default() }
    }

    fn is(&self, may: StopDecision) -> bool {
        self.answer == may.name()
    }
}

/// Asks whether the member with the id `server` may stop. `None` means the queried server itself.
fn ask_admin(admin: &AdminClient, server: Option<i64>) -> Result<MayStopResponse, String> {
    let server = server.map(|sid| format!("?server={sid}")).unwrap_or_default();
    let sent = admin.with_timeout(RESPONSE_TIMEOUT).send(Method::GET, &format!("may_stop{server}"));
    // A no comes with an error too.
    let response: MayStopResponse = sent.and_then(|mut response| response.json()).map_err(|e| e.to_string())?;
    if response.short.is_none() {
        let why = response.error.as_deref().unwrap_or("the server does not support the command may_stop");
        return Err(format!("{}: {why}; expected the admin server of a running quorate", admin.address));
    }
    Ok(response)
}

/// Runs `quorate may-stop`, which retries until the answer is yes or `--wait` has elapsed.
#[must_use]
pub fn may_stop(options: &MayStop) -> Exit {
    let Ok(response) = final_answer(options).inspect_err(|why| print_error(why)) else { return Exit::Invalid };
    let MayStopResponse { server, answer, short, why, error } = response;
    let may_stop = error.is_none();
    if options.json {
        print_json(&json!({ "server": server, "may_stop": may_stop, "answer": answer, "short": short, "why": why }));
    } else {
        let server = server.map(|sid| format!("s{sid}: ")).unwrap_or_default();
        print_line(&escaped(&format!("{server}{}. {}", short.unwrap_or_default(), why.unwrap_or_default())));
    }
    if may_stop { Exit::Clean } else { Exit::Unexpected }
}

fn final_answer(options: &MayStop) -> Result<MayStopResponse, String> {
    let target = &options.target;
    if target.admin.len() > 1 || target.server.len() > 1 {
        return Err("the answer is about one server; name only that one, and choose another member with --id".into());
    }
    let beside_client_port = target.server.first().map(|server| format!("{}:8080", host_of(server)));
    let address = target.admin.first().or(beside_client_port.as_ref());
    // A member's own TLS settings apply unless the command line has others. JVMFLAGS may hold settings for the client
    // port.
    let uses_client_tls = options.config.is_none() || target.tls.is_wanted();
    let security = if uses_client_tls { security(&target.tls, None)? } else { None };
    let member = options.config.as_deref().map(|file| LocalMember::load(file, security.clone())).transpose()?;
    let admin =
        AdminClient::parse(address.map_or(DEFAULT_ADDRESS, String::as_str), Transport::of(security.as_deref()))?;
    let ask = || match &member {
        Some(Some(member)) if options.wait > 0 => member.ask_in_turn(),
        Some(Some(member)) => member.ask(),
        Some(None) => Ok(MayStopResponse::not_a_member()),
        None if address.is_none() => {
            let answer = ask_admin(&admin, options.id);
            answer.map_err(|why| {
                format!("{why}. For a server on another port, pass --admin HOST:PORT or --config zoo.cfg")
            })
        }
        None => ask_admin(&admin, options.id),
    };
    let (began, wait) = (Instant::now(), Duration::from_secs(options.wait));
    loop {
        let is_last = began.elapsed() >= wait;
        let result = ask();
        if is_last || result.as_ref().is_ok_and(|response| response.error.is_none()) {
            return result;
        }
        thread::sleep(RETRY_INTERVAL.min(wait.saturating_sub(began.elapsed())));
    }
}
