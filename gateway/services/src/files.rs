//! Atomic replacement of a managed service's files, by switching a symlink between two directories.

use raft_store::files::remove_dir;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::Path;

/// Name of the symlink to the current directory.
pub(super) const CURRENT_LINK: &str = "now";
/// The two directories, used alternately.
const SLOTS: [&str; 2] = ["1", "2"];

/// Replaces all files and returns whether anything changed. All files except `secret` are world-readable.
///
/// # Errors
/// The first I/O error. The previous files remain current.
pub(super) fn replace(
    dir: &Path,
    files: &BTreeMap<&str, String>,
    secret: Option<&str>,
) -> io::Result<bool> {
    let link = dir.join(CURRENT_LINK);
    let old = fs::read_link(&link).ok();
    if old.is_some() && is_same(&link, files)? {
        return Ok(false);
    }

    // Write into the directory that is not current, so that the daemon never reads a mix of old and new files.
    let [first, second] = SLOTS;
    let new = if old.is_some_and(|old| old == Path::new(first)) { second } else { first };
    let target = dir.join(new);
    remove_dir(&target)?;
    create_dirs(&target)?;
    for (name, text) in files {
        let path = target.join(name);
        let mode = if secret == Some(name) { 0o600 } else { 0o644 };
        let mut file = fs::File::options().write(true).create_new(true).mode(mode).open(path)?;
        // Override the umask.
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())?;
    }
    link_atomically(Path::new(new), &link)?;
    Ok(true)
}

/// Replaces the link in `dir` to the current file `name`.
pub(super) fn relink(dir: &Path, name: &str) -> io::Result<()> {
    link_atomically(&Path::new(CURRENT_LINK).join(name), &dir.join(name))
}

fn link_atomically(target: &Path, link: &Path) -> io::Result<()> {
    let next = link.with_file_name("next");
    if let Err(error) = fs::remove_file(&next)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(error);
    }
    symlink(target, &next)?;
    fs::rename(next, link)
}

/// Removes the symlink to the current files, if there is one.
pub(super) fn withdraw(dir: &Path) -> io::Result<()> {
    match fs::remove_file(dir.join(CURRENT_LINK)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Removes the files of a stopped service, which may contain secrets.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    SLOTS.iter().try_for_each(|slot| remove_dir(&dir.join(slot)))
}

/// Returns whether `dir` holds exactly `files`.
fn is_same(dir: &Path, files: &BTreeMap<&str, String>) -> io::Result<bool> {
    if fs::read_dir(dir)?.count() != files.len() {
        return Ok(false);
    }
    Ok(files.iter().all(|(name, text)| {
        fs::read(dir.join(name)).is_ok_and(|existing| existing == text.as_bytes())
    }))
}

/// Creates a directory and its parents with mode 0755.
pub(super) fn create_dirs(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    if let Some(parent) = dir.parent() {
        create_dirs(parent)?;
    }
    fs::create_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o755))
}

/// Creates a directory with mode 0700, unless it exists.
pub(super) fn create_private_dir(dir: &Path) -> io::Result<()> {
    if let Some(parent) = dir.parent() {
        create_dirs(parent)?;
    }
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_change_together_and_only_when_they_differ() {
        let tmp = tempfile::tempdir().unwrap();
        let dir = tmp.path().join("a/b");
        let read = |name: &str| fs::read_to_string(dir.join(CURRENT_LINK).join(name)).ok();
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
            assert_eq!(replace(&dir, &now, Some("y")).unwrap(), is_new, "{now:?}");
            assert_eq!((read("x").as_ref(), read("y").as_ref()), (now.get("x"), now.get("y")));
        }
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&dir), mode(&dir.join("now/x"))), (0o755, 0o644));
        assert_eq!(mode(&dir.join("now/y")), 0o600);
        withdraw(&dir).and_then(|()| remove(&dir)).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }
}
