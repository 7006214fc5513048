//! Shows a change as one line.

use crate::commands::files::listed::kind;
use crate::say;
use baton_core::meta::changes::{Change, Path, What};
use serde_json::{Value, json};

pub(super) fn word(what: What) -> &'static str {
    match what {
        What::Created => "created",
        What::Written => "written",
        What::Renamed => "renamed",
        What::Exchanged => "exchanged",
        What::Removed => "removed",
        What::Attributes => "attributes",
    }
}

/// Returns the line for people: `4711.1     renamed     /a -> /b  (host:/mnt/baton)`.
pub(super) fn for_people(change: &Change) -> String {
    let event = &change.event;
    let unknown = || format!("inode {}", event.ino.0);
    let path = event.path.as_ref().map_or_else(unknown, on_one_line);
    let to = match (event.what, event.to.as_ref().map_or_else(unknown, on_one_line)) {
        (What::Renamed, to) => format!(" -> {to}"),
        (What::Exchanged, to) => format!(" <-> {to}"),
        _ => String::new(),
    };
    format!("{:<10} {:<10} {path}{to}  ({})", change.at.to_string(), word(event.what), say::on_one_line(&change.by))
}

fn on_one_line(path: &Path) -> String {
    say::on_one_line(&String::from_utf8_lossy(path))
}

pub(super) fn as_json(change: &Change) -> Value {
    let event = &change.event;
    let text = |path: &Option<Path>| path.as_ref().map(|path| String::from_utf8_lossy(path).into_owned());
    let mut line = json!({
        "at": change.at.to_string(), "change": word(event.what), "path": text(&event.path), "kind": kind(event.kind),
        "inode": event.ino.0, "by": &*change.by, "time": change.when.as_nanos() as f64 / 1e9,
    });
    if matches!(event.what, What::Renamed | What::Exchanged) {
        line["to"] = json!(text(&event.to));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::changes::{Event, Position};
    use baton_core::types::{Ino, Kind, Stamp};

    #[test]
    fn a_change_is_one_line_whatever_its_name() {
        let path = |text: &str| Some(Path::from(text.as_bytes()));
        let event = Event {
            what: What::Renamed,
            ino: Ino(7),
            kind: Kind::File,
            path: path("/a\nb"),
            to: path("/c d"),
            replaced: false,
            has_more_names: false,
        };
        let at = Position { entry: 4711, number: 1 };
        let change = Change { at, when: Stamp::new(5, 0), by: "host:/mnt".into(), event };
        assert_eq!(for_people(&change), r"4711.1     renamed    /a\nb -> /c d  (host:/mnt)");
        let line = as_json(&change);
        assert_eq!((&line["path"], &line["to"], &line["at"]), (&json!("/a\nb"), &json!("/c d"), &json!("4711.1")));
        assert!(for_people(&Change { by: "a\nb".into(), ..change.clone() }).ends_with(r"(a\nb)"));
        let unknown =
            Change { event: Event { what: What::Written, path: None, to: None, ..change.event.clone() }, ..change };
        assert_eq!(for_people(&unknown), "4711.1     written    inode 7  (host:/mnt)");
    }
}
