//! `quorate may-stop`: tells scripts whether a server can be stopped safely now
//! (docs/operating.md#restart-a-server-safely).

mod member;

use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use quorate_client::admin::{AdminClient, Method};
use quorate_client::health::StopDecision;
use quorate_client::probe::Transport;
use quorate_config::client_tls::security;
use quorate_support::exit::Exit;
use quorate_support::logging::{escaped, print_error};
use quorate_support::output::print_line;
use serde::Deserialize;

use self::member::LocalMember;
use crate::admin::DEFAULT_ADDRESS;
pub use crate::admin::DEV_CONFIG;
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
pub fn may_stop(options: &MayStop) -> ExitCode {
    report(options, |response| {
        let server = response.server.map(|sid| format!("s{sid}: ")).unwrap_or_default();
        let [short, why] = [&response.short, &response.why].map(|text| text.as_deref().unwrap_or_default());
        print_line(&escaped(&format!("{server}{short}. {why}")));
    })
}

/// Runs `quorate may-stop --json`.
pub fn may_stop_as_json(options: &MayStop) -> ExitCode {
    report(options, |MayStopResponse { server, answer, short, why, error }| {
        let may_stop = error.is_none();
        print_json(
            &serde_json::json!({ "server": server, "may_stop": may_stop, "answer": answer, "short": short, "why": why }),
        );
    })
}

fn report(options: &MayStop, print: impl FnOnce(&MayStopResponse)) -> ExitCode {
    match final_answer(options) {
        Ok(response) => {
            print(&response);
            if response.error.is_none() { Exit::Clean.into() } else { Exit::Unexpected.into() }
        }
        Err(why) => {
            print_error(&why);
            Exit::Invalid.into()
        }
    }
}

fn final_answer(options: &MayStop) -> Result<MayStopResponse, String> {
    // A member's own TLS settings apply unless the command line has others. JVMFLAGS may hold settings for the client
    // port.
    let uses_client_tls = options.config.is_none() || options.tls.is_wanted();
    let security = if uses_client_tls { security(&options.tls, None)? } else { None };
    let member = options.config.as_deref().map(|file| LocalMember::load(file, security.clone())).transpose()?;
    let address = if options.address.is_empty() { DEFAULT_ADDRESS } else { &options.address };
    let admin = AdminClient::parse(address, Transport::of(security.as_deref()))?;
    let ask = || match &member {
        Some(Some(member)) if options.wait > 0 => member.ask_in_turn(),
        Some(Some(member)) => member.ask(),
        Some(None) => Ok(MayStopResponse::not_a_member()),
        None if options.address.is_empty() => {
            let answer = ask_admin(&admin, options.server);
            answer.map_err(|why| {
                format!("{why}. For a server on another port, pass --admin HOST:PORT or --config zoo.cfg")
            })
        }
        None => ask_admin(&admin, options.server),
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
