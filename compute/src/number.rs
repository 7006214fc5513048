//! Decimal numbers as people write them: `12`, `-3.5`, `.5`. Adding and comparing them is exact, without binary
//! fractions.

use std::cmp::Ordering;
use std::fmt;

/// The most digits after the point. They leave room for 20 digits before the point.
const PLACES: usize = 18;
const ONE: i128 = 10_i128.pow(PLACES as u32);

/// An exact decimal number, in units of its last place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decimal(i128);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoNumber {
    Syntax,
    TooLarge,
    TooFine,
}

impl fmt::Display for NoNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NoNumber::Syntax => f.write_str("this is not a number; expected one such as 12 or -3.5"),
            NoNumber::TooLarge => f.write_str("the sum gets too large: it may have 20 digits before the point"),
            NoNumber::TooFine => write!(f, "a number may have {PLACES} digits after the point"),
        }
    }
}

/// A number as it is written: its sign, and its digits before and after the point, without superfluous zeros.
struct Written<'t> {
    minus: bool,
    whole: &'t [u8],
    fraction: &'t [u8],
}

impl<'t> Written<'t> {
    /// Returns the number with which a text begins, its length, and whether it has any digits.
    fn at_start_of(text: &'t [u8]) -> (Written<'t>, usize, bool) {
        let digits = |from: usize| text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let minus = text.first() == Some(&b'-');
        let begin = usize::from(minus);
        let point = begin + digits(begin);
        let (after, end) = match text.get(point) {
            Some(b'.') => (point + 1, point + 1 + digits(point + 1)),
            _ => (point, point),
        };
        let (whole, fraction) = (&text[begin..point], &text[after..end]);
        let has_digits = !(whole.is_empty() && fraction.is_empty());
        let whole = &whole[whole.iter().take_while(|digit| **digit == b'0').count()..];
        let fraction = &fraction[..fraction.len() - fraction.iter().rev().take_while(|digit| **digit == b'0').count()];
        let minus = minus && !(whole.is_empty() && fraction.is_empty());
        (Written { minus, whole, fraction }, end, has_digits)
    }

    fn size(&self) -> (usize, &[u8], &[u8]) {
        (self.whole.len(), self.whole, self.fraction)
    }
}

/// Whether a text is a number, and nothing else.
pub fn is_number(text: &[u8]) -> bool {
    let (_, end, has_digits) = Written::at_start_of(text);
    has_digits && end == text.len()
}

/// Compares lines by the numbers at their beginnings, as `sort -n` does. Blanks before the number do not count, and a
/// line without a number counts as 0. Numbers may have any length.
pub(crate) fn by_number(one: &[u8], other: &[u8]) -> Ordering {
    let blanks = |line: &[u8]| line.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    let ((one, ..), (other, ..)) =
        (Written::at_start_of(&one[blanks(one)..]), Written::at_start_of(&other[blanks(other)..]));
    match (one.minus, other.minus) {
        (false, false) => one.size().cmp(&other.size()),
        (true, true) => other.size().cmp(&one.size()),
        (one, other) => other.cmp(&one),
    }
}

impl Decimal {
    pub fn parse(text: &[u8]) -> Result<Decimal, NoNumber> {
        let (written, end, has_digits) = Written::at_start_of(text);
        if !has_digits || end != text.len() {
            return Err(NoNumber::Syntax);
        }
        if written.fraction.len() > PLACES {
            return Err(NoNumber::TooFine);
        }
        let zeros = PLACES - written.fraction.len();
        let digits = written.whole.iter().chain(written.fraction).map(|digit| i128::from(digit - b'0'));
        let mut all = digits.chain(std::iter::repeat_n(0, zeros));
        let size = all.try_fold(0_i128, |size, digit| size.checked_mul(10)?.checked_add(digit));
        let size = size.ok_or(NoNumber::TooLarge)?;
        Ok(Decimal(if written.minus { -size } else { size }))
    }

    pub fn plus(self, other: Decimal) -> Result<Decimal, NoNumber> {
        self.0.checked_add(other.0).map(Decimal).ok_or(NoNumber::TooLarge)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, fraction) = (self.0 / ONE, (self.0 % ONE).unsigned_abs());
        let minus = if self.0 < 0 { "-" } else { "" };
        write!(f, "{minus}{}", whole.unsigned_abs())?;
        if fraction > 0 {
            write!(f, ".{}", format!("{fraction:0PLACES$}").trim_end_matches('0'))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_and_written_as_people_do() {
        for (text, shown) in [
            ("12", "12"),
            ("-3.50", "-3.5"),
            (".5", "0.5"),
            ("5.", "5"),
            ("-0", "0"),
            ("-0.25", "-0.25"),
            ("007", "7"),
            ("0.000000000000000001", "0.000000000000000001"),
        ] {
            assert_eq!(Decimal::parse(text.as_bytes()).unwrap().to_string(), shown, "{text}");
            assert!(is_number(text.as_bytes()));
        }
        for text in ["", "-", ".", "1e5", "./9", "9 ", "1.2.3", "+1", "0x10", "ten"] {
            assert_eq!(Decimal::parse(text.as_bytes()), Err(NoNumber::Syntax), "{text}");
            assert!(!is_number(text.as_bytes()), "{text}");
        }
        assert_eq!(Decimal::parse(&[b'9'; 40]), Err(NoNumber::TooLarge));
        assert_eq!(Decimal::parse(b"0.0000000000000000001"), Err(NoNumber::TooFine));
    }

    #[test]
    fn lines_are_compared_by_the_number_that_they_begin_with() {
        let in_order = [
            "-100000000000000000000000000000000000000000001",
            "-10",
            "-9.5 apples",
            "-9",
            "no number",
            "0.05",
            "  .5",
            "1",
            "\t2.5",
            "2.51",
            "10",
            "100000000000000000000000000000000000000000000",
        ];
        for (at, one) in in_order.iter().enumerate() {
            for (other_at, other) in in_order.iter().enumerate() {
                assert_eq!(by_number(one.as_bytes(), other.as_bytes()), at.cmp(&other_at), "{one:?} and {other:?}");
            }
        }
        assert_eq!(by_number(b"-0", b"0.00"), Ordering::Equal);
        assert_eq!(by_number(b"+5", b"0"), Ordering::Equal, "as sort has it");
    }
}
