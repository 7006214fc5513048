//! The arrows between the crates, and between the core's folders, are as `docs/design.md` draws them. The core uses
//! nothing that would make two runs differ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ lies in the workspace").to_owned()
}

/// Returns a source without its comments, which may speak of everything.
fn code(file: &Path) -> String {
    let text = std::fs::read_to_string(file).expect("a source");
    text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Returns the names below `[dependencies]` of a crate's manifest.
fn dependencies(krate: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(root().join(krate).join("Cargo.toml")).expect("a manifest");
    text.lines()
        .skip_while(|line| line.trim() != "[dependencies]")
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split_once('=').map(|(name, _)| name.trim().to_owned()))
        .collect()
}

pub(super) fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a folder of sources") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn crates_know_only_those_before_them() {
    let allowed = BTreeMap::from([
        ("core", vec![]),
        ("proto", vec!["baton-core"]),
        ("compute", vec![]),
        ("node", vec!["baton-core", "baton-proto"]),
        ("fs-mount", vec!["baton-core", "baton-proto"]),
        ("cli", vec!["baton-core", "baton-proto", "baton-compute", "baton-node", "baton-fs-mount"]),
        ("sim", vec!["baton-core"]),
        ("tests", vec!["baton", "baton-core", "baton-proto", "baton-node", "baton-fs-mount", "baton-sim"]),
    ]);
    for (krate, allowed) in allowed {
        for dependency in dependencies(krate) {
            let ours = dependency == "baton" || dependency.starts_with("baton-");
            assert!(!ours || allowed.contains(&dependency.as_str()), "{krate} must not know {dependency}");
        }
    }
}

#[test]
fn the_core_depends_on_nothing_impure() {
    let pure = BTreeSet::from([
        "arrayvec",
        "bytes",
        "postcard",
        "raft",
        "rustc-hash",
        "serde",
        "siphasher",
        "slog",
        "thiserror",
    ]);
    for dependency in dependencies("core") {
        assert!(pure.contains(dependency.as_str()), "is {dependency} pure? then name it here");
    }
}

#[test]
fn the_core_touches_no_clock_disk_socket_thread_or_chance() {
    let impure = [
        "std::time::",
        "std::thread",
        "std::net",
        "std::fs",
        "std::process",
        "std::env",
        "std::io",
        "RandomState",
        "HashMap",
        "HashSet",
        "thread_rng",
    ];
    let mut files = Vec::new();
    sources(&root().join("core/src"), &mut files);
    assert!(files.len() > 40, "the core's sources were not found");
    for file in files {
        let text = code(&file);
        for word in impure {
            assert!(!text.contains(word), "{} uses {word}", file.display());
        }
    }
}

/// The simulator's checkers judge the histories of real mounts too, so they know nothing of the simulator.
#[test]
fn the_checkers_know_nothing_of_the_simulator() {
    let mut files = Vec::new();
    sources(&root().join("sim/src/check"), &mut files);
    assert!(files.len() > 5, "the checkers' sources were not found");
    for file in files {
        let text = code(&file);
        // In `mod.rs` one step up already leaves the folder.
        let outside = if file.ends_with("mod.rs") { "super::" } else { "super::super::" };
        for word in ["crate::", outside] {
            assert!(!text.contains(word), "{} uses {word}", file.display());
        }
    }
}

/// `types` knows nobody, `token` and `meta` know `types` alone, and each folder after them knows only those before it.
/// `node` and `mount` do not know each other.
#[test]
fn the_cores_folders_know_only_those_before_them() {
    let allowed = BTreeMap::from([
        ("types", vec!["types", "limits"]),
        ("meta", vec!["meta", "types", "limits"]),
        ("session", vec!["session", "meta", "types", "limits"]),
        ("token", vec!["token", "types"]),
        ("protocol", vec!["protocol", "session", "token", "meta", "types"]),
        ("replicas", vec!["replicas", "meta", "types", "limits"]),
        ("view", vec!["view", "replicas", "session", "meta", "types", "limits"]),
        ("upkeep", vec!["upkeep", "view", "replicas", "meta", "types", "limits"]),
        ("node", vec!["node", "protocol", "upkeep", "view", "replicas", "session", "token", "meta", "types", "limits"]),
        ("mount", vec!["mount", "session", "meta", "types", "limits"]),
    ]);
    for (folder, allowed) in allowed {
        let mut files = Vec::new();
        sources(&root().join("core/src").join(folder), &mut files);
        for file in files {
            let text = code(&file);
            for used in text.split("crate::").skip(1) {
                let name: String = used.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
                assert!(
                    name.is_empty()
                        || allowed.contains(&name.as_str())
                        || !root().join("core/src").join(&name).is_dir(),
                    "{} uses {name}",
                    file.display()
                );
            }
        }
    }
}

/// Applying an entry must give the same result on every node. So this part of a node sees no clock, role or configuration.
#[test]
fn the_state_of_a_node_knows_no_clock_role_or_configuration() {
    let mut files = Vec::new();
    sources(&root().join("core/src/node/state"), &mut files);
    assert!(files.len() > 5, "the sources of the state were not found");
    for file in files {
        let text = code(&file);
        for word in ["consensus::", "leader::", "Config", "Now"] {
            assert!(!text.contains(word), "{} uses {word}", file.display());
        }
    }
}

fn is_test(file: &Path) -> bool {
    file.components().any(|part| part.as_os_str() == "tests" || part.as_os_str() == "tests.rs")
}

/// The machine conducts: one short file says in which order the parts work, and nobody else names the machine.
#[test]
fn the_machine_of_a_node_only_conducts() {
    let (folder, mut files) = (root().join("core/src/node"), Vec::new());
    sources(&folder, &mut files);
    let conductor = folder.join("mod.rs");
    for file in files.iter().filter(|file| **file != conductor && !is_test(file)) {
        assert!(!code(file).contains("NodeMachine"), "{} names the machine", file.display());
    }
    let text = std::fs::read_to_string(&conductor).expect("the machine's source");
    assert!(text.lines().count() <= 300, "the machine's file is too long to read at once");
    let code = code(&conductor);
    let (_, fields) = code.split_once("pub struct NodeMachine {\n").expect("the machine");
    let (fields, _) = fields.split_once("\n}").expect("the end of the machine's fields");
    assert!(fields.lines().count() <= 12, "the machine has these fields:\n{fields}");
}

/// The parts of a node do not know each other. Those that act may read the log and the state.
#[test]
fn the_parts_of_a_node_do_not_know_each_other() {
    let reads = ["here", "consensus", "state"];
    let parts = [("consensus", &[][..]), ("state", &[]), ("mounts", &reads), ("gate", &reads), ("leader", &reads)];
    for (part, allowed) in parts {
        let mut files = Vec::new();
        sources(&root().join("core/src/node").join(part), &mut files);
        assert!(!files.is_empty(), "the sources of {part} were not found");
        let others = ["consensus", "state", "here", "mounts", "gate", "leader", "parts"];
        let others: Vec<&str> = others.into_iter().filter(|other| *other != part && !allowed.contains(other)).collect();
        for file in files.iter().filter(|file| !is_test(file)) {
            let code = code(file);
            let paths = code.split(|letter: char| !(letter.is_alphanumeric() || letter == '_' || letter == ':'));
            for path in paths.filter(|path| path.contains("::")) {
                let named = path.split("::").find(|name| others.contains(name));
                assert!(named.is_none(), "{} names another part: {path}", file.display());
            }
        }
    }
}
