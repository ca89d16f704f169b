//! Reads an export (docs/cli.md#export-and-import).

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_core::wire::records::{Acl, Id};
use quorate_support::encoding;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use crate::export::FORMAT;
use crate::{CreateMode, Write, paths};

/// The format version of an export, which is read before the rest of the document.
#[derive(Deserialize)]
struct Header {
    quorate_export: u32,
}

/// An export that has been read.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    #[serde(rename = "quorate_export")]
    _format: IgnoredAny,
    /// Where the subtree was exported from.
    #[serde(rename = "path")]
    _origin: Option<IgnoredAny>,
    znodes: Vec<Znode>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Znode {
    path: String,
    /// `None` if the field is absent, `Some(None)` if it is null.
    #[serde(default, deserialize_with = "present")]
    data: Option<Option<String>>,
    data_base64: Option<String>,
    acl: Option<Vec<Entry>>,
}

fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    scheme: String,
    id: String,
    perms: i32,
}

/// A znode to create or overwrite. A field that the document omits is `None`, and is not overwritten.
#[derive(Debug)]
pub struct PlannedZnode {
    /// The absolute path.
    pub path: String,
    /// The value. `Some(None)` is null.
    pub data: Option<Option<Vec<u8>>>,
    /// The ACL, which is not empty.
    pub acl: Option<Vec<Acl<'static>>>,
    /// A temporary ACL to create the znode with, if its final ACL would prevent creating its children.
    pub temporary_acl: Option<Vec<Acl<'static>>>,
}

impl PlannedZnode {
    /// Returns the write that creates the znode.
    #[must_use]
    pub fn creation(&self) -> (&str, Write<'_>) {
        let acl = self.temporary_acl.as_deref().or(self.acl.as_deref()).unwrap_or_default();
        let data = self.data.as_ref().and_then(Option::as_deref);
        (&self.path, Write::Create { data, acl, mode: CreateMode::default() })
    }

    /// Returns the writes that replace the fields of an existing znode.
    pub fn overwrites(&self) -> impl Iterator<Item = (&str, Write<'_>)> {
        let data = self.data.as_ref().map(|data| Write::Set(data.as_deref()));
        data.into_iter().chain(self.acl.as_deref().map(Write::SetAcl)).map(|write| (self.path.as_str(), write))
    }
}

impl Document {
    /// Parses the bytes of a file, in whichever encoding a shell or an editor saved it.
    pub fn parse(bytes: Vec<u8>) -> Result<Self, String> {
        let bytes = encoding::as_utf8(bytes);
        let invalid = |e: serde_json::Error| format!("not a valid export: {e}; nothing was written");
        let Header { quorate_export: format } = serde_json::from_slice(&bytes).map_err(invalid)?;
        if format != FORMAT {
            return Err(format!(
                "unsupported export format {format}; import it with the newer Quorate version that wrote it"
            ));
        }
        serde_json::from_slice(&bytes).map_err(invalid)
    }

    /// Returns the number of znodes.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.znodes.len()
    }

    /// Returns the znodes with their paths below `root`.
    pub fn plan(self, root: &str) -> Result<Vec<PlannedZnode>, String> {
        let mut planned = Vec::with_capacity(self.znodes.len());
        let mut seen = BTreeSet::new();
        for znode in self.znodes {
            let invalid = |why: &str| format!("{:?} in the document: {why}; nothing was written", znode.path);
            let path = paths::absolute(root, &znode.path);
            if !znode.path.is_empty() {
                paths::check(&znode.path).and_then(|()| paths::check(&path)).map_err(|why| invalid(&why))?;
            }
            if !seen.insert(path.clone()) {
                return Err(invalid("the path appears twice"));
            }
            let data = match (znode.data, znode.data_base64) {
                (Some(Some(_)), Some(_)) => return Err(invalid("it has both data and data_base64")),
                (_, Some(text)) => {
                    Some(Some(STANDARD.decode(text).map_err(|e| invalid(&format!("data_base64: {e}")))?))
                }
                (data, None) => data.map(|data| data.map(String::into_bytes)),
            };
            if znode.acl.as_ref().is_some_and(Vec::is_empty) {
                return Err(invalid("its ACL is empty"));
            }
            let entry =
                |e: Entry| Acl { perms: e.perms, id: Id { scheme: Some(e.scheme.into()), id: Some(e.id.into()) } };
            let acl = znode.acl.map(|list| list.into_iter().map(entry).collect());
            planned.push(PlannedZnode { path, data, acl, temporary_acl: None });
        }
        Ok(planned)
    }
}
