//! Decodes fuzz input into a sequence of steps for a PPP engine.

/// One step of a script: an input to a PPP engine from the peer, the clock or the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step<'a> {
    /// A frame with these octets.
    Frame(&'a [u8]),
    /// The peer acknowledges the newest Configure-Request of this protocol.
    Agree(u16),
    /// The peer answers the newest CHAP challenge.
    Respond,
    /// This many milliseconds pass.
    Wait(u64),
    /// The credentials are accepted or rejected.
    Verdict(bool),
    /// The session is granted, or not.
    Grant(bool),
    /// An operator ends the session.
    Close,
}

/// Maximum steps per input.
const STEPS_MAX: usize = 200;

/// Parses a script. Each step starts with an opcode octet. A frame adds a two-octet length and its data; a wait adds
/// one octet.
pub(crate) fn steps(mut data: &[u8]) -> impl Iterator<Item = Step<'_>> {
    std::iter::from_fn(move || {
        let (op, rest) = data.split_first()?;
        data = rest;
        if *op == 10 {
            return Some(Step::Agree(ppp::wire::protocol::IPV6CP));
        }
        Some(match op % 10 {
            0 => Step::Frame(take_frame(&mut data)),
            1 => Step::Agree(ppp::wire::protocol::LCP),
            2 => Step::Agree(ppp::wire::protocol::IPCP),
            3 => Step::Respond,
            4 => {
                let (units, rest) = data.split_first().unwrap_or((&0, &[]));
                data = rest;
                Step::Wait(u64::from(*units) * 100)
            }
            5 => Step::Verdict(true),
            6 => Step::Verdict(false),
            7 => Step::Grant(true),
            8 => Step::Grant(false),
            _ => Step::Close,
        })
    })
    .take(STEPS_MAX)
}

fn take_frame<'a>(data: &mut &'a [u8]) -> &'a [u8] {
    let Some((length, rest)) = data.split_first_chunk::<2>() else { return std::mem::take(data) };
    let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
    let (frame, rest) = rest.split_at(length);
    *data = rest;
    frame
}
