//! # Dedicated servers: what a node does for others
//!
//! By default, every node keeps files and carries out computations. The operator can limit a node to some of that, so
//! that there are servers for files, for computations that a caller waits for (`baton compute`), and for those in the
//! background (`baton job`).
//!
//! ```text
//!   serve = ["files"]            --report, every second-->  leader --MemberChange::Serves--> list of nodes
//!   in the node's configuration                                                                |       |
//!                                                            who keeps replicas (`replicas`) <-+       |
//!                                                            who is asked to compute (`cli/src/jobs`) <+
//! ```
//!
//! * **Input:** the words of `serve`. A node without them, or of a build that does not know them, serves everything.
//! * **Output:** the services of each [`Member`](super::Member), which all nodes know.
//!
//! Invariants:
//!
//! * No setting costs a replica. A node stops keeping files only if as many other nodes keep files as a slice has
//!   replicas. The node then gives up its replica of a slice only when enough others have one.
//! * A node never carries out a computation that its own configuration excludes, whatever the list says.
//! * Every node has the log and the names of all files, may vote, and takes mounts and jobs from callers. The services
//!   do not change that.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A word with which an operator names services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Service {
    Files,
    /// All computations.
    Compute,
    /// Computations whose callers wait for the result.
    Foreground,
    /// Computations that go on by themselves.
    Background,
}

/// The services that a node offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Services {
    pub files: bool,
    pub foreground: bool,
    pub background: bool,
}

impl Services {
    pub const ALL: Services = Services { files: true, foreground: true, background: true };

    /// Whether the node carries out computations of this kind.
    pub fn computes(self, in_background: bool) -> bool {
        if in_background { self.background } else { self.foreground }
    }

    /// Returns the fewest words that name these services.
    pub fn words(self) -> Vec<Service> {
        let files = self.files.then_some(Service::Files);
        let computes = match (self.foreground, self.background) {
            (true, true) => Some(Service::Compute),
            (true, false) => Some(Service::Foreground),
            (false, true) => Some(Service::Background),
            (false, false) => None,
        };
        files.into_iter().chain(computes).collect()
    }
}

impl Default for Services {
    fn default() -> Services {
        Services::ALL
    }
}

/// Combines the words of an operator. No words mean all services.
impl FromIterator<Service> for Services {
    fn from_iter<I: IntoIterator<Item = Service>>(words: I) -> Services {
        let words: Vec<Service> = words.into_iter().collect();
        let has = |word| words.is_empty() || words.contains(&word);
        let computes = has(Service::Compute);
        Services {
            files: has(Service::Files),
            foreground: computes || has(Service::Foreground),
            background: computes || has(Service::Background),
        }
    }
}

/// Writes the words as an operator would.
impl fmt::Display for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.words().iter().map(ToString::to_string).collect();
        f.pad(&words.join(", "))
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Service::Files => "files",
            Service::Compute => "compute",
            Service::Foreground => "foreground",
            Service::Background => "background",
        })
    }
}

impl FromStr for Service {
    type Err = String;

    fn from_str(text: &str) -> Result<Service, String> {
        let words = [Service::Files, Service::Compute, Service::Foreground, Service::Background];
        let found = words.into_iter().find(|word| word.to_string() == text);
        found.ok_or_else(|| "expected files, compute, foreground or background".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_name_services_and_services_are_named_by_the_same_words() {
        let named = |text: &str| -> Services { text.split_whitespace().map(|word| word.parse().unwrap()).collect() };
        assert_eq!(named(""), Services::ALL, "a node serves everything by default");
        for (typed, shown) in [
            ("files compute", "files, compute"),
            ("files", "files"),
            ("compute", "compute"),
            ("background foreground", "compute"),
            ("foreground", "foreground"),
            ("background files", "files, background"),
        ] {
            assert_eq!(named(typed).to_string(), shown);
            assert_eq!(named(typed).words().into_iter().collect::<Services>(), named(typed));
        }
        assert!("mail".parse::<Service>().unwrap_err().contains("expected files"));
    }

    #[test]
    fn a_server_for_one_kind_of_computation_leaves_the_other_kind_alone() {
        let of = |word| [word].into_iter().collect::<Services>();
        let computes = |services: Services| [false, true].map(|in_background| services.computes(in_background));
        assert_eq!(computes(of(Service::Files)), [false, false]);
        assert_eq!(computes(of(Service::Compute)), [true, true]);
        assert_eq!(computes(of(Service::Foreground)), [true, false]);
        assert_eq!(computes(of(Service::Background)), [false, true]);
    }
}
