//! User code on a three-peer grid: tasks, broadcasts, scatters and jobs, including peer loss and cancellation.

mod apps;
mod grid;
mod jobs;
mod processes;
mod rolling_total;
mod scatters;
mod slow;
mod turns;
mod versions;
