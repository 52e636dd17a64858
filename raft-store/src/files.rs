//! Files that survive a power cut: whole or not at all, and found under their name.
//!
//! A file that was synced is lost all the same when the folder that names it was not, and so is a folder.

use nix::sys::statvfs::{FsFlags, fstatvfs};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// Makes the content of a file durable.
///
/// # Errors
/// Whatever the disk says, and `ReadOnlyFilesystem` when it says nothing: ext4 that was made read-only under an open file (by
/// SysRq, for one) writes nothing any more and reports success.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()?;
    if fstatvfs(file)?.flags().contains(FsFlags::ST_RDONLY) {
        return Err(io::ErrorKind::ReadOnlyFilesystem.into());
    }
    Ok(())
}

/// Makes a new, renamed or removed name durable: syncs the folder that holds it.
///
/// # Errors
/// Whatever the disk says.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

/// Makes a folder that only its owner may use, with all above it that are missing, and makes their names durable.
///
/// # Errors
/// Whatever the disk says.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    let missing = |d: &&Path| !d.as_os_str().is_empty() && !d.exists();
    let missing = dir.ancestors().take_while(missing).count();
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // One that is there already may be of a moment ago, and not yet on the disk.
    dir.ancestors().take(missing.max(1)).try_for_each(sync_parent)
}

/// Writes a file that only its owner may read. After a power cut it is the new one or the former one.
///
/// # Errors
/// Whatever the disk says; the former file is still there then.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut tmp = path.as_os_str().to_owned();
    tmp.push(".tmp");
    let tmp = Path::new(&tmp);
    // A leftover of an earlier attempt may have another mode; `mode` below acts on new files only.
    if let Err(e) = std::fs::remove_file(tmp)
        && e.kind() != io::ErrorKind::NotFound
    {
        return Err(e);
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(tmp)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(tmp, path)?;
    sync_parent(path)
}

/// Writes a folder of private files that make sense only together, in the place of a former one. After a power cut it
/// holds all of them or does not exist.
///
/// # Errors
/// Whatever the disk says.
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
    std::fs::rename(tmp, dir)?;
    sync_parent(dir)
}

/// Removes a folder with all in it, if it is there.
///
/// # Errors
/// Whatever the disk says.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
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
    fn private_files_and_folders_replace_former_ones_and_what_an_attempt_left() {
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
