//! Makes a frame arrive on an interface as if it came from the wire.
//!
//! A packet that the host sends to itself arrives on the loopback interface, which every firewall trusts. So the frame
//! is given to a test run of an eBPF program that copies it to an interface's ingress. Nothing is attached to that
//! interface, and nothing is transmitted.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

// From `linux/bpf.h`.
const BPF_PROG_LOAD: libc::c_int = 5;
const BPF_PROG_TEST_RUN: libc::c_int = 10;
const BPF_PROG_TYPE_SCHED_CLS: u32 = 3;

/// `return bpf_clone_redirect(skb, skb->cb[0], BPF_F_INGRESS);` for a little-endian CPU.
const PROGRAM: [[u8; 8]; 4] = [
    [0x61, 0x12, 48, 0, 0, 0, 0, 0], // r2 = skb->cb[0]
    [0xb7, 0x03, 0, 0, 1, 0, 0, 0],  // r3 = BPF_F_INGRESS
    [0x85, 0x00, 0, 0, 13, 0, 0, 0], // call bpf_clone_redirect
    [0x95, 0x00, 0, 0, 0, 0, 0, 0],  // exit
];

/// The start of `union bpf_attr` for `BPF_PROG_LOAD`.
#[repr(C)]
struct Load {
    prog_type: u32,
    insn_cnt: u32,
    insns: u64,
    license: u64,
}

/// The start of `union bpf_attr` for `BPF_PROG_TEST_RUN`.
#[derive(Default)]
#[repr(C)]
struct TestRun {
    prog_fd: u32,
    retval: u32,
    data_size_in: u32,
    data_size_out: u32,
    data_in: u64,
    data_out: u64,
    repeat: u32,
    duration: u32,
    ctx_size_in: u32,
    ctx_size_out: u32,
    ctx_in: u64,
    ctx_out: u64,
}

/// The start of `struct __sk_buff`.
#[derive(Default)]
#[repr(C)]
struct Context {
    before_mark: [u32; 2],
    mark: u32,
    before_cb: [u32; 9],
    cb0: u32,
}

/// The loaded program. It works in the network namespace of the thread that calls it.
#[derive(Debug)]
pub(crate) struct Injector(OwnedFd);

impl Injector {
    pub(crate) fn load() -> io::Result<Self> {
        let program = PROGRAM;
        let mut load = Load {
            prog_type: BPF_PROG_TYPE_SCHED_CLS,
            insn_cnt: size(program.len())?,
            insns: program.as_ptr() as u64,
            license: c"Dual MIT/GPL".as_ptr() as u64,
        };
        // SAFETY: the kernel only reads the instructions and the licence, which outlive the call.
        let fd = unsafe { bpf(BPF_PROG_LOAD, &mut load) }?;
        // SAFETY: the call has returned a new descriptor, which nothing else owns.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Queues an Ethernet frame with a packet mark at the ingress of an interface. An interface that is down drops it.
    pub(crate) fn inject(&self, ifindex: u32, mark: u32, frame: &[u8]) -> io::Result<()> {
        let context = Context { mark, cb0: ifindex, ..Context::default() };
        let mut run = TestRun {
            prog_fd: self.0.as_raw_fd().cast_unsigned(),
            data_size_in: size(frame.len())?,
            data_in: frame.as_ptr() as u64,
            ctx_size_in: size(size_of::<Context>())?,
            ctx_in: (&raw const context) as u64,
            ..TestRun::default()
        };
        // SAFETY: the kernel only reads the frame and the context, which have the given sizes and outlive the call.
        unsafe { bpf(BPF_PROG_TEST_RUN, &mut run) }.map(drop)
    }
}

fn size(len: usize) -> io::Result<u32> {
    u32::try_from(len).map_err(io::Error::other)
}

/// Calls `bpf(2)`.
///
/// # Safety
/// `attributes` must have the command's layout, and the addresses in it must be valid.
unsafe fn bpf<T>(command: libc::c_int, attributes: &mut T) -> io::Result<RawFd> {
    let attributes = std::ptr::from_mut(attributes);
    // SAFETY: the caller vouches for the attributes, and the size is theirs.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, attributes, size_of::<T>()) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    RawFd::try_from(result).map_err(io::Error::other)
}
