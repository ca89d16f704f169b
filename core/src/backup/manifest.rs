//! The manifest of backup format 1 (docs/protocol/backup.md 1).

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::name::Name;
use super::{
    Catalog, Chain, Checksum, ClockStep, Cursor, Error, ErrorKind, File, Recorder, Segment, Store, read_verified,
};
use crate::ids::{Millis, Zxid};

/// The name of the file that lists all others.
pub const MANIFEST: &str = "manifest";
/// The number of the format that this version writes.
pub const FORMAT: u32 = 1;
/// The first word of a manifest.
const MAGIC: &str = "quorate-backup";

/// The content of the manifest. The fields with a default are absent if an earlier version wrote it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// A number that rises with each writer, and is part of the names of its files.
    pub(super) generation: u64,
    /// The number of times that the manifest was written, so that no two versions are equal.
    pub(super) sequence: u64,
    /// The process that is writing, or that was killed while it did.
    pub(super) writer: Option<Writer>,
    pub(super) cursor: Option<Cursor>,
    pub(super) chains: Vec<Chain>,
    /// The lists of the older segments. They keep the manifest small however long the log is.
    pub(super) indexes: Vec<Index>,
    /// The segments after those of the indexes.
    pub(super) segments: Vec<Segment>,
    /// The writer's own time when it stored this version: the earliest and the latest that its recent readings give.
    #[serde(default)]
    pub(super) written_at: Option<Millis>,
    #[serde(default)]
    pub(super) written_at_latest: Option<Millis>,
    /// The writer's own time when it added each snapshot, by the snapshot's zxid.
    #[serde(default)]
    pub(super) added_at: BTreeMap<i64, Millis>,
    #[serde(default)]
    pub(super) clock_steps: Vec<ClockStep>,
    /// The files that have been replaced, and that any writer may delete.
    #[serde(default)]
    pub(super) obsolete: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Writer {
    /// Its host and process id, for messages.
    pub(super) name: String,
    /// It writes the manifest at least this often, in ms.
    pub(super) lease_ms: u64,
    /// The number by which it recognises its own claim.
    #[serde(default)]
    pub(super) id: Option<u64>,
}

/// A file that lists segments as a JSON array.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Index {
    /// The last transaction of its last segment.
    pub(super) last: Zxid,
    pub(super) file: File,
}

fn damaged(why: &str) -> Error {
    Error::new(ErrorKind::Damaged, format!("the manifest is damaged: {why}"))
}

/// Retention deletes the names in a manifest, so none may lead out of the destination.
fn check_name(name: &str) -> Result<(), Error> {
    Name::parse(name).map(drop).ok_or_else(|| damaged(&format!("{name:?} is not the name of a backup's file")))
}

impl Manifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let body = serde_json_wasm::to_string(self).expect("a manifest has only strings and numbers as keys") + "\n";
        format!("{MAGIC} {FORMAT} {}\n{body}", Checksum::of(body.as_bytes()).hex()).into_bytes()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let (head, body) =
            bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1));
        let head = String::from_utf8_lossy(head);
        let mut words = head.split_ascii_whitespace();
        if words.next() != Some(MAGIC) {
            return Err(damaged(&format!("it does not begin with {MAGIC}")));
        }
        match words.next().and_then(|format| format.parse::<u32>().ok()) {
            Some(FORMAT) => {}
            Some(format) if format > FORMAT => {
                let why = format!("the backup has format {format}, and this version reads {FORMAT}: upgrade Quorate");
                return Err(Error::new(ErrorKind::Other, why));
            }
            _ => return Err(damaged("it has no format number")),
        }
        if words.next() != Some(&*Checksum::of(body).hex()) {
            return Err(damaged("its checksum is wrong"));
        }
        let manifest: Self = serde_json_wasm::from_slice(body).map_err(|e| damaged(&e.to_string()))?;
        let indexes = manifest.indexes.iter().map(|index| &index.file.name);
        indexes.chain(&manifest.obsolete).try_for_each(|name| check_name(name))?;
        Ok(manifest)
    }

    /// Lists what a recorder holds, of which nothing may be unsaved. The indexes must be those of its oldest segments.
    pub(super) fn describe(&mut self, recorder: &Recorder) {
        let (catalog, indexed) = (recorder.catalog(), self.indexes.last().map(|index| index.last));
        self.segments = catalog.segments[catalog.segments.partition_point(|s| Some(s.last) <= indexed)..].to_vec();
        self.chains.clone_from(&catalog.chains);
        self.cursor = recorder.cursor().cloned();
        self.clock_steps = recorder.clock_steps().to_vec();
    }

    /// Reads the indexes, and returns the validated list of everything that the backup holds.
    pub(super) fn catalog(&self, store: &dyn Store) -> Result<Catalog, Error> {
        let mut segments = Vec::new();
        for Index { file, .. } in &self.indexes {
            let mut bytes = Vec::new();
            read_verified(store, file, Checksum::default(), &mut |chunk| bytes.extend_from_slice(chunk))?;
            let listed = serde_json_wasm::from_slice::<Vec<Segment>>(&bytes);
            segments.extend(listed.map_err(|e| damaged(&format!("{}: {e}", file.name)))?);
        }
        segments.extend(self.segments.iter().cloned());
        let start = self.chains.first().map(|chain| chain.first().zxid);
        segments.retain(|segment| Some(segment.last) > start);
        let catalog = Catalog { chains: self.chains.clone(), segments };
        catalog.validate().map_err(|why| damaged(&why))?;
        catalog.files().try_for_each(|file| check_name(&file.name))?;
        if self.cursor.as_ref().map(|cursor| cursor.zxid) != self.chains.last().map(|chain| chain.last) {
            return Err(damaged("its cursor is not at the end of the last range"));
        }
        Ok(catalog)
    }
}

/// A program that uses this crate can infer these types. A dependency such as serde_json would make them ambiguous.
///
/// ```
/// assert_eq!(Vec::<u8>::new(), []);
/// assert_eq!(quorate_core::Outbox::new().actions().len(), "0".parse().unwrap());
/// ```
#[cfg(doctest)]
struct TypeInference;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    /// Earlier releases read and write manifests with serde_json.
    #[test]
    fn serde_json_and_this_version_read_each_other() {
        let text: String = ('\0'..='\u{ff}').chain(['\u{2028}', '\u{ffff}', '\u{10ffff}']).collect();
        let manifest = Manifest {
            generation: u64::MAX,
            writer: Some(Writer { name: text, lease_ms: 0, id: None }),
            written_at: Some(i64::MIN),
            added_at: [(i64::MIN, -1), (0, 0), (i64::MAX, i64::MAX)].into(),
            clock_steps: vec![ClockStep { after: Zxid(-1), from: 1, zxid: Zxid(i64::MAX), to: -2 }],
            ..Manifest::default()
        };
        let expected = serde_json::to_value(&manifest).unwrap();
        let written = manifest.encode();
        let body = written.splitn(2, |byte| *byte == b'\n').last().unwrap();
        assert_eq!(serde_json::from_slice::<serde_json::Value>(body).unwrap(), expected);

        let mut later = expected.clone();
        later["unknown"] = serde_json::json!({ "list": [1.5, null, true, "]}\"", {}], "number": -1 });
        let body = format!("{later:#}");
        let file = format!("{MAGIC} {FORMAT} {}\n{body}", Checksum::of(body.as_bytes()).hex());
        assert_eq!(serde_json::to_value(Manifest::decode(file.as_bytes()).unwrap()).unwrap(), expected);
    }
}
