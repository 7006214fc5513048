//! Names and addresses, from arguments or by default.

use crate::failure::Failure;
use baton_proto::connection::is_socket;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Returns the name of this machine and the mount point, for people who look at `baton status`.
pub(crate) fn client(mountpoint: &std::path::Path) -> String {
    let host = rustix::system::uname();
    let mut name = format!("{}:{}", host.nodename().to_string_lossy(), mountpoint.display());
    while name.len() > baton_proto::CLIENT_MAX {
        name.pop();
    }
    name
}

/// Returns a name for a command's client. Each one of a process gets another name, because a share knows its own changes
/// by it.
pub(crate) fn command() -> String {
    static EARLIER: AtomicUsize = AtomicUsize::new(0);
    let process = std::process::id();
    match EARLIER.fetch_add(1, Ordering::Relaxed) {
        0 => client(format!("baton[{process}]").as_ref()),
        earlier => client(format!("baton[{process}.{earlier}]").as_ref()),
    }
}

/// Returns the user's data folder, according to the XDG rules.
pub(crate) fn data_folder() -> Option<PathBuf> {
    let from = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    Some(from("XDG_DATA_HOME").or_else(|| Some(from("HOME")?.join(".local/share")))?.join("baton"))
}

/// Parses `host:port,host:port` and checks each address.
pub(crate) fn addresses(text: &str) -> Result<Vec<String>, Failure> {
    let addresses: Vec<String> = text.split(',').map(|a| a.trim().to_owned()).filter(|a| !a.is_empty()).collect();
    if addresses.is_empty() {
        return Err(Failure::Usage("no address was given; expected HOST:PORT[,HOST:PORT...]".into()));
    }
    for address in addresses.iter().filter(|address| !is_socket(address)) {
        baton_node::config::check_address("the address", address)?;
    }
    Ok(addresses)
}

/// Returns the cluster's addresses, and then the other argument. Every command takes the two in either order, because
/// nothing else looks like an address.
pub(crate) fn cluster_and(one: OsString, other: OsString) -> Result<(Vec<String>, OsString), Failure> {
    let cluster = |text: &OsStr| addresses(&text.to_string_lossy());
    match (cluster(&one), cluster(&other)) {
        (Err(_), Ok(addresses)) => Ok((addresses, one)),
        (addresses, _) => Ok((addresses?, other)),
    }
}

/// Parses a number that names a node or a file.
pub(crate) fn number(text: &OsStr, what: &str) -> Result<u64, Failure> {
    let number = text.to_str().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Failure::Usage(format!("{text:?} is no {what}: expected a number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_addresses_are_found_in_either_order() {
        let both = |one: &str, other: &str| cluster_and(one.into(), other.into()).map_err(|why| why.to_string());
        let found = Ok((vec!["a:1".to_owned(), "b:2".to_owned()], OsString::from("3")));
        assert_eq!(both("a:1,b:2", "3"), found);
        assert_eq!(both("3", "a:1,b:2"), found);
        assert_eq!(both("/mnt/x:1", "a:1").unwrap().1, "/mnt/x:1", "a path is no address");
        assert!(both("a", "3").unwrap_err().contains("HOST:PORT"));
    }
}
