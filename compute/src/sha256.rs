use crate::Function;
use sha2::Digest;
use std::io::{self, Write};

/// The SHA-256 checksum of the input, in hexadecimal digits.
#[derive(Default)]
pub struct Sha256(sha2::Sha256);

impl Function for Sha256 {
    fn take(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.update(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        self.0.finalize().iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

/// Returns the text that `sha256sum` prints before and after a file's checksum. A name that would break its line is
/// escaped, and a backslash before the checksum marks that.
pub fn checked_name(name: &[u8]) -> (&'static [u8], Vec<u8>) {
    let escaped = name.iter().flat_map(|byte| match byte {
        b'\\' => b"\\\\".to_vec(),
        b'\n' => b"\\n".to_vec(),
        b'\r' => b"\\r".to_vec(),
        byte => vec![*byte],
    });
    let escaped: Vec<u8> = b"  ".iter().copied().chain(escaped).chain(*b"\n").collect();
    let mark: &[u8] = if escaped.len() == name.len() + 3 { b"" } else { b"\\" };
    (mark, escaped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::result_of;

    #[test]
    fn checksums_are_those_of_the_standard() {
        for (input, sum) in [
            ("", "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
            ("abc", "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"),
        ] {
            let found = result_of(Box::new(Sha256::default()), input.as_bytes(), 2).unwrap();
            assert_eq!(String::from_utf8(found).unwrap(), sum);
        }
    }

    #[test]
    fn a_name_that_would_break_its_line_is_escaped() {
        assert_eq!(checked_name(b"a b"), (&b""[..], b"  a b\n".to_vec()));
        assert_eq!(checked_name(b"a\nb\\"), (&b"\\"[..], b"  a\\nb\\\\\n".to_vec()));
    }
}
