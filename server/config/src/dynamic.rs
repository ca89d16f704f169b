//! Maintains ZooKeeper's dynamic configuration files (docs/membership.md#files).
//!
//! The transaction log is the authority on membership. Only a pending reconfiguration inherited from ZooKeeper depends
//! on its file. The other files inform operators and other implementations, and tell this server where to listen at its
//! next start.
//!
//! A file is made durable before another file refers to it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use quorate_core::config::{Ensemble, Member};
use quorate_core::ids::{Epoch, Sid, Zxid};
use quorate_net::disk::sync_dir;
use quorate_support::encoding::Encoding;
use quorate_support::input::{self, Limit};

use crate::{members, properties};

/// The first line of a `.dynamic.next` file that only mirrors the transaction log. ZooKeeper does not write such a
/// line.
pub const COPY_OF_LOG: &str = "# Quorate goes by its transaction log, not by this file.\n";

/// Whether a `.dynamic.next` file starts with [`COPY_OF_LOG`].
pub(super) fn is_copy_of_log(file: &Path) -> bool {
    input::read(file, Limit::CONFIGURATION).is_ok_and(|text| text.starts_with(COPY_OF_LOG.trim_end().as_bytes()))
}

/// Returns the `version` entry of a dynamic configuration text.
fn version_in(text: &[u8]) -> Option<i64> {
    let entries = properties::parse("", text).ok()?.entries;
    members::hexadecimal(&entries.iter().rfind(|entry| entry.key == "version")?.value).ok()
}

/// Writes the dynamic configuration files that belong to one `zoo.cfg`.
#[derive(Debug)]
pub struct DynamicFiles {
    /// The path of `zoo.cfg`, with symlinks resolved.
    config: PathBuf,
    /// The path at which ZooKeeper writes `.dynamic.next`. It differs from Quorate's if `zoo.cfg` is a symlink.
    next_of_zookeeper: PathBuf,
    me: Sid,
    /// Whether this server has been a member. From then on the files are updated, even when the server is removed.
    was_member: bool,
    /// The version of the active configuration.
    version: i64,
    /// The version of an inherited proposal that is not in any transaction log. Its file must be kept.
    inherited: Option<i64>,
    /// The latest epoch whose leader was established.
    established_epoch: Epoch,
}

impl DynamicFiles {
    /// Creates the writer for server `me`, which was started with `members`.
    #[must_use]
    pub fn new(config: &Path, me: Sid, members: &Ensemble) -> Self {
        let next_of_zookeeper = format!("{}.dynamic.next", config.display()).into();
        let config = fs::canonicalize(config).unwrap_or_else(|_| config.to_owned());
        Self {
            config,
            next_of_zookeeper,
            me,
            was_member: members.version > 0 && members.member(me).is_some(),
            version: members.version,
            inherited: None,
            established_epoch: 0,
        }
    }

    fn path(&self, extension: &str) -> PathBuf {
        self.config.with_added_extension(extension)
    }

    /// Writes a file beside `zoo.cfg`, which is no more open than that.
    fn write(&self, extension: &str, content: &[u8]) -> io::Result<()> {
        replace_like(&self.path(extension), content, &self.config)
    }

    /// Writes the dynamic file of a configuration with this `text`.
    fn write_members(&self, version: i64, text: &str) -> io::Result<()> {
        let mut lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("version=")).collect();
        lines.sort_unstable();
        self.write(&format!("dynamic.{version:x}"), lines.join("\n").as_bytes())
    }

    /// Writes a proposed configuration to `.dynamic.next`. Skips the inherited proposal, and proposals that are already
    /// active, which a server logs while it syncs.
    pub fn proposed(&self, text: &str) -> io::Result<()> {
        if version_in(text.as_bytes()).is_some_and(|version| version <= self.version || Some(version) == self.inherited)
        {
            return Ok(());
        }
        self.write("dynamic.next", [COPY_OF_LOG, text].concat().as_bytes())
    }

    /// Stores the inherited proposal that the next start needs. `None` means that it is no longer needed.
    pub fn inherited(&mut self, text: Option<&str>) -> io::Result<()> {
        self.inherited = text.and_then(|text| version_in(text.as_bytes()));
        match text {
            Some(text) => self.write("dynamic.next", text.as_bytes()),
            None => self.term_begins(self.established_epoch),
        }
    }

    /// Updates the files after a configuration has become active.
    pub fn activate(&mut self, version: i64, text: &str) -> io::Result<()> {
        let members = Ensemble::read(text).unwrap_or_default();
        let own = members.member(self.me);
        self.was_member |= own.is_some();
        let dynamic = self.path(&format!("dynamic.{version:x}"));
        // If the file for this version exists, keep it as the operator wrote it.
        let is_new = std::mem::replace(&mut self.version, version) != version || !dynamic.try_exists()?;
        if self.was_member {
            if is_new {
                self.write_members(version, text)?;
            }
            let written = input::read(&self.config, Limit::CONFIGURATION)?;
            let pointing = point_to(&written, &dynamic, own, &[])?;
            if pointing.had_members {
                self.write("bak", &written)?;
            }
            if pointing.text != written {
                replace(&self.config, &pointing.text)?;
            }
        }
        self.remove_proposals_up_to(version)
    }

    /// Handles the establishment of a leader for `epoch`: proposals of earlier leaders are now either active or
    /// discarded. An inherited proposal is kept until the leader's first transaction.
    pub fn term_begins(&mut self, epoch: Epoch) -> io::Result<()> {
        self.established_epoch = epoch;
        if self.inherited.is_some() { Ok(()) } else { self.remove_proposals_up_to(Zxid::new(epoch, 0).0) }
    }

    /// Removes `.dynamic.next` unless its version is above `version`. A later proposal is kept because ZooKeeper would
    /// need it if it replaced this server.
    fn remove_proposals_up_to(&self, version: i64) -> io::Result<()> {
        for next in [&self.path("dynamic.next"), &self.next_of_zookeeper] {
            let text = match input::read(next, Limit::CONFIGURATION) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
                text => text?,
            };
            if version_in(&text).is_none_or(|proposed| proposed <= version) {
                fs::remove_file(next)?;
            }
        }
        Ok(())
    }

    /// Forces `members` and `settings` from the next start on, without the ensemble's agreement (`quorate members
    /// force`). Discards any pending reconfiguration.
    pub fn force(&self, members: &Ensemble, settings: &[(&str, &str)]) -> io::Result<()> {
        self.write_members(members.version, &members.text())?;
        let written = input::read(&self.config, Limit::CONFIGURATION)?;
        let dynamic = self.path(&format!("dynamic.{:x}", members.version));
        replace(&self.config, &point_to(&written, &dynamic, members.member(self.me), settings)?.text)?;
        self.remove_proposals_up_to(i64::MAX)
    }
}

/// Replaces a file atomically: after a crash it has either the old or the new content. It keeps its mode and its
/// owner. A new file belongs to the owner of its directory, so that a server can read what root has written.
pub fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    replace_like(file, content, file)
}

/// Like [`replace`], with the mode and the owner of `model`.
fn replace_like(file: &Path, content: &[u8], model: &Path) -> io::Result<()> {
    let (new, directory) = (file.with_added_extension("tmp"), file.with_file_name("."));
    let write = || {
        // The directory's owner may have left a link there, which root must not follow.
        _ = fs::remove_file(&new);
        let (mut out, model) = (File::create_new(&new)?, fs::metadata(model));
        model.iter().try_for_each(|model| out.set_permissions(model.permissions()))?;
        let owner = model.or_else(|_| directory.metadata())?;
        // Only root may give a file away.
        _ = fchown(&out, Some(owner.uid()), Some(owner.gid()));
        out.write_all(content)?;
        out.sync_all()?;
        fs::rename(&new, file)?;
        sync_dir(&directory)
    };
    write().map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", file.display())))
}

struct RewrittenConfig {
    text: Vec<u8>,
    /// Whether the original file contained member lines.
    had_members: bool,
}

/// Rewrites `zoo.cfg` to refer to the dynamic file instead of listing members, and applies `settings`. Client ports
/// that are in this server's line, `own`, are removed. All other lines, including comments, are kept.
fn point_to(
    written: &[u8],
    dynamic: &Path,
    own: Option<&Member>,
    settings: &[(&str, &str)],
) -> io::Result<RewrittenConfig> {
    let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what.to_owned());
    let read = properties::parse("", written)
        .map_err(|_| invalid("the configuration file can no longer be parsed; check it for malformed \\u escapes"))?;
    if read.encoding == Encoding::Utf16 {
        return Err(invalid(
            "cannot set dynamicConfigFile because the configuration file is UTF-16 text; save it as UTF-8",
        ));
    }
    let is = |key: &str, name: &str| key.eq_ignore_ascii_case(name);
    let is_member = |key: &str| members::is_member_key(&key.to_ascii_lowercase());
    let is_removed = |key: &str| {
        let client = own.is_some_and(|own| {
            (own.client.is_some() && (is(key, "clientPort") || is(key, "clientPortAddress")))
                || (own.secure_client.is_some() && (is(key, "secureClientPort") || is(key, "secureClientPortAddress")))
        });
        let set = settings.iter().any(|(name, _)| is(key, name));
        is_member(key) || is(key, "dynamicConfigFile") || is(key, "peerType") || client || set
    };
    let pointer = format!("dynamicConfigFile={}", escaped(&dynamic.to_string_lossy()));
    let (mut text, mut pointer, mut skips) = (Vec::new(), Some(pointer), false);
    let mut entries = read.entries.iter().peekable();
    for (at, line) in natural_lines(written).enumerate() {
        let ending = line.iter().rev().take_while(|b| matches!(b, b'\n' | b'\r')).count();
        let (content, ending) = line.split_at(line.len() - ending);
        let entry = entries.next_if(|entry| entry.line == at + 1);
        let begins = entry.is_some();
        skips = if begins { entry.is_some_and(|entry| is_removed(&entry.key)) } else { skips };
        if !skips {
            text.extend_from_slice(line);
        } else if let Some(pointer) =
            pointer.take_if(|_| entry.is_some_and(|e| is_member(&e.key) || is(&e.key, "dynamicConfigFile")))
        {
            text.extend_from_slice(pointer.as_bytes());
            text.extend_from_slice(if ending.is_empty() { b"\n" } else { ending });
        }
        // A trailing backslash continues the entry on the next line.
        skips &= content.iter().rev().take_while(|b| **b == b'\\').count() % 2 == 1;
    }
    let settings = settings.iter().map(|(name, value)| format!("{name}={value}"));
    for line in pointer.into_iter().chain(settings) {
        if text.last().is_some_and(|b| *b != b'\n') {
            text.push(b'\n');
        }
        text.extend_from_slice(line.as_bytes());
        text.push(b'\n');
    }
    Ok(RewrittenConfig {
        text,
        had_members: read.entries.iter().any(|entry| is_member(&entry.key) && !is(&entry.key, "version")),
    })
}

/// Splits `bytes` into lines that keep their terminator: LF, CR or CR LF.
fn natural_lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        let end = rest
            .iter()
            .position(|b| matches!(b, b'\n' | b'\r'))
            .map_or(rest.len(), |at| if rest[at..].starts_with(b"\r\n") { at + 2 } else { at + 1 });
        let (line, others) = rest.split_at(end);
        rest = others;
        (!line.is_empty()).then_some(line)
    })
}

/// Escapes a value as ASCII, so that it is read the same way in any encoding.
fn escaped(value: &str) -> String {
    let mut out = String::new();
    for unit in value.replace('\\', "\\\\").encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() && !byte.is_ascii_control() => out.push(char::from(byte)),
            _ => out.push_str(&format!("\\u{unit:04x}")),
        }
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    const MEMBERS: &str = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=b:1:2:participant;0.0.0.0:3";

    fn pointing(text: &str, has_client_part: bool) -> String {
        let dynamic = Path::new("/conf/zoo.cfg.dynamic.5");
        let own = has_client_part.then(|| Member::parse(Sid(1), "a:1:2;3").unwrap());
        String::from_utf8(point_to(text.as_bytes(), dynamic, own.as_ref(), &[]).unwrap().text).unwrap()
    }

    #[test]
    fn a_link_in_place_of_the_new_file_is_not_followed() {
        let dir = std::env::temp_dir().join(format!("quorate-replace-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("other"), "kept").unwrap();
        std::os::unix::fs::symlink("other", dir.join("file.tmp")).unwrap();
        replace(&dir.join("file"), b"new").unwrap();
        assert_eq!(["other", "file"].map(|name| fs::read_to_string(dir.join(name)).unwrap()), ["kept", "new"]);
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn forced_settings_replace_existing_ones() {
        let before = "reconfigEnabled=false\n# ours\nserver.1=a:1:2\ntickTime=5";
        let set = point_to(before.as_bytes(), Path::new("/d.5"), None, &[("reconfigEnabled", "true")]).unwrap().text;
        assert_eq!(
            String::from_utf8(set).unwrap(),
            "# ours\ndynamicConfigFile=/d.5\ntickTime=5\nreconfigEnabled=true\n"
        );
    }

    #[test]
    fn rewrite_preserves_order_and_comments() {
        let before = "# ours\r\ntickTime=5\r\nserver.1=a:\\\r\n  1:2\r\n# and \
            theirs\r\nserver.2=b:1:2\r\nclientPort=3\r\nsyncLimit=5";
        let after = "# ours\r\ntickTime=5\r\ndynamicConfigFile=/conf/zoo.cfg.dynamic.5\r\n# and \
            theirs\r\nclientPort=3\r\nsyncLimit=5";
        assert_eq!(pointing(before, false), after);
        assert_eq!(pointing(before, true), after.replace("clientPort=3\r\n", ""));
        assert_eq!(pointing(after, false), after);
        assert_eq!(pointing("a=b", false), "a=b\ndynamicConfigFile=/conf/zoo.cfg.dynamic.5\n");
        assert_eq!(escaped("/dätä/\\"), "/d\\u00e4t\\u00e4/\\\\");
    }

    #[test]
    fn files_are_updated_only_for_members() {
        let dir = std::env::temp_dir().join(format!("quorate-dynamic-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let file = |name: &str| fs::read_to_string(dir.join(name)).ok();
        let first = "tickTime=5\nserver.1=a:1:2\nserver.3=c:1:2\n";
        let start = |sid| {
            fs::write(dir.join("zoo.cfg"), first).unwrap();
            let read = Ensemble::read("server.1=a:1:2\nserver.3=c:1:2").unwrap();
            DynamicFiles::new(&dir.join("zoo.cfg"), Sid(sid), &read)
        };

        let mut joiner = start(3);
        joiner.activate(4, &format!("{MEMBERS}\nversion=4")).unwrap();
        assert_eq!(
            file("zoo.cfg").as_deref(),
            Some(first),
            "a joining server must be able to restart before it is added"
        );

        let mut member = start(1);
        member.proposed(&format!("{MEMBERS}\nversion=5")).unwrap();
        assert!(file("zoo.cfg.dynamic.next").unwrap().ends_with("version=5"));
        member.activate(5, &format!("{MEMBERS}\nversion=5")).unwrap();
        assert_eq!(file("zoo.cfg.dynamic.5").as_deref(), Some(MEMBERS));
        assert_eq!((file("zoo.cfg.dynamic.next"), file("zoo.cfg.bak").as_deref()), (None, Some(first)));
        let points = dir.canonicalize().unwrap().join("zoo.cfg.dynamic.5");
        assert_eq!(file("zoo.cfg").unwrap(), format!("tickTime=5\ndynamicConfigFile={}\n", points.display()));

        member.proposed(&format!("{MEMBERS}\nversion=5")).unwrap();
        assert_eq!(file("zoo.cfg.dynamic.next"), None, "the configuration is already active");
        member.proposed(&format!("{MEMBERS}\nversion=100000006")).unwrap();
        member.activate(5, &format!("{MEMBERS}\nversion=5")).unwrap();
        member.term_begins(1).unwrap();
        assert!(file("zoo.cfg.dynamic.next").is_some(), "a restart must keep the pending proposal");
        member.term_begins(2).unwrap();
        assert_eq!(file("zoo.cfg.dynamic.next"), None, "the next leader did not have the proposal");

        let inherited = format!("{MEMBERS}\nversion=200000007");
        member.inherited(Some(&inherited)).unwrap();
        member.term_begins(3).unwrap();
        member.proposed(&inherited).unwrap();
        assert_eq!(file("zoo.cfg.dynamic.next"), Some(inherited), "the inherited proposal may not be in any log yet");
        member.inherited(None).unwrap();
        assert_eq!(file("zoo.cfg.dynamic.next"), None, "the epoch started without the proposal");

        member.activate(6, "server.2=b:1:2:participant\nversion=6").unwrap();
        assert!(file("zoo.cfg").unwrap().contains("dynamic.6"), "the files must record the server's removal");
        fs::remove_dir_all(&dir).unwrap();
    }
}
