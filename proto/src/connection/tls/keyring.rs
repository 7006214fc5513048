//! The settings for raw public keys (RFC 7250): there are no certificates, and so no names and no dates.
//!
//! A client accepts only a node that signs with one of the cluster's keys. A node accepts a signature by any key, and
//! then looks that key up. Sessions are never resumed, so each connection proves its key anew.
//!
//! During a change of the secret, each side names the keys that it knows: the client in the server name, the node in
//! its request for the client's key. These names only choose a key, and prove nothing.

use crate::keys::{Pair, fingerprint, public_key_in};
use baton_core::types::PublicKey;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::aws_lc_rs::{cipher_suite, default_provider, kx_group};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};
use std::sync::{Arc, LazyLock};

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let cipher_suites = vec![cipher_suite::TLS13_AES_128_GCM_SHA256];
    // The first exchange also withstands quantum computers. Older builds have only the second one.
    let kx_groups = vec![kx_group::X25519MLKEM768, kx_group::X25519];
    Arc::new(CryptoProvider { cipher_suites, kx_groups, ..default_provider() })
});

/// One side's own keys and the cluster's public keys, the newest last.
#[derive(Debug)]
pub(crate) struct Keyring {
    own: Vec<Pair>,
    pub(crate) cluster: Vec<PublicKey>,
    hints: Vec<DistinguishedName>,
    provider: Arc<CryptoProvider>,
}

fn hint(key: &PublicKey) -> DistinguishedName {
    DistinguishedName::in_sequence(key)
}

impl Keyring {
    pub(crate) fn new(own: Vec<Pair>, cluster: Vec<PublicKey>) -> Arc<Keyring> {
        Arc::new(Keyring { own, hints: cluster.iter().map(hint).collect(), cluster, provider: PROVIDER.clone() })
    }

    pub(super) fn connector(self: Arc<Self>) -> (Arc<ClientConfig>, ServerName<'static>) {
        let name = self.cluster.iter().map(|key| fingerprint(key) + ".").collect::<String>() + "baton";
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the cipher suite is one of TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(self.clone())
            .with_client_cert_resolver(self);
        config.resumption = Resumption::disabled();
        config.enable_secret_extraction = true;
        (Arc::new(config), name.try_into().expect("two fingerprints make a DNS name"))
    }

    pub(crate) fn acceptor(self: Arc<Self>) -> Arc<ServerConfig> {
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the cipher suite is one of TLS 1.3")
            .with_client_cert_verifier(self.clone())
            .with_cert_resolver(self);
        config.send_tls13_tickets = 0;
        config.enable_secret_extraction = true;
        Arc::new(config)
    }

    /// Returns the newest own key that the other side has named, or else any.
    fn choose(&self, is_named: impl Fn(&PublicKey) -> bool) -> Option<Arc<CertifiedKey>> {
        self.own.iter().rfind(|pair| is_named(&pair.public)).or(self.own.last()).map(|pair| pair.signer.clone())
    }
}

impl ResolvesServerCert for Keyring {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(|key| hello.server_name().is_some_and(|name| name.contains(&fingerprint(key))))
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

impl ResolvesClientCert for Keyring {
    fn resolve(&self, hints: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(|key| hints.contains(&hint(key).as_ref()))
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }

    fn has_certs(&self) -> bool {
        true
    }
}

type Signed = Result<HandshakeSignatureValid, Error>;

/// The methods that both sides share: they check that the other side holds the key that it has shown.
macro_rules! checks_signatures {
    () => {
        fn verify_tls12_signature(&self, _: &[u8], _: &CertificateDer<'_>, _: &DigitallySignedStruct) -> Signed {
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(&self, text: &[u8], key: &CertificateDer<'_>, by: &DigitallySignedStruct) -> Signed {
            verify_tls13_signature_with_raw_key(text, &key[..].into(), by, &PROVIDER.signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for Keyring {
    fn verify_server_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match public_key_in(key) {
            Some(key) if self.cluster.contains(&key) => Ok(ServerCertVerified::assertion()),
            _ => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    checks_signatures!();
}

impl ClientCertVerifier for Keyring {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        key: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        public_key_in(key).map(|_| ClientCertVerified::assertion()).ok_or(CertificateError::BadEncoding.into())
    }

    checks_signatures!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::tls::{accept, connect};
    use crate::keys::Secret;

    /// Returns the key that the node has seen, if both sides finish the handshake.
    async fn shake(client: &[Pair], node: &[Pair]) -> Option<PublicKey> {
        let ring = |own: &[Pair]| Keyring::new(own.to_vec(), own.iter().map(|pair| pair.public).collect());
        let (near, far) = tokio::io::duplex(1 << 16);
        let (near, far) = tokio::join!(connect(near, ring(client)), accept(far, ring(node).acceptor()));
        near.and(far).ok().map(|(key, _)| key)
    }

    #[tokio::test]
    async fn two_sides_use_the_newest_secret_that_both_have() {
        let both = &Secret::random().with_next().unwrap().pairs()[..];
        let (old, new) = both.split_at(1);
        for (one, other, used) in [(old, both, old), (both, both, new), (both, new, new)] {
            assert_eq!(shake(one, other).await, Some(used[0].public));
            assert_eq!(shake(other, one).await, Some(used[0].public));
        }
        assert_eq!(shake(old, new).await, None);
    }

    #[tokio::test]
    async fn a_build_with_only_x25519_connects_on_either_side() {
        let own = Secret::random().pairs();
        let new = || Keyring::new(own.clone(), vec![own[0].public]);
        let provider =
            Arc::new(CryptoProvider { kx_groups: vec![kx_group::X25519], ..CryptoProvider::clone(&PROVIDER) });
        let old = Arc::new(Keyring { provider, ..Arc::into_inner(new()).unwrap() });
        for (client, node) in [(old.clone(), new()), (new(), old)] {
            let (near, far) = tokio::io::duplex(1 << 16);
            tokio::try_join!(connect(near, client), accept(far, node.acceptor())).unwrap();
        }
    }

    /// Every guest knows the cluster's public key.
    #[tokio::test]
    async fn showing_the_clusters_public_key_is_not_enough_on_either_side() {
        let (real, other) = (Secret::random().pairs(), Secret::random().pairs());
        let signer = Arc::new(CertifiedKey::new(real[0].signer.cert.clone(), other[0].signer.key.clone()));
        let forged = [Pair { public: real[0].public, signer }];
        assert_eq!(shake(&forged, &real).await, None);
        assert_eq!(shake(&real, &forged).await, None);
    }
}
