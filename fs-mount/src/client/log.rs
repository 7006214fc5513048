//! The machine's events that belong into the log.

use baton_core::mount::Slow;
use baton_core::types::{Errno, Ino};

pub(super) fn slow(Slow { what, about, waits_for, since, gives_up }: Slow) {
    let (seconds, inode) = (since / 1_000_000, about.filter(|ino| *ino != Ino::NOWHERE).map(|ino| ino.0));
    if gives_up {
        tracing::error!(what, inode, seconds, "gave up waiting for {waits_for}: the program gets ETIMEDOUT");
    } else {
        tracing::warn!(what, inode, seconds, "waiting for {waits_for}");
    }
}

pub(super) fn locks_broken(ino: Ino) {
    tracing::error!(
        inode = ino.0,
        "an operator broke the locks that this mount's programs held on this inode: writing to it fails with \
             EIO until all of them have closed it"
    );
}

pub(super) fn pages_lost(ino: Ino, why: Errno) {
    tracing::error!(
        inode = ino.0,
        "pages that a program has changed through a mapping cannot be written ({why}), and are lost; \
             the file's next link and rename fail with EIO"
    );
}

pub(super) fn fenced(lost: usize, unlocked: &[Ino], unsaved: &[Ino]) {
    if !unsaved.is_empty() {
        tracing::error!(
            count = unsaved.len(),
            first = ?&unsaved[..unsaved.len().min(16)],
            "the last changes of these inodes may be lost, because the session ended; \
             their next write, link, rename, close and fsync fail with EIO, and so does the next append or mkdir \
             under a lost name"
        );
    }
    tracing::error!(
        lost,
        ?unlocked,
        "the cluster ended this mount's session, as a rule because the mount was silent; `lost` calls have \
         failed with EIO, and locks on the `unlocked` inodes are lost: writing to them fails until they are closed; \
         a new session begins"
    );
}
