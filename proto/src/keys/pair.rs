//! Ed25519 key pairs, in the forms that TLS needs.

use baton_core::types::PublicKey;
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::crypto::ring::sign::any_eddsa_type;
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// The DER bytes before a private and before a public key (RFC 8410).
const BEFORE_PRIVATE: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const BEFORE_PUBLIC: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) public: PublicKey,
    pub(crate) signer: Arc<CertifiedKey>,
}

impl Pair {
    /// Derives a pair from random bytes. Each purpose gives another pair.
    pub(super) fn derive(random: &[u8; 32], purpose: &str) -> Pair {
        let derived = || {
            let mut seed = [0; 32];
            let extracted = Salt::new(HKDF_SHA256, b"baton 1").extract(random);
            extracted.expand(&[purpose.as_bytes()], HKDF_SHA256).ok()?.fill(&mut seed).ok()?;
            let key = any_eddsa_type(&[BEFORE_PRIVATE, &seed].concat().into()).ok()?;
            let der = key.public_key()?.to_vec();
            Some(Pair { public: public_key_in(&der)?, signer: Arc::new(CertifiedKey::new(vec![der.into()], key)) })
        };
        derived().expect("any 32 bytes are an Ed25519 key")
    }
}

/// Returns the key in a SubjectPublicKeyInfo, if that is an Ed25519 key.
pub(crate) fn public_key_in(der: &[u8]) -> Option<PublicKey> {
    der.strip_prefix(BEFORE_PUBLIC)?.try_into().ok()
}

pub(super) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("Linux has a source of random numbers");
    bytes
}
