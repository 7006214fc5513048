//! # `mount -t baton` and fstab
//!
//! mount(8) calls `/sbin/mount.baton` or `/sbin/mount.fuse.baton`. Both are links to this binary, which then takes
//! mount's arguments, runs `baton mount` in the background, and ends with one of mount's exit codes.

use super::options::Options;
use super::umount;
use crate::failure::Failure;
use crate::{background, names};
use baton_fs_mount::fuse::Source;
use clap::Parser;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

const WRONG_CALL: u8 = 1;
const SYSTEM_ERROR: u8 = 2;
const MOUNT_FAILED: u8 = 32;
/// mount(8) covers a directory whatever is in it. At boot the nodes may be starting too, and systemd waits for 90 s.
const DEFAULTS: &str = "nonempty,wait=60";
/// Options that stand for a flag of `baton mount`: `log=FILE` is `--log FILE`.
const FLAGS: [&str; 2] = ["log", "metrics"];

/// Mount a Baton cluster for mount(8); see `man mount.baton`
#[derive(Parser)]
#[command(name = "mount.baton", version)]
struct Helper {
    /// HOST[:PORT][,HOST[:PORT]...][:/FOLDER]
    source: String,
    /// The mount point
    dir: OsString,
    /// The options of `baton mount`, log=FILE and metrics=ADDR
    #[arg(short, value_delimiter = ',')]
    options: Vec<String>,
    /// Ignore unknown options
    #[arg(short)]
    sloppy: bool,
    /// Check the arguments, and mount nothing
    #[arg(short)]
    fake: bool,
    #[arg(short, hide = true)]
    no_mtab: bool,
    #[arg(short, hide = true)]
    verbose: bool,
    #[arg(short, hide = true)]
    r#type: Option<String>,
}

/// Does the work of a helper of mount(8) or umount(8), if the program was called by such a name.
pub(crate) fn run_if_called() -> Option<ExitCode> {
    let mut words = std::env::args_os();
    match Path::new(&words.next()?).file_name()?.to_str()? {
        "mount.baton" | "mount.fuse.baton" => Some(mount()),
        "umount.fuse.baton" => {
            Some(umount::run(&Vec::from_iter(words)).inspect_err(Failure::tell).unwrap_or(SYSTEM_ERROR.into()))
        }
        _ => None,
    }
}

fn mount() -> ExitCode {
    let code = match Helper::try_parse().map(|helper| helper.run().inspect_err(Failure::tell)) {
        Ok(Ok(())) => 0,
        Ok(Err(Failure::Io { .. })) => SYSTEM_ERROR,
        Ok(Err(Failure::Usage(_) | Failure::Config(_) | Failure::Told(2))) => WRONG_CALL,
        Ok(Err(_)) => MOUNT_FAILED,
        Err(usage) => {
            let _unheard = usage.print();
            if usage.use_stderr() { WRONG_CALL } else { 0 }
        }
    };
    code.into()
}

impl Helper {
    fn run(self) -> Result<(), Failure> {
        names::addresses(&Source::parse(&self.source).addresses)?;
        let mut words: Vec<OsString> = ["mount", "--background", "-o", DEFAULTS].map(Into::into).into();
        for option in self.options {
            let is_flag = option.split_once('=').is_some_and(|(name, _)| FLAGS.contains(&name));
            match Options::parse(std::slice::from_ref(&option)) {
                _ if is_flag => words.push(format!("--{option}").into()),
                Ok(_) => words.extend(["-o".into(), option.into()]),
                Err(_) if self.sloppy => {}
                Err(unknown) => return Err(unknown),
            }
        }
        words.extend(["--".into(), self.source.into(), self.dir]);
        if self.fake { Ok(()) } else { background::start(words).map(drop) }
    }
}

/// Returns the line for /etc/fstab. The machine boots without the cluster, and mounts at the first use.
pub(super) fn fstab_line(source: &str, dir: &Path, options: &[String]) -> String {
    let source = if source.contains(":/") { source.to_owned() } else { format!("{source}:/") };
    // Without this device, as in a container, systemd would never mount a line that asks for automount.
    let automount = if Path::new("/dev/autofs").exists() { ",x-systemd.automount" } else { "" };
    let options = [&[format!("_netdev,nofail{automount}")], options].concat().join(",");
    let escape = |c: char| if c.is_ascii_whitespace() || c == '\\' { format!("\\{:03o}", c as u32) } else { c.into() };
    let fields = [&source, &*dir.to_string_lossy(), "baton", &options, "0", "0"];
    fields.map(|field| field.chars().map(escape).collect::<String>()).join(" ")
}
