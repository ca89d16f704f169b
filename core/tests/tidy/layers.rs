//! Packages and modules depend only on the layers below their own, so there are no cycles.

use std::collections::BTreeSet;

use crate::{code, packages, read, sources};

/// Names from the lowest layer up. Each string is one layer, with its names separated by spaces.
type Layers = &'static [&'static str];

/// The layers of packages, by their names without `quorate-`.
const PACKAGES: Layers = &[
    "core",
    "metrics net sim support",
    "tls recording proxy",
    "config",
    "client inspect daemon",
    "backup",
    "restore",
    "shell console sim-cli",
    "quorate tools",
];

/// The layers of each package's top-level modules. A submodule such as `spec/generate` can have a layer of its own, and
/// then does not count as part of its parent. A package must respect each of its entries.
const MODULES: &[(&str, Layers)] = &[
    (
        "core",
        &[
            "address cache hash histogram invariant knob mutant slots",
            "ids",
            "failover names suspicion",
            "error sasl",
            "message",
            "event",
            "jute",
            "config lineage",
            "account quorum wire",
            "client session tree watch",
            "disk",
            "backup front/size request",
            "front/flow",
            "election front join quorum_auth zab",
            "checksums peer",
            "machine memory",
        ],
    ),
    (
        "net",
        &[
            "client clock files frame_ends key_limit machine outqueue race remote sockets thread timers unreachable",
            "tls",
            "checked handshakes",
            "disk link",
            "settings table",
            "listeners resolver",
            "driver",
            "actions",
            "server standby",
        ],
    ),
    ("sim", &["base", "disk model", "spec", "check", "report search", "world", "judge", "scenario", "simulation"]),
    (
        "sim",
        &[
            "check/case",
            "base/bisect base/digest base/keeper base/names base/rng base/time spec/catalogue \
             spec/effect check/answer check/ballot check/trigger scenario/json_position world/process",
            "base base/clock disk model spec check/coverage check/fact",
            "spec/latency spec/quorum check/assertion check/zookeeper",
            "spec/kind check/survivors",
            "spec/initial spec/workload check/durability check/erasure check/observe",
            "spec/generate check/ancestry",
            "spec/setup",
            "check report search search/corpus search/shrink",
            "world/network",
            "world/node",
            "world/cases",
            "world/journal",
            "scenario/freeze search/exhaust world/client world/queue",
            "world",
            "judge",
            "scenario",
            "simulation world/conversation world/machines",
        ],
    ),
    (
        "sim/cli",
        &[
            "args recording twins",
            "seed_run",
            "conclusion",
            "campaign corpus reach report source",
            "authoring ci findings freeze picture resume",
            "attach minimise shown",
            "fuzz scenario_run",
            "merge suite",
            "replay",
        ],
    ),
    ("server", &["args member", "check", "serve", "dev", "profile", "init"]),
    ("server/proxy", &["application triggers", "journal", "clients", "connection"]),
    (
        "server/support",
        &[
            "duration encoding exit history_report load_report position process server_history signals time_text version",
            "logging memory_limit text",
            "input output progress time",
        ],
    ),
    (
        "server/tls",
        &[
            "content der",
            "jks name pbe signature",
            "certificate path pem",
            "crl pkcs12",
            "store",
            "settings watch",
            "private_key revocation",
            "identity trust",
            "client fuzzing prediction",
        ],
    ),
    (
        "server/config",
        &[
            "admin_address administrators args console fast_detection flags krb5 place problem system_properties",
            "properties",
            "jaas members principals",
            "dynamic kerberos settings users",
            "gssapi inactive key",
            "build",
            "join logins own_certificate paths removed schemes tls",
            "data_dir membership table",
            "unknown",
            "client http launch reference stored",
            "client_tls",
        ],
    ),
    (
        "server/client",
        &[
            "event failure keeper paths probe",
            "health",
            "address admin export four_letter frame_limit subtree terminal",
            "counters import leaves requests wire",
            "frames restore",
            "sasl",
            "link",
        ],
    ),
    ("server/recording", &["codec images", "old_headers", "format", "digest read", "writer", "parts samples"]),
    ("server/metrics", &["names window", "own", "exposition"]),
    (
        "server/daemon",
        &[
            "advice audit kerberos member_files memory visibility",
            "status",
            "events",
            "host",
            "http notify",
            "requests",
        ],
    ),
    (
        "server/console",
        &[
            "caller recipe_kind response",
            "assets permit recipe_stats request",
            "diagram download metrics_window tree",
            "seen",
            "children find sessions status transfer versions watches write",
            "admin live members recipes restore top",
            "cluster_status deleted login znode",
            "route",
        ],
    ),
    (
        "server/inspect",
        &[
            "args changes dry_run force out place sources",
            "purge reader target",
            "cut deleted log snapshot_file tail versions",
            "replay verify",
            "newest repair restore",
            "compare import node tree",
            "history point",
            "snapshot",
        ],
    ),
    (
        "server/backup",
        &["args error", "admin store", "changes files memory tail", "download source", "report take", "maintain"],
    ),
    ("server/restore", &["args", "source", "look offline online"]),
    (
        "server/shell",
        &[
            "admin args screen table words",
            "delete_all digest discovery follow may_stop quota read request restore session transfer word",
            "ensemble listing resolve status top write",
            "force rollback",
            "commands members",
            "editor",
        ],
    ),
    ("tests/tools", &["catalogue", "bench mutants renew sim_bench"]),
];

fn layer(layers: Layers, name: &str) -> Option<usize> {
    layers.iter().position(|layer| layer.split(' ').any(|member| member == name))
}

/// Returns a package's name and the workspace packages in its `[dependencies]`, all without `quorate-`.
fn manifest(package: &str) -> (String, Vec<String>) {
    let text = read(format!("{package}/Cargo.toml"));
    let name = text.split('"').nth(1).expect("the manifest starts with the name").trim_start_matches("quorate-");
    let section = text.split("\n[dependencies]\n").nth(1).and_then(|rest| rest.split("\n[").next()).unwrap_or_default();
    let dependencies = section.lines().filter_map(|line| line.strip_prefix("quorate-")?.split(['.', ' ']).next());
    (name.to_owned(), dependencies.map(str::to_owned).collect())
}

#[test]
fn packages_depend_only_on_layers_below() {
    for (name, dependencies) in packages().iter().map(|package| manifest(package)) {
        let own = layer(PACKAGES, &name).unwrap_or_else(|| panic!("add {name} to PACKAGES"));
        assert_eq!(dependencies.is_empty(), name == "core", "{name}: only core depends on no other package");
        for dependency in dependencies {
            assert!(layer(PACKAGES, &dependency) < Some(own), "{name} depends on {dependency}, which is not below it");
        }
    }
}

#[test]
fn only_the_binary_and_the_testing_tools_depend_on_the_simulator() {
    for (name, dependencies) in packages().iter().map(|package| manifest(package)) {
        let may_depend = ["proxy", "sim-cli", "quorate", "tools"].contains(&name.as_str());
        assert_eq!(dependencies.iter().any(|dependency| dependency == "sim"), may_depend, "{name}");
    }
}

/// Returns the first segment of each path that starts with `prefix`, including the paths inside a group.
fn imports<'a>(text: &'a str, prefix: &str) -> BTreeSet<&'a str> {
    let word = |s: &'a str| s.trim().split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
    let mut found = BTreeSet::new();
    for rest in text.split(prefix).skip(1) {
        match rest.strip_prefix('{') {
            Some(group) => found.extend(group.split(';').next().unwrap_or_default().split([',', '{', '}']).map(word)),
            None => _ = found.insert(word(rest)),
        }
    }
    found
}

/// Returns the modules of `layers` that the code of the module at `parts` imports.
fn imported_modules(layers: Layers, parts: &[&str], code: &str) -> Vec<&'static str> {
    let all = || layers.iter().flat_map(|layer| layer.split(' '));
    let root = ["crate::".to_owned(), "super::".repeat(parts.len())];
    let from_root: BTreeSet<_> = root.iter().flat_map(|prefix| imports(code, prefix)).collect();
    // Whether the code names `top` itself or a member of it that satisfies `wanted`.
    let names_member = |top: &str, wanted: &dyn Fn(&str) -> bool| {
        let mut prefixes = root.clone().map(|prefix| format!("{prefix}{top}::")).to_vec();
        prefixes.extend((parts[0] == top && parts.len() > 1).then(|| "super::".repeat(parts.len() - 1)));
        prefixes.iter().flat_map(|prefix| imports(code, prefix)).any(wanted)
    };
    let is_imported = |module: &&str| match module.split_once('/') {
        Some((top, sub)) => {
            let from_parent =
                parts == [top] && [' ', '(', '<', '&'].iter().any(|c| code.contains(&format!("{c}{sub}::")));
            // The crate's root re-exports some submodules.
            from_parent || code.contains(&format!("crate::{sub}::")) || names_member(top, &|name| name == sub)
        }
        None if all().any(|other| other.starts_with(&format!("{module}/"))) => {
            names_member(module, &|name| layer(layers, &format!("{module}/{name}")).is_none())
        }
        None => from_root.contains(module),
    };
    all().filter(is_imported).collect()
}

#[test]
fn modules_import_only_from_layers_below() {
    for package in packages() {
        assert!(MODULES.iter().any(|(name, _)| *name == package), "add {package} to MODULES");
    }
    for (package, layers) in MODULES {
        for (path, text) in sources(package) {
            let relative =
                path.strip_prefix(format!("{package}/src")).expect("the file is below src").with_extension("");
            let parts: Vec<_> =
                relative.iter().filter_map(|part| part.to_str()).filter(|part| *part != "mod").collect();
            if ["lib", "main"].contains(&parts[0]) {
                continue;
            }
            let submodule = parts[..parts.len().min(2)].join("/");
            let module = if layer(layers, &submodule).is_some() { &submodule } else { parts[0] };
            let own = layer(layers, module).unwrap_or_else(|| panic!("{package}: add {module} to MODULES"));
            for import in imported_modules(layers, &parts, &code(&text)) {
                let is_below = import == module || layer(layers, import) < Some(own);
                assert!(is_below, "{}: {module} imports {import}, which is not below it", path.display());
            }
        }
    }
}

#[test]
fn a_submodule_is_told_from_its_parent() {
    let found = |parts: &[&str], code| imported_modules(&["a/low b", "a"], parts, code);
    assert_eq!(found(&["c"], "use crate::a::low::{X, Y};"), ["a/low"]);
    assert_eq!(found(&["c"], "use crate::a::X; use super::b::Y;"), ["b", "a"]);
    assert_eq!(found(&["a", "low"], "use super::X;"), ["a"]);
    assert_eq!(found(&["a"], "use low::X;"), ["a/low"]);
    assert_eq!(found(&["b"], "use crate::low::X;"), ["a/low"]);
}
