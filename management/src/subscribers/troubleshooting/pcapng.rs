//! Writes the blocks of a pcapng file (draft-ietf-opsawg-pcapng), little-endian and with times in microseconds.

use subscribers::capture::Packet;

const SECTION_HEADER: u32 = 0x0a0d_0d0a;
const INTERFACE_DESCRIPTION: u32 = 1;
const INTERFACE_STATISTICS: u32 = 5;
const ENHANCED_PACKET: u32 = 6;
const BYTE_ORDER_MAGIC: u32 = 0x1a2b_3c4d;
const LINK_TYPE_ETHERNET: u32 = 1;

/// Option codes.
const END: u16 = 0;
const COMMENT: u16 = 1;
const IF_NAME: u16 = 2;
const EPB_FLAGS: u16 = 2;
const ISB_IF_DROP: u16 = 5;

fn word(n: usize) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

fn push_padded(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend(bytes);
    out.resize(out.len().next_multiple_of(4), 0);
}

/// Returns a block with fixed 32-bit fields, data, and the options that are not empty.
fn block(kind: u32, fields: &[u32], data: &[u8], options: &[(u16, &[u8])]) -> Vec<u8> {
    let mut body: Vec<u8> = fields.iter().flat_map(|field| field.to_le_bytes()).collect();
    push_padded(&mut body, data);
    for (code, value) in
        options.iter().filter(|(_, value)| !value.is_empty()).chain(&[(END, &[][..])])
    {
        let length = u16::try_from(value.len()).unwrap_or(u16::MAX);
        body.extend([code.to_le_bytes(), length.to_le_bytes()].concat());
        push_padded(&mut body, &value[..length.into()]);
    }
    let length = word(body.len() + 12).to_le_bytes();
    [&kind.to_le_bytes()[..], &length, &body, &length].concat()
}

fn time(at_us: u64) -> [u32; 2] {
    [at_us >> 32, at_us & 0xffff_ffff].map(|half| u32::try_from(half).unwrap_or(0))
}

pub(super) fn section(comment: &str) -> Vec<u8> {
    // Version 1.0, and an unknown length.
    block(
        SECTION_HEADER,
        &[BYTE_ORDER_MAGIC, 1, u32::MAX, u32::MAX],
        &[],
        &[(COMMENT, comment.as_bytes())],
    )
}

pub(super) fn interface(name: &str, snap_bytes: u32) -> Vec<u8> {
    block(
        INTERFACE_DESCRIPTION,
        &[LINK_TYPE_ETHERNET, snap_bytes],
        &[],
        &[(IF_NAME, name.as_bytes())],
    )
}

pub(super) fn packet(interface: usize, packet: &Packet) -> Vec<u8> {
    let [high, low] = time(packet.at_us);
    let fields = [word(interface), high, low, word(packet.bytes.len()), packet.length];
    let direction: u32 = if packet.is_sent { 2 } else { 1 };
    block(ENHANCED_PACKET, &fields, &packet.bytes, &[(EPB_FLAGS, &direction.to_le_bytes())])
}

pub(super) fn statistics(interface: usize, at_us: u64, missed: u64, comment: &str) -> Vec<u8> {
    let [high, low] = time(at_us);
    let options = [(COMMENT, comment.as_bytes()), (ISB_IF_DROP, &missed.to_le_bytes())];
    block(INTERFACE_STATISTICS, &[word(interface), high, low], &[], &options)
}
