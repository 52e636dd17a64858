//! Fuzz target for the AgentX subagent. The input is the size of each read, and then the master agent's stream.

use agentx::{Config, Objects, Oid, Subagent, Value};
use model::Tick;

pub(crate) fn subagent(data: &[u8]) {
    let Some((read_octets, stream)) = data.split_first() else { return };
    let whole = responses(stream, stream.len().max(1));
    assert_eq!(responses(stream, usize::from(*read_octets) + 1), whole, "reads changed the result");
    let Some(output) = whole else { return };
    let mut rest = &output[..];
    while let Some((&[version, .., a, b, c, d], after)) = rest.split_first_chunk::<20>() {
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        assert!(version == 1 && length.is_multiple_of(4), "{rest:x?}");
        rest = &after[length..];
    }
    assert!(rest.is_empty(), "the output ends within a PDU");
}

/// Returns all output, or `None` if the session ends.
fn responses(stream: &[u8], read_octets: usize) -> Option<Vec<u8>> {
    let root = Oid::new(&[1, 3, 6, 1, 4, 1, 32473]);
    let mut objects = Objects::default();
    for (column, value) in (1..).zip([Value::Counter64(1), Value::text("odd"), Value::truth(true)])
    {
        objects.insert(root.join(&[column]), &[0], value);
    }
    let config = Config { description: "fuzz".to_owned(), subtrees: vec![root], priority: 127 };
    let mut agent = Subagent::open(&config, Tick::ZERO);
    for octets in stream.chunks(read_octets) {
        agent.on_input(octets, &objects, Tick::ZERO).ok()?;
        assert!(agent.deadline() > Tick::ZERO);
    }
    Some(agent.close())
}
