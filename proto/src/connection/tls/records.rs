//! The sequence of records after the handshake (RFC 8446, sections 4.6.3 and 6). This part does no I/O.
//!
//! Invariants:
//! * a key is replaced before its cipher's limit;
//! * only data, a key update and the end are accepted. Nodes send no tickets, and ask for no later authentication;
//! * nothing is accepted after the first bad record.

use super::cipher::{Cipher, DATA_MAX, whole_record};
use rustls::crypto::cipher::OutboundChunks;
use rustls::kernel::KernelConnection;
use rustls::{ContentType, Error, ExtractedSecrets, InvalidMessage, PeerMisbehaved};

pub(super) const KEY_UPDATE: &[u8] = &[24, 0, 0, 1, 0];
/// A key update that asks the other side for one too.
const MUTUAL_KEY_UPDATE: &[u8] = &[24, 0, 0, 1, 1];
const CLOSE_NOTIFY: &[u8] = &[1, 0];

/// The records of one key: half of those that rustls allows for AES-GCM.
const RECORDS_OF_KEY: u64 = 1 << 23;
/// The most records in a row without data. More would only take this side's time.
const IDLE_MAX: u32 = 32;

pub(super) struct Records<Side> {
    secrets: KernelConnection<Side>,
    pub(super) sending: Cipher,
    pub(super) receiving: Cipher,
    owes_update: bool,
    idle: u32,
    /// The way in which the other side's records have ended.
    pub(super) end: Option<Result<(), Error>>,
}

/// The bytes at the start of a buffer that are data now, and those that were whole records before.
#[derive(Default)]
pub(super) struct Opened {
    pub(super) data: usize,
    pub(super) used: usize,
}

impl<Side> Records<Side> {
    pub(super) fn new((first, secrets): (ExtractedSecrets, KernelConnection<Side>)) -> Result<Self, Error> {
        let (sending, receiving) = (Cipher::new(first.tx)?, Cipher::new(first.rx)?);
        Ok(Records { secrets, sending, receiving, owes_update: false, idle: 0, end: None })
    }

    pub(super) fn send(&mut self, mut data: OutboundChunks<'_>, to: &mut Vec<u8>) -> Result<(), Error> {
        while !data.is_empty() {
            if self.owes_update || self.sending.sequence >= RECORDS_OF_KEY {
                self.update_key(to)?;
            }
            let (first, rest) = data.split_at(DATA_MAX);
            self.sending.seal(ContentType::ApplicationData, first, to);
            data = rest;
        }
        Ok(())
    }

    pub(super) fn send_end(&mut self, to: &mut Vec<u8>) {
        self.sending.seal(ContentType::Alert, CLOSE_NOTIFY.into(), to);
    }

    pub(super) fn update_key(&mut self, to: &mut Vec<u8>) -> Result<(), Error> {
        self.sending.seal(ContentType::Handshake, KEY_UPDATE.into(), to);
        (self.sending, self.owes_update) = (Cipher::new(self.secrets.update_tx_secret()?)?, false);
        Ok(())
    }

    /// Turns the whole records at the start of a buffer into their data. Errors go to `end`.
    pub(super) fn open(&mut self, buffer: &mut [u8]) -> Opened {
        let mut opened = Opened::default();
        while self.end.is_none()
            && let Some(len) = whole_record(&buffer[opened.used..]).transpose()
        {
            if let Err(error) = len.and_then(|len| self.open_one(&mut buffer[..opened.used + len], &mut opened)) {
                self.end = Some(Err(error));
            }
        }
        opened
    }

    fn open_one(&mut self, buffer: &mut [u8], opened: &mut Opened) -> Result<(), Error> {
        let before = opened.data;
        match self.receiving.open(&mut buffer[before..], opened.used - before)? {
            (ContentType::ApplicationData, data) => opened.data += data.len(),
            (ContentType::Handshake, update @ (KEY_UPDATE | MUTUAL_KEY_UPDATE)) => {
                self.receiving = Cipher::new(self.secrets.update_rx_secret()?)?;
                self.owes_update |= update == MUTUAL_KEY_UPDATE;
            }
            (ContentType::Alert, CLOSE_NOTIFY) => self.end = Some(Ok(())),
            (ContentType::Alert, &[_, why]) => return Err(Error::AlertReceived(why.into())),
            _ => return Err(InvalidMessage::UnexpectedMessage("a record after the handshake").into()),
        }
        opened.used = buffer.len();
        self.idle = if opened.data == before { self.idle + 1 } else { 0 };
        if self.idle > IDLE_MAX { Err(PeerMisbehaved::TooManyEmptyFragments.into()) } else { Ok(()) }
    }
}
