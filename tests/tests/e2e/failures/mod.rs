//! Nodes, disks, networks and people fail. Programs notice a pause, or are told what is wrong.

mod bad_blocks;
mod bad_disks;
mod bad_input;
mod chaos;
mod connections;
mod dates;
mod deep_checks;
mod elsewhere;
mod ending;
mod full_disks;
mod kills;
mod minority;
mod narrow;
mod patience;
mod slow_disks;
