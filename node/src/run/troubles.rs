//! Logs the problems that keep a node from serving. Each problem is logged once, after it has lasted for a few seconds.

use baton_core::node::Status;
use std::collections::BTreeMap;

/// The number of checks in a row, one a second, after which a problem is logged. An election or a start takes less
/// time.
const LASTS: u32 = 6;

/// The problems that `baton status` shows, each with the number of checks in a row that found it.
#[derive(Default)]
pub(crate) struct Troubles(BTreeMap<String, u32>);

impl Troubles {
    /// Takes the current problems, and returns those that are to be logged now.
    pub(crate) fn look(&mut self, lines: Vec<String>) -> Vec<String> {
        let before = std::mem::take(&mut self.0);
        let looks = |line: &String| before.get(line).map_or(1, |looks| looks.saturating_add(1));
        self.0 = lines.into_iter().map(|line| (line.clone(), looks(&line))).collect();
        self.0.iter().filter(|(_, looks)| **looks == LASTS).map(|(line, _)| line.clone()).collect()
    }
}

/// Returns the problems that keep a node from serving, as far as the node itself knows.
pub(crate) fn troubles_of(status: &Status) -> Vec<String> {
    let mut lines = Vec::new();
    if !status.waiting_for.is_empty() {
        let names: Vec<String> = status.waiting_for.iter().map(ToString::to_string).collect();
        lines.push(format!(
            "waiting to hear from node {}: a new cluster begins when all its nodes run, and a node that has lost its disk \
             needs all other voters, or their removal",
            names.join(", ")
        ));
    } else if status.disk_hangs {
        lines.push(format!(
            "node {} waits for its disk, which hangs or is full; nothing is applied here until it goes on",
            status.node
        ));
    } else if status.leader.is_none() {
        lines.push(
            "no leader: a majority of the voting nodes cannot be reached; nothing can be read or written until they are back"
                .into(),
        );
    }
    if !status.member && status.waiting_for.is_empty() {
        lines.push(format!("node {} does not vote until it has caught up", status.node));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_told_once_when_it_has_lasted() {
        let mut troubles = Troubles::default();
        let mut told = |lines: &[&str]| troubles.look(lines.iter().map(ToString::to_string).collect());
        for _ in 1..LASTS {
            assert!(told(&["no leader"]).is_empty());
        }
        assert!(told(&[]).is_empty(), "it was over");
        for look in 1..10 {
            assert_eq!(told(&["no leader"]).len(), usize::from(look == LASTS), "look {look}");
        }
    }
}
