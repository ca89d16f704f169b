//! The admin commands that list paths: `dump`, `watches` and `watches_by_path` (docs/http.md#listings).

use std::io::{self, Read as _};
use std::sync::Arc;

use super::access::Caller;
use super::body::{CHUNK_BYTES, Sink};
use super::commands::json;
use super::handlers::CommandError;
use super::json::{Json, fields, list};
use super::query::QueryClient;
use super::request::{CommandResponse, Content, Response};
use crate::status::open_listings::{Key, ListingReader};
use crate::status::peer::PeerStatusProvider;
use crate::status::rows::{Listing, Rows, Subject};
use crate::status::{Sessions, StatusProvider as _};
use crate::visibility::Viewer;

/// Returns the response without its rows.
fn outline(name: &str, subject: Subject, source: &PeerStatusProvider<'_>) -> String {
    let rows = Json::Object(Vec::new());
    let result = match subject {
        Subject::WatchesBySession => fields([("session_id_to_watched_paths", rows)]),
        Subject::WatchesByPath => fields([("path_to_session_ids", rows)]),
        Subject::Ephemerals => {
            // Learners do not know when a session expires.
            let buckets = if let Sessions::Owned(buckets) = source.sessions() { buckets } else { Vec::new() };
            let expiry = buckets.into_iter().map(|b| (b.at_ms.to_string(), list(b.entries.into_iter().map(|s| s.0))));
            let expiry = Json::Object(expiry.collect());
            fields([("expiry_time_to_session_ids", expiry), ("session_id_to_ephemeral_paths", rows)])
        }
    };
    json(200, name, result, Json::Null).body
}

/// Copies the paths that the caller may see.
pub(super) fn open(
    name: &'static str,
    subject: Subject,
    caller: &Caller,
    query_client: &mut QueryClient,
) -> Result<ListingReader, CommandError> {
    let ids = Arc::clone(&caller.ids);
    let opened = query_client.query_if_serving(move |source| {
        let viewer = Some(Viewer::new(source.peer, &ids)).filter(|viewer| !viewer.sees_everything());
        source.open_listing(Key::Command(name, viewer.map(|_| Arc::clone(&ids))), Some(subject), || {
            let visible = |path: &str| viewer.is_none_or(|viewer| viewer.closed_ancestor(path).is_none());
            Listing::json(outline(name, subject, source), Rows::of(subject, source.peer, visible))
        })
    })?;
    opened.map_err(|why| CommandError::Refused(503, why))
}

/// Formats the listing twice, first for its length. That length lets the client notice a listing that was cut off.
pub(super) fn respond(name: &str, mut listing: ListingReader) -> Result<Response, CommandError> {
    let length = io::copy(&mut listing.clone(), &mut io::sink());
    let length = Some(length.map_err(|e| CommandError::Refused(503, e.to_string()))?);
    let produce = Box::new(move |sink: &Sink| {
        let mut chunk = vec![0; CHUNK_BYTES];
        while listing.read(&mut chunk).is_ok_and(|count| count > 0 && sink.send(chunk[..count].to_vec()).is_ok()) {}
    });
    let head = CommandResponse { body: String::new(), ..json(200, name, Vec::new(), Json::Null) };
    Ok(Response { content: Content::Stream { length, produce }, ..head.into() })
}

#[cfg(test)]
mod tests {
    use quorate_core::ids::SessionId;

    use super::*;

    #[test]
    fn rows_have_the_layout_of_other_commands() {
        let print = |members| json(200, "x", fields([("rows", Json::Object(members))]), Json::Null).body;
        let streamed = |subject, groups: &[(&str, &[i64])]| {
            let groups =
                groups.iter().map(|(path, ids)| ((*path).to_owned(), ids.iter().copied().map(SessionId).collect()));
            Listing::json(print(Vec::new()), Rows::new(subject, groups)).to_text()
        };
        let long = "/é\"\n😀".repeat(5000);
        assert_eq!(streamed(Subject::WatchesByPath, &[]), print(Vec::new()));
        assert_eq!(
            streamed(Subject::WatchesByPath, &[("/a", &[1, -2]), (&long, &[1])]),
            print(fields([("/a", list([1_i64, -2])), (&long, list([1_i64]))]))
        );
        assert_eq!(
            streamed(Subject::Ephemerals, &[("/a", &[1]), (&long, &[1, -2])]),
            print(fields([("1", list(["/a", &long])), ("-2", list([&*long]))]))
        );
    }
}
