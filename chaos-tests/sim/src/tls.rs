//! TLS handshakes without the host's random numbers, which ring reads with a system call of its own.
//!
//! A restarted node tries to decrypt the QUIC Initial packets meant for its predecessor. How that fails depends on the
//! bytes of the TLS hello inside, so these must be the same in each run of a seed.

use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, GetRandomFailed, SecureRandom, SharedSecret,
    SupportedKxGroup,
};
use rustls::{Error, NamedGroup};

/// The public key and the shared secret of every handshake.
const KEY: [u8; 32] = [9; 32];

#[derive(Debug)]
struct Seeded;

impl SecureRandom for Seeded {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        rand::fill(bytes);
        Ok(())
    }
}

impl SupportedKxGroup for Seeded {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Ok(Box::new(Self))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

impl ActiveKeyExchange for Seeded {
    fn complete(self: Box<Self>, _peer: &[u8]) -> Result<SharedSecret, Error> {
        Ok(KEY.as_slice().into())
    }

    fn pub_key(&self) -> &[u8] {
        &KEY
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

/// Makes all later handshakes of this process repeatable.
pub(crate) fn install() -> anyhow::Result<()> {
    #[expect(deprecated, reason = "the nodes use ring too; see `raft_store::crypto_provider`")]
    let ring = rustls::crypto::ring::default_provider();
    let provider = CryptoProvider { kx_groups: vec![&Seeded], secure_random: &Seeded, ..ring };
    provider.install_default().map_err(|_| anyhow::anyhow!("a TLS provider is installed already"))
}
