//! The parts of the mount on which the kernel's knowledge depends.

use crate::mount::copies::Copies;
use crate::mount::handles::Handles;
use crate::mount::io::Output;
use crate::mount::records::Records;
use crate::mount::session::Commands;
use crate::mount::under_way::Calls;

/// The programs' side: their calls under way, their open files, and whether the cluster leaves them without an answer.
#[derive(Clone, Copy)]
pub(crate) struct Programs<'m> {
    pub(crate) calls: &'m Calls,
    pub(crate) handles: &'m Handles,
    pub(crate) is_silent: bool,
}

pub(crate) struct Context<'m> {
    pub(crate) now: u64,
    pub(crate) programs: Programs<'m>,
    /// This mount's commands that have no reply yet.
    pub(crate) commands: &'m Commands,
    pub(crate) delegated: &'m Records,
    pub(crate) copies: &'m mut Copies,
    pub(crate) out: &'m mut Vec<Output>,
}
