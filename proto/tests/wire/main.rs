//! Tests of the wire format from the outside: a message arrives as it was sent, or it is refused.

mod common;
mod fuzz;
mod readers;
mod refusals;
mod round_trip;
