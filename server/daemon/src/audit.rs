//! The audit log, which records changes and refused attempts with the user who made them, in ZooKeeper's format
//! (docs/operating.md#audit-log).

use std::net::IpAddr;

use quorate_core::error::ErrorCode;
use quorate_core::event::AuditEntry;
use quorate_core::jute::JStr;
use quorate_core::wire::client::Request;
use quorate_core::wire::client::keeper::{self, Operation};
use quorate_core::wire::opcode::{Opcode, WriteOp};
use quorate_core::wire::records::{Acl, perm};
use quorate_support::logging::{TARGET, escaped};
use tracing::{error, info};

/// The maximum number of characters of a user name that are logged.
const NAME_MAX: usize = 200;
/// The maximum number of digest user names in one line. Any client can invent them, and a multi repeats them for each
/// of its operations.
const DIGEST_NAMES_MAX: usize = 16;

/// Returns the part of a user name that is logged.
pub(crate) fn logged_name(name: &str) -> &str {
    name.char_indices().nth(NAME_MAX).map_or(name, |(end, _)| &name[..end])
}

/// Returns the operating system user of this process. Audit entries name this user for operations that no client
/// requested.
fn os_user() -> String {
    let named = ["USER", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok().filter(|user| !user.is_empty()));
    named.unwrap_or_else(|| match rustix::process::getuid() {
        uid if uid.is_root() => "root".to_owned(),
        uid => uid.as_raw().to_string(),
    })
}

/// Writes an audit entry for the start or stop of this server.
pub fn server(operation: &str, result: &str) {
    info!(target: TARGET, "{}", line(&[("user", &os_user()), ("operation", operation), ("result", result)]));
}

/// Logs an action that a user performed in the web console. `of` names its target, for example `("znode", path)`.
///
/// The console makes a change through a local session, which gets a separate audit entry.
pub fn console(audited: bool, user: &str, ip: IpAddr, operation: &str, of: (&str, &str), succeeded: bool) {
    http_request(audited, user, ip, &format!("console.{operation}"), of, succeeded);
}

/// Logs a use of an admin command that changes the server or reveals its data, or a refused attempt.
pub fn admin(audited: bool, user: &str, ip: IpAddr, command: &str, succeeded: bool) {
    http_request(audited, user, ip, &format!("admin.{command}"), ("", ""), succeeded);
}

fn http_request(audited: bool, user: &str, ip: IpAddr, operation: &str, of: (&str, &str), succeeded: bool) {
    let (ip, result) = (ip.to_canonical().to_string(), if succeeded { "success" } else { "failure" });
    let values = [("user", user), ("ip", &ip), ("operation", operation), of, ("result", result)];
    if audited {
        info!(target: TARGET, "{}", line(&values));
    } else {
        info!("{}", line(&values));
    }
}

/// Logs a four-letter word that changes the server's state, and its sender. The line is an audit line if `audited` is
/// set.
pub(crate) fn four_letter(audited: bool, word: [u8; 4], sender: Option<IpAddr>, accepted: bool) {
    let ip = sender.map(|ip| ip.to_canonical().to_string()).unwrap_or_default();
    let operation = format!("4lw.{}", String::from_utf8_lossy(&word));
    let result = if accepted { "invoked" } else { "failure" };
    let line = line(&[("user", &ip), ("ip", &ip), ("operation", &operation), ("result", result)]);
    match (audited, accepted) {
        (true, true) => info!(target: TARGET, "{line}"),
        (true, false) => error!(target: TARGET, "{line}"),
        (false, _) => info!("{line}"),
    }
}

/// Writes the audit entries for a client's request, or for the ephemeral znodes that were deleted when a session ended.
pub fn write(audited: &AuditEntry) {
    for line in lines(audited) {
        if audited.err == ErrorCode::Ok {
            info!(target: TARGET, "{line}");
        } else {
            error!(target: TARGET, "{line}");
        }
    }
}

/// Formats tab-separated `key=value` pairs and omits empty values. Values are escaped, so that a znode path cannot
/// forge another field.
fn line(values: &[(&str, &str)]) -> String {
    let shown = values.iter().filter(|(_, value)| !value.is_empty());
    shown.map(|(key, value)| format!("{key}={}", escaped(value))).collect::<Vec<_>>().join("\t")
}

/// The audited details of one operation, whether it succeeded or failed.
#[derive(Default)]
struct AuditedOp {
    operation: &'static str,
    znode: String,
    znode_type: &'static str,
    acl: String,
}

fn lines(audited: &AuditEntry) -> Vec<String> {
    let session = audited.session.to_string();
    let Some(client) = audited.client else {
        let (user, operation) = (os_user(), "ephemeralZNodeDeletionOnSessionCloseOrExpire");
        let of = |znode: &String| {
            let values = [("session", &*session), ("user", &user), ("operation", operation), ("znode", znode)];
            line(&[&values[..], &[("result", "success")]].concat())
        };
        return audited.paths.iter().map(of).collect();
    };
    let operations = match Opcode::of(audited.op) {
        Some(op) => Request::decode_as(op, &audited.body).ok().map(|request| vec![Operation::Standard(request)]),
        None => Operation::decode_write(audited.op, &audited.body).ok(),
    };
    let mut entries = Vec::new();
    if let Some(operations) = operations {
        let mut created = audited.paths.iter().peekable();
        let is_multi = audited.op == WriteOp::Multi.code() || audited.op == keeper::op::FORWARDED_MULTI;
        if audited.err != ErrorCode::Ok && is_multi {
            entries.push(AuditedOp { operation: "multiOperation", ..AuditedOp::default() });
        } else {
            operations.iter().for_each(|one| collect_keeper_entries(one, &mut created, &mut entries));
        }
    }
    let (user, ip) = (users(&audited.ids), client.ip().to_canonical().to_string());
    let result = if audited.err == ErrorCode::Ok { "success" } else { "failure" };
    let of = |entry: AuditedOp| {
        line(&[
            ("session", &session),
            ("user", &user),
            ("ip", &ip),
            ("operation", entry.operation),
            ("znode", &entry.znode),
            ("znode_type", entry.znode_type),
            ("acl", &entry.acl),
            ("result", result),
        ])
    };
    entries.into_iter().map(of).collect()
}

/// Formats the `user` field: user names without their password hashes, then IP addresses. The `super` identity is
/// omitted because it always comes with a digest identity of that name.
fn users(ids: &[(String, String)]) -> String {
    let (addresses, names): (Vec<_>, Vec<_>) =
        ids.iter().filter(|(scheme, _)| scheme != "super").partition(|id| id.0 == "ip");
    let mut all: Vec<&str> = Vec::new();
    let mut digests = 0;
    for (scheme, id) in names.into_iter().chain(addresses) {
        let is_digest = scheme == "digest";
        digests += usize::from(is_digest);
        let name = logged_name(if is_digest { id.split(':').next().unwrap_or_default() } else { id });
        if (!is_digest || digests <= DIGEST_NAMES_MAX) && !all.contains(&name) {
            all.push(name);
        }
    }
    let omitted = (digests > DIGEST_NAMES_MAX).then(|| format!("({} more)", digests - DIGEST_NAMES_MAX));
    all.extend(omitted.as_deref());
    all.join(",")
}

/// Like [`collect_entries`], for an operation that may belong to Keeper's dialect. These are logged as they were asked
/// for, whether or not they had an effect.
fn collect_keeper_entries(one: &Operation<'_>, created: &mut Created<'_>, entries: &mut Vec<AuditedOp>) {
    let (operation, znode) = match one {
        Operation::Standard(request) => return collect_entries(request, created, entries),
        Operation::CreateIfNotExists(create) => {
            let path = create.path.as_deref().unwrap_or_default();
            created.next_if(|next| *next == path);
            ("createIfNotExists", path)
        }
        Operation::TryRemove { path, .. } => ("tryRemove", &**path),
        Operation::RemoveRecursive { path, .. } => ("removeRecursive", &**path),
        Operation::Check { .. } | Operation::List { .. } | Operation::ListRecursive { .. } => return,
    };
    entries.push(AuditedOp { operation, znode: znode.to_owned(), ..AuditedOp::default() });
}

/// The paths of the znodes that a transaction created, in order.
type Created<'a> = std::iter::Peekable<std::slice::Iter<'a, String>>;

/// Appends an entry for the request, or one for each operation of a multi. `created` yields the actual paths of the
/// created znodes, including any sequence number.
fn collect_entries(request: &Request<'_>, created: &mut Created<'_>, entries: &mut Vec<AuditedOp>) {
    let text = |path: &Option<JStr<'_>>| path.as_deref().unwrap_or_default().to_owned();
    entries.push(match request {
        Request::Create(create) => {
            let asked = text(&create.path);
            let znode = created.next_if(|next| next.starts_with(&asked)).cloned().unwrap_or(asked);
            let znode_type = match create.flags {
                0 => "persistent",
                1 => "ephemeral",
                2 => "persistent_sequential",
                3 => "ephemeral_sequential",
                4 => "container",
                5 => "persistent_with_ttl",
                6 => "persistent_sequential_with_ttl",
                _ => "",
            };
            AuditedOp { operation: "create", znode, znode_type, acl: String::new() }
        }
        Request::Delete { path, .. } => AuditedOp { operation: "delete", znode: text(path), ..AuditedOp::default() },
        Request::SetData { path, .. } => AuditedOp { operation: "setData", znode: text(path), ..AuditedOp::default() },
        Request::SetAcl { path, acl, .. } => {
            let acl: Vec<String> = acl.iter().flatten().map(format_acl_entry).collect();
            AuditedOp { operation: "setAcl", znode: text(path), acl: acl.join(","), ..AuditedOp::default() }
        }
        Request::Reconfig { .. } => AuditedOp { operation: "reconfig", ..AuditedOp::default() },
        Request::Multi(all) => return all.iter().for_each(|one| collect_entries(one, created, entries)),
        _ => return,
    });
}

fn format_acl_entry(acl: &Acl<'_>) -> String {
    let letters = [(perm::CREATE, 'c'), (perm::DELETE, 'd'), (perm::READ, 'r'), (perm::WRITE, 'w'), (perm::ADMIN, 'a')];
    let granted: String = letters.iter().filter(|(bit, _)| acl.perms & bit != 0).map(|(_, letter)| letter).collect();
    format!("{}:{}:{granted}", acl.id.scheme(), acl.id.id())
}

#[cfg(test)]
mod tests {
    use quorate_core::ids::SessionId;
    use quorate_core::wire::client::Create;
    use quorate_core::wire::records::{Id, op};

    use super::*;

    const DIGEST: &str = "digest";

    fn audited(session: i64, request: &Request<'_>, ids: &[(&str, &str)], err: ErrorCode) -> Vec<String> {
        let mut frame = Vec::new();
        request.encode(1, &mut frame);
        // The opcode follows the length and the xid.
        let op = i32::from_be_bytes(frame[8..12].try_into().expect("four bytes"));
        lines(&AuditEntry {
            session: SessionId(session),
            client: Some(([127, 0, 0, 1], 4711).into()),
            ids: ids.iter().map(|(scheme, id)| ((*scheme).to_owned(), (*id).to_owned())).collect(),
            op,
            body: frame.split_off(12).into(),
            paths: Vec::new(),
            err,
        })
    }

    /// Returns the line that contains `what` in an audit log recorded from ZooKeeper, without its timestamp and level.
    fn recorded(file: &str, what: &str) -> String {
        let path = format!("{}/../tests/vectors/audit/{file}.log", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(&path).expect("the recorded audit log is readable");
        let line = text.lines().find(|line| line.contains(what)).expect("the recorded audit log has a matching line");
        line.split_once("Slf4jAuditLogger: ").expect("the line names its logger").1.to_owned()
    }

    #[test]
    fn lines_match_zookeeper() {
        let plain = [("ip", "127.0.0.1")];
        let super_user = [("ip", "127.0.0.1"), (DIGEST, "super:hash"), ("super", "")];
        let (leader, follower) = (0x0300_001a_31ca_0000, 0x0100_001a_31ae_0000);
        let create = |path: &'static str, flags| {
            Request::Create(Create { op: op::CREATE, path: Some(path.into()), data: None, acl: None, flags, ttl: -1 })
        };
        let set = |path: &'static str| Request::SetData { path: Some(path.into()), data: None, version: -1 };
        let delete = |path: &'static str| Request::Delete { path: Some(path.into()), version: -1 };
        for (file, session, ids, request, err) in [
            ("follower", follower, &super_user[..], create("/app/eph", 1), ErrorCode::Ok),
            ("follower", follower, &super_user, create("/app/seq-0000000002", 2), ErrorCode::Ok),
            ("follower", follower, &super_user, set("/app/cfg"), ErrorCode::Ok),
            ("follower", follower, &super_user, delete("/app/eph"), ErrorCode::Ok),
            ("leader", leader, &plain, create("/app", 0), ErrorCode::NodeExists),
            ("leader", leader, &plain, set("/sec"), ErrorCode::NoAuth),
        ] {
            let [line] = &audited(session, &request, ids, err)[..] else { panic!("one line for {request:?}") };
            assert_eq!(*line, recorded(file, line));
        }
        let acl = vec![
            Acl { perms: perm::ALL, id: Id::new("ip", "127.0.0.1") },
            Acl { perms: perm::READ, id: Id::new(DIGEST, "u:pw=") },
        ];
        let request = Request::SetAcl { path: Some("/c1".into()), acl: Some(acl), version: -1 };
        let ours = &audited(0x0100_001a_31ae_0001, &request, &plain, ErrorCode::Ok)[0];
        // ZooKeeper prints ACL entries without a separator.
        assert_eq!(ours.replace("cdrwa,digest", "cdrwadigest"), recorded("extra", "acl=ip"));
    }

    #[test]
    fn multi_is_logged_per_operation_and_paths_are_escaped() {
        let all = || {
            Request::Multi(vec![
                Request::Delete { path: Some("/a\tresult=success\n".into()), version: -1 },
                Request::Check { path: Some("/b".into()), version: 1 },
                Request::SetData { path: Some("/c".into()), data: None, version: -1 },
            ])
        };
        let succeeded = audited(1, &all(), &[], ErrorCode::Ok);
        let want = "session=0x1\tip=127.0.0.1\toperation=delete\tznode=/a\\tresult=success\\n\tresult=success";
        assert_eq!((succeeded.len(), &*succeeded[0]), (2, want));
        let refused = audited(1, &all(), &[], ErrorCode::NoNode);
        assert_eq!(refused, ["session=0x1\tip=127.0.0.1\toperation=multiOperation\tresult=failure"]);
    }
}
