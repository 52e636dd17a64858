//! Checks that the tests of each crate use the libraries as the whole workspace does, so that none is compiled twice.

use super::report::{Done, Notes};
use super::site::Site;
use crate::{host, workspace};
use anyhow::{Result, ensure};
use std::collections::BTreeSet;

const HACK: &str = "workspace-hack";
/// These have a few small libraries of their own. A procedural macro would compile all of [`HACK`] again for the host,
/// and xtask must build before a C compiler is installed.
const EXEMPT: [&str; 3] = ["build-info", "xtask", HACK];

pub(super) fn check(_: &Site, notes: &mut Notes) -> Result<Done> {
    let of_workspace = libraries(&["--workspace".to_owned()])?;
    let mut differing = BTreeSet::new();
    for krate in workspace::crates()? {
        if EXEMPT.contains(&krate.name.as_str()) {
            continue;
        }
        let has_hack = krate.uses.iter().any(|(used, _)| used == HACK);
        ensure!(has_hack, "{}/Cargo.toml lacks the dev-dependency {HACK}", krate.folder);
        for (library, _) in libraries(&krate.selection())?.difference(&of_workspace) {
            differing.insert(library.clone());
        }
    }
    for (library, features) in &of_workspace {
        if differing.contains(library) {
            notes.print(&format!("the workspace builds {library} with [{features}]"));
        }
    }
    ensure!(
        differing.is_empty(),
        "give these libraries those features in xtask/{HACK}/Cargo.toml: {}",
        Vec::from_iter(differing).join(", ")
    );
    Ok(Done::passed())
}

/// Returns each package that the tests of the selected crates need, with its features.
fn libraries(selection: &[String]) -> Result<BTreeSet<(String, String)>> {
    let mut tree = host::cargo();
    tree.args(["tree", "--locked", "--prefix", "none", "--format", "{p}|{f}|"]).args(selection);
    let mut libraries = BTreeSet::new();
    for line in host::output_lines(&mut tree)? {
        if let [library, features, _] = Vec::from_iter(line.split('|'))[..] {
            libraries.insert((library.to_owned(), features.to_owned()));
        }
    }
    Ok(libraries)
}
