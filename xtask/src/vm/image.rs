//! Kernel and initramfs of a guest, built from Debian packages without installing them on the host.

use crate::archive::{Archive, cached, shell, unpack};
use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// File name suffix of a compressed module.
const XZ_SUFFIX: &str = ".xz";
/// Directories that are symlinks into `/usr` (merged `/usr`), even if a package ships them as directories.
const MERGED: [&str; 4] = ["bin", "sbin", "lib", "lib64"];
/// Large directories of modules that no guest needs. Leaving them out shortens `depmod`.
const UNUSED_MODULES: [&str; 10] = [
    "sound",
    "drivers/gpu",
    "drivers/iio",
    "drivers/infiniband",
    "drivers/media",
    "drivers/net/wireless",
    "drivers/scsi",
    "drivers/staging",
    "drivers/usb",
    "fs/xfs",
];

/// The contents of an initramfs, in addition to BusyBox.
pub(crate) struct Contents {
    /// Name of its directory in the cache. Other programs or modules need another name.
    pub(crate) name: &'static str,
    /// The init script, relative to the repository.
    pub(crate) init: &'static str,
    /// Kernel modules. Their dependencies are added automatically.
    pub(crate) modules: &'static [&'static str],
    /// Whether it has `pppd` and `xl2tpd`, which needs no further libraries.
    pub(crate) has_pppd: bool,
}

/// The guest of `cargo xtask vm`.
pub(super) const PPPD: Contents = Contents {
    name: "pppd-xl2tpd",
    init: "chaos-tests/src/vm/guest.sh",
    modules: &["virtio_pci", "virtio_net", "af_packet", "8021q", "pppoe", "l2tp_ppp"],
    has_pppd: true,
};

/// Boot files of a guest.
pub(crate) struct Image {
    /// The kernel. Its modules are in `lib/modules` beside it.
    pub(crate) kernel: PathBuf,
    pub(crate) initrd: PathBuf,
}

impl Image {
    /// Builds the image under `target/vm` with the kernel of a Debian release. Packages are downloaded and unpacked
    /// only once.
    ///
    /// # Errors
    /// When a package cannot be downloaded or has unexpected contents.
    pub(crate) fn build(release: &str, contents: &Contents, log: LogTarget) -> Result<Self> {
        let vm_dir = host::target_dir()?.join("vm");
        let archive = Archive::new(&[release], &vm_dir.join(format!("apt-{release}")))?;
        let package = archive.kernel(log)?;
        let [kernel, tree] = ["kernel", contents.name].map(|name| vm_dir.join(&package).join(name));
        cached(&kernel, |dir| unpack_kernel(dir, &archive, &package, log))?;
        cached(&tree, |dir| {
            unpack_programs(dir, contents, log)?;
            copy_modules(contents.modules, &kernel, dir, log)
        })?;
        let initrd = tree.with_extension("initrd");
        std::fs::copy(host::root().join(contents.init), tree.join("init"))?;
        shell(
            "chmod 755 init && find . -path ./usr/share -prune -o -print | bin/busybox cpio -o -H newc > \"$0\"",
            &[&initrd],
            &tree,
            log,
        )?;
        Ok(Self { kernel: kernel.join("vmlinuz"), initrd })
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

/// Creates the directories of [`MERGED`] and their symlinks.
fn merge_usr(tree: &Path) -> Result<()> {
    for name in MERGED {
        std::fs::create_dir_all(tree.join("usr").join(name))?;
        std::os::unix::fs::symlink(format!("usr/{name}"), tree.join(name))?;
    }
    Ok(())
}

/// Downloads a kernel package and unpacks it into `dir`, as `vmlinuz` and `lib/modules`.
fn unpack_kernel(dir: &Path, archive: &Archive, package: &str, log: LogTarget) -> Result<()> {
    merge_usr(dir)?;
    host::check(archive.command("apt-get").args(["download", package]).current_dir(dir), log)?;
    unpack(dir, &UNUSED_MODULES.map(|path| format!("*/kernel/{path}")), log)?;
    let version = kernel_version(dir)?;
    std::fs::rename(dir.join(format!("boot/vmlinuz-{version}")), dir.join("vmlinuz"))?;
    host::check(Command::new("depmod").arg("-b").arg(dir).arg(version), log)
}

fn kernel_version(dir: &Path) -> Result<String> {
    let mut versions = std::fs::read_dir(dir.join("lib/modules"))?;
    let version = versions.next().context("the kernel package has no modules")??;
    Ok(version.file_name().to_string_lossy().into_owned())
}

/// Downloads the programs and unpacks them into the root file system `tree`.
fn unpack_programs(tree: &Path, contents: &Contents, log: LogTarget) -> Result<()> {
    merge_usr(tree)?;
    for name in ["dev", "proc", "sys", "tmp", "run/lock", "var"] {
        std::fs::create_dir_all(tree.join(name))?;
    }
    std::os::unix::fs::symlink("/run", tree.join("var/run"))?;
    std::os::unix::fs::symlink("/run/lock", tree.join("var/lock"))?;
    let mut command = Command::new("apt-get");
    command.args(["-o", "APT::Sandbox::User=root", "download", "busybox-static"]);
    if contents.has_pppd {
        command.args(["ppp", "xl2tpd"]).args(libraries()?);
    }
    host::check(command.current_dir(tree), log)?;
    unpack(tree, &[], log)?;
    Ok(std::os::unix::fs::symlink("busybox", tree.join("bin/sh"))?)
}

/// Copies modules and their dependencies from the unpacked kernel package.
fn copy_modules(modules: &[&str], kernel: &Path, tree: &Path, log: LogTarget) -> Result<()> {
    let version = kernel_version(kernel)?;
    let [from, to] = [kernel, tree].map(|root| root.join("lib/modules").join(&version));
    let dependencies = std::fs::read_to_string(from.join("modules.dep"))?;
    let builtin = std::fs::read_to_string(from.join("modules.builtin"))?;
    let files = module_files(modules, &dependencies, &builtin)?;
    for file in &files {
        let target = to.join(file);
        std::fs::create_dir_all(target.parent().unwrap_or(&to))?;
        std::fs::copy(from.join(file), &target)?;
        if file.ends_with(XZ_SUFFIX) {
            // The guest's modprobe cannot read compressed modules.
            shell("bin/busybox unxz \"$0\"", &[&target], tree, log)?;
        }
    }
    let is_copied = |line: &&str| line.split(':').next().is_some_and(|file| files.contains(file));
    let lines: Vec<&str> = dependencies.lines().filter(is_copied).collect();
    std::fs::write(to.join("modules.dep"), lines.join("\n").replace(XZ_SUFFIX, "") + "\n")?;
    Ok(())
}

/// Returns the files of `modules` and their dependencies. Lines of `modules.dep` look like `a/b.ko: c/d.ko e/f.ko`.
fn module_files<'a>(
    modules: &[&str],
    dependencies: &'a str,
    builtin: &str,
) -> Result<BTreeSet<&'a str>> {
    let mut files = BTreeSet::new();
    for &module in modules {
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
            kernel/x/l2tp_ppp.ko: kernel/x/pppox.ko\nkernel/x/other.ko:\n";
        let files =
            module_files(PPPD.modules, dependencies, "kernel/net/packet/af_packet.ko\n").unwrap();
        assert_eq!(files.len(), 9, "{files:?}");
        assert!(files.contains("kernel/x/slhc.ko") && !files.contains("kernel/x/other.ko"));
        let error = module_files(PPPD.modules, dependencies, "").unwrap_err().to_string();
        assert_eq!(error, "the kernel has no module af_packet");
    }
}
