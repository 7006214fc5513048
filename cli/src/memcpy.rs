//! Works around a slow `memcpy` on AMD processors since Zen 3.
//!
//! There glibc may copy with `rep movsb`, which is many times slower unless source and destination are aligned alike.
//! The records of TLS never are, so large files lose a tenth of their rate (docs/figures). glibc reads the setting that
//! avoids this only when a program starts.

use std::env;
use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStringExt;

/// The second variable prevents a loop if glibc removes the first, as it does for a program with capabilities.
const SETTINGS: [(&str, &str); 2] =
    [("GLIBC_TUNABLES", "glibc.cpu.x86_rep_movsb_threshold=0x40000000"), ("BATON_TUNED", "1")];

/// Starts this program again in the same process, if that makes it faster and the user has not tuned glibc.
pub(crate) fn restart_if_slow() {
    // Only AMD has SSE4a.
    let is_slow = is_x86_feature_detected!("sse4a") && is_x86_feature_detected!("ermsb");
    if !is_slow || SETTINGS.iter().any(|(name, _)| env::var_os(name).is_some()) {
        return;
    }
    let Ok(program) = env::current_exe() else { return };
    let variables = env::vars_os().chain(SETTINGS.map(|(name, value)| (name.into(), value.into())));
    let variables: Vec<CString> = variables.map(|(name, value)| c_string([name, value].join("=".as_ref()))).collect();
    let arguments: Vec<CString> = env::args_os().map(c_string).collect();
    // After a failure, the standard library's `exec` would leave this process with another action for SIGPIPE.
    let _stays_slow = nix::unistd::execve(&c_string(program.into()), &arguments, &variables);
}

fn c_string(text: OsString) -> CString {
    CString::new(text.into_vec()).expect("the kernel has passed it as a C string")
}
