//! Lays an overview out as lines of text.

use super::overview::{Health, Overview};
use crate::commands::status::size;
use crate::say::on_one_line;
use baton_proto::v1::{Busy, Sample};
use console::style;

/// The columns to the left of a chart.
const LABEL: usize = 28;

/// Returns the lines for a screen of this size. The tables share the rows that are left.
pub(super) fn lines(overview: &Overview, columns: usize, rows: usize) -> Vec<String> {
    let Overview { status, samples, mounts, files, waits } = overview;
    let sentence = match overview.health() {
        (Health::Well, sentence) => style(sentence).green(),
        (Health::Degraded, sentence) => style(sentence).yellow(),
        (Health::Down, sentence) => style(sentence).red(),
    };
    let mut lines = vec![sentence.bold().to_string()];
    lines.extend(status.health.iter().map(|line| format!("! {}", on_one_line(line))));
    let free = size(overview.room());
    let (used, nodes, mounted) = (size(status.allocated), status.nodes.len(), status.mounts.len());
    lines.extend([
        format!("nodes: {nodes}   mounts: {mounted}   file data: {used}, with room for {free} more"),
        String::new(),
    ]);

    let shown = &samples[samples.len().saturating_sub(columns.saturating_sub(LABEL).max(1))..];
    let mut rate = |name: &str, of: fn(&Sample) -> u64, text: fn(u64) -> String| {
        let values: Vec<u64> = shown.iter().map(of).collect();
        lines.push(format!("{name:<12}{:>13}  {}", text(values.last().copied().unwrap_or(0)), chart(&values)));
    };
    rate("read", |s| s.read, speed);
    rate("written", |s| s.written, speed);
    rate("operations", |s| s.operations, |count| format!("{count}/s"));
    rate("change, p99", |s| s.p99_us, |us| format!("{:.1} ms", us as f64 / 1e3));

    let waits = waits.iter().flat_map(|wait| {
        let (seconds, file) = (wait.ms as f64 / 1e3, name(&wait.path, wait.ino));
        [format!("{seconds:>6.1} s  {} waits for {file}", wait.waiter), format!("{:10}held by {}", "", wait.holder)]
    });
    let mounts = mounts.iter().filter_map(|row| {
        let mount = status.mounts.iter().find(|mount| mount.session == row.id)?;
        Some(busy(row, &format!("{} (node {})", mount.client, mount.node)))
    });
    let files = files.iter().map(|row| busy(row, &name(&row.path, row.id)));
    let tables: [(&str, Vec<String>); 3] = [
        (" WAITING", waits.collect()),
        ("   OPS/S        WRITTEN  BUSIEST MOUNTS", mounts.collect()),
        ("   OPS/S        WRITTEN  BUSIEST FILES", files.collect()),
    ];
    for (done, (head, body)) in tables.iter().enumerate() {
        let room = (rows.saturating_sub(lines.len()) / (tables.len() - done)).saturating_sub(2).max(3);
        let fit = if body.len() > room { room - 1 } else { room };
        lines.extend([String::new(), style(head).bold().to_string()]);
        lines.extend(body.iter().take(fit).map(|line| on_one_line(line)));
        lines.extend(body.is_empty().then(|| "    none".into()));
        lines.extend((body.len() > fit).then(|| "       … (--once shows all)".into()));
    }
    lines
}

fn busy(row: &Busy, name: &str) -> String {
    format!("{:>8}  {:>13}  {name}", row.operations, speed(row.written))
}

fn name(path: &Option<String>, ino: u64) -> String {
    path.clone().unwrap_or_else(|| format!("inode {ino}"))
}

fn speed(bytes: u64) -> String {
    format!("{}/s", size(bytes))
}

/// Draws one bar for each value. Only zero gets the lowest bar.
fn chart(values: &[u64]) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let most = values.iter().copied().fold(1, u64::max);
    values.iter().map(|value| BARS[value.saturating_mul(7).div_ceil(most) as usize]).collect()
}
