//! Completes the commands that the core names in its messages, so that they can be pasted.

use quorate_config::ServerConfig;
use quorate_core::event::{Event, JoinEvent};

/// Replaces the core's placeholder for the configuration file, whose name it does not know.
pub(crate) fn with_file_name(text: &str, config: &ServerConfig) -> String {
    let file = config.file.as_ref().and_then(|file| std::path::absolute(file).ok());
    file.map_or_else(|| text.to_owned(), |file| text.replace("ZOO.CFG", &file.to_string_lossy()))
}

/// Like [`with_file_name`], for an event that may name a command.
pub(crate) fn name_file_in(event: &Event, config: &ServerConfig) -> Option<Event> {
    match event {
        Event::Error(text) => Some(Event::Error(with_file_name(text, config))),
        Event::Warning(text) => Some(Event::Warning(with_file_name(text, config))),
        Event::Join(JoinEvent::Waiting(text)) => Some(Event::Join(JoinEvent::Waiting(with_file_name(text, config)))),
        _ => None,
    }
}
