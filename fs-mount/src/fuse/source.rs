//! The source of a mount, as fstab and `df` have it: `HOST[:PORT][,HOST[:PORT]...][:/FOLDER]`.

/// The port of a node whose address names none.
const PORT: u16 = 7400;

/// The cluster and the folder that a source names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The nodes, each with its port, separated by commas.
    pub addresses: String,
    /// The folder's path in the tree.
    pub folder: String,
}

impl Source {
    /// Splits a source and fills in the defaults. The addresses are not checked.
    pub fn parse(text: &str) -> Source {
        let (hosts, folder) = text.split_once(":/").unwrap_or((text, ""));
        let with_port = |host: &str| match host.ends_with(']') || !host.contains([':', '/']) {
            true => format!("{host}:{PORT}"),
            false => host.to_owned(),
        };
        let hosts = hosts.split(',').map(str::trim).filter(|host| !host.is_empty());
        Source { addresses: hosts.map(with_port).collect::<Vec<_>>().join(","), folder: format!("/{folder}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_and_the_folder_may_be_left_out() {
        for (text, addresses, folder) in [
            ("a", "a:7400", "/"),
            ("a:1,b:/", "a:1,b:7400", "/"),
            ("a:1:/x,y:/z", "a:1", "/x,y:/z"),
            ("[::1],[::2]:5:/x", "[::1]:7400,[::2]:5", "/x"),
        ] {
            assert_eq!(Source::parse(text), Source { addresses: addresses.into(), folder: folder.into() });
        }
    }
}
