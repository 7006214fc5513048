//! The means by which a process proves who it is.

use super::tls::Keyring;
use crate::keys::{GuestKey, KeyError, Secret};
use baton_core::types::PublicKey;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The credentials of a process. The default is none, with which only unix sockets can be used.
#[derive(Clone, Debug, Default)]
pub struct Credentials(Kind);

#[derive(Clone, Debug, Default)]
enum Kind {
    #[default]
    None,
    Plaintext,
    Keys(Arc<KeyFile>),
}

#[derive(Debug)]
struct KeyFile {
    path: PathBuf,
    is_guests: bool,
    keys: Mutex<Arc<Keyring>>,
}

fn read(path: &Path, is_guests: bool) -> Result<Arc<Keyring>, KeyError> {
    if is_guests {
        let key = GuestKey::read(path)?;
        return Ok(Keyring::new(vec![key.pair()], key.cluster));
    }
    let own = Secret::read(path)?.pairs();
    let cluster = own.iter().map(|pair| pair.public).collect();
    Ok(Keyring::new(own, cluster))
}

impl Credentials {
    /// Returns credentials for a trusted network: nothing is encrypted, and everybody is an operator.
    pub fn plaintext() -> Credentials {
        Credentials(Kind::Plaintext)
    }

    /// Reads the cluster's secret.
    pub fn secret(path: &Path) -> Result<Credentials, KeyError> {
        Credentials::from_file(path, false)
    }

    /// Reads the key file of an invited machine.
    pub fn guest(path: &Path) -> Result<Credentials, KeyError> {
        Credentials::from_file(path, true)
    }

    fn from_file(path: &Path, is_guests: bool) -> Result<Credentials, KeyError> {
        let keys = Mutex::new(read(path, is_guests)?);
        let path = std::path::absolute(path).unwrap_or_else(|_| path.into());
        Ok(Credentials(Kind::Keys(Arc::new(KeyFile { path, is_guests, keys }))))
    }

    fn file(&self) -> Option<&KeyFile> {
        if let Kind::Keys(file) = &self.0 { Some(file) } else { None }
    }

    pub fn is_plaintext(&self) -> bool {
        matches!(self.0, Kind::Plaintext)
    }

    /// Whether these credentials are those of an operator, as a node needs them.
    pub fn is_operator(&self) -> bool {
        self.is_plaintext() || self.file().is_some_and(|file| !file.is_guests)
    }

    pub fn is_guest(&self) -> bool {
        self.file().is_some_and(|file| file.is_guests)
    }

    pub(super) fn path(&self) -> Option<&Path> {
        self.file().map(|file| &*file.path)
    }

    pub(super) fn keys(&self) -> Option<Arc<Keyring>> {
        self.file().map(|file| file.keys.lock().unwrap_or_else(PoisonError::into_inner).clone())
    }

    /// Returns the cluster's public keys, the newest last.
    pub fn cluster(&self) -> Vec<PublicKey> {
        self.keys().map(|keys| keys.cluster.clone()).unwrap_or_default()
    }

    /// Reads the file again, because the secret may have been changed. The old keys stay if that fails.
    pub(super) fn reload(&self) {
        if let Some(file) = self.file()
            && let Ok(keys) = read(&file.path, file.is_guests)
        {
            *file.keys.lock().unwrap_or_else(PoisonError::into_inner) = keys;
        }
    }

    /// Records the keys that a node has named on a TLS connection. So a guest follows a change of the secret. A
    /// holder of the secret reads its file again then, so that it stops trusting a retired one.
    pub fn learn(&self, cluster: Vec<PublicKey>) -> Result<(), KeyError> {
        let known = self.cluster();
        // A node that has not been restarted yet names only the older of two keys, or still names a retired one.
        let is_news = matches!(cluster.len(), 1 | 2) && !known.starts_with(&cluster) && !cluster.ends_with(&known);
        let Some(file) = self.file().filter(|_| is_news) else { return Ok(()) };
        if file.is_guests {
            let mut key = GuestKey::read(&file.path)?;
            if key.cluster == known {
                key.cluster = cluster;
                key.write(&file.path)?;
            }
        }
        self.reload();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::Invitation;

    fn keys_of(secret: &Secret) -> Vec<PublicKey> {
        secret.pairs().iter().map(|pair| pair.public).collect()
    }

    #[test]
    fn an_operators_mount_stops_trusting_a_retired_secret() {
        let folder = tempfile::tempdir().unwrap();
        let (path, both) = (folder.path().join("secret"), Secret::random().with_next().unwrap());
        both.write(&path).unwrap();
        let me = Credentials::secret(&path).unwrap();
        let newer = both.only_next().unwrap();
        newer.write(&path).unwrap();
        me.learn(keys_of(&newer)).unwrap();
        assert_eq!(me.cluster(), keys_of(&newer));
    }

    #[test]
    fn a_guest_follows_a_change_of_the_secret_and_never_goes_back() {
        let folder = tempfile::tempdir().unwrap();
        let [old, new] = keys_of(&Secret::random().with_next().unwrap())[..] else { panic!("two keys") };
        let path = folder.path().join("key");
        GuestKey::new(&Invitation { cluster: old, ticket: Invitation::random_ticket() }).write(&path).unwrap();
        let me = Credentials::guest(&path).unwrap();
        let (both, only_new) = (vec![old, new], vec![new]);
        for (named, trusted) in [(&both, &both), (&vec![old], &both), (&only_new, &only_new), (&both, &only_new)] {
            me.learn(named.clone()).unwrap();
            assert_eq!(&Credentials::guest(&path).unwrap().cluster(), trusted);
        }
    }
}
