//! Very much at once, or something very large: nobody else waits for it, and nothing grows without a bound.

mod backlog;
mod bench_smoke;
mod memory;
mod merging;
mod processors;
