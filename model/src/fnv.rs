//! FNV-1a, a hash that is the same on every node and in every build. Stored sessions depend on its results.

/// Returns the 32-bit hash of `bytes`.
pub fn hash32(bytes: impl IntoIterator<Item = u8>) -> u32 {
    let mut hash = 0x811c_9dc5_u32;
    for byte in bytes {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    hash
}

/// Returns the 64-bit hash of `bytes`.
pub fn hash64(bytes: impl IntoIterator<Item = u8>) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in bytes {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_match_the_published_test_vectors() {
        assert_eq!(hash32(*b"foobar"), 0xbf9c_f968);
        assert_eq!(hash64(*b"foobar"), 0x8594_4171_f739_67e8);
    }
}
