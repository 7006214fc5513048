//! A node's configuration file, in TOML.

use super::error::ConfigError;
use super::node::{AWAY_AFTER, NodeConfig, away_after, parse_id};
use super::share::Share;
use baton_core::node::Topology;
use baton_core::types::{NodeId, Service};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    #[serde(default)]
    new: bool,
    join: Option<Join>,
    advertise: Option<String>,
    metrics: Option<String>,
    id: Option<u64>,
    listen: Option<String>,
    #[serde(default = "usual_data")]
    data: PathBuf,
    #[serde(default)]
    peers: BTreeMap<String, String>,
    #[serde(default)]
    regions: BTreeMap<String, String>,
    #[serde(default)]
    tree: Vec<(u64, u64)>,
    away_after_seconds: Option<u64>,
    announce: Option<bool>,
    secret: Option<PathBuf>,
    #[serde(default)]
    plaintext: bool,
    socket: Option<String>,
    #[serde(default)]
    serve: Vec<Service>,
    #[serde(default)]
    share: Vec<Share>,
}

fn usual_data() -> PathBuf {
    "/var/lib/baton".into()
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected true, or addresses as in \"10.0.0.1,10.0.0.2\"")]
enum Join {
    Nearby(bool),
    Through(String),
}

/// The settings of a node that gets its number from the cluster. Each means the same as the flag of `baton node`.
pub struct Unplanned {
    pub new: bool,
    pub join: Option<Option<String>>,
    pub data: PathBuf,
    pub listen: Option<String>,
    pub advertise: Option<String>,
    pub regions: Option<String>,
    pub away_after: Option<u64>,
    pub no_announce: bool,
    pub serve: Vec<Service>,
}

/// The contents of a configuration file. [`Self::shares`] and [`Self::node`] check the values.
pub struct ConfigFile {
    path: PathBuf,
    fields: Fields,
}

impl ConfigFile {
    /// Reads a file. Refuses unknown keys, with an error that names the line.
    pub fn read(path: &Path) -> Result<ConfigFile, ConfigError> {
        let text =
            std::fs::read_to_string(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        let parse = |error: toml::de::Error| ConfigError::Parse { path: path.to_owned(), why: error.to_string() };
        Ok(ConfigFile { path: path.to_owned(), fields: toml::from_str(&text).map_err(parse)? })
    }

    /// Returns the secret's file, and whether the node is to run without TLS.
    pub fn credentials(&self) -> Result<(Option<PathBuf>, bool), ConfigError> {
        if self.fields.plaintext && self.fields.secret.is_some() {
            let why = "it has both `secret` and `plaintext`: remove one of them".into();
            return Err(ConfigError::Parse { path: self.path.clone(), why });
        }
        Ok((self.fields.secret.clone(), self.fields.plaintext))
    }

    pub fn socket(&self) -> Option<String> {
        self.fields.socket.clone()
    }

    /// Returns the local folders that the node shares.
    pub fn shares(&self) -> Result<Vec<Share>, ConfigError> {
        self.fields.share.iter().cloned().map(Share::checked).collect()
    }

    /// Returns the address for the metrics and the page, if the file names one.
    pub fn metrics(&self) -> Option<String> {
        self.fields.metrics.clone()
    }

    /// Returns the node's settings, unless the file plans a cluster with `id` and `[peers]`.
    pub fn unplanned(&self) -> Result<Option<Unplanned>, ConfigError> {
        let fields = &self.fields;
        let wrong = |why: &str| Err(ConfigError::Parse { path: self.path.clone(), why: why.into() });
        let join = match &fields.join {
            None | Some(Join::Nearby(false)) => None,
            Some(Join::Nearby(true)) => Some(None),
            Some(Join::Through(addresses)) => Some(Some(addresses.clone())),
        };
        match (fields.new, join.is_some(), fields.id.is_some() || !fields.peers.is_empty()) {
            (false, false, false) => return wrong("it names no cluster. Add new = true, or join = \"ADDRESS\""),
            (false, false, true) if fields.advertise.is_none() => return Ok(None),
            (false, false, true) => return wrong("[peers] has this node's address: leave out advertise"),
            (true, false, false) | (false, true, false) if fields.tree.is_empty() => {}
            _ => return wrong("keep only one of these: new; join; id with [peers] and tree"),
        }
        let regions = fields.regions.iter().map(|(node, region)| format!("{node}={region}"));
        Ok(Some(Unplanned {
            new: fields.new,
            join,
            data: fields.data.clone(),
            listen: fields.listen.clone(),
            advertise: fields.advertise.clone(),
            regions: regions.reduce(|all, next| format!("{all},{next}")),
            away_after: fields.away_after_seconds,
            no_announce: fields.announce == Some(false),
            serve: fields.serve.clone(),
        }))
    }

    /// Returns the node and its place in the cluster.
    pub fn node(self) -> Result<NodeConfig, ConfigError> {
        let ConfigFile { path, fields } = self;
        let parse = |why: String| ConfigError::Parse { path: path.clone(), why };
        let by_node = |table: &str, said: BTreeMap<String, String>| {
            let one = |(id, what): (String, String)| Ok((parse_id(&id)?, what));
            let all: Result<BTreeMap<NodeId, String>, ConfigError> = said.into_iter().map(one).collect();
            all.map_err(|e| parse(format!("[{table}]: {e}")))
        };
        let (peers, regions) = (by_node("peers", fields.peers)?, by_node("regions", fields.regions)?);
        let edges = fields.tree.into_iter().map(|(a, b)| (NodeId(a), NodeId(b))).collect();
        let topology = Topology { edges, regions };
        let away_after = fields.away_after_seconds.map_or(AWAY_AFTER, away_after);
        let (announce, serves) = (fields.announce.unwrap_or(true), fields.serve.into_iter().collect());
        let id = NodeId(fields.id.ok_or_else(|| parse("add id = NUMBER, before [peers]".into()))?);
        let port = peers.get(&id).and_then(|own| own.rsplit(':').next()).unwrap_or_default();
        let (listen, data) = (fields.listen.unwrap_or_else(|| format!("0.0.0.0:{port}")), fields.data);
        NodeConfig { id, listen, data, peers, topology, away_after, announce, serves }.checked()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<NodeConfig, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        ConfigFile::read(file.path()).and_then(ConfigFile::node).map_err(|e| e.to_string())
    }

    const GOOD: &str = "id = 2\nlisten = \"0.0.0.0:7400\"\ndata = \"/d\"\n[peers]\n1 = \"a:1\"\n2 = \"b:1\"\n";

    #[test]
    fn a_file_is_read() {
        let config = read(GOOD).unwrap();
        assert_eq!((config.id, config.peers.len()), (NodeId(2), 2));
        let tree = "id = 2\ntree = [[1, 2]]\n";
        let config = read(&(GOOD.replace("id = 2\n", tree) + "[regions]\n1 = \"us\"\n")).unwrap();
        assert_eq!((config.topology.edges.len(), config.topology.regions.len()), (1, 1));
        assert!(config.announce && !read(&GOOD.replace("id = 2\n", "id = 2\nannounce = false\n")).unwrap().announce);
    }

    #[test]
    fn one_line_in_the_packages_file_is_enough() {
        let with = |line: &str| {
            let text = format!("{}{line}", include_str!("../../../deploy/node.toml"));
            let file = ConfigFile { path: PathBuf::new(), fields: toml::from_str(&text).unwrap() };
            file.unplanned().map(|node| node.map(|node| (node.new, node.join))).map_err(|e| e.to_string())
        };
        assert_eq!(with("new = true"), Ok(Some((true, None))));
        assert_eq!(with("join = true"), Ok(Some((false, Some(None)))));
        assert_eq!(with("join = 'a'"), Ok(Some((false, Some(Some("a".into()))))));
        assert_eq!(with(GOOD), Ok(None));
        assert!(with("").unwrap_err().contains("Add new = true"));
        assert!(with("new = true\njoin = true").unwrap_err().contains("only one"));
    }

    #[test]
    fn an_unknown_key_is_refused_with_its_line() {
        let error = read(&GOOD.replace("data =", "datta =")).unwrap_err();
        assert!(error.contains("datta") && error.contains("line 3"), "{error}");
    }

    #[test]
    fn impossible_values_are_refused() {
        for (from, to, says) in [
            ("id = 2", "id = 0", "count from 1"),
            ("id = 2", "id = 7", "node 7 is not in the list of peers, which has node 1, 2"),
            ("id = 2", "id = \"x\"", "line 1"),
            ("0.0.0.0:7400", "nowhere", "HOST:PORT"),
            ("0.0.0.0:7400", "host:99999", "HOST:PORT"),
            ("0.0.0.0:7400", "http://host:7400", "HOST:PORT"),
            ("id = 2", "id = 2\naway_after_seconds = 1", "at least 2 seconds"),
            ("b:1", "a:1", "both have it"),
            ("2 = \"b:1\"", "two = \"b:1\"", "expected a number"),
            ("id = 2", "id = 2\ntree = [[1, 3]]", "node 3 is not one"),
            ("id = 2", "id = 2\ntree = [[1, 2], [2, 1]]", "closes a circle"),
            ("[peers]", "[regions]\n3 = \"eu\"\n[peers]", "node 3, whose region"),
        ] {
            let error = read(&GOOD.replace(from, to)).unwrap_err();
            assert!(error.contains(says), "{to}: {error}");
        }
    }

    fn read_with(more: &str) -> Result<(NodeConfig, Vec<Share>), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!("id = 1\nlisten = \"h:1\"\ndata = \"/d\"\n{more}\n[peers]\n1 = \"a:1\"\n");
        std::fs::write(file.path(), text).unwrap();
        let read = || {
            let file = ConfigFile::read(file.path())?;
            let shares = file.shares()?;
            Ok((file.node()?, shares))
        };
        read().map_err(|error: ConfigError| error.to_string())
    }

    #[test]
    fn a_file_says_what_a_node_serves_and_shares() {
        let serves = |more: &str| read_with(more).unwrap().0.serves.to_string();
        assert_eq!(serves(""), "files, compute");
        assert_eq!(serves("serve = [\"files\", \"background\"]"), "files, background");
        assert_eq!(serves("serve = [\"compute\"]"), "compute");
        let shares = "[[share]]\nlocal = \"/srv/files\"\npath = \"/host1\"";
        assert_eq!(read_with(shares).unwrap().1, [Share { local: "/srv/files".into(), path: "/host1".into() }]);
    }

    #[test]
    fn impossible_services_and_shares_are_refused() {
        for (more, says) in [
            ("serve = [\"mail\"]", "mail"),
            ("[[share]]\nlocal = \"/srv\"\npath = \"host1\"", "from the tree's root"),
            ("[[share]]\nlocal = \"/srv\"\nto = \"/host1\"", "to"),
        ] {
            let error = read_with(more).unwrap_err();
            assert!(error.contains(says), "{more}: {error}");
        }
        assert!("/srv".parse::<Share>().is_err() && "/srv=host".parse::<Share>().is_err());
        assert_eq!("/a=b=/c".parse::<Share>().unwrap().local, PathBuf::from("/a=b"));
    }
}
