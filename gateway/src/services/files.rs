//! The files of a companion: all of them change in one step, however many there are.

use raft_store::files::remove_dir;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::Path;

/// The name under which the daemon finds the folder with the files in force.
pub(super) const IN_FORCE: &str = "now";
/// The two folders that take turns.
const TURNS: [&str; 2] = ["1", "2"];

/// Puts files in the place of all former ones; returns whether anything is different then. Other users may read all but the `secret` one.
///
/// # Errors
/// The first step that failed. The former files are in force then.
pub(super) fn replace(
    folder: &Path,
    files: &BTreeMap<&str, String>,
    secret: Option<&str>,
) -> io::Result<bool> {
    let link = folder.join(IN_FORCE);
    let old = fs::read_link(&link).ok();
    if old.is_some() && is_same(&link, files)? {
        return Ok(false);
    }
    let [first, second] = TURNS;
    let new = if old.is_some_and(|old| old == Path::new(first)) { second } else { first };
    let place = folder.join(new);
    remove_dir(&place)?;
    make_folder(&place)?;
    for (name, text) in files {
        let path = place.join(name);
        let mode = if secret == Some(name) { 0o600 } else { 0o644 };
        let mut file = fs::File::options().write(true).create_new(true).mode(mode).open(path)?;
        // Whatever the mask of this process.
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
    }
    let next = folder.join("next");
    if let Err(error) = fs::remove_file(&next)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(error);
    }
    symlink(new, &next)?;
    fs::rename(next, link)?;
    Ok(true)
}

fn is_same(folder: &Path, files: &BTreeMap<&str, String>) -> io::Result<bool> {
    let is_there = |(name, text): (&&str, &String)| {
        fs::read(folder.join(name)).is_ok_and(|there| there == text.as_bytes())
    };
    Ok(fs::read_dir(folder)?.count() == files.len() && files.iter().all(is_there))
}

/// Makes a folder that other users may pass, and those above it.
pub(super) fn make_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    folder.parent().map_or(Ok(()), make_folder)?;
    fs::create_dir(folder)?;
    fs::set_permissions(folder, Permissions::from_mode(0o755))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_change_together_and_only_when_they_differ() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("a/b");
        let read = |name: &str| fs::read_to_string(folder.join(IN_FORCE).join(name)).ok();
        let files = |all: &[(&'static str, &str)]| -> BTreeMap<&'static str, String> {
            all.iter().map(|(name, text)| (*name, (*text).to_owned())).collect()
        };
        for (now, is_new) in [
            (files(&[("x", "1"), ("y", "1")]), true),
            (files(&[("x", "1"), ("y", "1")]), false),
            (files(&[("x", "2"), ("y", "1")]), true),
            (files(&[("x", "2")]), true),
            (files(&[("x", "2")]), false),
            (files(&[("x", "1"), ("y", "1")]), true),
        ] {
            assert_eq!(replace(&folder, &now, Some("y")).unwrap(), is_new, "{now:?}");
            assert_eq!((read("x").as_ref(), read("y").as_ref()), (now.get("x"), now.get("y")));
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&folder), mode(&folder.join("now/x"))), (0o755, 0o644));
        assert_eq!(mode(&folder.join("now/y")), 0o600);
    }
}
