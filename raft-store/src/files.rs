//! Crash-safe file operations: writes are atomic and survive a power failure.
//!
//! Syncing a file or directory is not enough: it can still be lost unless its parent directory is synced too.

use platform::fs::{self, File, Open};
use std::io::{self, Write as _};
use std::path::Path;

/// Syncs the parent directory of `path`, which makes a create, rename or removal durable.
///
/// # Errors
/// Any I/O error.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

/// Durably creates a directory and its missing parents, with mode 0700.
///
/// # Errors
/// Any I/O error.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    // The last ancestor of a relative path is the empty path.
    let missing =
        dir.ancestors().take_while(|d| !d.as_os_str().is_empty() && !fs::exists(d)).count();
    fs::create_dir_all(dir)?;
    // Sync even if the directory already exists: it may have just been created and not be on disk yet.
    dir.ancestors().take(missing.max(1)).try_for_each(sync_parent)
}

/// Atomically writes a file with mode 0600. After a power failure it has either the old or the new content.
///
/// # Errors
/// Any I/O error. The old file is then still in place.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut tmp = path.as_os_str().to_owned();
    tmp.push(".tmp");
    let tmp = Path::new(&tmp);
    // Remove a leftover temporary file: it may have another mode, and `mode` only applies to new files.
    if let Err(e) = fs::remove_file(tmp)
        && e.kind() != io::ErrorKind::NotFound
    {
        return Err(e);
    }
    let mut file = File::open_as(tmp, Open::CreatePrivate)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(tmp, path)?;
    sync_parent(path)
}

/// Replaces a directory of private files that belong together. After a power failure the directory is either complete
/// or absent.
///
/// # Errors
/// Any I/O error.
pub fn write_private_dir(dir: &Path, files: &[(&str, &[u8])]) -> io::Result<()> {
    let mut tmp = dir.as_os_str().to_owned();
    tmp.push(".tmp");
    let tmp = Path::new(&tmp);
    remove_dir(tmp)?;
    create_dir(tmp)?;
    for (name, bytes) in files {
        write_private(&tmp.join(name), bytes)?;
    }
    remove_dir(dir)?;
    fs::rename(tmp, dir)?;
    sync_parent(dir)
}

/// Removes a directory recursively. A missing directory is not an error.
///
/// # Errors
/// Any other I/O error.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn private_writes_replace_old_content_and_leftover_temporary_files() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("a/b/c");
        create_dir(&dir).unwrap();
        create_dir(&dir).unwrap();
        assert_eq!(mode(&root.path().join("a")), 0o700);
        let file = dir.join("file.txt");
        std::fs::write(dir.join("file.txt.tmp"), "half").unwrap();
        for text in ["first", "second"] {
            write_private(&file, text.as_bytes()).unwrap();
            assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
        }
        assert_eq!(mode(&file), 0o600);

        let keys = root.path().join("keys");
        create_dir(&root.path().join("keys.tmp/old")).unwrap();
        write_private_dir(&keys, &[("a", b"1"), ("b", b"2")]).unwrap();
        write_private_dir(&keys, &[("a", b"3")]).unwrap();
        let names: Vec<_> =
            std::fs::read_dir(&keys).unwrap().map(|e| e.unwrap().file_name()).collect();
        assert_eq!(names, ["a"]);
        assert!(!root.path().join("keys.tmp").exists());
    }
}
