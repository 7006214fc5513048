//! Invitations, and the list of the machines that have one.

mod accept;
mod invite;
mod list;
mod rights;

pub(crate) use accept::{Accept, accept};
pub(crate) use invite::{InviteCommand, invite_first_guest};
pub(crate) use list::AccessCommand;
