//! Reads Swarm's objects and Swarmer's labels. All other decisions build on this module.

pub mod address;
pub mod checksum;
pub mod choices;
pub mod container;
pub mod credentials;
pub mod environment;
pub mod grace;
pub mod health_output;
pub mod host_data;
pub mod image;
pub mod image_copy;
pub mod job_labels;
pub mod job_runs;
pub mod json;
pub mod labels;
pub mod latency;
pub mod machine;
pub mod mask;
pub mod needs;
pub mod node;
pub mod one_off;
pub mod pins;
pub mod placement;
pub mod replicas;
pub mod site_ca;
pub mod slow_stop;
pub mod stack;
pub mod stopped;
pub mod storage;
pub mod swarm;
pub mod task;
pub mod views;
pub mod volume_names;

pub use node::Node;
pub use task::Task;
pub use views::{Service, Spec};
