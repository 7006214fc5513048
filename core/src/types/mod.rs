//! The basic types of the system: ids, names, times, attributes, errors.

mod attr;
mod cred;
mod delegations;
mod errno;
mod fetching;
mod guests;
mod ids;
mod members;
mod name;
mod numbers;
mod object;
mod part;
mod rights;
mod rules;
mod services;
mod space;
mod stamp;
mod stamper;

pub use attr::{Attr, Kind};
pub use cred::{Cred, Owner};
pub use delegations::Delegations;
pub use errno::Errno;
pub use fetching::Fetching;
pub use guests::{AccessChange, AccessError, AccessList, AccessOrder, Guest, Invite, PublicKey, TicketHash};
pub use ids::{ClusterId, Cookie, GuestId, Ino, NodeId, SessionId, SliceId, Version};
pub use members::{Member, MemberChange, Members, NODES_MAX, NoChange};
pub use name::{BadName, Name, XattrName};
pub use numbers::Numbers;
pub use object::Object;
pub use part::{is_part_name, part_name};
pub use rights::{Principal, Rights, Squash};
pub use rules::{Files, Rule, Rules};
pub use services::{Service, Services};
pub use space::Space;
pub use stamp::Stamp;
pub(crate) use stamper::Stamper;
