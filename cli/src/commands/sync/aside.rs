//! New names for files and folders that lose theirs: `report (laptop 2026-12-17 12.30.05).pdf`.

use super::plan::{Below, Side, States, Thing, parent};
use std::collections::{HashMap, HashSet};

/// The maximum length of a name's stem, in bytes. The rest is for the machine, the date and the ending.
const STEM_MAX: usize = 180;

/// The machine that changed each path in the tree last, as far as this process has heard.
#[derive(Default)]
pub(super) struct Authors(HashMap<Below, String>);

impl Authors {
    /// Notes who changed a path. `by` is the name of a mount or a command, which begins with its machine.
    pub(super) fn note(&mut self, path: &[u8], by: &str) {
        const REMEMBERED: usize = 10_000;
        if self.0.len() >= REMEMBERED {
            self.0.clear();
        }
        self.0.insert(path.to_vec(), by.split(':').next().unwrap_or(by).to_owned());
    }

    /// Returns a name that neither side has and that is not among the `chosen` ones, and adds it to these.
    pub(super) fn name_beside(
        &self,
        states: &States,
        chosen: &mut HashSet<Below>,
        path: &[u8],
        side: Side,
        thing: &Thing,
    ) -> Below {
        let machine = if side == Side::There { self.0.get(path).cloned() } else { None };
        let is_free = |name: &Below| !states.here.contains_key(name) && !states.there.contains_key(name);
        names_beside(path, side, machine, thing.time)
            .filter(is_free)
            .find(|name| chosen.insert(name.clone()))
            .unwrap_or_default()
    }
}

/// Returns names for a thing that loses the name `path`, the best first. `time` is the time of its last change, in
/// nanoseconds since 1970, or 0 for now.
pub(super) fn names_beside(
    path: &[u8],
    side: Side,
    machine: Option<String>,
    time: i64,
) -> impl Iterator<Item = Below> + use<'_> {
    let machine = machine.unwrap_or_else(|| match side {
        Side::Here => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        Side::There => "baton".into(),
    });
    let moment = match time {
        0 => jiff::Timestamp::now(),
        nanos => jiff::Timestamp::from_nanosecond(nanos.into()).unwrap_or_default(),
    };
    let date = moment.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H.%M.%S").to_string();
    (1..).map(move |number| beside(path, &machine, &date, number))
}

fn beside(path: &[u8], machine: &str, date: &str, number: u32) -> Below {
    let folder = parent(path);
    let name = if folder.is_empty() { path } else { &path[folder.len() + 1..] };
    let dot = name.iter().rposition(|byte| *byte == b'.').filter(|dot| *dot > 0 && name.len() - dot <= 16);
    let (stem, ending) = name.split_at(dot.unwrap_or(name.len()));
    let mut stem = &stem[..stem.len().min(STEM_MAX)];
    // The cut must not be in the middle of a character.
    while std::str::from_utf8(stem).is_err_and(|error| error.error_len().is_none()) {
        stem = &stem[..stem.len() - 1];
    }
    let machine: String = machine.chars().filter(|c| *c != '/' && !c.is_control()).take(30).collect();
    let more = if number == 1 { String::new() } else { format!(" {number}") };
    let name = [stem, format!(" ({machine} {date}{more})").as_bytes(), ending].concat();
    if folder.is_empty() { name } else { [folder, b"/", &name].concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_beside_another_says_whose_and_when_and_keeps_its_ending() {
        let name =
            |path: &str, number| String::from_utf8(beside(path.as_bytes(), "laptop", "2026-12-17", number)).unwrap();
        assert_eq!(name("a/report.pdf", 1), "a/report (laptop 2026-12-17).pdf");
        assert_eq!(name("report", 2), "report (laptop 2026-12-17 2)");
        assert_eq!(name(".profile", 1), ".profile (laptop 2026-12-17)");
        let long = name(&"ä".repeat(127), 1);
        assert!(long.len() <= 255 && long.starts_with('ä'), "{long}");
    }
}
