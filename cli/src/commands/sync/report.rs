//! Reports the steps to people and programs.

use super::plan::{Below, Side, States, Step};
use crate::say::{complain, say};
use crate::sentences::Sentences;
use serde_json::json;

pub(super) struct Report {
    json: bool,
    dry: bool,
    /// Whether steps are only for the log.
    quiet: bool,
    troubles: Sentences,
    pub(super) has_trouble: bool,
}

impl Report {
    pub(super) fn new(json: bool, dry: bool, quiet: bool) -> Report {
        Report { json, dry, quiet, troubles: Sentences::default(), has_trouble: false }
    }

    pub(super) fn is_dry(&self) -> bool {
        self.dry
    }

    /// Reports a step that was carried out. `states` are those before the step.
    pub(super) fn did(&self, step: &Step, states: &States) {
        let text = |path: &[u8]| String::from_utf8_lossy(path).into_owned();
        let word = match step {
            Step::Agree { .. } => return,
            Step::Copy { on: Side::There, .. } => "sent",
            Step::Copy { on: Side::Here, .. } => "fetched",
            Step::Rename { .. } => "renamed",
            Step::Aside { .. } => "kept beside",
            Step::Mode { .. } => "permissions",
            Step::Remove { .. } => "removed",
        };
        let side = if step.on() == Some(Side::Here) { "here" } else { "there" };
        let (path, to) = (text(step.path()), step.to().map(|to| text(to)));
        if self.json {
            return say!("{}", json!({ "did": word, "on": side, "path": path, "to": to }));
        }
        match (step, to) {
            (Step::Aside { .. }, Some(to)) => {
                complain!("{path} was changed on both sides: the newer one keeps the name, and the other one is {to}");
            }
            _ if self.quiet => tracing::info!("{word} {side}: {path}"),
            (_, Some(to)) => say!("{word:<12} {side:<6} {path} -> {to}"),
            (Step::Copy { on, .. }, None) => {
                let is_folder = states.on(on.other()).get(step.path()).is_some_and(|thing| thing.is_folder());
                say!("{word:<12} {side:<6} {path}{}", if is_folder { "/" } else { "" });
            }
            _ => say!("{word:<12} {side:<6} {path}"),
        }
    }

    /// Reports the new name of data that was written to a file after the file had been replaced or removed.
    pub(super) fn late(&self, name: &Below, now: &Below) {
        let (name, now) = (String::from_utf8_lossy(name), String::from_utf8_lossy(now));
        complain!("{name} was written to while it was replaced or removed: the new data is in {now}");
    }

    pub(super) fn trouble(&mut self, what: &str) {
        self.has_trouble = true;
        self.troubles.say(what);
    }
}
