//! Ed25519 key pairs, in the forms that TLS needs.

use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use baton_core::types::PublicKey;
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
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
    aws_lc_rs::rand::fill(&mut bytes).expect("Linux has a source of random numbers");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guests have stored the keys that earlier builds derived. OpenSSL has computed this one.
    #[test]
    fn the_key_of_a_secret_is_the_same_in_every_build() {
        let public = data_encoding::HEXLOWER.encode(&Pair::derive(&[7; 32], "cluster key").public);
        assert_eq!(public, "3f6bd3c95799da12e00626191f30454ff82462119b9eece8937192c1fc7e36ca");
    }
}
