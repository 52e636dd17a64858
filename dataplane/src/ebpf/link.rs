//! Detaches a pinned link with `BPF_LINK_DETACH`. Merely unpinning it takes effect only after an RCU grace period, and
//! until then the device refuses another XDP program.

use std::ffi::CString;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::{fs, io};

const BPF_OBJ_GET: libc::c_int = 7;
const BPF_LINK_DETACH: libc::c_int = 34;

/// Detaches and unpins the link at `path`.
pub(super) fn detach(path: &Path) -> io::Result<()> {
    let name = CString::new(path.as_os_str().as_bytes())?;
    let address = name.as_ptr().expose_provenance();
    let attributes = u64::try_from(address).map_err(io::Error::other)?;
    // SAFETY: `union bpf_attr` begins with the path's address, and the kernel takes missing fields as 0. `name` outlives
    // the call.
    let fd = unsafe {
        libc::syscall(libc::SYS_bpf, BPF_OBJ_GET, &raw const attributes, size_of::<u64>())
    };
    if let Ok(fd @ 0..) = i32::try_from(fd) {
        // SAFETY: the call has just returned this descriptor, and nothing else owns it.
        let link = unsafe { OwnedFd::from_raw_fd(fd) };
        let attributes = link.as_raw_fd();
        // SAFETY: `union bpf_attr` begins with the link's descriptor. If the call fails, unpinning still detaches it.
        unsafe {
            libc::syscall(libc::SYS_bpf, BPF_LINK_DETACH, &raw const attributes, size_of::<i32>())
        };
    }
    fs::remove_file(path)
}
