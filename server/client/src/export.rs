//! Writes an export (docs/cli.md#export-and-import). A subtree is one JSON document with a line per znode, so that two
//! exports can be compared with `diff`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use quorate_core::wire::records::Acl;
use quorate_support::logging::print_error;
use quorate_support::output;
use quorate_support::text::{self, AclEntry, Value};
use serde::Serialize;

use crate::failure::{Failure, Outcome};
use crate::paths;

/// The version of the export format.
pub const FORMAT: u32 = 1;
/// The number of buffered bytes at which the text is written.
const BUFFER: usize = 64 << 10;

/// A znode in an export. Its path is relative to the root of the exported subtree.
#[derive(Serialize)]
struct Znode<'a> {
    path: &'a str,
    #[serde(flatten)]
    value: Value<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acl: Option<Vec<AclEntry<'a>>>,
}

/// The text of an export, which is built znode by znode.
#[derive(Debug)]
pub struct ExportText {
    root: String,
    /// The text that has not been taken yet.
    pub text: String,
    znodes: u64,
}

impl ExportText {
    /// Starts the export of the subtree `root`.
    #[must_use]
    pub fn new(root: &str) -> Self {
        let text = format!("{{\"quorate_export\":{FORMAT},\"path\":{},\"znodes\":[", text::json(&root));
        Self { root: root.to_owned(), text, znodes: 0 }
    }

    /// Adds a znode of the subtree, after its parent.
    pub fn add(&mut self, path: &str, data: Option<&[u8]>, acl: Option<&[Acl<'_>]>) {
        let path = paths::relative(path, &self.root).expect("an export holds only its own subtree");
        self.text += if self.znodes == 0 { "\n" } else { ",\n" };
        self.text += &text::json(&Znode { path, value: Value::new(data), acl: acl.map(text::acl_entries) });
        self.znodes += 1;
    }

    /// Ends the document, and returns its number of znodes.
    pub fn finish(&mut self) -> u64 {
        self.text += "\n]}\n";
        self.znodes
    }
}

/// An export that is being written. If it is dropped before [`Export::finish`] has succeeded, its file is removed.
#[derive(Debug)]
pub struct Export {
    /// The destination, or `None` for standard output.
    file: Option<(PathBuf, File)>,
    buffer: ExportText,
}

fn write_error(file: &Path, error: &io::Error) -> Failure {
    match error.kind() {
        ErrorKind::AlreadyExists => {
            Failure::new(format!("{} already exists", file.display())).hint("remove it, or choose another name")
        }
        _ => Failure::new(format!("{}: {error}", file.display())),
    }
}

impl Export {
    /// Starts the export of the subtree `root` into a new file, or to standard output.
    pub fn create(root: &str, file: Option<&Path>) -> Outcome<Self> {
        let open = |path: &Path| {
            // Only the owner may read the file, because znodes may hold secrets.
            let opened = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
            opened.map(|file| (path.to_owned(), file)).map_err(|e| write_error(path, &e))
        };
        Ok(Self { file: file.map(open).transpose()?, buffer: ExportText::new(root) })
    }

    /// Adds a znode of the subtree, after its parent.
    pub fn add(&mut self, path: &str, data: Option<&[u8]>, acl: Option<&[Acl<'_>]>) -> Outcome {
        self.buffer.add(path, data, acl);
        if self.buffer.text.len() >= BUFFER { self.flush() } else { Ok(()) }
    }

    /// Completes the export, and reports its size and the number of `ephemeral` znodes that were left out.
    pub fn finish(mut self, ephemeral: usize) -> Outcome {
        let znodes = self.buffer.finish();
        self.flush()?;
        if let Some((path, file)) = &self.file {
            file.sync_all().map_err(|e| write_error(path, &e))?;
        }
        self.file = None;
        let skipped = if ephemeral == 0 { String::new() } else { format!("; {ephemeral} ephemeral skipped") };
        print_error(&format!("exported {}{skipped}", text::count(znodes, "znode")));
        Ok(())
    }

    fn flush(&mut self) -> Outcome {
        let text = std::mem::take(&mut self.buffer.text);
        match &mut self.file {
            Some((path, file)) => file.write_all(text.as_bytes()).map_err(|e| write_error(path, &e)),
            None if output::print_bytes(text.as_bytes()) => Ok(()),
            None => Err(Failure::new("cannot write the export: standard output is closed")),
        }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        if let Some((path, _)) = &self.file {
            let _ = fs::remove_file(path);
        }
    }
}
