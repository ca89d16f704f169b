//! Bounds the memory of the listings that are being sent (docs/http.md#listings).

use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use quorate_core::wire::records::Id;
use quorate_support::text::size;

use crate::memory::{Account, Reservation};
use crate::status::listing::PAUSE_FACTOR;
use crate::status::rows::{Listing, Position};

/// A listing of at least this many bytes is sent to later callers too.
const REUSED_FROM: usize = 1 << 20;
/// The age up to which a listing is reused while memory is short.
const STALE_MAX: Duration = Duration::from_secs(10);

/// Identifies the listings that are equal if the server has not changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Key {
    Word([u8; 4]),
    /// An admin command, and the identities of its caller if paths are hidden from them.
    Command(&'static str, Option<Arc<[Id<'static>]>>),
}

/// A listing, or `None` once it has been cut off.
type Shared = Arc<RwLock<Option<Listing>>>;

struct Entry {
    key: Key,
    listing: Shared,
    bytes: usize,
    _memory: Reservation,
    built_at: Instant,
    /// The server's thread cannot make the callers of words pause, so until this time they get this listing again.
    reused_until: Instant,
}

impl Entry {
    fn has_readers(&self) -> bool {
        Arc::strong_count(&self.listing) > 1
    }
}

/// The listings that are being sent or may be reused, oldest first.
#[derive(Default)]
pub(crate) struct OpenListings(Mutex<Vec<Entry>>);

impl OpenListings {
    /// Returns a reader of a recent listing with this key, or else of a new one. Before a new one is built, the oldest
    /// are cut off until the others take at most `limit` bytes, and the account has what is `needed`, given what is free.
    pub(crate) fn open(
        &self,
        key: Key,
        (account, limit): (&Arc<Account>, usize),
        needed: impl FnOnce(usize) -> usize,
        build: impl FnOnce() -> Listing,
    ) -> Result<ListingReader, String> {
        self.expire();
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (began, mut total) = (Instant::now(), entries.iter().map(|entry| entry.bytes).sum::<usize>());
        let is_short = total > limit / 4;
        let is_recent = |entry: &Entry| began < entry.reused_until || (is_short && began < entry.built_at + STALE_MAX);
        if let Some(entry) = entries.iter().rfind(|e| e.key == key && e.bytes >= REUSED_FROM && is_recent(e)) {
            return Ok(ListingReader::new(Arc::clone(&entry.listing)));
        }
        let needed = needed(account.free());
        if needed > account.free().saturating_add(total) {
            let advice = if needed > account.most() { "give it more memory" } else { "try again later" };
            return Err(format!(
                "the listing needs {}, which this server does not have free; {advice}",
                size(needed as u64)
            ));
        }
        while total > limit || (total > 0 && needed > account.free()) {
            let first = entries.iter().position(|entry| !entry.has_readers()).unwrap_or(0);
            let entry = entries.remove(first);
            *entry.listing.write().unwrap_or_else(PoisonError::into_inner) = None;
            total -= entry.bytes;
        }
        let listing = build();
        let (bytes, built_at) = (listing.bytes(), Instant::now());
        let pause = if bytes >= REUSED_FROM { (built_at - began) * PAUSE_FACTOR } else { Duration::ZERO };
        let listing = Arc::new(RwLock::new(Some(listing)));
        let (_memory, reused_until) = (account.charge(bytes), built_at + pause);
        entries.push(Entry { key, listing: Arc::clone(&listing), bytes, _memory, built_at, reused_until });
        Ok(ListingReader::new(listing))
    }

    /// Frees the listings that have been sent and are too old to be reused.
    pub(crate) fn expire(&self) {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|entry| entry.has_readers() || entry.reused_until > Instant::now());
    }
}

impl std::fmt::Debug for OpenListings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OpenListings")
    }
}

/// Reads the text of a listing. It fails once the listing has been cut off.
#[derive(Clone)]
pub(crate) struct ListingReader {
    listing: Shared,
    position: Position,
    /// The text that has been formatted, and how many bytes of it have been read.
    piece: String,
    taken: usize,
}

impl ListingReader {
    /// Returns a reader of a short text.
    pub(crate) fn of_text(text: String) -> Self {
        Self::new(Arc::new(RwLock::new(Some(Listing::text(text)))))
    }

    fn new(listing: Shared) -> Self {
        Self { listing, position: Position::default(), piece: String::new(), taken: 0 }
    }
}

impl Read for ListingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let listing = self.listing.read().unwrap_or_else(PoisonError::into_inner);
        let cut_off = || io::Error::other("newer listings need the memory of this one; try again later");
        let (listing, mut filled) = (listing.as_ref().ok_or_else(cut_off)?, 0);
        while filled < buffer.len() {
            if self.taken == self.piece.len() {
                self.piece.clear();
                self.taken = 0;
                if !listing.write_piece(&mut self.position, &mut self.piece) {
                    break;
                }
            }
            let count = (&self.piece.as_bytes()[self.taken..]).read(&mut buffer[filled..])?;
            self.taken += count;
            filled += count;
        }
        Ok(filled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_share_a_listing_and_the_oldest_is_cut_off() {
        let (listings, limit) = (OpenListings::default(), 3 * REUSED_FROM);
        let open = |word: &[u8; 4], text: &str| {
            listings
                .open(Key::Word(*word), (&Arc::default(), limit), |_| 0, || Listing::text(text.repeat(REUSED_FROM)))
                .unwrap()
        };
        let (first, second) = (open(b"wchc", "é"), open(b"wchc", "x"));
        assert!(io::read_to_string(second).unwrap() == "é".repeat(REUSED_FROM));
        let third = open(b"wchp", "ab");
        assert!(io::read_to_string(first.clone()).is_ok());
        let fourth = open(b"dump", "c");
        assert_eq!([first, third, fourth].map(|reader| io::read_to_string(reader).is_ok()), [false, true, true]);
    }
}
