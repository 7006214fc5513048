//! Reports the steps to people and programs.

use super::plan::{Side, States, Step};
use crate::say::{complain, say};
use crate::sentences::Sentences;
use serde_json::json;

pub(super) trait Report {
    /// Reports a step that was carried out. `states` are those before the step.
    fn did(&self, step: &Step, states: &States);
    fn trouble(&mut self, what: &str);
    fn had_trouble(&self) -> bool;
}

/// A report on standard output and standard error.
pub(super) struct Printed {
    json: bool,
    /// Whether steps are only for the log.
    quiet: bool,
    troubles: Sentences,
    had_trouble: bool,
}

impl Printed {
    pub(super) fn new(json: bool, quiet: bool) -> Printed {
        Printed { json, quiet, troubles: Sentences::default(), had_trouble: false }
    }
}

impl Report for Printed {
    fn did(&self, step: &Step, states: &States) {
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

    fn trouble(&mut self, what: &str) {
        self.had_trouble = true;
        self.troubles.say(what);
    }

    fn had_trouble(&self) -> bool {
        self.had_trouble
    }
}
