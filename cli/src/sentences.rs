//! The log of a command that a person waits for: each warning is one plain sentence on standard error.

use crate::poison::unpoisoned;
use crate::say::complain;
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The time after which the same sentence is said again.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Says each sentence once in a while. A hundred transfers may wait for the same reason at the same time.
#[derive(Default)]
pub(crate) struct Sentences(Mutex<HashMap<String, Instant>>);

impl Sentences {
    pub(crate) fn say(&self, sentence: &str) {
        let mut said = unpoisoned(self.0.lock());
        said.retain(|_, when| when.elapsed() < AGAIN_AFTER);
        if !said.contains_key(sentence) {
            said.insert(sentence.to_owned(), Instant::now());
            complain!("{sentence}");
        }
    }
}

impl<S: Subscriber> Layer<S> for Sentences {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            if field.name() == "message" {
                self.say(&format!("{value:?}"));
            }
        });
    }
}
