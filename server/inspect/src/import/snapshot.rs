//! Decodes a snapshot of ClickHouse Keeper (docs/migrating-from-keeper.md), and converts it to a tree.

use std::collections::BTreeMap;

use quorate_core::config::TtlForms;
use quorate_core::ids::Zxid;
use quorate_core::tree::DataTree;
use quorate_core::wire::records::{Acl, CONTAINER_OWNER, Id, Owner, StatPersisted};
use quorate_core::wire::snapshot::SnapSink;
use quorate_support::text;

use super::input::{Error, Input, Result, damaged};
use crate::out::Out;

/// The format versions that can be read. Version 5 is older than the word `csnp`.
const VERSIONS: std::ops::RangeInclusive<u8> = 5..=9;
/// The maximum length of a path, an identity or Raft's metadata, in bytes.
const TEXT_MAX: u64 = 1 << 20;
/// The maximum size of a znode's data, in bytes.
const DATA_MAX: u64 = 256 << 20;
/// The maximum number of ACLs, and of their entries together. An entry takes far more memory than room in the file.
const ACL_ENTRIES_MAX: u64 = 1_000_000;
/// The ACL id of `world:anyone` with all permissions in a tree.
const OPEN_ACL: i64 = -1;
/// The longest TTL that a znode can store, in ms: 34 years.
const TTL_MAX: i64 = 0xff_ffff_ffff;

/// A sequence counter from which the operator is warned that it will soon reach its end, [`i32::MAX`].
const COUNTER_HIGH: i32 = 2_000_000_000;

/// A znode as Keeper stores it, with the sequence counter in place of `stat.cversion`.
struct Znode {
    path: String,
    data: Vec<u8>,
    acl: i64,
    stat: StatPersisted,
    children: i32,
    is_ephemeral: bool,
}

/// The content of a snapshot, and what was left out of its tree.
pub(super) struct Snapshot {
    pub(super) version: u8,
    /// The index of the last entry of Raft's log that the snapshot contains, if the snapshot says.
    pub(super) log_index: Option<u64>,
    pub(super) tree: DataTree,
    pub(super) sessions: u64,
    pub(super) ephemerals: u64,
    pub(super) ttl_znodes: u64,
    /// The size of the largest data of a znode, in bytes.
    pub(super) largest_data: usize,
    /// A znode whose stored number of children is wrong. Keeper itself only logs that.
    pub(super) miscounted: Option<String>,
    /// The paths of the orphans and their descendants, sorted.
    pub(super) orphans: Vec<String>,
    /// The sequence counters that are near their end, with their paths.
    pub(super) high_counters: Vec<(i32, String)>,
}

impl Snapshot {
    /// Reads the whole file, which also verifies its checksum.
    pub(super) fn read(input: &mut Input, drop_orphans: bool, out: &mut Out) -> Result<Self> {
        let version = read_version(input)?;
        let metadata = input.string("metadata", TEXT_MAX)?;
        // Raft's metadata is a type byte, the log index, the term, a size and the members.
        let log_index = metadata.get(1..25).and_then(<[u8]>::first_chunk).map(|index| u64::from_le_bytes(*index));
        let zxid = Zxid(input.i64()?);
        let has_digest = input.u8()? != 0;
        // The digest of the znodes, and the next session id.
        input.skip(if has_digest { 16 } else { 8 })?;
        let mut tree = DataTree::new(0, TtlForms::Extended);
        tree.begin_load();
        let acls = read_acls(input, version, &mut tree)?;
        let (count, mut znodes) = (input.u64()?, Vec::new());
        for done in 0..count {
            znodes.push(read_znode(input, version, &acls)?);
            out.progress(|| format!("read {done} of {count} znodes"));
        }
        let sessions = skip_sessions(input)?;
        if !input.peek()?.is_empty() {
            input.string("a list of members", TEXT_MAX)?;
        }
        if !input.peek()?.is_empty() {
            return Err(damaged("unexpected bytes follow the snapshot"));
        }
        let log_index = log_index.filter(|index| *index > 0);
        let mut snapshot = Self {
            version,
            log_index,
            tree,
            sessions,
            ephemerals: 0,
            ttl_znodes: 0,
            largest_data: 0,
            miscounted: None,
            orphans: Vec::new(),
            high_counters: Vec::new(),
        };
        snapshot.load(znodes, zxid, out)?;
        if let Some(first) = snapshot.orphans.first().filter(|_| !drop_orphans) {
            return Err(Error::Refused(format!(
                "the parent of {} is missing or ephemeral; unless the file is damaged, pass --drop-orphans to leave \
                 out {} that no path from the root leads to",
                text::path(first),
                text::count(snapshot.orphans.len() as u64, "znode")
            )));
        }
        match &snapshot.miscounted {
            // The znode that has lost a child may still count it.
            Some(path) if !input.has_checksum && snapshot.orphans.is_empty() => {
                Err(damaged(format!("the number of children of {path} is wrong")))
            }
            _ => Ok(snapshot),
        }
    }

    /// Builds the tree from the znodes, which may come in any order.
    fn load(&mut self, mut znodes: Vec<Znode>, mut zxid: Zxid, out: &mut Out) -> Result<()> {
        // A path sorts after its prefixes, so parents come first.
        znodes.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        let is_orphan;
        (is_orphan, self.miscounted) = check_structure(&znodes)?;
        let count = znodes.len();
        for (done, znode) in znodes.into_iter().enumerate() {
            let Znode { path, data, acl, stat, is_ephemeral, .. } = znode;
            zxid = zxid.max(stat.czxid).max(stat.mzxid).max(stat.pzxid);
            if is_orphan[done] {
                self.orphans.push(path);
            } else if is_ephemeral {
                self.ephemerals += 1;
            } else if !is_keepers_own(&path) {
                if stat.cversion >= COUNTER_HIGH {
                    self.high_counters.push((stat.cversion, text::path(&path)));
                }
                self.ttl_znodes +=
                    u64::from(matches!(Owner::of(stat.ephemeral_owner, TtlForms::Extended), Owner::Ttl(_)));
                self.largest_data = self.largest_data.max(data.len());
                let loaded = SnapSink::node(&mut self.tree, &path, Some(&data), acl, &stat);
                loaded.map_err(|what| damaged(format!("{}: {what}", text::path(&path))))?;
            }
            out.progress(|| format!("converted {done} of {count} znodes"));
        }
        self.tree.complete().map_err(damaged)?;
        // Keeper does not maintain the usage of quotas that it inherited from ZooKeeper, so it is recomputed.
        self.tree.finish_load(zxid, false);
        Ok(())
    }
}

fn is_keepers_own(path: &str) -> bool {
    path == "/keeper" || path.starts_with("/keeper/")
}

fn read_version(input: &mut Input) -> Result<u8> {
    let (first, last) = (VERSIONS.start(), VERSIONS.end());
    let is_compressed = input.has_checksum;
    let why = match input.peek()? {
        [] => "the file is empty".to_owned(),
        [b'Z', b'K', b'S', b'N', ..] | [0x1f, 0x8b, ..] => {
            "this is not a snapshot of ClickHouse Keeper; for one of ZooKeeper or Quorate, use `quorate restore \
             --data-dir`"
                .to_owned()
        }
        // ClickHouse's own blocks start with a checksum of 16 bytes, the method and two lengths of at most 1 MiB or so.
        start if !is_compressed && matches!(start.get(16..25), Some([0x82, _, _, 0..=0x20, 0, _, _, 0..=0x20, 0])) => {
            "the snapshot is compressed with LZ4; set compress_snapshots_with_zstd_format to true in Keeper's \
             coordination_settings, and take a new one"
                .to_owned()
        }
        [version, ..] if VERSIONS.contains(version) => return input.u8(),
        [version, ..] => format!(
            "this is not a snapshot of ClickHouse Keeper, or its format version ({version}) is not supported. Versions \
             {first} to {last} are; upgrade an older Keeper, or set write_snapshot_version in a newer one, and take a \
             new snapshot"
        ),
    };
    Err(Error::Refused(why))
}

fn read_acl_id(input: &mut Input, version: u8) -> Result<u64> {
    if version >= 7 { Ok(input.i32()?.cast_unsigned().into()) } else { input.u64() }
}

fn read_text(input: &mut Input, what: &str) -> Result<String> {
    String::from_utf8(input.string(what, TEXT_MAX)?).map_err(|error| {
        let shown = text::path(&String::from_utf8_lossy(error.as_bytes()));
        Error::Refused(format!(
            "{what} is not UTF-8: {shown}; unless the file is damaged, change it in Keeper and take a new snapshot"
        ))
    })
}

/// Adds the ACLs to the tree, and returns the tree's id for each of Keeper's.
fn read_acls(input: &mut Input, version: u8, tree: &mut DataTree) -> Result<BTreeMap<u64, i64>> {
    let too_many = || Error::Refused(format!("the file is damaged, or has more than {ACL_ENTRIES_MAX} ACL entries"));
    let count =
        i64::try_from(input.u64()?).ok().filter(|count| *count as u64 <= ACL_ENTRIES_MAX).ok_or_else(too_many)?;
    let (mut ids, mut entries_left) = (BTreeMap::new(), ACL_ENTRIES_MAX);
    for number in 1..=count {
        let (id, len) = (read_acl_id(input, version)?, input.u64()?);
        entries_left = entries_left.checked_sub(len).ok_or_else(too_many)?;
        let mut acl = Vec::new();
        for _ in 0..len {
            let (perms, scheme, id) =
                (input.i32()?, read_text(input, "an ACL scheme")?, read_text(input, "an ACL id")?);
            acl.push(Acl { perms, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } });
        }
        // In Keeper, an empty list allows everything.
        if ids.insert(id, if acl.is_empty() { OPEN_ACL } else { number }).is_some() {
            return Err(damaged(format!("the ACL {id} is defined twice")));
        }
        tree.acl(number, acl).map_err(damaged)?;
    }
    // Keeper's converter stores ZooKeeper's id of the open ACL, -1, as an unsigned number.
    for id in [0, u64::MAX, u32::MAX.into()] {
        ids.entry(id).or_insert(OPEN_ACL);
    }
    Ok(ids)
}

fn read_znode(input: &mut Input, version: u8, acls: &BTreeMap<u64, i64>) -> Result<Znode> {
    let path = read_text(input, "a path")?;
    let data = input.string("a znode", DATA_MAX)?;
    let acl = read_acl_id(input, version)?;
    // Version 5 has three more fields: whether the znode is sequential, the data's length, and its size in memory.
    let skip_old = |input: &mut Input, len| input.skip(if version == 5 { len } else { 0 });
    skip_old(input, 1)?;
    let (czxid, mzxid, ctime, mtime) = (Zxid(input.i64()?), Zxid(input.i64()?), input.i64()?, input.i64()?);
    let (data_version, _cversion, aversion, owner) = (input.i32()?, input.i32()?, input.i32()?, input.i64()?);
    skip_old(input, 4)?;
    let (children, pzxid) = (input.i32()?, Zxid(input.i64()?));
    let counter = if version >= 7 { input.i64()? } else { input.i32()?.into() };
    skip_old(input, 8)?;
    let ttl = if version >= 8 && input.u8()? != 0 { Some(input.i64()?) } else { None };

    let shown = || text::path(&path);
    let is_ephemeral = ![0, CONTAINER_OWNER].contains(&owner);
    let is_dropped = is_ephemeral || is_keepers_own(&path);
    if !path.starts_with('/') {
        return Err(damaged(format!("the path {} does not start with /", shown())));
    }
    if !is_dropped && !is_valid_path(&path) {
        return Err(Error::Refused(format!(
            "ZooKeeper's clients cannot use the path {}; unless the file is damaged, delete that znode in Keeper and \
             take a new snapshot",
            shown()
        )));
    }
    let acl = *acls.get(&acl).ok_or_else(|| damaged(format!("{} has the undefined ACL {acl}", shown())))?;
    let Some(cversion) = i32::try_from(counter).ok().filter(|counter| *counter >= 0).or(is_dropped.then_some(0)) else {
        return Err(Error::Refused(format!(
            "the sequence counter of {} is {counter}, but ZooKeeper's counters have 31 bits; recreate the table or \
             other object that owns this znode, and take a new snapshot",
            shown()
        )));
    };
    let ephemeral_owner = ttl.map_or(owner, |ttl| Owner::Ttl(ttl.clamp(1, TTL_MAX)).stored());
    let stat =
        StatPersisted { czxid, mzxid, ctime, mtime, version: data_version, cversion, aversion, ephemeral_owner, pzxid };
    Ok(Znode { path, data, acl, stat, children, is_ephemeral })
}

/// Whether ZooKeeper allows this absolute path (docs/protocol/client.md 5.3). Keeper allows more.
fn is_valid_path(path: &str) -> bool {
    let is_forbidden = |c: char| c.is_control() || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    path == "/" || !(path.contains(is_forbidden) || path[1..].split('/').any(|name| matches!(name, "" | "." | "..")))
}

fn skip_sessions(input: &mut Input) -> Result<u64> {
    let count = input.u64()?;
    for _ in 0..count {
        // The id and the timeout.
        input.skip(16)?;
        for _ in 0..input.u64()? {
            input.string("a session's scheme", TEXT_MAX)?;
            input.string("a session's identity", TEXT_MAX)?;
        }
    }
    Ok(count)
}

/// Checks that the sorted znodes form a tree. Returns for each whether it is an orphan or below one, and the first path
/// whose stored number of children is wrong.
fn check_structure(znodes: &[Znode]) -> Result<(Vec<bool>, Option<String>)> {
    let shown = |znode: &Znode| text::path(&znode.path);
    if znodes.first().is_none_or(|root| root.path != "/" || root.stat.ephemeral_owner != 0) {
        return Err(damaged("the root is missing or not persistent"));
    }
    let (mut children, mut is_orphan) = (vec![0_i64; znodes.len()], vec![false; znodes.len()]);
    for (index, znode) in znodes.iter().enumerate().skip(1).filter(|(_, znode)| !is_keepers_own(&znode.path)) {
        if znodes[index - 1].path == znode.path {
            return Err(damaged(format!("{} is stored twice", shown(znode))));
        }
        let parent = &znode.path[..znode.path.rfind('/').unwrap_or(0).max(1)];
        match znodes.binary_search_by(|other| other.path.as_str().cmp(parent)) {
            Ok(at) if !znodes[at].is_ephemeral => {
                children[at] += 1;
                is_orphan[index] = is_orphan[at];
            }
            _ => is_orphan[index] = true,
        }
    }
    // Keeper's releases differ in whether they count their own znodes, so the root and /keeper are not compared.
    let mut compared = znodes.iter().zip(children).skip(1).filter(|(znode, _)| !is_keepers_own(&znode.path));
    let miscounted = compared.find(|(znode, found)| i64::from(znode.children) != *found);
    Ok((is_orphan, miscounted.map(|(znode, _)| shown(znode))))
}
