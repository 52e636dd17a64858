//! Dependencies between the modules of a crate: no large cycles, and only the allowed edges between subject folders.

use super::Source;
use crate::workspace::Crate;
use std::collections::{BTreeMap, BTreeSet};

/// The largest allowed dependency cycle, in modules.
const CYCLE_MAX: usize = 5;

/// A directory below `src` that groups modules by subject. Modules outside such folders may use any folder.
struct Folder {
    krate: &'static str,
    name: &'static str,
    /// The other folders of the crate that it may use.
    uses: &'static [&'static str],
}

/// The folders of `management` without the add-ons.
const MANAGEMENT: &[&str] = &["auth", "cluster", "subscribers", "monitoring", "system"];

const FOLDERS: &[Folder] = &[
    Folder { krate: "management", name: "auth", uses: MANAGEMENT },
    Folder { krate: "management", name: "cluster", uses: MANAGEMENT },
    Folder { krate: "management", name: "subscribers", uses: MANAGEMENT },
    Folder {
        krate: "management",
        name: "monitoring",
        uses: &["auth", "cluster", "subscribers", "system", "addons"],
    },
    Folder { krate: "management", name: "system", uses: MANAGEMENT },
    Folder { krate: "management", name: "addons", uses: MANAGEMENT },
    Folder { krate: "dataplane", name: "sys", uses: &[] },
    Folder { krate: "dataplane", name: "interfaces", uses: &["sys"] },
    Folder { krate: "dataplane", name: "routing", uses: &["sys", "interfaces"] },
    Folder { krate: "dataplane", name: "fast_path", uses: &["sys", "interfaces", "routing"] },
    Folder { krate: "dataplane", name: "ebpf", uses: &["sys", "interfaces", "fast_path"] },
    Folder { krate: "dataplane", name: "qos", uses: &["sys", "interfaces", "ebpf"] },
    Folder { krate: "dataplane", name: "netfilter", uses: &["sys", "interfaces", "ebpf"] },
    Folder { krate: "dataplane", name: "flows", uses: &["sys", "ebpf", "netfilter"] },
    Folder { krate: "dataplane", name: "nat", uses: &["sys", "ebpf", "netfilter"] },
    Folder {
        krate: "dataplane",
        name: "kernel",
        uses: &[
            "sys",
            "interfaces",
            "routing",
            "fast_path",
            "ebpf",
            "qos",
            "netfilter",
            "flows",
            "nat",
        ],
    },
];

/// Each module with the modules that it uses. A module is `name` at the crate root, or `folder::name`.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Checks the module graph of each crate.
pub(crate) fn check(files: &[Source], crates: &[Crate]) -> Vec<String> {
    let mut findings = Vec::new();
    for Crate { name, folder: dir, .. } in crates {
        let folders: Vec<&Folder> = FOLDERS.iter().filter(|f| f.krate == name).collect();
        let graph = graph(files, dir, &folders);
        for cycle in cycles(&graph).into_iter().filter(|cycle| cycle.len() > CYCLE_MAX) {
            findings.push(format!(
                "{dir}/src/lib.rs:1: these modules form a dependency cycle: {}; move what they share into its own module",
                Vec::from_iter(cycle).join(", ")
            ));
        }
        for (module, used) in forbidden_edges(&graph, &folders) {
            findings.push(format!(
                "{dir}/src/{}.rs:1: must not use {used}; the allowed dependencies between folders are in {}",
                module.replace("::", "/"),
                file!()
            ));
        }
    }
    findings
}

fn folder_of<'a>(module: &str, folders: &[&'a Folder]) -> Option<&'a Folder> {
    let root = module.split("::").next()?;
    folders.iter().copied().find(|folder| folder.name == root)
}

fn forbidden_edges<'a>(graph: &'a Graph, folders: &[&Folder]) -> Vec<(&'a str, &'a str)> {
    let edges = graph.iter().flat_map(|(from, to)| to.iter().map(move |to| (&**from, &**to)));
    let is_forbidden = |(from, to): &(&str, &str)| {
        let ends = folder_of(from, folders).zip(folder_of(to, folders));
        ends.is_some_and(|(from, to)| from.name != to.name && !from.uses.contains(&to.name))
    };
    edges.filter(is_forbidden).collect()
}

fn graph(files: &[Source], dir: &str, folders: &[&Folder]) -> Graph {
    // The node of the graph that contains a path from the crate root.
    let node = |path: &[&str]| {
        let is_folder = path.first().is_some_and(|root| folder_of(root, folders).is_some());
        path[..path.len().min(if is_folder { 2 } else { 1 })].join("::")
    };
    let mut graph = Graph::new();
    for file in files {
        let path = file.path.strip_prefix(dir).and_then(|path| path.strip_prefix("/src/"));
        let path = path.and_then(|path| path.strip_suffix(".rs"));
        let Some(path) = path.filter(|path| !path.contains("tests")) else { continue };
        let module: Vec<&str> = path.split('/').collect();
        if ["lib", "main", "bin"].contains(&module[0]) {
            continue;
        }
        let code: String = file
            .lines()
            .map(|(_, line)| line)
            .take_while(|line| *line != "mod tests {")
            .filter_map(|line| line.split("//").next())
            .collect();
        let used = graph.entry(node(&module)).or_default();
        for (prefix, base) in [("crate::", &[][..]), ("super::", &module[..module.len() - 1])] {
            for rest in code.split(prefix).skip(1) {
                used.extend(paths(rest).iter().map(|path| node(&[base, path].concat())));
            }
        }
    }
    graph
}

/// Parses the path at the start of `text`, or each path of a group such as `a::{b, c::D}`.
fn paths(text: &str) -> Vec<Vec<&str>> {
    let (stem, rest) = leading_path(text);
    let Some(group) = rest
        .strip_prefix('{')
        .filter(|_| text.starts_with('{') || text[..text.len() - rest.len()].ends_with("::"))
    else {
        return vec![stem];
    };
    let items = group.split('}').next().unwrap_or_default().split(',');
    items.map(|item| [stem.clone(), leading_path(item.trim()).0].concat()).collect()
}

/// Splits `text` into the segments of its leading path and the rest.
fn leading_path(text: &str) -> (Vec<&str>, &str) {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
    let (path, rest) = text.split_at(end.unwrap_or(text.len()));
    (path.split("::").filter(|segment| !segment.is_empty()).collect(), rest)
}

/// Returns the strongly connected components that have more than one module.
fn cycles(graph: &Graph) -> BTreeSet<BTreeSet<&str>> {
    let reach: BTreeMap<&str, BTreeSet<&str>> =
        graph.keys().map(|module| (module.as_str(), reachable(graph, module))).collect();
    let component = |(module, reached): (&&str, &BTreeSet<&'_ str>)| -> BTreeSet<&str> {
        graph
            .keys()
            .map(String::as_str)
            .filter(|other| reached.contains(other) && reach[other].contains(module))
            .collect()
    };
    reach.iter().map(component).filter(|cycle| cycle.len() > 1).collect()
}

fn reachable<'a>(graph: &'a Graph, module: &str) -> BTreeSet<&'a str> {
    let mut found = BTreeSet::new();
    let mut pending = vec![module];
    while let Some(used) = pending.pop().and_then(|module| graph.get(module)) {
        for (other, _) in used.iter().filter_map(|name| graph.get_key_value(name)) {
            if found.insert(other.as_str()) {
                pending.push(other);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::source;
    use super::*;

    #[test]
    fn a_cycle_is_found_through_submodules_and_import_groups() {
        let files = [
            source("a/src/one.rs", "use crate::two::X;\n// use crate::four;\n"),
            source("a/src/two.rs", "use super::three;\nmod tests {\nuse crate::four;\n"),
            source("a/src/three/deep.rs", "use super::four;\nuse crate::{\n    Y, one,\n};\n"),
            source("a/src/four.rs", "use crate::one;\n"),
            source("b/src/one.rs", "use crate::two;\n"),
        ];
        assert_eq!(cycles(&graph(&files, "a", &[])), [["one", "two", "three"].into()].into());
    }

    #[test]
    fn modules_in_folders_are_checked_for_cycles_and_forbidden_edges() {
        let low = Folder { krate: "a", name: "low", uses: &[] };
        let high = Folder { krate: "a", name: "high", uses: &["low"] };
        let files = [
            source("a/src/high/x.rs", "use crate::low::{p, q::Q};\nuse super::y;\n"),
            source("a/src/high/y/deep.rs", "use crate::high::x::X;\nuse crate::shared;\n"),
            source("a/src/low/p.rs", "fn f() { crate::high::z::g() }\n"),
            source("a/src/shared.rs", "use crate::low::q;\n"),
        ];
        let graph = graph(&files, "a", &[&low, &high]);
        assert_eq!(forbidden_edges(&graph, &[&low, &high]), [("low::p", "high::z")]);
        assert_eq!(cycles(&graph), [["high::x", "high::y"].into()].into());
    }
}
