//! The interactive line editor, with completion of commands and paths, and a persistent history.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;

use quorate_client::Client;
use quorate_client::paths;
use quorate_support::input::{self, Limit};
use quorate_support::text::name;
use rustyline::completion::{Completer, Pair};
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{Config, Context, Editor, ExternalPrinter as _, Helper};

use crate::commands::{COMMANDS, is_secret};
use crate::screen::Screen;
use crate::words;

/// The number of history lines that are kept between runs of the shell.
const LINES_MAX: usize = 1000;

/// Completes the first word as a command and words that begin with a slash as paths.
struct Completion {
    client: Client,
}

impl Completion {
    fn paths(&self, word: &str) -> Vec<Pair> {
        let (parent, start) = word.rsplit_once('/').unwrap_or(("", word));
        let parent = if parent.is_empty() { "/" } else { parent };
        // A znode whose children cannot be listed offers no completions.
        let mut names = self.client.children(parent, false).map(|(names, _)| names).unwrap_or_default();
        names.sort_unstable();
        // Skip names with control characters, which cannot be typed.
        let names = names.into_iter().filter(|child| child.starts_with(start) && name(child) == child.as_str());
        names
            .filter_map(|child| {
                Some(Pair { replacement: words::quote(&paths::child(parent, &child))?, display: child })
            })
            .collect()
    }
}

impl Completer for Completion {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (start, word) = words::last_word(&line[..pos]);
        let word = word.as_str();
        let first = line[..start].trim();
        let found = if word.starts_with('/') {
            self.paths(word)
        } else if first.is_empty() || first == "help" {
            let names = COMMANDS.iter().map(|c| c.name).filter(|name| name.starts_with(word));
            names.map(|name| Pair { display: name.to_owned(), replacement: format!("{name} ") }).collect()
        } else {
            Vec::new()
        };
        Ok((start, found))
    }
}

impl Hinter for Completion {
    type Hint = String;
}
impl Highlighter for Completion {}
impl Validator for Completion {}
impl Helper for Completion {}

/// The result of reading one line from the terminal.
pub(super) enum Input {
    Line(String),
    /// The user discarded the line with Ctrl-C.
    Interrupted,
    /// The user ended the input with Ctrl-D.
    End,
}

/// A terminal with a line editor.
pub(super) struct Terminal {
    editor: Editor<Completion, MemHistory>,
    file: Option<PathBuf>,
}

/// Returns the path of the history file, `$XDG_STATE_HOME/quorate/cli-history`. The variable defaults to
/// `~/.local/state`.
fn history_file() -> Option<PathBuf> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")))?;
    Some(state.join("quorate/cli-history"))
}

impl Terminal {
    pub(super) fn new(client: Client, screen: &Screen) -> Result<Self, String> {
        let init_error = |e: ReadlineError| format!("cannot initialise the terminal: {e}");
        let config = Config::builder().auto_add_history(false).build();
        let history = MemHistory::with_config(&config);
        let mut editor = Editor::with_history(config, history).map_err(init_error)?;
        editor.set_helper(Some(Completion { client }));
        // Watch events are printed from a separate thread, because the session thread must never block on the terminal.
        if let Ok(mut printer) = editor.create_external_printer() {
            let (sender, texts) = mpsc::channel::<String>();
            let print = move || texts.into_iter().for_each(|text| _ = printer.print(text));
            if thread::Builder::new().name("events".into()).spawn(print).is_ok() {
                screen.set_editor(Some(sender));
            }
        }
        let file = history_file();
        let text = file.as_ref().and_then(|file| input::read_text(file, Limit::HISTORY).ok()).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let kept = &lines[lines.len().saturating_sub(LINES_MAX)..];
        for line in kept {
            let _ = editor.add_history_entry(*line);
        }
        if let Some(file) = file.as_ref().filter(|_| lines.len() > 2 * LINES_MAX) {
            // A failure is ignored: it only leaves the history file longer than intended.
            let _ = fs::write(file, kept.join("\n") + "\n");
        }
        Ok(Self { editor, file })
    }

    /// Sets the client that path completion uses.
    pub(super) fn set_client(&mut self, client: Client) {
        self.editor.set_helper(Some(Completion { client }));
    }

    pub(super) fn read(&mut self, prompt: &str) -> Result<Input, String> {
        match self.editor.readline(prompt) {
            Ok(line) => {
                self.add_to_history(&line);
                Ok(Input::Line(line))
            }
            Err(ReadlineError::Interrupted) => Ok(Input::Interrupted),
            Err(ReadlineError::Eof) => Ok(Input::End),
            Err(e) => Err(format!("cannot read from the terminal: {e}")),
        }
    }

    /// Adds a line to the history and the history file, unless it may contain a password or starts with a space.
    fn add_to_history(&mut self, line: &str) {
        if line.trim().is_empty() || line.starts_with(' ') || is_secret(line) {
            return;
        }
        let _ = self.editor.add_history_entry(line);
        let Some(file) = &self.file else { return };
        let parent = file.parent().map_or(Ok(()), fs::create_dir_all);
        let file = parent.and_then(|()| OpenOptions::new().append(true).create(true).mode(0o600).open(file));
        // Errors are ignored, so that a read-only home directory does not cause a warning after every line.
        let _ = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    }
}
