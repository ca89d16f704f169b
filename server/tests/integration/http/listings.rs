//! Listings are sent in much less memory than their text takes (docs/http.md#listings).

use std::fs;
use std::io;
use std::net::Shutdown;

use quorate_core::wire::client::Request;

use crate::http::process::{Client, Server};
use crate::support::send;

/// Returns the most memory that the server has used, in bytes.
fn peak(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.child.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim_end_matches("kB").trim().parse::<u64>().unwrap() << 10
}

#[test]
fn a_listing_takes_less_memory_than_its_text() {
    const TEXT_BYTES: u64 = 40 * 20 * 40_000;
    let (_dir, server) = Server::in_new_dir("listings", "4lw.commands.whitelist=*\n");
    let paths: Vec<String> = (0..20).map(|n| format!("/{}{n}", "x".repeat(40_000))).collect();
    let mut clients: Vec<Client> = (0..40).map(|_| Client::connect(server.client)).collect();
    for client in &mut clients {
        paths.iter().for_each(|path| _ = client.try_call(&Request::Exists { path: Some(path.into()), watch: true }));
    }
    let before = peak(&server);
    let by_word = send(server.client, "wchc");
    // `nc` closes its side after the word.
    by_word.shutdown(Shutdown::Write).unwrap();
    let by_http = send(server.admin(), "GET /commands/watches HTTP/1.0\r\n\r\n");
    let [lines, json] = std::thread::scope(|scope| {
        let read = |stream| scope.spawn(move || io::read_to_string(stream).unwrap());
        [by_word, by_http].map(read).map(|reader| reader.join().unwrap())
    });
    assert_eq!(lines.lines().filter(|line| line.len() > 40_000).count(), 800);
    assert!(lines.ends_with("\n\n") && json.len() as u64 > TEXT_BYTES && json.ends_with("\"error\" : null\n}"));
    let by_path = server.command("watches_by_path").1;
    assert!(paths.iter().all(|path| by_path["path_to_session_ids"][path].as_array().unwrap().len() == 40));
    let growth = peak(&server) - before;
    assert!(growth < TEXT_BYTES / 2, "the server grew by {growth} bytes");
}
