//! The commands that operate on a running ensemble: `quorate cli`, `members`, `status`, `top`, `may-stop`, `word` and
//! `digest`.
//!
//! `quorate cli` has the commands, output and exit codes of ZooKeeper's zkCli (docs/cli.md). This package reaches
//! servers only over the network, or through the files of a stopped server. It must not depend on the daemon, the
//! console or the simulator.

mod admin;
pub mod args;
mod commands;
mod delete_all;
pub mod digest;
mod discovery;
mod editor;
mod ensemble;
mod follow;
mod force;
mod listing;
pub mod may_stop;
mod members;
mod quota;
mod read;
mod request;
mod resolve;
mod restore;
mod rollback;
mod screen;
mod session;
pub mod status;
mod table;
pub mod top;
mod transfer;
pub mod word;
mod words;
mod write;

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_client::failure::{At as _, Failure, Outcome};
use quorate_client::{Address, Client, Error, Login, Phase, Settings, terminal};
use quorate_config::args::DEFAULT_SERVER;
use quorate_config::client_tls::security;
use quorate_support::exit::Exit;
use quorate_support::input::{self, Limit};
use quorate_support::logging::print_error;
use quorate_support::output::print_line;

use editor::{Input, Terminal};
pub use members::members;
use screen::Screen;
use words::ParsedArgs;

/// The exit code for an unknown command, as in Unix shells.
const NOT_FOUND: u8 = 127;

/// How long the interactive shell waits for a connection before it shows the first prompt anyway.
const FIRST_PROMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that the shell keeps between commands.
struct Shell {
    options: args::Shell,
    /// The connection string, as the user typed it.
    host: String,
    client: Client,
    screen: Arc<Screen>,
    /// The lines entered so far, for `history` and `redo`. The last one is the line being run.
    history: Vec<String>,
    interrupt: Option<follow::Interrupt>,
    /// Whether this session has created ephemeral znodes.
    has_ephemerals: bool,
    is_quitting: bool,
}

/// Runs `quorate cli`.
pub fn shell(options: &args::Shell) -> ExitCode {
    if let Some(word) = options.command.first().filter(|word| word.starts_with('-')) {
        print_error(&format!("error: unexpected option {word}; `quorate cli --help` lists them"));
        return Exit::Invalid.into();
    }
    let code = match Shell::new(options.clone()) {
        Ok(mut shell) if options.command.is_empty() => shell.run_loop(),
        Ok(mut shell) => shell.run_once(),
        Err(failure) => report_failure(&failure),
    };
    code.into()
}

fn report_failure(failure: &Failure) -> u8 {
    terminal::print_failure(failure);
    failure.code
}

impl Shell {
    fn new(options: args::Shell) -> Outcome<Self> {
        let is_plain = options.is_plain();
        let screen = Arc::new(Screen::new(is_plain && !options.json, options.json));
        let host = options.server.as_deref().unwrap_or(DEFAULT_SERVER).to_owned();
        if !is_plain {
            print_line(&format!("Connecting to {host}"));
            if options.command.is_empty() {
                print_line("Welcome to ZooKeeper!");
                // zkCli prints a line here too, and scripts count the lines of the banner.
                print_line(if Self::is_interactive() { "Type `help` for help" } else { "JLine support is disabled" });
            }
        }
        let client = open(&options, &host, &screen)?;
        Ok(Self {
            options,
            host,
            client,
            screen,
            history: Vec::new(),
            interrupt: None,
            has_ephemerals: false,
            is_quitting: false,
        })
    }

    /// Returns whether standard input and standard output are both terminals.
    fn is_interactive() -> bool {
        io::stdin().is_terminal() && io::stdout().is_terminal()
    }

    fn is_json(&self, words: &ParsedArgs) -> bool {
        self.options.json || words.has("json")
    }

    /// Closes the current session and opens a new one.
    fn connect(&mut self, host: &str) -> Outcome {
        Address::parse(host)?;
        self.client.close();
        self.client = open(&self.options, host, &self.screen)?;
        host.clone_into(&mut self.host);
        Ok(())
    }

    /// Runs the single command given on the command line, and returns its exit code.
    fn run_once(&mut self) -> u8 {
        let words = self.options.command.clone();
        let code = self.run(&words).map_or_else(|failure| report_failure(&failure), |()| 0);
        // Like zkCli, leave the session open if it owns ephemeral znodes, so that they last until it expires.
        if !self.has_ephemerals {
            self.screen.silent.store(true, Ordering::Relaxed);
            self.client.close();
        }
        code
    }

    /// Runs commands from standard input until it ends, and returns the exit code of the last one.
    fn run_loop(&mut self) -> u8 {
        let ended = if Self::is_interactive() { self.run_interactive() } else { self.run_piped() };
        let code = ended.unwrap_or_else(|why| report_failure(&why.into()));
        if !self.is_quitting {
            self.screen.silent.store(true, Ordering::Relaxed);
            self.client.close();
        }
        code
    }

    fn run_piped(&mut self) -> Result<u8, String> {
        let mut code = 0;
        for line in std::iter::from_fn(|| input::read_line(io::stdin().lock(), Limit::SHELL_LINE).transpose()) {
            let line = line.map_err(|e| format!("standard input: {e}"))?;
            let text = String::from_utf8_lossy(&line);
            let command = text.split_whitespace().next().and_then(commands::find);
            match command.filter(|command| command.writes() && text.as_bytes() != line) {
                Some(command) => {
                    code = report_failure(
                        &command
                            .refuse("the line is not valid UTF-8")
                            .hint("convert it, or pass binary data with `set -b`"),
                    );
                }
                None => self.handle_line(&text, &mut code),
            }
            if self.is_quitting {
                break;
            }
        }
        Ok(code)
    }

    fn run_interactive(&mut self) -> Result<u8, String> {
        // Connecting is usually quick, so a short wait lets the first prompt show CONNECTED.
        if let Err(failure) = self.client.wait_for_connection(FIRST_PROMPT_TIMEOUT).at("") {
            report_failure(&failure);
        }
        let mut terminal = Terminal::new(self.client.clone(), &self.screen)?;
        let mut code = 0;
        while !self.is_quitting {
            let prompt = format!("[zk: {}({}) {}] ", self.host, self.client.phase().name(), self.history.len());
            match terminal.read(&prompt)? {
                Input::Line(line) => self.handle_line(&line, &mut code),
                Input::Interrupted => {}
                Input::End => break,
            }
            terminal.set_client(self.client.clone());
        }
        self.screen.set_editor(None);
        Ok(code)
    }

    fn handle_line(&mut self, line: &str, code: &mut u8) {
        if words::split(line).is_empty() {
            return;
        }
        self.history.push(line.trim_ascii().to_owned());
        let done = self.run_line(line);
        // `quit` keeps the exit code of the previous command.
        if !self.is_quitting {
            *code = done.map_or_else(|failure| report_failure(&failure), |()| 0);
        }
    }

    /// Splits a line into words and runs its command.
    fn run_line(&mut self, line: &str) -> Outcome {
        let (words, mistake) = words::split_checked(line);
        match (words.first().and_then(|word| commands::find(word)), mistake) {
            (Some(command), Some(mistake)) if command.writes() => Err(command.refuse(mistake)),
            _ => self.run(&words),
        }
    }

    /// Runs one command. The first word is its name.
    fn run(&mut self, words: &[String]) -> Outcome {
        let word = words.first().map(String::as_str).unwrap_or_default();
        let Some(command) = commands::find(word) else {
            let text = format!("{}\nCommand not found: Command not found {word}", commands::usage());
            return Err(Failure { code: NOT_FOUND, ..Failure::new(text) });
        };
        if !command.is_local() && self.client.phase() == Phase::Closed {
            if let Err(unknown @ Error::AuthFailed(_)) = self.client.wait_for_connection(Duration::ZERO) {
                return Err(unknown).at("");
            }
            // zkCli prints this to standard output, not to standard error.
            print_line("Not connected");
            return Err(Failure::new("").hint("use `connect` to open a new session"));
        }
        let words = command.parse(&words[1..])?;
        (command.run)(self, &words)
    }
}

fn open(options: &args::Shell, host: &str, screen: &Arc<Screen>) -> Outcome<Client> {
    let settings = Settings {
        address: Address::parse(host)?,
        timeout: Duration::from_millis(options.timeout),
        read_only: options.read_only,
        security: security(&options.tls, options.client_configuration.as_deref().map(Path::new))?,
        login: Login::of(&options.sasl, options.client_configuration.as_deref())?,
    };
    let screen = Arc::clone(screen);
    let client = Client::connect(settings, Box::new(move |event| screen.on_event(event)))?;
    if options.command.is_empty() {
        client.prefer_extensions();
    }
    if options.waitforconnection {
        client.wait_for_connection(Duration::from_millis(options.timeout)).at("")?;
    }
    if let Some(login) = options.credentials.given() {
        client.login("digest", login.as_bytes()).at("")?;
    }
    Ok(client)
}
