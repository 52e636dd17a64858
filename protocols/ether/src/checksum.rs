//! The Internet checksum. RFC 1071.

/// Returns the Internet checksum of the concatenation of `parts`. RFC 1071 §1.
///
/// To fill a checksum field, zero it before summing. Over data that includes a correct checksum, the result is 0. A
/// part may have an odd length: the next part continues in the low half of the same word.
#[must_use]
pub fn checksum(parts: &[&[u8]]) -> u16 {
    // The sum overflows only after 2^48 words, far more than any input.
    let mut sum: u64 = 0;
    let mut high = true;
    for octet in parts.iter().flat_map(|part| part.iter()) {
        sum += if high { u64::from(*octet) << 8 } else { u64::from(*octet) };
        high = !high;
    }
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).expect("the loop above left 16 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_example_in_rfc_1071() {
        let data = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7];
        assert_eq!(checksum(&[&data]), !0xddf2);
    }

    #[test]
    fn result_is_independent_of_the_split() {
        let data = [0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6];
        for cut in 0..=data.len() {
            let (a, b) = data.split_at(cut);
            assert_eq!(checksum(&[a, b]), checksum(&[&data]), "cut at {cut}");
        }
    }

    #[test]
    fn data_with_its_checksum_sums_to_zero() {
        let data = [0x45, 0x00, 0x12, 0x34];
        let sum = checksum(&[&data]).to_be_bytes();
        assert_eq!(checksum(&[&data, &sum]), 0);
    }
}
