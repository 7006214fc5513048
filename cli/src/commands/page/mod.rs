//! # The page of a node
//!
//! ```text
//!   browser -- /, /page.js, ... --> files in the binary (cli/page)
//!           -- /api/overview -----> the picture of `baton top`
//!           -- /api/files/PATH ---> this node's state
//! ```
//!
//! Invariants:
//! * the page changes nothing, and never shows a file's content;
//! * names of files go only to a request with the node's key. The key is drawn at each start and is never logged:
//!   `baton page` asks the node for it, as an operator.

mod files;
mod site;

pub(crate) use site::{from_here, serve};

use super::{admin, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::say::say;
use baton_proto::v1::PageLinkRequest;
use clap::Args;

/// Print the link that logs in to a node's page
///
/// Each node shows health, rates and waits at its port 7401, on 127.0.0.1. With this link the page also shows the
/// names of all files, until the node ends. To see the page of another machine:
///
///     ssh -L 7401:127.0.0.1:7401 HOST
///     sudo baton page
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct PageCommand {
    #[command(flatten)]
    cluster: Named,
}

impl PageCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let addresses = self.cluster.addresses()?;
        let ask = async { admin(&addresses).await?.page_link(PageLinkRequest {}).await.map_err(told) };
        say!("{}", runtime()?.block_on(ask)?.into_inner().link);
        Ok(())
    }
}
