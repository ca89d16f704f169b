//! Runs a profile's `credential_process`.

use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use quorate_support::input::{self, Limit};

/// Long enough for a helper that asks for a confirmation.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Splits a command with the quoting rules of a shell. Like the AWS CLI, it expands nothing.
pub(super) fn words(command: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = command.chars().peekable();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '"' | '\'') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (Some(open), _) if open == character => quote = None,
            (None | Some('"'), '\\') => {
                let escaped = characters.next_if(|next| quote.is_none() || matches!(next, '"' | '\\'));
                word.get_or_insert_default().push(escaped.unwrap_or(character));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    if quote.is_some() || words.is_empty() {
        return Err("credential_process must be a command whose quotes are closed".to_owned());
    }
    Ok(words)
}

/// Returns the command's output. An error names only the program, because an argument may be a secret.
pub(super) fn run(words: &[String]) -> Result<String, String> {
    let failed = |why: &dyn std::fmt::Display| format!("credential_process {}: {why}", words[0]);
    let spawned = Command::new(&words[0]).args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let (mut child, started) = (spawned.map_err(|e| failed(&e))?, Instant::now());
    let (stdout, (sender, receiver)) = (child.stdout.take().expect("the output is piped"), mpsc::channel());
    thread::spawn(move || sender.send(input::read_stream(stdout, Limit::CONFIGURATION)));
    let output = receiver.recv_timeout(TIMEOUT);
    while matches!(child.try_wait(), Ok(None)) && started.elapsed() < TIMEOUT {
        thread::sleep(Duration::from_millis(10));
    }
    let (Ok(output), Ok(Some(status))) = (output, child.try_wait()) else {
        let _ = child.kill().and_then(|()| child.wait());
        return Err(failed(&format!("did not finish within {} s", TIMEOUT.as_secs())));
    };
    let output = output.map_err(|e| failed(&e))?;
    if status.success() { Ok(String::from_utf8_lossy(&output).into_owned()) } else { Err(failed(&status)) }
}
