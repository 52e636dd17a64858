//! Kernel and initramfs of the guest, built from Debian packages without installing them on the host.

use super::archive::Archive;
use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Kernel modules that the guest loads. Their dependencies are added automatically.
const MODULES: [&str; 5] = ["virtio_pci", "virtio_net", "af_packet", "8021q", "pppoe"];
/// File name suffix of a compressed module.
const XZ_SUFFIX: &str = ".xz";
/// The guest's init script.
const INIT: &str = "chaos-tests/src/vm/guest.sh";
/// Directories that are symlinks into `/usr` (merged `/usr`), even if a package ships them as directories.
const MERGED: [&str; 4] = ["bin", "sbin", "lib", "lib64"];

/// Boot files of the guest.
pub(super) struct Image {
    pub(super) kernel: PathBuf,
    pub(super) initrd: PathBuf,
}

impl Image {
    /// Builds the image under `target/vm` with the kernel of a Debian release. Packages are downloaded and unpacked
    /// only once.
    ///
    /// # Errors
    /// When a package cannot be downloaded or has unexpected contents.
    pub(super) fn build(release: &str, log: LogTarget) -> Result<Self> {
        let vm_dir = host::target_dir()?.join("vm");
        std::fs::create_dir_all(&vm_dir)?;
        let archive = Archive::new(release, &vm_dir.join(format!("apt-{release}")))?;
        let package = archive.kernel(log)?;
        let home = vm_dir.join(&package);
        if !home.exists() {
            log.print(&format!("building a VM image from {package}, ppp and busybox-static"));
            let part = vm_dir.join("part");
            if part.exists() {
                std::fs::remove_dir_all(&part)?;
            }
            unpack_all(&part, &archive, &package, log)?;
            // Rename last, so that a partial tree is never mistaken for a cached one.
            std::fs::rename(&part, &home)?;
        }
        let (tree, initrd) = (home.join("tree"), home.join("initrd"));
        std::fs::copy(host::root().join(INIT), tree.join("init"))?;
        shell(
            "chmod 755 init && find . -path ./usr/share -prune -o -print | bin/busybox cpio -o -H newc > \"$0\"",
            &[&initrd],
            &tree,
            log,
        )?;
        Ok(Self { kernel: home.join("vmlinuz"), initrd })
    }
}

/// Returns the library packages that `pppd` needs. Perl and PAM modules are omitted: only other programs in `ppp` use
/// them.
fn libraries() -> Result<Vec<String>> {
    let mut command = Command::new("apt-cache");
    command.args(["depends", "--recurse"]);
    for relation in ["recommends", "suggests", "conflicts", "breaks", "replaces", "enhances"] {
        command.arg(format!("--no-{relation}"));
    }
    let out = host::output(command.arg("ppp"))?;
    Ok(select_libraries(&String::from_utf8_lossy(&out.stdout)))
}

fn select_libraries(listed: &str) -> Vec<String> {
    let is_needed = |name: &&str| {
        let is_other =
            ["-common", "-runtime", "-bin", "-modules"].iter().any(|e| name.ends_with(e));
        name.starts_with("lib") && !name.contains("perl") && !is_other
    };
    let names: BTreeSet<&str> = listed.lines().filter(is_needed).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// Downloads and unpacks the packages into `home`: the kernel as `vmlinuz`, the root file system as `tree`.
fn unpack_all(home: &Path, archive: &Archive, kernel: &str, log: LogTarget) -> Result<()> {
    let (packages, tree, image) = (home.join("packages"), home.join("tree"), home.join("kernel"));
    for dir in [&packages, &image] {
        std::fs::create_dir_all(dir)?;
    }
    for name in MERGED {
        std::fs::create_dir_all(tree.join("usr").join(name))?;
        std::os::unix::fs::symlink(format!("usr/{name}"), tree.join(name))?;
    }
    for name in ["dev", "proc", "sys", "tmp", "run/lock", "var"] {
        std::fs::create_dir_all(tree.join(name))?;
    }
    std::os::unix::fs::symlink("/run", tree.join("var/run"))?;
    std::os::unix::fs::symlink("/run/lock", tree.join("var/lock"))?;

    let mut download = archive.command("apt-get");
    host::check(download.args(["download", kernel]).current_dir(&packages), log)?;
    let mut command = Command::new("apt-get");
    command.args(["-o", "APT::Sandbox::User=root", "download", "ppp", "busybox-static"]);
    host::check(command.args(libraries()?).current_dir(&packages), log)?;
    for file in std::fs::read_dir(&packages)? {
        let file = file?;
        let is_kernel = file.file_name().to_string_lossy().starts_with(kernel);
        let to = if is_kernel { &image } else { &tree };
        let unpack = "dpkg-deb --fsys-tarfile \"$0\" | tar -x --keep-directory-symlink -C \"$1\"";
        shell(unpack, &[&file.path(), to], home, log)?;
    }
    std::os::unix::fs::symlink("busybox", tree.join("bin/sh"))?;
    copy_kernel(home, &image, &tree, log)?;
    std::fs::remove_dir_all(&packages)?;
    std::fs::remove_dir_all(&image)?;
    Ok(())
}

/// Copies the kernel and the required modules from the unpacked package.
fn copy_kernel(home: &Path, image: &Path, tree: &Path, log: LogTarget) -> Result<()> {
    // Debian 13 and later ship modules under `/usr`.
    let modules_dir = ["lib/modules", "usr/lib/modules"].map(|path| image.join(path));
    let modules_dir = modules_dir
        .into_iter()
        .find(|path| path.is_dir())
        .context("the kernel package has no modules")?;
    let version =
        std::fs::read_dir(&modules_dir)?.next().context("the kernel package has no modules")??;
    let version = version.file_name().to_string_lossy().into_owned();
    std::fs::copy(image.join(format!("boot/vmlinuz-{version}")), home.join("vmlinuz"))?;

    let (from, to) = (modules_dir.join(&version), tree.join("lib/modules").join(&version));
    let base = modules_dir
        .parent()
        .and_then(Path::parent)
        .context("the module directory is not under lib")?;
    let depmod = "tree/bin/busybox depmod -b \"$0\" \"$1\"";
    shell(depmod, &[base, Path::new(&version)], home, log)?;
    let dependencies = std::fs::read_to_string(from.join("modules.dep"))?;
    let builtin = std::fs::read_to_string(from.join("modules.builtin"))?;
    let files = module_files(&dependencies, &builtin)?;
    for file in &files {
        let target = to.join(file);
        std::fs::create_dir_all(target.parent().unwrap_or(&to))?;
        std::fs::copy(from.join(file), &target)?;
        if file.ends_with(XZ_SUFFIX) {
            // The guest's modprobe cannot read compressed modules.
            shell("tree/bin/busybox unxz \"$0\"", &[&target], home, log)?;
        }
    }
    let is_copied = |line: &&str| line.split(':').next().is_some_and(|file| files.contains(file));
    let lines: Vec<&str> = dependencies.lines().filter(is_copied).collect();
    std::fs::write(to.join("modules.dep"), lines.join("\n").replace(XZ_SUFFIX, "") + "\n")?;
    Ok(())
}

/// Returns the files of [`MODULES`] and their dependencies. Lines of `modules.dep` look like `a/b.ko: c/d.ko e/f.ko`.
fn module_files<'a>(dependencies: &'a str, builtin: &str) -> Result<BTreeSet<&'a str>> {
    let mut files = BTreeSet::new();
    for module in MODULES {
        let is_module = |path: &str| {
            let name = path.rsplit('/').next().and_then(|name| name.split('.').next());
            name.is_some_and(|name| name.replace('-', "_") == module)
        };
        let line = dependencies.lines().find(|line| line.split(':').next().is_some_and(is_module));
        ensure!(
            line.is_some() || builtin.lines().any(is_module),
            "the kernel has no module {module}"
        );
        let named = line.into_iter().flat_map(|line| line.split([':', ' ']));
        files.extend(named.filter(|file| !file.is_empty()));
    }
    Ok(files)
}

/// Runs a shell command in `dir`; `args` are `$0`, `$1` and so on.
fn shell(line: &str, args: &[impl AsRef<OsStr>], dir: &Path, log: LogTarget) -> Result<()> {
    host::check(Command::new("sh").args(["-ec", line]).args(args).current_dir(dir), log)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_libraries_of_pppd_are_fetched() {
        let listed = "ppp\n  Depends: libc6\nlibc6\nlibpam0g\nlibpam-modules\nlibperl5.36\nlibc6\n\
            <libnothing>\nperl-base\nlibaudit-common\n";
        assert_eq!(select_libraries(listed), ["libc6", "libpam0g"]);
    }

    #[test]
    fn module_dependencies_are_included() {
        let dependencies = "kernel/net/8021q/8021q.ko: kernel/net/802/mrp.ko\n\
            kernel/net/802/mrp.ko:\nkernel/drivers/net/virtio_net.ko.xz: kernel/a/virtio.ko.xz\n\
            kernel/drivers/virtio/virtio-pci.ko:\nkernel/x/pppoe.ko: kernel/x/pppox.ko kernel/x/slhc.ko\n\
            kernel/x/other.ko:\n";
        let files = module_files(dependencies, "kernel/net/packet/af_packet.ko\n").unwrap();
        assert_eq!(files.len(), 8, "{files:?}");
        assert!(files.contains("kernel/x/slhc.ko") && !files.contains("kernel/x/other.ko"));
        let error = module_files(dependencies, "").unwrap_err().to_string();
        assert_eq!(error, "the kernel has no module af_packet");
    }
}
