//! Checks extended attributes. Each is a register, the simplest object, so outdated reads are easiest to see here.

use super::data::WriteId;
use super::history::{Act, History, Saw};
use super::linear::{Call, Model, judge};
use baton_core::types::Ino;
use std::collections::BTreeMap;

#[derive(Debug)]
enum What {
    Set(WriteId),
    Get(Option<WriteId>),
    IsListed(bool),
}

struct Register;

impl Model for Register {
    type State = Option<WriteId>;
    type What = What;

    fn start(&self) -> Self::State {
        None
    }

    fn apply(&self, state: &Self::State, what: &What, _: usize) -> Option<Self::State> {
        match what {
            What::Set(id) => Some(Some(*id)),
            What::Get(seen) => (seen == state).then_some(*state),
            What::IsListed(seen) => (*seen == state.is_some()).then_some(*state),
        }
    }

    fn is_read(&self, what: &What) -> bool {
        !matches!(what, What::Set(_))
    }
}

fn show(call: &Call<What>) -> String {
    format!("{}..{}: {:?}", call.began, call.ended, call.what)
}

pub(super) fn check(history: &History) -> Result<u64, String> {
    let mut by_file: BTreeMap<Ino, Vec<Call<What>>> = BTreeMap::new();
    for record in &history.records {
        let (ino, what) = match (&record.act, &record.saw) {
            (Act::SetXattr { .. }, Saw::Failed(_)) => continue,
            (Act::SetXattr { ino, id }, _) => (*ino, What::Set(*id)),
            (Act::GetXattr { ino }, Saw::Xattr(seen)) => (*ino, What::Get(*seen)),
            (Act::ListXattr { ino }, Saw::HasXattr(seen)) => (*ino, What::IsListed(*seen)),
            _ => continue,
        };
        by_file.entry(ino).or_default().push(Call { began: record.began, ended: record.ended, what });
    }
    let mut undecided = 0;
    for (ino, calls) in by_file {
        undecided += judge(&format!("an attribute of inode {ino}"), &Register, &calls, show)?;
    }
    Ok(undecided)
}
