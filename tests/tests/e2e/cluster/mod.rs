//! Nodes find each other, join and leave, and share the work and the data.

mod dedicated;
mod discovery;
mod doubles;
mod joined;
mod links;
mod members;
mod placing;
mod regions;
mod replicas;
mod sharing;
mod tree;
mod versions;
