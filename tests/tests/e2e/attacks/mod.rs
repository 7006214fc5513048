//! Attacks on real nodes. Each one is refused and logged, and each test shows beside it that the honest way works.

mod hostile;
mod invitations;
mod local;
mod mounts;
mod rights;
mod secrets;
mod site;
mod strangers;
